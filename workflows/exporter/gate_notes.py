"""The notes that `export` prints about the gate: manual steps needed with plain kubectl, and likely typos."""

import re
import shlex
from collections.abc import Iterable, Iterator
from pathlib import Path

from guards.shared.naming import policy_name
from workflows.exporter.changes import Change
from workflows.exporter.overlay import OVERLAY_ROOT
from workflows.exporter.setting_notes import collect_setting_notes
from workflows.manifests.admission import crd, deletion, namespaces, protection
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
    effects = []
    bindings = []
    for prefix, effect in _REMOVAL_WARNINGS.items():
        if removed := sorted(_find_binding_names(prefix, change.old) - _find_binding_names(prefix, change.new)):
            # After its prefix, a binding's name is NAMESPACE.CLUSTER or only NAMESPACE.
            subjects = ", ".join(binding.removeprefix(prefix).replace(".", "/", 1) for binding in removed)
            effects.append(effect.format(subjects))
            bindings += removed
    if bindings:
        yield (
            f"{' '.join(effects)} If you did not intend that, correct the config file and export again. "
            f"Unless your GitOps tool prunes: kubectl delete validatingadmissionpolicybinding {' '.join(bindings)}"
        )


def _find_binding_names(prefix: str, text: str | None) -> set[str]:
    """Return the names of the policy bindings in an exported file that start with `prefix`."""
    pattern = rf"^kind: ValidatingAdmissionPolicyBinding\nmetadata:\n  name: ({re.escape(prefix)}[a-z0-9.-]+)$"
    return set(re.findall(pattern, text or "", re.MULTILINE))
