"""Warn that one run will not finish the rollout: it outlasts the deadline, or its hooks fill the Workflow."""

from collections.abc import Iterator
from datetime import timedelta
from math import ceil
from statistics import median_low

from guards.core.gate.conditions.replacement_times import estimate_total_time
from guards.core.gate.machines.order import pools_in_order
from guards.core.gate.machines.outdated import outdated_machines_in
from guards.core.gate.machines.roster import pool_key_of
from guards.core.gate.replacements.hooks import has_machine_hooks
from guards.core.model import Pool
from guards.core.poll import Poll
from guards.core.rounds import MAX_ROUNDS_BYTES, bytes_per_machine
from guards.core.verdict import Finding
from guards.shared.durations import format_duration
from guards.shared.messages.remedies import safe_remedy

_DEFAULT_REPLACEMENT_TIME = timedelta(minutes=30)  # assumed for a bare-metal machine while no run has measured one

_DEADLINE_MARGIN = 1.5  # the factor by which a suggested deadline exceeds the estimate


def deadline_warnings(
    poll: Poll, deadline: timedelta, time_used: timedelta, time_left: timedelta | None = None
) -> Iterator[Finding]:
    """Warn if the rollout will outlast the deadline. A deadline of 0 means that there is no limit.

    `time_used` is the run's time so far, and `time_left` the caller's own estimate of the rest.
    """
    is_assumed = False
    if time_left is None:
        is_assumed = not any(poll.run_state.pace.replacement_durations.values())
        time_left = _estimate_time_left(poll)

    if not poll.parameters.kind.rolls_out or not deadline:
        return
    if not time_left or time_used + time_left <= deadline:
        return

    total = time_used + time_left
    estimate = format_duration(_round_up(total, timedelta(minutes=1)))
    basis = f" at an assumed {format_duration(_DEFAULT_REPLACEMENT_TIME)} per machine" if is_assumed else ""
    effect = "stops until you submit another run" if poll.parameters.enforce else "continues unsupervised"
    text = f"the rollout takes about {estimate}{basis}, but a run fails after {format_duration(deadline)}"

    suggested_deadline = format_duration(_round_up(_DEADLINE_MARGIN * total, timedelta(hours=1)))
    fix = safe_remedy(f"for new runs, set argo.deadline to {suggested_deadline} in rollout.yaml, and run install")
    yield Finding("run-limit", f"{text}, and the rollout then {effect}", remedies=(fix,), key="deadline")


def workflow_size_warnings(poll: Poll, replaced_count: int) -> Iterator[Finding]:
    """Warn if the Workflow object will reach its size limit before all hooks have run.

    Argo records every hook's pod in the Workflow.
    """
    pending = {pool: count for pool, count in _pending_counts(poll).items() if not pool.is_exempt}
    if not poll.parameters.kind.rolls_out or not poll.parameters.enforce or not pending:
        return

    machine_bytes = {pool: bytes_per_machine(poll.parameters, pool_key_of(pool)) for pool in pending}
    # The pools of the replaced machines are not known here, so assume the largest size for each.
    used_bytes = replaced_count * max(machine_bytes.values())
    free_bytes = MAX_ROUNDS_BYTES - used_bytes

    fitting_count = 0
    for pool, count in pending.items():
        # A full Workflow stops only a machine that needs hooks.
        if count * machine_bytes[pool] > free_bytes and has_machine_hooks(poll, pool_key_of(pool)):
            fitting_count += max(free_bytes, 0) // machine_bytes[pool]
            yield _size_warning(fitting_count, pending=sum(pending.values()))
            return
        free_bytes -= count * machine_bytes[pool]
        fitting_count += count


def _size_warning(fitting_count: int, pending: int) -> Finding:
    text = (
        f"a run's Workflow has room for the hooks and storage steps of about {fitting_count} of the {pending} machines "
        "that are left; the run then fails, and the gate holds the rest"
    )
    remedies = (
        safe_remedy("submit another run then, which continues the rollout"),
        safe_remedy("to need fewer runs, merge entries of hooks.beforeMachine and hooks.afterMachine in rollout.yaml"),
    )
    return Finding("run-limit", text, remedies=remedies, key="size")


def _pending_counts(poll: Poll) -> dict[Pool, int]:
    """Return the number of machines that the run has yet to replace in each pool, in rollout order."""
    counts = {}
    for pool in pools_in_order(poll):
        if not poll.covers(pool):
            continue
        # A ClusterClass gives the workers their new version only after the control plane.
        count = pool.replicas if pool.pending_upgrade_message else len(outdated_machines_in(poll.snapshot, pool))
        if count:
            counts[pool] = count
    return counts


def _estimate_time_left(poll: Poll) -> timedelta:
    """Estimate the rest of the rollout from the replacement times that have been measured."""
    median_by_pool = {
        pool: median_low(times) for pool, times in poll.run_state.pace.replacement_durations.items() if times
    }
    default_time = median_low(median_by_pool.values()) if median_by_pool else _DEFAULT_REPLACEMENT_TIME

    times = {}
    for pool, count in _pending_counts(poll).items():
        times[pool] = count * median_by_pool.get(pool.reference, default_time)
    if poll.parameters.enforce:
        return estimate_total_time(poll, times)
    return max(times.values(), default=timedelta(0))  # without the gate, all pools roll at once


def _round_up(time: timedelta, unit: timedelta) -> timedelta:
    return ceil(time / unit) * unit
