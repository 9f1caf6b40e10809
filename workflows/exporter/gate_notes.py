"""The notes that `export` prints about the gate: manual steps needed with plain kubectl, and likely typos."""

import re
import shlex
from collections.abc import Iterable, Iterator
from pathlib import Path

from guards.shared.naming import policy_name
from guards.shared.text import did_you_mean
from workflows.exporter.changes import Change
from workflows.exporter.no_effect import ineffective_setting_notes
from workflows.exporter.overlay import OVERLAY_ROOT
from workflows.exporter.storage_notes import storage_conflict_warnings
from workflows.exporter.volume_notes import external_volume_warnings
from workflows.manifests.admission import crd, deletion, namespaces, protection
from workflows.manifests.admission.objects import CRD_FILE, POLICY_FILE
from workflows.site import Site

_REMOVAL_WARNINGS = {
    policy_name(""): "Enforce mode ends for {}. All held pools can roll out at once, as soon as this is applied.",
    protection.policy_name(""): "The pools of {} are no longer protected.",
    deletion.policy_name(""): "The Clusters in Namespace {} are no longer protected from deletion.",
    namespaces.policy_name(""): "Namespace {} is no longer protected from deletion.",
}
"""The warning for an export that removes an admission policy binding, by the prefix of the binding's name.

Given an empty name, each `policy_name` function returns only its prefix.
"""


def collect_gate_notes(site: Site, root: Path, changes: Iterable[Change]) -> Iterator[str]:
    """Yield the notes about the gate that the `export` command prints after it writes the manifests.

    They give the kubectl commands to run by hand for the changed files, and point out likely typos in pool names.
    """
    for change in changes:
        if change.path.name == CRD_FILE and change.old is None:
            yield crd_install_note(root)
        if change.path.name == POLICY_FILE:
            yield from _removed_binding_notes(change)

    yield from _unknown_worker_notes(site)
    yield from _worker_order_notes(site)
    yield from _exemption_typo_notes(site)
    yield from ineffective_setting_notes(site)
    yield from storage_conflict_warnings(site)
    yield from external_volume_warnings(site)


def crd_install_note(root: Path) -> str:
    """Return the note that plain kubectl must apply the RolloutPermit CRD before the other objects."""
    path = shlex.quote(str(root / OVERLAY_ROOT / "capi-rollout" / CRD_FILE))
    return (
        "Enforce mode: unless you use Argo CD, Flux or `capi-rollout install`, install the CRD before the rest: "
        f"kubectl apply -f {path} && kubectl wait --for condition=Established crd/{crd.NAME}"
    )


def _removed_binding_notes(change: Change) -> Iterator[str]:
    """Yield a warning for each kind of protection that ends because the export removes its policy binding."""
    for prefix, effect in _REMOVAL_WARNINGS.items():
        old_bindings = _find_binding_names(prefix, change.old)
        new_bindings = _find_binding_names(prefix, change.new)
        removed_bindings = sorted(old_bindings - new_bindings)
        if not removed_bindings:
            continue
        # After its prefix, a binding's name is NAMESPACE.CLUSTER or only NAMESPACE.
        subjects = ", ".join(binding.removeprefix(prefix).replace(".", "/", 1) for binding in removed_bindings)
        yield (
            f"{effect.format(subjects)} If you did not intend that, correct the config file and export again. "
            "Unless your GitOps tool prunes: "
            f"kubectl delete validatingadmissionpolicybinding {' '.join(removed_bindings)}"
        )


def _find_binding_names(prefix: str, text: str | None) -> set[str]:
    """Return the names of the policy bindings in an exported file that start with `prefix`."""
    pattern = rf"^kind: ValidatingAdmissionPolicyBinding\nmetadata:\n  name: ({re.escape(prefix)}[a-z0-9.-]+)$"
    return set(re.findall(pattern, text or "", re.MULTILINE))


def _unknown_worker_notes(site: Site) -> Iterator[str]:
    """Yield a note for each name in `workerOrder` that is not a worker pool in the config file.

    This is not an error, because the user may define more MachineDeployments in their own manifests.
    """
    for cluster in site.enforced:
        pool_names = [pool.name for pool in cluster.workers]
        # Without `replicas`, the entries only add settings to some pools, so the list is likely to be incomplete.
        is_list_complete = any(pool.replicas for pool in cluster.workers)
        for name in cluster.worker_order:
            if name in pool_names:
                continue
            typo_hint = did_you_mean(name, pool_names)
            if is_list_complete or typo_hint:
                key = f"workerOrder of {cluster.namespace}/{cluster.name}"
                yield f"{key}: {name} is not listed in its workers{typo_hint}"


def _worker_order_notes(site: Site) -> Iterator[str]:
    """Yield a note if pools do not roll out as `workers` lists them. Only entries with `replicas` set the order."""
    for cluster in site.enforced:
        if cluster.worker_order:
            continue

        pools = [pool for pool in cluster.workers if pool.name not in cluster.exempt.machine_deployments]
        listed_order = [pool.name for pool in pools]
        rollout_order = [pool.name for pool in pools if pool.replicas]
        rollout_order += sorted(pool.name for pool in pools if not pool.replicas)
        if rollout_order != listed_order:
            yield (
                f"the workers of {cluster.namespace}/{cluster.name} roll out in the order {', '.join(rollout_order)}; "
                f"for the listed order, set workerOrder: [{', '.join(listed_order)}]"
            )


def _exemption_typo_notes(site: Site) -> Iterator[str]:
    """Yield a "did you mean" note for each name under `exempt` that looks like a typo of a configured worker pool.

    This is only a note, because the name may belong to a real pool that the user defines outside the config file.
    """
    for cluster in site.clusters:
        pool_names = [pool.name for pool in cluster.workers]
        exempt = cluster.exempt.machine_deployments
        candidates = [name for name in pool_names if name not in exempt]
        for name in exempt:
            if name in pool_names:
                continue
            typo_hint = did_you_mean(name, candidates)
            if typo_hint:
                key = f"exempt.machineDeployments of {cluster.namespace}/{cluster.name}"
                yield f"{key}: {name} is not listed in its workers{typo_hint}"
