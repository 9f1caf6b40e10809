"""The notices about work that is pending while no run is active: a removal that the gate holds, or an open replacement.

If a run ends between a machine's removal and its successor's last hook or check, the replacement stays open. The first
of these cases that applies decides its notice:

1. A new Machine waits for a host, and the old machine's host may still need the reboot that lets Sidero wipe it.
2. The pool has no soak time, check or hook, so the replacement needs no run.
3. Only a run or `gate skip` can close it. The notice offers both, and a retry if the successor seems faulty.

What the last run knew comes from the run state that it saved in the Lease.
"""

import shlex
from collections.abc import Iterator

from guards.core.advice.remedies.skipping import find_stored_record, skip_or_close_remedies
from guards.core.advice.remedies.stopped_pools import with_stop_warnings
from guards.core.freed import FreedHost
from guards.core.gate.conditions.faults import machines_to_go_again
from guards.core.gate.conditions.node_tests import accept_untested_remedy, describe_untested, last_untested_names
from guards.core.gate.conditions.whole_cluster import describe_owed, needs_last_survey, skip_cluster_remedy
from guards.core.gate.conditions.workloads import inspect_or_revert_remedies
from guards.core.gate.plan import PoolGatePlan, plan
from guards.core.gate.replacements.baselines import (
    needs_workload_comparison,
)
from guards.core.gate.replacements.cluster_baseline import rollout_baseline
from guards.core.gate.replacements.hooks import find_successor
from guards.core.gate.replacements.records import needs_run_to_complete
from guards.core.gate.replacements.rollout_machines import revert_remedies
from guards.core.hosts.tracking import can_read_servers, is_any_host_awaited
from guards.core.poll import Poll
from guards.core.replacements import Replacement
from guards.core.rollout.rules.outlook import scope_for_next_run
from guards.core.stops.pools import is_all_work_stopped
from guards.core.verdict import Finding, Level, Wait
from guards.core.wording.commands import DOCTOR_COMMAND
from guards.core.wording.phrases import join_machine_names, join_truncated
from guards.core.workloads import ClusterBaseline, is_node_test_name
from guards.parameters import Scope
from guards.shared.messages.remedies import Purpose, Remedy, in_workload_cluster, inspection_remedy, suggest_rerun
from workflows.live.gate import Admission, admission_state, are_all_pools_gated
from workflows.live.last_failure import can_submit, last_failure
from workflows.live.named_machine import last_named_machine
from workflows.live.next_run import next_run, unacknowledged_failures
from workflows.live.notices.retries import has_lagging_successor, retry_remedies
from workflows.live.notices.stopped import stop_notices
from workflows.live.replacements import describe_replacement, known_open_replacements
from workflows.live.situation import Situation


def pending_work_notices(situation: Situation) -> Iterator[Finding]:
    """Yield the removals and the open replacements that wait for a run, and advise one unless it would be refused."""
    if situation.active_run:
        return

    submit_remedies: tuple[Remedy, ...] = ()
    if awaits_a_run(situation) and can_submit(situation) and not _has_replace_run_failed(situation):
        submit_remedies = _start_remedies(situation)

    held_plans = _held_plans(situation.poll)
    if held_plans and submit_remedies:
        if not _is_left_to_the_stop(situation):
            yield _held_rollout_notice(situation, held_plans, submit_remedies)
        submit_remedies = ()  # the same run closes the replacements
    for record in known_open_replacements(situation):
        if record.removal_started_at:
            yield _open_replacement_notice(situation, record, submit_remedies)
    baseline = rollout_baseline(situation.poll)
    if baseline and baseline.owed_names:
        yield _owed_workloads_notice(situation.poll, baseline, submit_remedies)
    if untested_names := last_untested_names(situation.poll):
        yield _untested_notice(situation.poll, untested_names)


def _is_left_to_the_stop(situation: Situation) -> bool:
    """Return whether a stop is why nothing moves, and its finding has the way to go on."""
    is_stopped = is_all_work_stopped(situation.poll, situation.request_record)
    return is_stopped and any(stop.remedies for stop in stop_notices(situation))


