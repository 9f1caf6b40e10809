"""The warnings of `export` about a Python hook that calls the management cluster without the access for it."""

import ast
from collections.abc import Iterator

from guards.shared.naming import GUARDS
from workflows.manifests.hook_imports import program_of
from workflows.manifests.metadata import Manifest
from workflows.site import Site
from workflows.site.hooks import HOOK_ACCOUNT, Hook

_REQUEST_ACCOUNT = "list guards under serviceAccounts"


def account_warnings(site: Site, hook: Hook, template: Manifest) -> Iterator[str]:
    """Yield a warning if the hook's ServiceAccount is not exported, or cannot serve `guards.Cluster.connect`."""
    if hook.account == GUARDS and "guards" not in site.service_accounts:
        yield f"it runs as {GUARDS}, which is not exported. Next: {_REQUEST_ACCOUNT}"
    program = program_of(template)
    if program is None or not _connects_without_kubeconfig(program):
        return
    variables = [variable["name"] for variable in template["script"].get("env", [])]
    if hook.workload_rules:
        yield (
            "it calls guards.Cluster.connect, which needs the management cluster, but workloadRules points KUBECONFIG "
            f"at the workload cluster. Next: move the call to a separate hook with serviceAccountName: {GUARDS}"
        )
    elif hook.account == HOOK_ACCOUNT and "KUBECONFIG" not in variables:
        request = "" if "guards" in site.service_accounts else f", and {_REQUEST_ACCOUNT}"
        yield (
            f"it calls guards.Cluster.connect, but the ServiceAccount {HOOK_ACCOUNT} may not read Machines. "
            f"Next: give the hook serviceAccountName: {GUARDS}{request}"
        )


def _connects_without_kubeconfig(program: ast.Module) -> bool:
    """Return whether the program calls `Cluster.connect` in a way that relies on the pod's own credentials."""
    spellings = {f"{name}.connect" for name in _names_of_cluster(program)}
    for node in ast.walk(program):
        if not isinstance(node, ast.Call) or ast.unparse(node.func) not in spellings:
            continue
        if not any(keyword.arg in ("kubeconfig", "context") for keyword in node.keywords):
            return True
    return False


def _names_of_cluster(program: ast.Module) -> Iterator[str]:
    """Yield the names that the program's imports give to `guards.Cluster`."""
    yield "guards.Cluster"
    for node in ast.walk(program):
        if isinstance(node, ast.Import):
            yield from (f"{alias.asname}.Cluster" for alias in node.names if alias.name == "guards" and alias.asname)
        elif isinstance(node, ast.ImportFrom) and (node.module or "").partition(".")[0] == "guards":
            yield from (alias.asname or "Cluster" for alias in node.names if alias.name in ("Cluster", "*"))
