"""Read the cluster once at `submit`, and say what the operator should know about the new run.

A run can end a stop, and can replace machines again although a workload is broken. Nobody should do either by accident.
It also ends at its deadline, and its Workflow has room for only a limited number of machines. A large cluster can
exceed either limit, so this module makes the same forecast as the run's first poll.
"""

from datetime import datetime, timedelta

from guards.core.advice.remedies.stopped_pools import SUCCESSOR_SPEC_TEXT
from guards.core.advice.reports.forecast import deadline_warnings, workflow_size_warnings
from guards.core.checkpoint import with_history
from guards.core.gate.conditions.faults import machines_to_go_again
from guards.core.gate.conditions.node_tests import describe_untested, last_untested_names
from guards.core.gate.holds.order import control_plane_run_holds
from guards.core.gate.machines.health import is_due
from guards.core.gate.machines.health_checks import needs_permit, reason_to_keep
from guards.core.gate.machines.outdated import outdated_machines_in
from guards.core.gate.machines.prediction import predict_removals
from guards.core.gate.replacements.cluster_baseline import rollout_baseline
from guards.core.gate.replacements.records import open_replacements
from guards.core.lease_state import LeaseState
from guards.core.model import Pool
from guards.core.poll import Poll
from guards.core.request_record import RequestRecord
from guards.core.rollout.rules.dead_ends import find_permanent_blocker
from guards.core.rollout.rules.named_pools import check_pool_names, pools_left
from guards.core.rollout.tracking.lost_quorum import find_lost_quorum
from guards.core.run_state import RunState
from guards.core.stops.ending import without_stop_of_run
from guards.core.stops.pools import format_stop_time, has_lasting_effect, stopped_pools
from guards.core.stops.runs import submitter_predates_stop
from guards.core.wording.phrases import format_count, join_truncated
from guards.exits import Exit
from guards.kube.api.client import Client
from guards.kube.capi.observe import Observer
from guards.kube.errors import KubeError
from guards.kube.lease.lock import LeaseLock
from guards.kube.lease.requests import read_request_record
from guards.parameters import Scope
from guards.runner.requests import with_missed_ending
from guards.shared.messages.remedies import CONTINUE_ROLLOUT_TEXT
from guards.shared.runs import RunKind
from workflows.live.mode import read_template_mode
from workflows.terminal.problem import CommandError
from workflows.terminal.target import Target, with_control_plane_name

_MAX_NAMES = 10


def describe_new_run(client: Client, target: Target, sequence_started_at: datetime | None = None) -> list[str]:
    """Return what the run does to a stop and a fault, and a warning if it would exceed one of its limits."""
    try:
        mode = read_template_mode(client, target.namespace, target.parameters)
        parameters = mode.resolve_parameters(target.parameters, target.arguments)
        snapshot = Observer(client, client, parameters).poll()
        lease_state, _ = LeaseLock(client, client, parameters).read_without_acquiring()
    except KubeError:
        return []  # submitting needs no right to read the cluster, and the run gives the same warnings

    run_state = with_history(RunState(started_at=snapshot.taken_at), lease_state)
    poll = Poll(snapshot, run_state, parameters)
    if loss := find_lost_quorum(poll):
        return [f"warning: {loss.headline}. Until then, this run permits no removal."]
    deadline = parameters.deadline or mode.run_timeout
    # The new run has used no time and replaced no machine yet.
    limits = [*deadline_warnings(poll, deadline, timedelta(0)), *workflow_size_warnings(poll, 0)]
    stop_lines = _describe_stop(client, target, poll, lease_state, sequence_started_at)
    if parameters.kind is RunKind.REPLACE:  # the rest is about the machines that it leaves alone
        return stop_lines
    warnings = [f"warning: {finding}" for finding in limits]
    return [*stop_lines, *_describe_selection(poll, has_stop=bool(stop_lines)), *_describe_fault(poll), *warnings]


def resolve_pool_names(client: Client, target: Target) -> Target:
    """Accept the control plane's own name for `--pool`. Raise `CommandError` for a name that preflight would refuse."""
    if not target.parameters.pools:
        return target
    try:
        mode = read_template_mode(client, target.namespace, target.parameters)
        parameters = mode.resolve_parameters(target.parameters, target.arguments)
        snapshot = Observer(client, client, parameters).poll()
    except KubeError:
        return target  # preflight checks the names too
    worker_names = {name for pool in snapshot.pools for name in pool.selectors}
    for control_plane in snapshot.pools_in_scope(Scope.CONTROL_PLANE):
        if control_plane.name not in worker_names:
            target = with_control_plane_name(target, control_plane.name)

    parameters = parameters.with_scope(target.parameters.scope, target.parameters.pools)
    if finding := next(check_pool_names(Poll(snapshot, RunState(started_at=snapshot.taken_at), parameters)), None):
        raise CommandError(Exit.USAGE, f"--pool: {finding.subject} {finding.text}")
    return target


