"""Detect a new or edited pool or template that the API server rejects, or that its controller can never satisfy."""

from collections.abc import Iterator

from workflows.verify.edits.values import value_at
from workflows.verify.edits.violations import AdmissionViolation
from workflows.verify.edits.webhooks import find_admission_violations
from workflows.verify.findings import VerifyFinding, make_error, make_warning
from workflows.verify.objects import Object
from workflows.verify.rules.changes import pair_with_base_objects
from workflows.verify.rules.moved_fields import check_moved_fields
from workflows.verify.tree import Tree


def check_admission(tree: Tree, before: Tree, since: str) -> Iterator[VerifyFinding]:
    """Yield a finding for each reason why a CRD's schema or a webhook would reject a new or edited object."""
    earlier = {(id(applier), id(item)): old for (applier, item), (_, old) in pair_with_base_objects(tree, before)}
    for applier, item in tree.checked_objects:
        if not item.is_checked_kind:
            continue
        if any(check_moved_fields(item)):
            continue  # a separate rule reports a field of another API version

        old = earlier.get((id(applier), id(item)))
        for violation in find_admission_violations(item, old):
            yield report_admission_violation(item, violation)


def check_endless_rollout(tree: Tree, before: Tree, since: str) -> Iterator[VerifyFinding]:
    """Yield an error for each new empty list in the configuration of a Talos control plane.

    The list is dropped when a machine's TalosConfig is stored. The provider then finds that the new machine differs
    from the control plane, and replaces it again, without end.
    """
    for (_, item), (_, old) in pair_with_base_objects(tree, before):
        if not item.control_plane_adapter or not item.control_plane_adapter.uses_talos:
            continue

        config_path = item.control_plane_adapter.config_path
        for key, node in item.root.entries(*config_path).items():
            if node.value == [] and value_at(old.plain_data, *config_path, key) != []:
                text = f"{key} is an empty list: the provider would replace every machine again and again; leave it out"
                yield make_error("talos-patch", item, node.place, text)


def report_admission_violation(item: Object, violation: AdmissionViolation) -> VerifyFinding:
    place = item.place(*violation.field_path)
    if violation.is_certain:
        return make_error(violation.rule, item, place, f"{violation}: the API server rejects the object")
    return make_warning(violation.rule, item, place, f"{violation}: the API server may reject the object")
