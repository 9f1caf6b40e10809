"""The notes that `export` prints about the gate: manual steps needed with plain kubectl, and likely typos."""

import re
import shlex
from collections.abc import Iterable, Iterator
from pathlib import Path

from guards.shared.naming import policy_name
from guards.shared.text import did_you_mean
from workflows.exporter.changes import Change
from workflows.exporter.no_effect import settings_without_effect
from workflows.exporter.overlay import ROOT
from workflows.exporter.storage_notes import contradicted_storage
from workflows.exporter.volume_notes import doubtful_volumes
from workflows.manifests.admission import crd, deletion, namespaces, protection
from workflows.manifests.admission.objects import CRD_FILE, POLICY_FILE
from workflows.site import Site

_REMOVAL_WARNINGS = {
    policy_name(""): "Enforce mode ends for {}. All held pools can roll out at once, as soon as this is applied.",
    protection.policy_name(""): "The pools of {} are no longer protected.",
    deletion.name(""): "The Clusters in Namespace {} are no longer protected from deletion.",
    namespaces.name(""): "Namespace {} is no longer protected from deletion.",
}
"""The warning for an export that removes an admission policy binding, by the prefix of the binding's name."""


def notes(site: Site, root: Path, changes: Iterable[Change]) -> Iterator[str]:
    """Yield the notes about the gate that the `export` command prints after it writes the manifests.

    They give the kubectl commands to run by hand for the changed files, and point out likely typos in pool names.
    """
    for change in changes:
        if change.path.name == CRD_FILE and change.old is None:
            yield crd_first(root)
        if change.path.name == POLICY_FILE:
            yield from _removed_bindings(change)
    yield from _unknown_workers(site)
    yield from _unexpected_order(site)
    yield from _misspelt_exemptions(site)
    yield from settings_without_effect(site)
    yield from contradicted_storage(site)
    yield from doubtful_volumes(site)


def crd_first(root: Path) -> str:
    """Return the note that plain kubectl must apply the RolloutPermit CRD before the other objects."""
    path = shlex.quote(str(root / ROOT / "capi-rollout" / CRD_FILE))
    return (
        "Enforce mode: unless you use Argo CD, Flux or `capi-rollout install`, install the CRD before the rest: "
        f"kubectl apply -f {path} && kubectl wait --for condition=Established crd/{crd.NAME}"
    )


def _removed_bindings(change: Change) -> Iterator[str]:
    for prefix, effect in _REMOVAL_WARNINGS.items():
        removed = sorted(_bindings(prefix, change.old) - _bindings(prefix, change.new))
        if not removed:
            continue
        subjects = ", ".join(binding.removeprefix(prefix).replace(".", "/", 1) for binding in removed)
        yield (
            f"{effect.format(subjects)} If you did not intend that, correct the config file and export again. "
            f"Unless your GitOps tool prunes: kubectl delete validatingadmissionpolicybinding {' '.join(removed)}"
        )


def _bindings(prefix: str, text: str | None) -> set[str]:
    """Return the names of the policy bindings in an exported file that start with `prefix`."""
    binding = rf"^kind: ValidatingAdmissionPolicyBinding\nmetadata:\n  name: ({re.escape(prefix)}[a-z0-9.-]+)$"
    return set(re.findall(binding, text or "", re.MULTILINE))


def _unknown_workers(site: Site) -> Iterator[str]:
    """Yield a note for each name in `workerOrder` that is not a worker pool in the config file.

    This is not an error, because the user may define more MachineDeployments in their own manifests.
    """
    for cluster in site.enforced:
        known = [pool.name for pool in cluster.workers]
        lists_pools = any(pool.replicas for pool in cluster.workers)
        for name in cluster.worker_order:
            if name in known:
                continue
            hint = did_you_mean(name, known)
            if lists_pools or hint:
                key = f"workerOrder of {cluster.namespace}/{cluster.name}"
                yield f"{key}: {name} is not listed in its workers{hint}"


def _unexpected_order(site: Site) -> Iterator[str]:
    """Yield a note if pools do not roll out as `workers` lists them. Only entries with `replicas` set the order."""
    for cluster in site.enforced:
        if cluster.worker_order:
            continue
        pools = [pool for pool in cluster.workers if pool.name not in cluster.exempt.machine_deployments]
        listed = [pool.name for pool in pools]
        order = [pool.name for pool in pools if pool.replicas]
        order += sorted(pool.name for pool in pools if not pool.replicas)
        if order != listed:
            yield (
                f"the workers of {cluster.namespace}/{cluster.name} roll out in the order {', '.join(order)}; "
                f"for the listed order, set workerOrder: [{', '.join(listed)}]"
            )


def _misspelt_exemptions(site: Site) -> Iterator[str]:
    """Yield a "did you mean" note for each name under `exempt` that looks like a typo of a configured worker pool.

    This is only a note, because the name may belong to a real pool that the user defines outside the config file.
    """
    for cluster in site.clusters:
        known = [pool.name for pool in cluster.workers]
        exempt = cluster.exempt.machine_deployments
        candidates = [name for name in known if name not in exempt]
        for name in exempt:
            if name in known:
                continue
            hint = did_you_mean(name, candidates)
            if hint:
                key = f"exempt.machineDeployments of {cluster.namespace}/{cluster.name}"
                yield f"{key}: {name} is not listed in its workers{hint}"
