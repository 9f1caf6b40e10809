"""Check that templates, MachineDeployments and the control plane are applied in that order.

Argo CD applies one sync wave after another. It has no health check for a bootstrap template or a TalosControlPlane, so
their waves end after two seconds. The `health-override` rule checks whether Argo CD waits for a MachineDeployment.
Separate Applications are applied in no particular order.

Flux applies the objects of one Kustomization at once, and orders Kustomizations by `dependsOn`.
"""

from collections.abc import Iterator

from workflows.manifests.metadata import SYNC_WAVE
from workflows.verify.appliers.model import Applier
from workflows.verify.findings import Finding, finding, warning
from workflows.verify.objects import Object
from workflows.verify.rules.pairs import depends, number, pairs, wave
from workflows.verify.tree import Applied, Tree


def _reason(then: Object) -> str:
    if then.adapter:
        return "its change starts the run, which must find the workers' objects applied"
    return "its machines are made from that template"


def waves(tree: Tree) -> Iterator[Finding]:
    for applier, item in tree.judged:
        written = item.annotation(SYNC_WAVE)
        if written is not None and item.judged and number(written) is None and not applier.by_flux:
            text = f"sync wave is {written.value!r}, must be a whole number in quotes"
            yield finding("waves", item, written.place, text)
    for first, then in pairs(tree):
        yield from _check_order(tree, first, then)


def _check_order(tree: Tree, first: Applied, then: Applied) -> Iterator[Finding]:
    (first_applier, earlier), (then_applier, later) = first, then
    if first_applier.by_flux and then_applier.by_flux:
        yield from _flux_order(tree, first, then)
    elif first_applier is not then_applier:
        yield _separate_appliers_warning(first, then)
    else:
        yield from _wave_order(earlier, later)


def _wave_order(first: Object, then: Object) -> Iterator[Finding]:
    early = wave(first)
    late = wave(then)
    if early is None or late is None or early < late:  # these kinds are unordered within one wave
        return
    if first.annotation(SYNC_WAVE) is None:
        text = f"has no sync wave, which means 0, must be earlier than {late}, the wave of {then}: {_reason(then)}"
        moves_too = not then.adapter and then.annotation(SYNC_WAVE) is None  # it must precede the control plane
        text += f'; for Argo CD, add the annotation {SYNC_WAVE}: "{late - (2 if moves_too else 1)}" or lower'
        yield finding("waves", first, first.place("metadata", "annotations"), text)
    else:
        text = f"sync wave is {late}, must be later than {early}, the wave of {first}: {_reason(then)}"
        yield finding("waves", then, then.place("metadata", "annotations", SYNC_WAVE), text)


def _separate_appliers_warning(first: Applied, then: Applied) -> Finding:
    (first_applier, earlier), (then_applier, later) = first, then
    text = (
        f"is applied by {_label(then_applier)}, and {earlier} by {_label(first_applier)}, should be the same: "
        f"sync waves order nothing between two, and {_reason(later)}"
    )
    return warning("waves", later, later.place("metadata", "annotations", SYNC_WAVE), text)


def _label(applier: Applier) -> str:
    return applier.label if applier.by else f"the {applier.label}"


def _flux_order(tree: Tree, first: Applied, then: Applied) -> Iterator[Finding]:
    (first_applier, earlier), (then_applier, later) = first, then
    if first_applier is then_applier:
        return
    assert first_applier.by is not None
    assert then_applier.by is not None
    if depends(tree, first_applier, then_applier):
        text = f"waits for {then_applier.by.name}, must not: that applies {later}, and {_reason(later)}"
        yield finding("waves", first_applier.by, first_applier.by.place("spec", "dependsOn"), text)
    if depends(tree, then_applier, first_applier):
        return
    text = f"applies {later}, must have {first_applier.by.name} in dependsOn, which applies {earlier}: {_reason(later)}"
    yield finding("waves", then_applier.by, then_applier.by.place("spec", "dependsOn"), text)
