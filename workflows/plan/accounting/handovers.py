"""Assess the move of an object from one Application or Kustomization to another.

Even if its manifest stays the same, the former owner may prune it.
"""

from workflows.plan.accounting.model import BlindSpot, Paths
from workflows.plan.accounting.readers import tracking_key
from workflows.verify.appliers.model import Applier
from workflows.verify.appliers.pruning import PruneOutcome, predict_pruning
from workflows.verify.objects import Object
from workflows.verify.tree import AppliedObject, ObjectChange


def handover_risk(pair: ObjectChange, later_appliers: dict[tuple[str, str], Applier], files: Paths) -> BlindSpot | None:
    """Describe the move of an object to another applier, if that may delete it or apply it for the first time.

    `later_appliers` are the appliers of the later commit, by the name under which Argo CD or Flux tracks their objects.
    """
    new_applier, new_object = pair.after
    old_applier, _ = pair.before
    old_applier_now = later_appliers.get(tracking_key(old_applier))

    if old_applier.manifest:
        return _pruning_risk(pair.before, old_applier.manifest, old_applier_now, files)

    if new_applier.manifest:
        text = f"{new_applier.display_name} begins to apply it, and what is in the cluster is unknown"
    elif old_applier_now and old_applier.display_name.startswith("kustomization "):
        # The old kustomization still exists, but no longer lists the object.
        text = f"leaves the {old_applier.display_name}, and may be pruned"
    else:  # without a known applier, a renamed folder is only a move
        return None
    return BlindSpot(
        subject_name=str(new_object),
        location=new_object.place(),
        message=text,
        changed_files=files,
        may_delete_objects=True,
    )


def _pruning_risk(
    before: AppliedObject, old_manifest: Object, old_applier_now: Applier | None, files: Paths
) -> BlindSpot | None:
    """Describe how the Argo CD or Flux object `old_manifest` may delete what it applied. None if it keeps it."""
    old_applier, old_object = before
    later_manifest = old_applier_now.manifest if old_applier_now else None
    if predict_pruning(old_object, old_manifest, later_manifest) is PruneOutcome.KEPT:
        return None
    if old_applier_now:
        text = "no longer applies some objects, and may delete them"
    else:
        text = "is removed or renamed, and may delete everything that it applied"
    return BlindSpot(
        subject_name=old_applier.display_name,
        location=old_manifest.place(),
        message=text,
        changed_files=files,
        may_delete_objects=True,
    )
