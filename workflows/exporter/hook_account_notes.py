"""The warnings of `export` about a Python hook that calls the management cluster without the access for it.

A hook can read its cluster's Machines through `guards.Cluster.connect`. The default ServiceAccount of hooks may not
do that, so the hook needs the account that `serviceAccounts: [guards]` in the config file generates.
"""

import ast
from collections.abc import Iterator

from guards.shared.naming import GUARDS_ACCOUNT
from workflows.manifests.hook_imports import parse_script
from workflows.manifests.metadata import Manifest
from workflows.site import Site
from workflows.site.hooks import HOOK_ACCOUNT, Hook

_EXPORT_ACCOUNT_ADVICE = "list guards under serviceAccounts"


def account_warnings(site: Site, hook: Hook, template: Manifest) -> Iterator[str]:
    """Yield a warning if the hook's ServiceAccount is not exported, or cannot serve `guards.Cluster.connect`."""
    if hook.account == GUARDS_ACCOUNT and "guards" not in site.service_accounts:
        yield f"it runs as {GUARDS_ACCOUNT}, which is not exported. Next: {_EXPORT_ACCOUNT_ADVICE}"

    program = parse_script(template)
    if program is None or not _connects_without_kubeconfig(program):
        return

    env_names = [variable["name"] for variable in template["script"].get("env", [])]
    if hook.workload_rules:
        yield (
            "it calls guards.Cluster.connect, which needs the management cluster, but workloadRules points KUBECONFIG "
            f"at the workload cluster. Next: move the call to a separate hook with serviceAccountName: {GUARDS_ACCOUNT}"
        )
    elif hook.account == HOOK_ACCOUNT and "KUBECONFIG" not in env_names:
        extra_advice = "" if "guards" in site.service_accounts else f", and {_EXPORT_ACCOUNT_ADVICE}"
        yield (
            f"it calls guards.Cluster.connect, but the ServiceAccount {HOOK_ACCOUNT} may not read Machines. "
            f"Next: give the hook serviceAccountName: {GUARDS_ACCOUNT}{extra_advice}"
        )


def _connects_without_kubeconfig(program: ast.Module) -> bool:
    """Return whether the program calls `Cluster.connect` in a way that relies on the pod's own credentials."""
    connect_names = {f"{name}.connect" for name in _cluster_class_aliases(program)}
    for node in ast.walk(program):
        if not isinstance(node, ast.Call) or ast.unparse(node.func) not in connect_names:
            continue
        if not any(keyword.arg in ("kubeconfig", "context") for keyword in node.keywords):
            return True
    return False


def _cluster_class_aliases(program: ast.Module) -> Iterator[str]:
    """Yield the names that the program's imports give to `guards.Cluster`."""
    yield "guards.Cluster"
    for node in ast.walk(program):
        if isinstance(node, ast.Import):
            for alias in node.names:
                if alias.name == "guards" and alias.asname:  # import guards as g
                    yield f"{alias.asname}.Cluster"
        elif isinstance(node, ast.ImportFrom) and node.module:
            package = node.module.partition(".")[0]
            for alias in node.names:
                if package == "guards" and alias.name in ("Cluster", "*"):  # from guards import Cluster
                    yield alias.asname or "Cluster"
