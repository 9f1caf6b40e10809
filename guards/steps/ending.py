"""The `report` step, which ends a run as the Workflow's exit handler.

It revokes the permits, which allow machines to be removed, and releases the Lease, which locks the cluster for one run.
It also lifts the cordons of the run's drain. An earlier step may have been killed before it could do any of that.
"""

from contextlib import suppress

from guards.core.lease_state import LeaseState, collect_run_metrics
from guards.core.notifications.backstop.notices import end_of_run_notice
from guards.core.rollout.advance import build_first_poll
from guards.core.undone import (
    FINISH_MACHINE_TEXT,
    describe_broken_workloads,
    describe_unfinished_steps,
    describe_unused_preparations,
    with_unfinished_steps,
)
from guards.core.verdict import Result
from guards.core.wording.commands import submit_without_a_poll
from guards.exits import Exit
from guards.kube.access import WORKFLOW
from guards.kube.api.permissions import is_cluster_unlisted
from guards.kube.argo import history
from guards.kube.argo.run_result import wait_for_run_result
from guards.kube.capi.events import emit_end_event
from guards.kube.capi.observe import Observer
from guards.kube.errors import KubeError
from guards.kube.lease.lock import LeaseLock, UnreadableLease
from guards.kube.permits import read_gate
from guards.parameters import Parameters
from guards.runner.last_departures import record_last_departures
from guards.runner.notifier import send_final_notification
from guards.runner.requests import record_ending, record_failure_notified
from guards.runner.revocation import revoke_all
from guards.runner.session import release_lease
from guards.shared.messages.cli_hints import cli_hint, runs_namespace_flag
from guards.shared.messages.remedies import continue_remedy, inspection_remedy, safe_remedy
from guards.steps.environment import Environment

NOTHING_HELD_MESSAGE = (
    "nothing was held: Cluster {} is not in the exported rollout.yaml, so it has no gate; add it to `clusters`, and "
    "repeat capi-rollout install"
)


def run_report(environment: Environment, parameters: Parameters) -> Result:
    """Run the final `report` step: derive the run's result from the Argo Workflow's status, and publish it.

    The result is recorded as an Event on the Cluster and sent as a notification. The Lease is released so that the next
    run need not wait.
    """
    cluster = environment.cluster
    clock = environment.clock
    result = wait_for_run_result(cluster, clock, parameters)

    result = result.noting(_describe_unlisted_cluster(environment, parameters, result))

    # A failed cleanup must not prevent the next one, so each returns its error message, or "" if it succeeded.
    problems = []
    if parameters.enforce:
        # When a Workflow is stopped, its steps have no time to list their unfinished work.
        if result.is_stop and result.exit is not Exit.REFUSED:
            result = _with_unfinished_work(environment, parameters, result)
        problems.append(revoke_all(cluster, clock, parameters, result))
        if result.is_stop and parameters.reboot_freed:
            problems.append(record_last_departures(cluster, clock, parameters))
    if parameters.drains_nodes and result.exit is not Exit.USAGE:
        from guards.runner.drainer import lift_last_cordons

        problems.append(lift_last_cordons(cluster, clock, parameters, environment.tools.secrets))

    has_valid_parameters = result.exit is not Exit.USAGE
    if has_valid_parameters:
        _copy_earlier_logs(environment, parameters)
        emit_end_event(cluster, clock, parameters, result)
    problems.append(release_lease(cluster, clock, parameters, result))

    lease_state = _read_lease_state(environment, parameters)
    metrics = collect_run_metrics(lease_state or LeaseState(), parameters.workflow_uid)
    environment.journal.write_counters(metrics)
    if has_valid_parameters and lease_state is not None:
        problems.append(record_ending(cluster, clock, parameters, result, lease_state.last_run))

    problems.append(_notify(environment, parameters, result, lease_state))
    return result.noting(*problems)  # appends the messages that are not empty