def _untested_notice(poll: Poll, names: tuple[str, ...]) -> Finding:
    cause = f"as the last run saw, {describe_untested(names)}"
    return Finding(
        "baseline",
        cause,
        level=Level.WARNING,
        impact="No healthy machine goes until they pass on some Node, or are waived or accepted.",
        remedies=(_inspect_owed(names[0]), accept_untested_remedy(poll)),
    )


def _has_replace_run_failed(situation: Situation) -> bool:
    """Return whether a run with `--replace` has just ended before its delete. A rollout is no way to repeat that."""
    has_left = situation.poll.parameters.replace_machine
    return bool(not has_left and last_named_machine(situation) and last_failure(situation))


def _owed_workloads_notice(poll: Poll, baseline: ClusterBaseline, submit_remedies: tuple[Remedy, ...]) -> Finding:
    cause = f"{describe_owed(baseline)}; no run is active"
    inspect = _inspect_owed(baseline.owed_names[0])
    return Finding(
        "workload",
        cause,
        level=Level.WARNING,
        impact="Until they work again, no run succeeds, and no healthy machine goes that the rollout has not replaced.",
        remedies=(inspect, *revert_remedies(poll), *submit_remedies, skip_cluster_remedy(poll)),
    )


def _inspect_owed(owed_name: str) -> Remedy:
    if is_node_test_name(owed_name):
        return inspection_remedy("see which node tests fail now", DOCTOR_COMMAND)
    kind, _, qualified_name = owed_name.partition(" ")
    namespace, _, name = qualified_name.partition("/")
    command = shlex.join(("kubectl", "-n", namespace, "describe", kind.lower(), name))
    return in_workload_cluster(inspection_remedy(f"check {kind.lower()} {name}", command))


def _held_plans(poll: Poll) -> list[PoolGatePlan]:
    """Return the pending removals of each pool whose rollout the gate is blocking now."""
    rollouts = [pool_plan for pool_plan in plan(poll) if not pool_plan.is_for_health_check]
    return [pool_plan for pool_plan in rollouts if admission_state(poll.snapshot, pool_plan.pool) is Admission.HELD]


def _held_rollout_notice(
    situation: Situation, held_plans: list[PoolGatePlan], submit_remedies: tuple[Remedy, ...]
) -> Finding:
    pool_names = join_truncated(pool_plan.pool.name for pool_plan in held_plans)
    message = f"The rollout of {pool_names} is held: no run is active"
    impact = "Nothing is removed until a run permits it."
    for pool_plan in held_plans:
        if pool_plan.allowed_removals and not last_untested_names(situation.poll):
            impact = f"{pool_plan.allowed_removals[0]} goes next, once a run permits it."
            break
    return Finding(
        "", message, level=Level.WARNING, impact=impact, remedies=with_stop_warnings(situation.poll, submit_remedies)
    )


def _names_to_go_again(poll: Poll) -> str:
    """Name the machines that a person's run replaces again although a workload is owed, if there are any."""
    baseline = rollout_baseline(poll)
    machines = machines_to_go_again(poll) if baseline and baseline.owed_names else []
    return join_machine_names(machines) if machines else ""


def _start_remedies(situation: Situation) -> tuple[Remedy, ...]:
    if name := situation.poll.parameters.replace_machine:
        return (suggest_rerun(next_run(situation), f"finish the replacement of {name}"),)
    text = "start a run"
    if unacknowledged_failures(situation):
        text = f"acknowledge the failure and {text}"
    if names := _names_to_go_again(situation.poll):
        text += f", which replaces {names} with the present spec although a workload is broken"
    for record in known_open_replacements(situation):
        successor = find_successor(situation.poll, record)
        # The operator may expect a newer commit to replace a successor on which a hook has failed. The run does not
        # do that, so the remedy says so.
        has_pending_hooks = bool(record.departures_awaiting_hooks)
        if successor and successor.outdated_reasons and has_pending_hooks:
            text += f", which keeps {successor.name} until the afterMachine hooks have succeeded on it"
            break
    run = next_run(situation, scope_for_next_run(situation.poll))
    return (suggest_rerun(run, text),)


