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


def _why(then: Object) -> str:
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
        yield from _in_order(tree, first, then)


def _in_order(tree: Tree, first: Applied, then: Applied) -> Iterator[Finding]:
    (of_first, earlier), (of_then, later) = first, then
    if of_first.by_flux and of_then.by_flux:
        yield from _flux_order(tree, first, then)
    elif of_first is not of_then:
        yield _apart(first, then)
    else:
        yield from _wave_order(earlier, later)


def _wave_order(first: Object, then: Object) -> Iterator[Finding]:
    early = wave(first)
    late = wave(then)
    if early is None or late is None or early < late:  # these kinds are unordered within one wave
        return
    if first.annotation(SYNC_WAVE) is None:
        text = f"has no sync wave, which means 0, must be earlier than {late}, the wave of {then}: {_why(then)}"
        moves_too = not then.adapter and then.annotation(SYNC_WAVE) is None  # it must precede the control plane
        text += f'; for Argo CD, add the annotation {SYNC_WAVE}: "{late - (2 if moves_too else 1)}" or lower'
        yield finding("waves", first, first.place("metadata", "annotations"), text)
    else:
        text = f"sync wave is {late}, must be later than {early}, the wave of {first}: {_why(then)}"
        yield finding("waves", then, then.place("metadata", "annotations", SYNC_WAVE), text)


def _apart(first: Applied, then: Applied) -> Finding:
    (of_first, earlier), (of_then, later) = first, then
    text = (
        f"is applied by {_label(of_then)}, and {earlier} by {_label(of_first)}, should be the same: sync waves order "
        f"nothing between two, and {_why(later)}"
    )
    return warning("waves", later, later.place("metadata", "annotations", SYNC_WAVE), text)


def _label(applier: Applier) -> str:
    return applier.label if applier.by else f"the {applier.label}"


def _flux_order(tree: Tree, first: Applied, then: Applied) -> Iterator[Finding]:
    (of_first, earlier), (of_then, later) = first, then
    if of_first is of_then:
        return
    assert of_first.by is not None
    assert of_then.by is not None
    if depends(tree, of_first, of_then):
        text = f"waits for {of_then.by.name}, must not: that applies {later}, and {_why(later)}"
        yield finding("waves", of_first.by, of_first.by.place("spec", "dependsOn"), text)
    if depends(tree, of_then, of_first):
        return
    text = f"applies {later}, must have {of_first.by.name} in dependsOn, which applies {earlier}: {_why(later)}"
    yield finding("waves", of_then.by, of_then.by.place("spec", "dependsOn"), text)
