"""Decide whether a replacement still waits for the workloads of its old Node.

A successor can be Ready and still be unable to run what the old Node ran, for example because it lacks a label. With
`preconditions.workloads`, a record therefore keeps the old Node's baseline. Once the successor is available, the step
compares the cluster with the baseline in the background. This module turns the latest result into a wait.
"""

from collections.abc import Iterable, Iterator

from guards.core.gate import commands
from guards.core.gate.conditions.checks import ROUTINE_WAIT_KEY
from guards.core.gate.conditions.hooks import find_successor
from guards.core.gate.conditions.upgrade_path import revert_limit
from guards.core.poll import Poll
from guards.core.replacements import Replacement
from guards.core.verdict import Wait
from guards.core.workloads import (
    COMPARISON_STABLE_FOR,
    CONTROL_PLANE_COMPONENTS,
    MAX_READING_AGE,
    BaselineComparison,
    ComparisonReading,
    Regression,
)
from guards.parameters import Scope
from guards.shared.durations import format_duration
from guards.shared.preconditions import waiver_instructions
from guards.shared.remedies import Remedy, Risk, Step, new_run_remedy, safe_remedy

REVERT_COMMIT_REMEDY = safe_remedy(
    "if a commit has broken the workload, revert it, and commit a correction only once that is rolled out"
)
"""The revert must come first, because it replaces the broken successor.

A corrected commit would make Cluster API remove another working machine before that successor.
"""
MAX_DESCRIBED_REGRESSIONS = 5
"""A wait only counts the others, because it is stored in the Lease. Its waiver covers them too."""


def needs_workload_comparison(poll: Poll, record: Replacement) -> bool:
    """Return whether the replacement is complete only once its baseline works again."""
    if not poll.parameters.compares_workloads or record.is_scale_down:
        return False
    return record.workload_baseline is not None and bool(record.workload_baseline.workloads)


def build_comparison(poll: Poll, record: Replacement) -> BaselineComparison | None:
    """Return the comparison that the record needs now, or None.

    There is none until the `afterMachine` hooks have succeeded, because a workload may depend on their work.
    """
    successor = find_successor(poll, record)
    if not needs_workload_comparison(poll, record) or record.departures_awaiting_hooks or successor is None:
        return None
    if record.workload_baseline is None or record.available_at is None:
        return None
    available_at = record.available_at.replace(microsecond=0)  # the RolloutPermit stores whole seconds
    restart_counts = record.restart_counts if record.passed_at else None
    return BaselineComparison(record.workload_baseline, successor.node_name, available_at, restart_counts)


def latest_regressions(poll: Poll, record: Replacement) -> tuple[Regression, ...]:
    """Return what worked before the replacement, and did not work at the latest comparison."""
    reading = latest_reading(poll, record)
    return reading.regressions if reading else ()


def comparison_waits(poll: Poll, record: Replacement) -> Iterator[Wait]:
    """Yield a reason to wait until the record's baseline has worked for `COMPARISON_STABLE_FOR`."""
    if record.workload_baseline is None or not needs_workload_comparison(poll, record):
        return

    baseline = record.workload_baseline
    subject = f"the workloads of Node {baseline.node_name}" if baseline.was_read else f"the workloads of {record.name}"
    reading = latest_reading(poll, record)
    if reading is None:
        reason = f"{subject} have not been compared yet"
        yield Wait("workload", reason, key=ROUTINE_WAIT_KEY, awaited_description=subject)
    elif not reading.is_passing:
        yield _failed_comparison_wait(poll, record, reading, subject)
    elif poll.now - reading.read_at > MAX_READING_AGE:
        yield Wait("workload", f"{subject} have no current result", key=record.name, awaited_description=subject)
    elif not reading.is_stable:
        reason = f"{subject} work again, and must do so for {format_duration(COMPARISON_STABLE_FOR)}"
        yield Wait("workload", reason, key=ROUTINE_WAIT_KEY, awaited_description=subject)


def revert_commit_remedy(poll: Poll) -> Remedy:
    """Return `REVERT_COMMIT_REMEDY`, limited to the workers if the control plane may be unable to go back."""
    return safe_remedy(REVERT_COMMIT_REMEDY.text + revert_limit(poll.snapshot))


def connect_cluster_remedy(poll: Poll) -> Remedy:
    """Return the remedy for a workload cluster that the run cannot read."""
    return safe_remedy("if access is missing, connect the cluster", commands.cli(poll, "connect"))


def skip_workloads_remedy(poll: Poll, record: Replacement) -> Remedy:
    """Return the remedy that lets the replacement complete although its workloads do not work."""
    text = f"stop waiting for the workloads of {record.name}, which keeps any hooks, soak time and checks"
    return Remedy(text, f"{commands.close_replacement(poll, record)} --workloads", Risk.SAFEGUARDS)


def latest_reading(poll: Poll, record: Replacement) -> ComparisonReading | None:
    comparison = build_comparison(poll, record)
    return poll.snapshot.workload_readings.comparisons.get(comparison) if comparison else None


def _failed_comparison_wait(poll: Poll, record: Replacement, reading: ComparisonReading, subject: str) -> Wait:
    """Return the wait for a comparison that has found regressions, or could not read the cluster."""
    # A comparison fails at first on every new Node, which must pull its images. So page only after `stuckAfter`.
    is_stuck = poll.now - reading.same_result_since >= poll.parameters.stuck_after
    stop_waiting = skip_workloads_remedy(poll, record)
    if reading.error:
        # The API server that does not answer may be the successor's.
        revert = (revert_commit_remedy(poll),) if record.scope is Scope.CONTROL_PLANE else ()
        return Wait(
            "workload",
            f"{subject} cannot be compared",
            detail=reading.error,
            key=record.name,
            remedies=(connect_cluster_remedy(poll), *revert, stop_waiting),
            urgent=is_stuck,
            awaited_description=subject,
        )

    described = reading.regressions[:MAX_DESCRIBED_REGRESSIONS]
    first_regression, *further_regressions = described
    remedies = list(first_regression.remedies)
    for regression in further_regressions:
        # The first remedy of each regression is a `kubectl describe`, and one of those is enough.
        # The other remedies fix its PersistentVolumeClaims.
        remedies += regression.remedies[1:]
    remedies += [revert_commit_remedy(poll), stop_waiting, *waiver_remedies(poll, reading.regressions)]
    reason = "; ".join(regression.text for regression in described)
    if omitted_count := len(reading.regressions) - len(described):
        reason += f"; and {omitted_count} more"
    return Wait(
        "workload", reason, key=record.name, remedies=tuple(remedies), urgent=is_stuck, awaited_description=subject
    )


def waiver_remedies(poll: Poll, regressions: Iterable[Regression]) -> tuple[Remedy, ...]:
    """Return the remedy that waives these regressions. It starts a new run, because a run never rereads its settings.

    There is none if one of them is a component of the control plane, which a waiver would give up on every machine.
    """
    names = [regression.waiver_name for regression in regressions]
    if any(f"kube-system/{component}" in names for component in (*CONTROL_PLANE_COMPONENTS, "etcd")):
        return ()
    waive = Step(waiver_instructions("workload", *names))
    stop = Step("stop the run", commands.cli(poll, "stop"))
    return (new_run_remedy(commands.submit(poll), waive, stop, loss=Risk.SAFEGUARDS),)