def _describe_selection(poll: Poll, *, has_stop: bool) -> list[str]:
    """Return what a run with `--pool` leaves, or why it cannot begin unless the lines about a stop have said so."""
    if not poll.parameters.pools:
        return []
    if (hold := next(control_plane_run_holds(poll), None)) and find_permanent_blocker(poll):
        advice = [f"warning: preflight will refuse this run, because {hold.text}.", f"  {hold.remedies[0].command}"]
        return [] if has_stop else advice
    left = [str(pool) for pool in pools_left(poll)]
    return [f"This run leaves {join_truncated(left, most=_MAX_NAMES)} held."] if left else []


def _describe_fault(poll: Poll) -> list[str]:
    """Return the lines that name what the last run saw broken, and the machines that this one may still replace."""
    if not poll.parameters.enforce or poll.parameters.kind is RunKind.REPAIR:
        return []
    baseline = rollout_baseline(poll)
    causes = [join_truncated(baseline.owed_names, most=_MAX_NAMES)] if baseline and baseline.owed_names else []
    for record in open_replacements(poll):
        wait = poll.run_state.waiting.broken_workloads.get(record.successor_name)
        if wait and record.workload_baseline:
            causes.append(wait.reason)
    if untested_names := last_untested_names(poll):
        causes.append(describe_untested(untested_names))
    if not causes:
        return []

    lines = ["These workloads were broken when a run last looked:", *(f"  {cause}" for cause in dict.fromkeys(causes))]
    if names := sorted(machine.name for machine in machines_to_go_again(poll)):
        machines = f"{format_count(len(names), 'machine')} of this rollout again"
        return [*lines, f"This run may still replace {machines}: {join_truncated(names, most=_MAX_NAMES)}"]
    return [*lines, "Until they work again, this run replaces no healthy machine."]


def _describe_stop(
    client: Client, target: Target, poll: Poll, lease_state: LeaseState, sequence_started_at: datetime | None
) -> list[str]:
    if not poll.parameters.enforce:
        return []
    parameters = poll.parameters.model_copy(update={"workflow_namespace": target.namespace})
    try:
        record = read_request_record(client, parameters)
        record = with_missed_ending(client, parameters, record, lease_state.last_run)
    except KubeError as error:
        return [f"warning: cannot tell whether this run ends a stop: {error}"]
    if submitter_predates_stop(record, sequence_started_at):
        return ["warning: preflight will refuse this run, because the cluster was stopped after this command began."]
    return _describe_effect_on_stop(poll, record)


def _describe_effect_on_stop(poll: Poll, record: RequestRecord) -> list[str]:
    """Return the lines that say which stop a run with the poll's parameters ends or keeps. Empty without a stop."""
    parameters = poll.parameters
    if not has_lasting_effect(poll, record):
        return []
    stop = f"the stop{format_stop_time(record, 'of')}"
    if record.stop.is_for_lost_lease:
        stop = "the stop that stands for the lost Lease"
    if parameters.kind is RunKind.REPLACE:
        return [f"This run keeps {stop}."]
    if parameters.kind in (RunKind.REPAIR, RunKind.RETRY):
        return [f"This run keeps {stop}. A machine that it replaces in a stopped pool gets {SUCCESSOR_SPEC_TEXT}."]
    if (hold := next(control_plane_run_holds(poll), None)) and find_permanent_blocker(poll):
        selection = "the control plane and these pools" if parameters.pools else "every pool"
        return [
            f"warning: preflight will refuse this run, because {hold.text}. So it keeps {stop}.",
            f"To {CONTINUE_ROLLOUT_TEXT} of {selection}:",
            f"  {hold.remedies[0].command}",
        ]

    stopped = stopped_pools(record, poll.snapshot)
    kept = stopped_pools(without_stop_of_run(poll, record), poll.snapshot)
    lines = []
    if ended := [pool for pool in stopped if pool not in kept]:
        releases = [release for pool in ended if (release := _describe_release(poll, pool))]
        outcome = "That releases:" if releases else "That releases no machine."
        lines += [f"Once it has passed preflight, this run ends {stop}. {outcome}", *releases]
    if kept:
        lines.append(f"This run keeps {stop} for {join_truncated(map(str, kept))}.")
    return lines


def _describe_release(poll: Poll, pool: Pool) -> str:
    machines = list(outdated_machines_in(poll.snapshot, pool))
    for removal in predict_removals(poll, pool):  # such as a scale-down
        machines += removal.machines
    for machine in filter(is_due, poll.snapshot.machines_in_pool(pool)):
        if needs_permit(poll, pool, machine) and not reason_to_keep(poll, pool, machine):
            machines.append(machine)
    names = sorted({machine.name for machine in machines if not machine.deleting_since})
    if not names:
        return ""
    return f"  {format_count(len(names), 'machine')} of {pool}: {join_truncated(names, most=_MAX_NAMES)}"
