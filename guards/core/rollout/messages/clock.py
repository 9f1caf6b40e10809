"""Report that timestamps cannot be trusted, because the API server's clock has jumped or is behind another one."""

from collections.abc import Iterator

from guards.core.gate import commands
from guards.core.gate.machines.accounting import gate_of
from guards.core.poll import Poll
from guards.core.rollout.tracking.clock_skew import MAX_JUMPING_TIME, future_dated_machines
from guards.core.verdict import Finding
from guards.core.wording import join_machine_names
from guards.shared.durations import format_duration
from guards.shared.remedies import Purpose, Remedy, Risk

COMPARE_CLOCKS = Remedy(
    "compare the clocks of the management cluster (chronyc tracking, talosctl time)", command="", loss=Risk.NOTHING
)


def clock_findings(poll: Poll) -> Iterator[Finding]:
    """Yield the evidence that a clock is wrong, and its effect on timers and overrides."""
    run_state = poll.run_state
    if run_state.clock_unstable_since is not None and run_state.last_clock_jump_at is not None:
        jumped_at = run_state.last_clock_jump_at
        fails_at = run_state.clock_unstable_since + MAX_JUMPING_TIME
        text = (
            f"the API server's clock has jumped: object ages are measured from {jumped_at:%H:%M:%S} UTC, "
            f"and the run fails if it is still jumping at {fails_at:%H:%M:%S} UTC"
        )
        yield Finding("clock", text, remedies=(COMPARE_CLOCKS,))

    if future_dated := future_dated_machines(poll):
        until = max(machine.ready_since or machine.created_at for machine in future_dated)
        effect = f"timers wait until {until:%Y-%m-%d %H:%M:%S} UTC"
        text = f"the status of {join_machine_names(future_dated)} is dated in the future: {effect}"
        yield Finding("clock", text, remedies=(COMPARE_CLOCKS,))

    yield from _prolonged_overrides(poll)


def _prolonged_overrides(poll: Poll) -> Iterator[Finding]:
    """Yield a warning for each override that was made before the clock was set back.

    Its expiry is an absolute time, so it now lasts longer than the operator asked for with `--for`. A run never changes
    an override, so it can only warn.
    """
    clock = poll.run_state.clock_record
    if clock.jumped_at is None or not clock.set_back_duration:
        return

    close_gate = Remedy("close the gate", commands.cli(poll, "gate close"), Risk.NOTHING, purpose=Purpose.BRAKE)
    time_before_jump = clock.jumped_at + clock.set_back_duration
    for override in gate_of(poll.snapshot).overrides:
        may_predate_jump = override.created_at is None or override.created_at <= time_before_jump
        if override.expires_at and may_predate_jump:
            delay = format_duration(clock.set_back_duration)
            text = f"its override may end {delay} late, because the clock was set back"
            yield Finding("clock", text, subject=f"{override.kind} {override.name}", remedies=(close_gate,))
