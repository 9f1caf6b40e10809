"""Describe how an object may change because something that it uses, such as a ConfigMap, has changed."""

from workflows.plan.accounting.model import BlindSpot, ObjectDiff
from workflows.verify.kustomize.generators import HASH_SUFFIX
from workflows.verify.tree import AppliedObject


def possible_difference(difference: ObjectDiff, consumer: AppliedObject) -> ObjectDiff:
    """Return a difference that says that `consumer` may change although its manifest does not."""
    blind_spot = difference.blind_spot
    if blind_spot is None:
        blind_spot = BlindSpot(
            subject_name=without_hash_suffix(str(difference.latest_object)),
            location=difference.latest_object.place(),
            message=f"{difference.change_description}, and plan does not evaluate what that does to its users",
            changed_files=difference.changed_files,
        )
    return ObjectDiff(after=consumer, before=consumer, changed_files=difference.changed_files, blind_spot=blind_spot)


def describe_cause(difference: ObjectDiff) -> str:
    verb = "may have changed" if difference.blind_spot else difference.change_description
    return without_hash_suffix(f"{difference.latest_object} {verb}")


def without_hash_suffix(text: str) -> str:
    """Remove the placeholder for the hash that kustomize appends to a generated name."""
    return text.replace(HASH_SUFFIX, "")
