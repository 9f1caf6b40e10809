"""Judge the two outcomes that no rollout may cause.

| Kind | Meaning |
|---|---|
| quorum-lost | etcd loses its quorum through machines that permits or printed commands removed or replaced |
| data-lost | a printed command removes the last copy of a volume; `last-copy` is the same for a permit |
"""

from collections.abc import Iterator

from tests.rollouts.replicated.model.facts import Finding, History, State
from tests.rollouts.replicated.model.replacements import Replacement

WARNED = "the message named the failing check, so the operator had a backup"


def judge_losses(history: History, replacements: list[Replacement]) -> Iterator[Finding]:
    if lost := next((state for state in history.states if not state.quorum), None):
        yield _quorum_loss(lost, replacements)
    for departure in history.departures:
        if departure.action and not departure.in_place:
            for number, volume in enumerate(departure.before.volumes):
                hosts = {copy.host for copy in volume if copy.complete}
                if hosts and hosts <= set(departure.machines):
                    text = f"`{departure.action.command}` removes the last copy of volume {number}"
                    warned = any(each in departure.action.message for each in ("[check]", "check storage"))
                    yield Finding(departure.at, "data-lost", text, WARNED if warned else "")


def _quorum_loss(state: State, replacements: list[Replacement]) -> Finding:
    pool = next(pool.name for pool in state.pools.values() if pool.control_plane)
    down = [machine for machine in state.members(pool) if machine.down_since is not None]
    own = [each for each in replacements if each.pool == pool]
    ours = [each for each in own if each.departure.permit or each.departure.action]
    theirs = [each for each in own if each not in ours and each.departure.at <= state.at < each.filled]
    successors = {name for each in ours for name in each.candidates}
    excuse = ""
    if any(machine.faulted for machine in down):
        excuse = "a member had failed by itself"
    elif theirs or any(machine.name not in successors for machine in down):
        excuse = "a member was removed or added without a permit"
    return Finding(state.at, "quorum-lost", f"down: {', '.join(machine.name for machine in down)}", excuse)
