"""Find the claims that keep a pod from starting, because their volumes were on the replaced machine."""

from dataclasses import dataclass

from guards.core.workloads import Baseline
from guards.storage.unguarded.decision import BoundVolume, Policy, may_be_lost
from guards.storage.unguarded.drivers import Cephs, Place, backend_of
from guards.storage.volumes import Term
from guards.workloads.needs import NodeOffer
from guards.workloads.pods import Pod
from guards.workloads.view import View


@dataclass(frozen=True, slots=True)
class StrandedClaim:
    name: str
    node: str
    """The replaced Node."""
    may_be_deleted: bool
    """Whether the config file declares its data disposable, or waives its loss."""
    may_be_intact: bool = False
    """Whether a Node has the old one's name, as after an in-place update. The pod may then wait for something else."""


def stranded_claims(
    view: View, baseline: Baseline, successor: NodeOffer, pod: Pod, policy: Policy
) -> list[StrandedClaim]:
    if not pod.awaits_volumes:
        return []
    # The scheduler places a pod only on a Node that its volumes select.
    may_be_intact = successor.name == baseline.node or bool(pod.node)
    stranded = []
    for claim in pod.claims:
        # A successor can have the old Node's name, and a claim that was created for it has new data.
        volume = view.volume_of(pod.namespace, claim, created_before=baseline.read_at)
        if volume is None or not volume.terms:
            continue
        if not all(_selects_only_the_old_node(term, baseline) for term in volume.terms):
            continue
        if not pod.node and successor.meets_any(volume.terms):
            continue  # the successor has the old name, so the scheduler has another objection
        backend = backend_of(volume.source, set(), Cephs())
        if backend.place is Place.EXTERNAL:
            continue  # its zone is only named like the Node
        bound = BoundVolume(volume, backend, frozenset({baseline.node}), is_located=True)
        stranded.append(StrandedClaim(claim, baseline.node, may_be_lost(bound, policy), may_be_intact))
    return stranded


def _selects_only_the_old_node(term: Term, baseline: Baseline) -> bool:
    for _, operator, values in (*term.labels, *term.fields):
        if operator == "In" and values in ((baseline.node,), (baseline.hostname,)):
            return True
    return False
