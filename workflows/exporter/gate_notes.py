"""The notes that `export` prints about the gate: manual steps needed with plain kubectl, and likely typos."""

import re
import shlex
from collections.abc import Iterable, Iterator
from pathlib import Path

from guards.kube.access import ROLLOUT_PERMIT
from guards.shared.naming import permit_name, policy_name
from workflows.exporter.changes import Change
from workflows.exporter.overlay import OVERLAY_ROOT
from workflows.exporter.setting_notes import collect_setting_notes
from workflows.manifests.admission import crd, deletion, infrastructure, namespaces, protection
from workflows.manifests.admission.objects import CRD_FILE, POLICY_FILE
from workflows.manifests.argocd import PATCH_COMMAND
from workflows.site import Site

HEALTH_PATCH_NOTE = (
    "Under Argo CD, a new gate needs the health patch. Without it, a commit to both the workers and the control plane "
    f"waits in sync wave -1 for good, and no run starts: {PATCH_COMMAND}"
)
_REMOVAL_WARNINGS = {
    policy_name(""): "The gate ends for {}. All held pools can roll out at once, as soon as this is applied.",
    protection.policy_name(""): "The pools of {} are no longer protected.",
    protection.scale_policy_name(""): "Scale-downs in Namespace {} are no longer limited.",
    deletion.policy_name(""): "The Clusters in Namespace {} are no longer protected from deletion.",
    namespaces.policy_name(""): "Namespace {} is no longer protected from deletion.",
    infrastructure.policy_name(""): "The hosts, infrastructure and CRDs of the machines in {} can be deleted.",
}
"""The warning for an export that removes an admission policy binding, by the prefix of the binding's name.

Given an empty name, each `policy_name` function returns only its prefix.
"""
_POLICY = "ValidatingAdmissionPolicy"
_BINDING = "ValidatingAdmissionPolicyBinding"


def collect_gate_notes(site: Site, root: Path, changes: Iterable[Change]) -> Iterator[str]:
    """Yield the notes about the gate that the `export` command prints after it writes the manifests.

    They give the kubectl commands to run by hand for the changed files, and point out likely typos in pool names.
    """
    for change in changes:
        if change.path.name == CRD_FILE and change.old is None:
            yield crd_install_note(root)
            yield HEALTH_PATCH_NOTE
        if change.path.name == POLICY_FILE:
            yield from _removed_binding_notes(change)

    yield from collect_setting_notes(site)


def crd_install_note(root: Path) -> str:
    """Return the note that plain kubectl must apply the RolloutPermit CRD before the other objects."""
    path = shlex.quote(str(root / OVERLAY_ROOT / "capi-rollout" / CRD_FILE))
    return (
        "Unless you use Argo CD, Flux or `capi-rollout install`, install the CRD before the rest: "
        f"kubectl apply -f {path} && kubectl wait --for condition=Established crd/{crd.NAME}"
    )


def _removed_binding_notes(change: Change) -> Iterator[str]:
    """Yield one warning about all the protection that ends because the export removes policy bindings."""
    bindings = _find_removed(_BINDING, change)
    if not bindings:
        return

    effects = []
    for prefix, effect in _REMOVAL_WARNINGS.items():
        # After its prefix, a binding's name is NAMESPACE.CLUSTER or only NAMESPACE.
        subjects = [name.removeprefix(prefix).replace(".", "/", 1) for name in bindings if name.startswith(prefix)]
        if subjects:
            effects.append(effect.format(", ".join(subjects)))
    yield (
        f"{' '.join(effects)} If you did not intend that, correct the config file and export again. "
        "Argo CD and Flux do not prune the gate either, so delete these objects once the export is applied: "
        f"{' && '.join(_list_removal_commands(bindings, _find_removed(_POLICY, change)))}"
    )


def _list_removal_commands(bindings: list[str], policies: list[str]) -> Iterator[str]:
    """Yield the commands that delete the bindings, the policies, and the RolloutPermit of each gate that ends."""
    yield f"kubectl delete {_BINDING.lower()} {' '.join(bindings)}"
    if policies:
        yield f"kubectl delete {_POLICY.lower()} {' '.join(policies)}"

    gates = [name.removeprefix(policy_name("")) for name in bindings if name.startswith(policy_name(""))]
    if gates:
        yield "sleep 5"  # the API server enforces a deleted policy for a moment, and `protect` keeps the RolloutPermit
    for gate in gates:
        namespace, _, cluster = gate.partition(".")
        yield f"kubectl -n {namespace} delete --ignore-not-found {ROLLOUT_PERMIT.resource} {permit_name(cluster)}"


def _find_removed(kind: str, change: Change) -> list[str]:
    """Return the names of the objects of one kind that an exported file has lost."""
    pattern = re.compile(rf"^kind: {kind}\nmetadata:\n  name: ([a-z0-9.-]+)$", re.MULTILINE)
    return sorted(set(pattern.findall(change.old or "")) - set(pattern.findall(change.new or "")))
