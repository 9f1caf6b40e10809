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

    for applied_earlier, applied_later in find_apply_order_pairs(tree):
        earlier_applier, earlier = applied_earlier
        later_applier, later = applied_later
        if earlier_applier.flux_manifest and later_applier.flux_manifest:
            yield from _check_flux_order(tree, applied_earlier, applied_later)
        elif earlier_applier is later_applier:
            yield from _check_wave_order(earlier, later)
        else:
            yield _report_separate_appliers(applied_earlier, applied_later)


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
    else:
        yield _report_missing_wave(earlier, later, later_wave, reason)


def _report_missing_wave(earlier: Object, later: Object, later_wave: int, reason: str) -> VerifyFinding:
    """Return the error for an object that needs a sync wave to precede `later`, and suggest one."""
    # A MachineDeployment without a wave has to move from 0 to -1 to precede the control plane. Its template needs -2.
    later_must_move = not later.is_control_plane and later.annotation_node(SYNC_WAVE) is None
    suggested_wave = later_wave - 2 if later_must_move else later_wave - 1
    text = (
        f"has no sync wave, which means 0, must be earlier than {later_wave}, the wave of {later}: {reason}; "
        f'for Argo CD, add the annotation {SYNC_WAVE}: "{suggested_wave}" or lower'
    )
    return make_error("waves", earlier, earlier.place("metadata", "annotations"), text)


def _check_flux_order(
    tree: Tree, applied_earlier: AppliedObject, applied_later: AppliedObject
) -> Iterator[VerifyFinding]:
    """Check that the Kustomization of `applied_later` depends on that of `applied_earlier`, and not the reverse."""
    earlier_applier, earlier = applied_earlier
    later_applier, later = applied_later
    if earlier_applier is later_applier:
        return  # one Kustomization applies both at once

    earlier_flux = earlier_applier.manifest
    later_flux = later_applier.manifest
    # The caller has checked that both appliers are Flux objects.
    assert earlier_flux is not None
    assert later_flux is not None
    reason = _explain_order(later)

    if waits_for(tree, earlier_applier, later_applier):
        text = f"waits for {later_flux.name}, must not: that applies {later}, and {reason}"
        yield make_error("waves", earlier_flux, earlier_flux.place("spec", "dependsOn"), text)
    if not waits_for(tree, later_applier, earlier_applier):
        text = f"applies {later}, must have {earlier_flux.name} in dependsOn, which applies {earlier}: {reason}"
        yield make_error("waves", later_flux, later_flux.place("spec", "dependsOn"), text)


def _report_separate_appliers(applied_earlier: AppliedObject, applied_later: AppliedObject) -> VerifyFinding:
    """Return the warning for two objects in different Applications or folders, which sync waves cannot order."""
    earlier_applier, earlier = applied_earlier
    later_applier, later = applied_later
    text = (
        f"is applied by {_describe_applier(later_applier)}, and {earlier} by {_describe_applier(earlier_applier)}, "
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