def awaits_a_run(situation: Situation) -> bool:
    """Return whether a removal, an open replacement or the last survey of the workloads waits for a run."""
    poll = situation.poll
    if not are_all_pools_gated(poll.snapshot):
        return False
    for record in known_open_replacements(situation):
        if not record.removal_started_at:
            continue  # its permit is unused, so no machine has left
        # Without the WorkflowTemplate, any pool may have a soak time, a check or a hook.
        if needs_run_to_complete(poll, record) or not situation.mode.has_template:
            return True
    return bool(_held_plans(poll)) or needs_last_survey(poll)


def _open_replacement_notice(
    situation: Situation, replacement: Replacement, submit_remedies: tuple[Remedy, ...]
) -> Finding:
    """Return the notice for an open replacement. `submit_remedies` is empty if it should not advise a run."""
    poll = situation.poll
    message = describe_replacement(replacement)
    if host := _awaited_host(situation, replacement):
        reboot = f"Sidero wipes {host} only after a reboot. Without a BMC, a run reboots it or asks you to."
        precaution = "check that its data exists elsewhere"
        if host.scope is Scope.CONTROL_PLANE:
            precaution += ", and that etcd has its quorum without it"
        caution = f"Before you reset that host yourself, {precaution}."
        return Finding(
            "freed-host",
            message,
            key=replacement.name,
            level=Level.WARNING,
            impact=f"{reboot} {caution}",
            remedies=submit_remedies,
        )

    if situation.mode.has_template and not needs_run_to_complete(poll, replacement):
        impact = "The pool has no soak time, check or hook, so no run is needed to finish this."
        return Finding("replacement", message, key=replacement.name, impact=impact)
    return _awaiting_run_notice(situation, replacement, submit_remedies)


def _awaited_host(situation: Situation, replacement: Replacement) -> FreedHost | None:
    """Return the host that this replacement has freed, if no run has seen its wipe and a Machine waits for a host."""
    run_state = situation.lease_state.run_state
    if not (run_state and can_read_servers(situation.poll) and is_any_host_awaited(situation.poll)):
        return None

    for host in run_state.hosts.freed_hosts.values():
        if host.machine_name in (replacement.removed_machine_name, replacement.name):
            return host
    return None


def _awaiting_run_notice(
    situation: Situation, replacement: Replacement, submit_remedies: tuple[Remedy, ...]
) -> Finding:
    """Return the warning for a replacement that only a run, or `gate skip`, can close."""
    poll = situation.poll
    cause = describe_replacement(replacement)
    workload_remedies = []
    if workload_wait := _last_workload_wait(situation, replacement):
        cause = f"as the last run saw, {workload_wait.text}; {cause}"
        workload_remedies = list(inspect_or_revert_remedies(poll, workload_wait))
    if has_lagging_successor(poll, replacement):
        workload_remedies = [remedy for remedy in workload_remedies if remedy.purpose is Purpose.INSPECT]

    # A retry that finishes a revert has its own notice, in `unfinished_revert_notices`.
    retries = [retry for retry in retry_remedies(situation, replacement) if not retry.finishes_a_revert]
    impact = ["No run is active, and a run closes it only after that.", *_describe_last_wait(situation, replacement)]
    return Finding(
        "replacement",
        cause,
        remedies=(*workload_remedies, *submit_remedies, *retries, *skip_or_close_remedies(poll, replacement)),
        key=replacement.name,
        level=Level.WARNING,
        impact=" ".join(impact),
    )


def _describe_last_wait(situation: Situation, replacement: Replacement) -> list[str]:
    """Return a sentence on what the last run waited for, if that differs from the current wait."""
    stored = find_stored_record(situation.poll, replacement)
    if stored and stored.available_at and stored.wait_message != replacement.wait_message:
        return [f"The last run waited for {stored.wait_message}."]
    return []


def _last_workload_wait(situation: Situation, replacement: Replacement) -> Wait | None:
    """Return what the last run reported about the replacement's workloads, if they did not work."""
    run_state = situation.lease_state.run_state
    if run_state is None or not needs_workload_comparison(situation.poll, replacement):
        return None
    if replacement.successor_name in run_state.waiting.broken_workloads:
        return run_state.waiting.broken_workloads[replacement.successor_name]
    for wait in run_state.waiting.waits:
        if wait.rule == "workload" and wait.key == replacement.name:
            return wait
    return None
