"""Check that templates, MachineDeployments and the control plane are applied in that order.

Argo CD applies one sync wave after another. It has no health check for a bootstrap template or a TalosControlPlane, so
their waves end after two seconds. The `health-override` rule checks whether Argo CD waits for a MachineDeployment.
Separate Applications are applied in no particular order.

Flux applies the objects of one Kustomization at once, and orders Kustomizations by `dependsOn`.

An object's *applier* is the Argo CD Application, Flux object or plain folder that applies it.
"""

from collections.abc import Iterator

from workflows.manifests.metadata import SYNC_WAVE
from workflows.verify.appliers.model import Applier
from workflows.verify.findings import VerifyFinding, make_error, make_warning
from workflows.verify.objects import Object
from workflows.verify.rules.pairs import find_apply_order_pairs
from workflows.verify.rules.sync_order import get_sync_wave, parse_int_annotation, waits_for
from workflows.verify.tree import AppliedObject, Tree


def check_apply_order(tree: Tree) -> Iterator[VerifyFinding]:
    """Yield a finding for each invalid sync wave, and for each pair of objects that may be applied out of order."""
    yield from _check_wave_syntax(tree)

    for first, second in find_apply_order_pairs(tree):
        first_applier, earlier = first
        second_applier, later = second
        if first_applier.flux_manifest and second_applier.flux_manifest:
            yield from _check_flux_order(tree, first, second)
        elif first_applier is second_applier:
            yield from _check_wave_order(earlier, later)
        else:
            yield _report_separate_appliers(first, second)


def _check_wave_syntax(tree: Tree) -> Iterator[VerifyFinding]:
    for applier, item in tree.checked_objects:
        if not item.is_checked_kind or applier.flux_manifest:  # Flux ignores sync waves
            continue
        annotation = item.annotation_node(SYNC_WAVE)
        if annotation is not None and parse_int_annotation(annotation) is None:
            text = f"sync wave is {annotation.value!r}, must be a whole number in quotes"
            yield make_error("waves", item, annotation.place, text)


def _check_wave_order(earlier: Object, later: Object) -> Iterator[VerifyFinding]:
    """Yield an error unless `earlier` has a lower sync wave than `later`. Equal waves guarantee no order."""
    earlier_wave = get_sync_wave(earlier)
    later_wave = get_sync_wave(later)
    if earlier_wave is None or later_wave is None:
        return  # already reported as invalid
    if earlier_wave < later_wave:
        return

    reason = _explain_order(later)
    if earlier.annotation_node(SYNC_WAVE) is not None:
        text = f"sync wave is {later_wave}, must be later than {earlier_wave}, the wave of {earlier}: {reason}"
        yield make_error("waves", later, later.place("metadata", "annotations", SYNC_WAVE), text)
        return

    # A MachineDeployment without a wave has to move from 0 to -1 to precede the control plane. Its template needs -2.
    later_must_move = not later.is_control_plane and later.annotation_node(SYNC_WAVE) is None
    suggested_wave = later_wave - 2 if later_must_move else later_wave - 1
    text = (
        f"has no sync wave, which means 0, must be earlier than {later_wave}, the wave of {later}: {reason}; "
        f'for Argo CD, add the annotation {SYNC_WAVE}: "{suggested_wave}" or lower'
    )
    yield make_error("waves", earlier, earlier.place("metadata", "annotations"), text)


def _check_flux_order(tree: Tree, first: AppliedObject, second: AppliedObject) -> Iterator[VerifyFinding]:
    """Check that the Kustomization of `second` depends on that of `first`, and not the other way round."""
    first_applier, earlier = first
    second_applier, later = second
    if first_applier is second_applier:
        return

    first_manifest = first_applier.manifest
    second_manifest = second_applier.manifest
    assert first_manifest is not None
    assert second_manifest is not None
    reason = _explain_order(later)

    if waits_for(tree, first_applier, second_applier):
        text = f"waits for {second_manifest.name}, must not: that applies {later}, and {reason}"
        yield make_error("waves", first_manifest, first_manifest.place("spec", "dependsOn"), text)
    if not waits_for(tree, second_applier, first_applier):
        text = f"applies {later}, must have {first_manifest.name} in dependsOn, which applies {earlier}: {reason}"
        yield make_error("waves", second_manifest, second_manifest.place("spec", "dependsOn"), text)


def _report_separate_appliers(first: AppliedObject, second: AppliedObject) -> VerifyFinding:
    """Return the warning for two objects in different Applications or folders, which sync waves cannot order."""
    first_applier, earlier = first
    second_applier, later = second
    text = (
        f"is applied by {_describe_applier(second_applier)}, and {earlier} by {_describe_applier(first_applier)}, "
        f"should be the same: sync waves order nothing between two, and {_explain_order(later)}"
    )
    return make_warning("waves", later, later.place("metadata", "annotations", SYNC_WAVE), text)


def _describe_applier(applier: Applier) -> str:
    """Return a phrase such as "Application homelab" or "the folder clusters"."""
    return applier.display_name if applier.manifest else f"the {applier.display_name}"


def _explain_order(later: Object) -> str:
    """Return why a control plane must follow its workers, or a MachineDeployment its bootstrap template."""
    if later.is_control_plane:
        return "its change starts the run, which must find the workers' objects applied"
    return "its machines are made from that template"
