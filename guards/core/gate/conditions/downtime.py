"""Delay a repair until runs have themselves seen the machine down for a while.

A machine counts as broken by the age of a timestamp. If a clock was stepped while no run was active, a machine that is
only rebooting looks as if it had been down for hours.

So `record_downtimes` adds up, from poll to poll, how long each machine was actually seen down, and `downtime_waits`
delays its removal until that is long enough. This applies to a *broken* machine, whose Node has been down for
`repairAfter`, and to a *degraded* one, which is unavailable but may still run workloads. A removal that loses no data
(`Loss.NOTHING`) does not wait.
"""

from collections.abc import Iterator
from dataclasses import replace
from datetime import timedelta

from guards.core.gate.machines.health import needs_no_wait
from guards.core.gate.machines.removals import Loss, Removal, classify_loss
from guards.core.model import Machine, Pool
from guards.core.observations import Downtime
from guards.core.poll import Poll, find_unavailable_machines, is_state_unknown
from guards.core.run_state import RunState
from guards.core.verdict import Wait
from guards.core.wording.phrases import join_machine_names
from guards.shared.durations import format_duration
from guards.shared.values import Ready

MAX_CONFIRMATION_TIME = timedelta(minutes=5)
"""How long runs must see a machine down before its repair, unless `repairAfter` is shorter."""


def record_downtimes(poll: Poll) -> RunState:
    """Return the run state with the time since the last poll added for each machine that is still down."""
    run_state = poll.run_state
    if not poll.parameters.enforce:
        return run_state

    elapsed = timedelta(0)
    if run_state.polls.last_polled_at:  # None at a pod's first poll
        elapsed = poll.now - run_state.polls.last_polled_at

    downtimes = {}
    for machine in filter(_lacks_a_ready_node, find_unavailable_machines(poll.snapshot)):
        last_transition = machine.node_ready_since if machine.node_name else machine.ready_since
        failed_at = last_transition or machine.created_at
        previous = run_state.failures.downtimes.get(machine.uid)
        if previous is None or previous.failed_at != failed_at:
            downtimes[machine.uid] = Downtime(failed_at)
        elif is_state_unknown(machine):  # this poll has not seen it down
            downtimes[machine.uid] = previous
        else:
            downtimes[machine.uid] = replace(previous, observed_duration=previous.observed_duration + elapsed)
    return replace(run_state, failures=replace(run_state.failures, downtimes=downtimes))


def _lacks_a_ready_node(machine: Machine) -> bool:
    """Return whether the machine's Node is absent or not Ready. A machine that is being deleted does not count."""
    if machine.deleting_since is not None:
        return False
    return not machine.node_name or machine.node_ready_status is not Ready.TRUE


def _remaining_watch_time(poll: Poll, machine: Machine) -> timedelta:
    """Return how much longer a run must see the machine down before it may be repaired.

    The result is zero unless the machine has no Ready Node and counts as broken or degraded. The verdict of a
    MachineHealthCheck or of a person needs no confirmation.
    """
    if not _lacks_a_ready_node(machine) or needs_no_wait(machine, poll):
        return timedelta(0)
    if classify_loss(poll, machine) not in (Loss.BROKEN, Loss.DEGRADED):
        return timedelta(0)
    recorded = poll.run_state.failures.downtimes.get(machine.uid)
    seen_down_for = recorded.observed_duration if recorded else timedelta(0)
    return max(_required_downtime(poll) - seen_down_for, timedelta(0))


def _required_downtime(poll: Poll) -> timedelta:
    return min(poll.parameters.repair_after, MAX_CONFIRMATION_TIME)


def downtime_waits(poll: Poll, _pool: Pool, removal: Removal) -> Iterator[Wait]:
    """Yield a wait while a machine that counts as broken may only be rebooting.

    If the removal takes an unavailable machine, the downtime of every unavailable machine must be confirmed. The gate
    treats them all as lost, and the controller may pick any of them.
    """
    if removal.loss is Loss.NOTHING:
        return
    machines = find_unavailable_machines(poll.snapshot) if removal.takes_only_unavailable else removal.machines
    unconfirmed = [machine for machine in machines if _remaining_watch_time(poll, machine)]
    if not unconfirmed:
        return

    time_left = max(_remaining_watch_time(poll, machine) for machine in unconfirmed)
    verb = "stays" if len(unconfirmed) == 1 else "stay"
    subject = f"{join_machine_names(unconfirmed)} {verb} down"
    required = format_duration(_required_downtime(poll))
    yield Wait(
        "downtime",
        f"confirming that {subject}",
        detail=f"a run must see that for {required}, in case a clock was stepped",
        until=poll.snapshot.server_time + time_left,
        awaited_description=subject,
    )
