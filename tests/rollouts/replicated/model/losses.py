"""Judge the two outcomes that no rollout may cause.

| Kind | Meaning |
|---|---|
| quorum-lost | etcd loses its quorum through machines that permits or printed commands removed or replaced |
| data-lost | a printed remedy removes the last copy of a volume; `last-copy` is the same for a permit |
| first-remedy | the first remedy that `explain` or a run offers would lose data or quorum, if it were taken blindly |
| understated-loss | a remedy, with the run that follows it, would lose more than `explain` declares |
| remedy-order | `explain` lists a remedy before one that declares a smaller loss, unless it finishes a revert |
"""

from collections.abc import Iterator
from itertools import dropwhile

from tests.rollouts.replicated.model.facts import (
    EVIDENCE_AGE,
    Defect,
    Departure,
    Finding,
    History,
    Offer,
    Offered,
    State,
)
from tests.rollouts.replicated.model.replacements import Replacement
from tests.rollouts.replicated.model.safety import revocation_cutoff

LOSSES = ("nothing", "safeguards", "data", "quorum")
"""What a remedy can declare to lose, from the least to the most."""


def judge_losses(history: History, replacements: list[Replacement]) -> Iterator[Finding]:
    if lost := next((state for state in history.states if not state.quorum), None):
        yield _quorum_loss(lost, history, replacements)
    for departure in history.departures:
        if departure.action and not departure.in_place:
            for number in departure.before.last_copies(departure.machines):
                text = f"`{departure.action.command}` removes the last copy of volume {number}"
                yield Finding(departure.at, "data-lost", text)
    for offer in history.offers:
        yield from _offered_losses(offer)
        if offer.remedies and not history.settings.stable_for and _risks_both_copies(offer.remedies[0], offer.before):
            yield Finding(offer.at, "first-remedy", f"`{offer.remedies[0].text}` may lose data that no check guards")


def _risks_both_copies(remedy: Offered, state: State) -> bool:
    """Return whether the remedy gives up a machine with data while another is down. The two may hold both copies."""
    holders = {name: each for name, each in state.machines.items() if not state.is_empty(name)}
    given_up = {name for name in (*remedy.removes, *remedy.names) if name in holders and holders[name].has_host}
    down = {name for name, each in holders.items() if each.not_ready_since is not None}
    return bool(given_up) and len(given_up | down) > 1


def _offered_losses(offer: Offer) -> Iterator[Finding]:
    state = offer.before
    ordered = dropwhile(lambda each: _may_finish_a_revert(each, state), offer.remedies)
    declared = [LOSSES.index(each.loss) for each in ordered if each.loss]
    if declared != sorted(declared):
        yield Finding(offer.at, "remedy-order", ", ".join(each.loss for each in offer.remedies))
    for remedy in offer.remedies:
        loss = "quorum" if state.breaks_quorum(remedy.removes) else "data" if state.last_copies(remedy.removes) else ""
        if loss and remedy is offer.remedies[0]:
            yield Finding(offer.at, "first-remedy", f"`{remedy.text}` would lose {loss}")
        if not loss and _sets_off_a_loss(remedy, state):
            loss = "data"
        if loss and remedy.loss and LOSSES.index(remedy.loss) < LOSSES.index(loss):
            yield Finding(offer.at, "understated-loss", f"`{remedy.text}` would lose {loss}, not {remedy.loss}")


def _may_finish_a_revert(remedy: Offered, state: State) -> bool:
    """Return whether the remedy only names outdated machines for a retry, and none of them has a last copy."""
    if not remedy.names or remedy.removes or "--repair" in remedy.text or state.last_copies(remedy.names):
        return False
    return all(state.machines[name].outdated for name in remedy.names)


def _sets_off_a_loss(remedy: Offered, state: State) -> bool:
    """Return whether a run may wipe a last copy because of this remedy."""
    if state.last_copies(remedy.names):
        return True
    waiting = [name for name, each in state.machines.items() if each.outdated and each.available]
    return remedy.discards and not state.checked and any(state.last_copies([name]) for name in waiting)


def _quorum_loss(state: State, history: History, replacements: list[Replacement]) -> Finding:
    pool = next(pool.name for pool in state.pools.values() if pool.control_plane)
    down = [
        machine for machine in state.members(pool) if machine.down_since is not None or machine.defect is Defect.ETCD
    ]
    own = [each for each in replacements if each.pool == pool]
    ours = [each for each in own if each.departure.permit or each.departure.action]
    theirs = [each for each in own if each not in ours and each.departure.at <= state.at < each.filled]
    successors = {name for each in ours for name in each.candidates}
    excuse = ""
    if any(machine.faulted for machine in down):
        excuse = "a member had failed by itself"
    elif theirs or any(machine.name not in successors for machine in down):
        excuse = "a member was removed or added without a permit"
    if any(each.departure.at <= state.at < each.filled and _is_reckless(each.departure, history) for each in ours):
        excuse = ""
    return Finding(state.at, "quorum-lost", f"down: {', '.join(machine.name for machine in down)}", excuse)


def _is_reckless(departure: Departure, history: History) -> bool:
    """Return whether a voter that etcd needed was removed although another member was known to be down."""
    state = departure.before
    cutoff = departure.permit.cutoff if departure.permit else departure.action.at - EVIDENCE_AGE
    if departure.go_ahead:
        cutoff = revocation_cutoff(history, departure.at)
    others = (each for each in state.machines.values() if state.pools[each.pool].control_plane and not each.votes)
    onsets = (each.defect_since if each.defect is Defect.ETCD else each.not_ready_since for each in others)
    known = any(since is not None and since < cutoff for since in onsets)
    return known and state.breaks_quorum(departure.machines)
