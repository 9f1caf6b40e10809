"""Update the run state from one poll: what was observed, what is unknown, and what has persisted
since earlier polls.
"""

from collections.abc import Callable
from dataclasses import replace
from datetime import timedelta

from guards.core.gate.checks import note_passes
from guards.core.gate.order import living
from guards.core.gate.replacement_times import note_replacement_times
from guards.core.gate.tracking import with_watched_successors
from guards.core.look import Look, is_hidden, is_ready, others
from guards.core.memory import Memory, longer
from guards.core.model import Snapshot
from guards.core.rollout.breach import workers_breaches
from guards.core.rollout.clocks import note_clock
from guards.core.rollout.configuration import may_be_starting
from guards.core.rollout.counts import budgets
from guards.core.rollout.decide import SUSTAINED
from guards.core.rollout.exemptions import with_exemptions
from guards.core.rollout.handover import note_handover
from guards.core.rollout.milestones import note_milestones
from guards.core.rollout.pins import note_pins
from guards.core.rollout.replacements import note_replacements
from guards.core.rollout.retries import note_attempts
from guards.core.rollout.sight import is_unreachable, note_outage, note_seen, note_stale
from guards.core.rollout.updates import note_updates
from guards.parameters import Parameters, Scope

GAP = timedelta(minutes=2)
"""The longest gap between two polls that counts as continuous.

A longer one means that an API server was unreachable.
"""


def advance(memory: Memory, snapshot: Snapshot, parameters: Parameters) -> Look:
    """Return the Poll that the rules evaluate, with its run state updated from the snapshot."""
    look = Look(with_exemptions(snapshot, parameters), memory, parameters)
    for note in NOTES:
        look = replace(look, memory=note(look))
    return with_watched_successors(_with_workers_violation(_with_streaks(look)))


def _note_down_before(look: Look) -> Memory:
    """Record the machines that were already down at the run's first poll with connectivity."""
    if look.memory.good_at is not None or is_unreachable(look.snapshot):
        return look.memory
    others = (m for m in look.snapshot.machines if m.deleting_since is None and not is_ready(m))
    return replace(look.memory, down_before=frozenset(m.uid for m in others if not may_be_starting(m, look)))


def _note_facts(look: Look) -> Memory:
    memory, snapshot = look.memory, look.snapshot
    rest = others(snapshot)
    unread = snapshot.machines_of(Scope.CONTROL_PLANE) if snapshot.unsupported_control_plane else ()
    down = {m.uid: memory.down_since.get(m.uid, look.now) for m in rest if not (is_ready(m) or is_hidden(m))}
    hidden = {m.uid: memory.down_since[m.uid] for m in rest if is_hidden(m) and m.uid in memory.down_since}
    return replace(
        memory,
        cluster_uid=memory.cluster_uid or snapshot.cluster.uid,
        restored=memory.restored or snapshot.restored,
        down_since=down | hidden,
        control_plane_size=max(memory.control_plane_size, len(living(unread))),
        silent_since={uid: at for uid, at in memory.silent_since.items() if uid in down},
    )


NOTES: tuple[Callable[[Look], Memory], ...] = (
    note_clock,
    _note_down_before,
    note_stale,
    note_outage,
    note_seen,
    note_attempts,
    note_milestones,
    note_pins,
    note_passes,
    note_replacement_times,
    note_handover,
    _note_facts,
    note_replacements,
    note_updates,
)
"""The functions that update the run state from a poll. Order matters: later ones read the results of earlier ones."""


def _with_workers_violation(look: Look) -> Look:
    """Record the workers' first budget violation in a control-plane run.

    Only fresh lists count, because a cached MachineDeployment may not show a change of replicas yet.
    """
    if look.memory.workers_violation or not look.snapshot.whole:
        return look
    return look.remembering(workers_violation="; ".join(map(str, workers_breaches(look))))


def _with_streaks(look: Look) -> Look:
    """Extend the streaks of the conditions that hold at this poll, and drop the others."""
    now, memory = look.now, look.memory
    calm = not is_unreachable(look.snapshot) and memory.jumping_since is None
    unbroken = memory.looked_at is not None and now - memory.looked_at <= GAP
    seen = [(each.name, of) for each in SUSTAINED for of in each.seen(look)]
    steady = longer(memory.steady if unbroken else None, now) if calm else None
    return look.remembering(
        looked_at=now,
        steady=steady,
        sustained={it: longer(memory.sustained.get(it), now) for it in seen},
        most_down=max(memory.most_down, *(len(counts.not_ready) for counts in budgets(look))),
    )
