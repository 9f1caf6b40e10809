"""Build the urgent notifications about problems that arise while a run waits, for example for an approval.

The problems are unavailable machines, budget violations and long stalls. During a rollout, they would make the run fail
or time out. A waiting run only reports them, because no machine can be removed while it waits.
"""

from collections.abc import Iterator

from guards.core.explain.findings import outline
from guards.core.explain.remedies import remedies
from guards.core.gate import commands
from guards.core.gate.machines.health import is_down
from guards.core.gate.machines.order import living
from guards.core.model import Machine
from guards.core.poll import Poll, may_be_starting
from guards.core.rollout.messages.notifications import Message, held_lead, urgent_message
from guards.core.rollout.rules.budget import violations
from guards.core.rollout.rules.counts import spare
from guards.core.rollout.rules.down_machines import budget_left
from guards.core.rollout.tracking.attention import REMINDER, held_for
from guards.core.verdict import Finding, led_by
from guards.core.wording import with_causes
from guards.shared.naming import PATIENCE


def alarms(poll: Poll) -> Iterator[Message]:
    """Yield urgent notifications about problems that arise while the run waits, for example for an approval.

    The problems are unavailable machines, budget violations and long stalls. During a rollout, they would make the run
    fail or time out. A waiting run only reports them, because no machine can be removed while it waits.
    """
    check = commands.check_machines(poll)
    machines = living(poll.snapshot.machines)
    down = [machine for machine in machines if is_down(machine, poll) and _should_serve(machine, poll)]
    for machine in down:
        if machine.maintenance_marks:
            continue  # an operator has taken it down
        text = with_causes(f"Machine {machine.name} is unavailable while the run waits", [machine])
        yield urgent_message(poll, f"down {machine.uid} {_failed_on(machine)}", Finding("", text, remedies=(check,)))
    exceeded = list(violations(poll))
    if exceeded and (down or poll.snapshot.whole):  # a cached pool may hide a scale change
        note = Finding("", "the run keeps waiting, and grants no permit")
        causes = led_by(remedies(poll, active=True) or [check], [*exceeded, note])
        yield urgent_message(poll, f"budget {max(map(_failed_on, down), default='')}", *causes)
    if not poll.run_state.waits and held_for(poll) >= PATIENCE:
        since = poll.run_state.held_since
        days = held_for(poll) // REMINDER
        explain = commands.see_explain(poll)
        reasons = [*exceeded, *budget_left(poll)] or outline(poll)
        causes = led_by([*remedies(poll, active=True), explain], reasons)
        yield urgent_message(poll, f"held {since} {days}", *causes, lead=held_lead(poll))


def _should_serve(machine: Machine, poll: Poll) -> bool:
    return not may_be_starting(machine, poll) and machine.uid not in spare(poll)


def _failed_on(machine: Machine) -> str:
    """Return the day on which the machine failed, as YYYY-MM-DD.

    The time of day is left out, so that a machine that fails repeatedly is reported only once a day.
    """
    return f"{machine.ready_since or machine.created_at:%F}"
