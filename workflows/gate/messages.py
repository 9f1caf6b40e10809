"""The results, warnings and errors that the `gate` commands print."""

from collections.abc import Iterable, Iterator

from guards.core.gate.commands import DOCTOR_COMMAND, trigger_reconcile
from guards.core.gate.machines.accounting import gate_of
from guards.core.permits import Gate, Permit
from guards.exits import Exit
from guards.shared.naming import GATE_DISABLED, GATE_LABEL
from workflows.gate.opening import OverridePlan
from workflows.live.insight import cluster_command
from workflows.live.next_run import submit_command
from workflows.live.situation import Situation
from workflows.terminal.console import print_message
from workflows.terminal.problem import CommandError


def no_gate_error(situation: Situation) -> CommandError:
    """Return the error for a cluster whose gate could not be read, or that has none."""
    if situation.mode.warning_message:
        return CommandError(Exit.FORBIDDEN, f"{situation.mode.warning_message}. Next: {DOCTOR_COMMAND}")
    cause = f"Cluster {situation.poll.snapshot.cluster.name} is in watch mode and has no gate"
    return CommandError(Exit.REFUSED, f"{cause}. Next: {DOCTOR_COMMAND}")


def report_opening(situation: Situation, override_plan: OverridePlan, *, dry_run: bool) -> Iterator[str]:
    """Print the warnings of `gate open`, and yield its result."""
    for warning in override_plan.warnings:
        print_message(f"warning: {warning}")
    suffix = " (dry run)" if dry_run else ""
    for target in override_plan.targets:
        yield f"Gate opened for {target}{suffix}"
    yield override_plan.effect_message
    if not dry_run:
        yield f"To make the controller retry now:\n  {trigger_reconcile(situation.poll, override_plan.pool)}"
        yield f"To remove the override:\n  {cluster_command('gate close', situation.poll.snapshot)}"


def describe_closing(gate: Gate, revoked_permits: Iterable[Permit], unpinned_pools: Iterable[str]) -> Iterator[str]:
    """Yield a line for each thing that `gate close` has changed. `gate` is the state before the change."""
    for override in gate.overrides:
        yield f"Gate closed for {override.kind} {override.name}"
    for permit in revoked_permits:
        yield f"{permit}: permit of {gate.last_writer_workflow or 'an earlier run'} revoked"
    for name in unpinned_pools:
        yield f"MachineDeployment {name} accepts a new spec again"
    yield "A removal that has already started continues."


def advise_on_active_run(situation: Situation) -> Iterator[str]:
    if situation.active_run:
        stop = cluster_command("stop", situation.poll.snapshot)
        yield f"Run {situation.active_run.name} can still grant permits. To stop it:\n  {stop}"


def describe_skip(situation: Situation, message: str, *, dry_run: bool) -> Iterator[str]:
    yield f"{message} (dry run)" if dry_run else message
    if not (dry_run or situation.active_run):
        yield f"No run is active. To start one:\n  {submit_command(situation)}"


def warn_if_gate_down(situation: Situation) -> None:
    if cause := gate_of(situation.poll.snapshot).not_found_message:
        print_message(f"warning: the gate is not live, so it may hold nothing: {cause} [gate]. Next: {DOCTOR_COMMAND}")
    for gap in situation.unintended_gate_gaps:
        print_message(f"warning: {gap} [gate]. Next: {gap.fix_message}")


def format_write_error(situation: Situation, cause: str, *, edits_overrides: bool) -> str:
    """Return the error for a RolloutPermit that cannot be written.

    If the command edits overrides, the error offers to disable the gate as a last resort. That would not help `gate
    skip`.
    """
    if not edits_overrides:
        return f"{cause}. Next: {DOCTOR_COMMAND}"
    label = f"kubectl label namespace {situation.poll.snapshot.cluster.namespace} {GATE_LABEL}={GATE_DISABLED}"
    return f"{cause}. Next: {DOCTOR_COMMAND}. As a last resort, release every pool in the namespace at once:\n  {label}"