def _describe_unlisted_cluster(environment: Environment, parameters: Parameters, result: Result) -> str:
    """Return the note that no gate has held the machines of a Cluster that the config file does not list, or ""."""
    with suppress(KubeError):  # the permissions only reveal it, and the run must still end
        if result.exit is not Exit.USAGE and is_cluster_unlisted(environment.cluster, parameters):
            return NOTHING_HELD_MESSAGE.format(f"{parameters.cluster_namespace}/{parameters.cluster_name}")
    return ""


def _notify(environment: Environment, parameters: Parameters, result: Result, lease_state: LeaseState | None) -> str:
    """Send the final notification, if there is a receiver. Return the problem with its delivery, or ""."""
    if environment.receiver is None:
        return ""

    cluster, clock = environment.cluster, environment.clock
    has_failed = result.exit not in (Exit.DONE, Exit.USAGE)
    poll = None
    if has_failed and lease_state is not None:
        with suppress(KubeError):
            poll = build_first_poll(Observer(cluster, clock, parameters).poll(), lease_state, parameters)

    delivery_problem = send_final_notification(clock, environment.receiver, parameters, result, lease_state, poll)
    # The backstop, a periodic job, reminds the operator of a failed run. Recording the delivery delays that.
    # After a lost pod or a crash, this notification has no command to offer, so the reminder must come at once.
    if has_failed and _offers_a_command(result) and not delivery_problem:
        record_failure_notified(
            cluster, clock, parameters, end_of_run_notice(poll, lease_state or LeaseState(), result)
        )
    return delivery_problem


def _offers_a_command(result: Result) -> bool:
    return any(remedy.commands for finding in result.findings for remedy in finding.remedies)


def _with_unfinished_work(environment: Environment, parameters: Parameters, result: Result) -> Result:
    """Add to the result of a stopped run what it has left unfinished, and the commands that finish it."""
    cluster_name = parameters.cluster_name
    namespace = parameters.cluster_namespace
    namespace_flag = runs_namespace_flag(parameters.workflow_namespace)

    try:
        replacements = read_gate(environment.cluster, namespace, cluster_name).records.replacements
    except KubeError as error:
        explain_command = cli_hint("explain", cluster_name, namespace, namespace_flag)
        remedy = inspection_remedy("see what is undone", explain_command)
        return with_unfinished_steps(result, [f"its open replacements could not be read: {error}"], [remedy])

    lease_state = _read_lease_state(environment, parameters) or LeaseState()
    run_state = lease_state.run_state
    freed_hosts = list(run_state.hosts.freed_hosts.values()) if run_state else []
    preparations = run_state.hooks.preparations if run_state else {}

    unfinished_steps = describe_unfinished_steps(parameters, replacements, freed_hosts)
    unfinished_steps += describe_broken_workloads(replacements, run_state.waiting.broken_workloads if run_state else {})
    for replacement in replacements:
        if not replacement.removal_started_at:
            unfinished_steps.append(f"{replacement.name} had a permit, and may have left")
    unfinished_steps += describe_unused_preparations(preparations)

    remedies = []
    if replacements:
        finish_command = cli_hint("stop", cluster_name, namespace, "--after-machine", namespace_flag)
        remedies.append(safe_remedy(FINISH_MACHINE_TEXT, finish_command))
    remedies.append(continue_remedy(submit_without_a_poll(parameters)))
    return with_unfinished_steps(result, unfinished_steps, remedies)


def _read_lease_state(environment: Environment, parameters: Parameters) -> LeaseState | None:
    """Return the state stored in the Lease, or None if it cannot be read."""
    try:
        lease_state, _holder = LeaseLock(environment.cluster, environment.clock, parameters).read_without_acquiring()
    except KubeError, UnreadableLease:
        return None
    return lease_state


def _copy_earlier_logs(environment: Environment, parameters: Parameters) -> None:
    """Copy the earlier steps' logs, as stored in the Workflow, into this step's log.

    A failure to read them does not affect the run's result.
    """
    try:
        workflow = environment.cluster.get(WORKFLOW, parameters.workflow_namespace, parameters.workflow_name)
        environment.journal.replace_timeline(history.format_attempt_logs(workflow, parameters.workflow_uid))
    except KubeError as error:
        environment.journal.log_line(environment.clock.now(), f"cannot read the steps' timelines: {error}")
