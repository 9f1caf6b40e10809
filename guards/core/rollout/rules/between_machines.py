"""End a run between two machines, because an operator has asked it to stop or has queued a run that it must let pass.

A run that stops after the current machine grants no further permit. It keeps running until the open replacements are
complete, including their hooks. But a wait for a broken successor never ends, and the run that would replace that
successor cannot begin before this one is over. So once only waits remain, the run leaves them to the next one. They are
stored in the RolloutPermit, and hold that run just as they held this one.
"""

from dataclasses import replace

from guards.core.freed import FreedHost, HostStage
from guards.core.gate.conditions.faults import follows_commit, pools_awaiting_a_person
from guards.core.gate.machines.accounting import usable_permits
from guards.core.gate.machines.prediction import predict_removals
from guards.core.gate.replacements.hooks import are_after_hooks_due, find_successor
from guards.core.gate.replacements.records import awaits_control_plane, open_replacements
from guards.core.gate.replacements.running_hooks import has_running_hooks
from guards.core.poll import Poll, timestamp_age
from guards.core.replacements import Replacement
from guards.core.undone import describe_broken_workloads, describe_unused_preparations
from guards.core.verdict import Finding
from guards.core.wording import commands
from guards.core.wording.phrases import join_truncated
from guards.shared.messages.remedies import continue_remedy, inspection_remedy
from guards.shared.runs import RunKind

MADE_WAY_KEY = "made-way"
"""The key of a finding that ends a run so that the one which a person has queued can begin."""


def replacements_to_finish(poll: Poll) -> list[Replacement]:
    """Return the open replacements that can complete without the removal of another machine."""
    return [record for record in open_replacements(poll) if not awaits_control_plane(poll, record)]


def completed_stop_finding(poll: Poll) -> Finding | None:
    """Return the finding that ends the run once the current machine is finished, or its waits are left to another run.

    Return None until then. The result is also None if no machine is left to replace, so that the run succeeds.
    """
    if usable_permits(poll) or has_running_hooks(poll):
        return None

    records = replacements_to_finish(poll)
    queued_runs = poll.run_state.workflow.queued_runs
    details = describe_unused_preparations(poll.run_state.hooks.preparations)
    if records:
        if not (queued_runs or _outdated_successors(poll)) or not all(only_waits(poll, each) for each in records):
            return None
        next_run = queued_runs[0].name if queued_runs else "the next run"
        gist = f"the run was stopped, and leaves {join_truncated(map(str, records))} to {next_run}"
        details += describe_broken_workloads(records, poll.run_state.waiting.broken_workloads)
    elif poll.parameters.kind is RunKind.REPLACE:
        return None
    elif unfinished_pools := [pool.name for pool in poll.pools if predict_removals(poll, pool)]:
        pool_names = join_truncated(unfinished_pools)
        gist = f"the run was stopped between two machines, so the rollout of {pool_names} stays held"
    else:
        return None

    text = "; ".join((gist, *details))
    if records and queued_runs:
        return _made_way_finding(poll, Finding("stopped", text, gist=gist))
    continue_rollout = continue_remedy(commands.submit_after_stop(poll))
    return Finding("stopped", text, remedies=(continue_rollout,), gist=gist)


def queued_retry_finding(poll: Poll) -> Finding | None:
    """Return the finding that ends the run because a person has queued the retry of its successor, or None.

    The operator thus needs no `stop`, which would hold the rest of the rollout after the retry.
    """
    for run in poll.run_state.workflow.queued_runs:
        names = [name for name in _outdated_successors(poll) if name in run.retried_names]
        if not names or usable_permits(poll) or has_running_hooks(poll):
            continue
        # The retry defers the hooks of the successors that it names.
        others = [record for record in replacements_to_finish(poll) if record.successor_name not in names]
        if all(only_waits(poll, record) for record in others):
            text = f"the run makes way for {run.name}, which retries {join_truncated(names)}"
            return _made_way_finding(poll, Finding("new-run", text))
    return None


def queued_cure_finding(poll: Poll) -> Finding | None:
    """Return the finding that ends the run because a fault holds machines that a queued run may replace, or None."""
    queued_runs = [run for run in poll.run_state.workflow.queued_runs if follows_commit(poll, run.submitted_at)]
    if not queued_runs or not pools_awaiting_a_person(poll) or usable_permits(poll) or has_running_hooks(poll):
        return None
    if not all(only_waits(poll, record) for record in replacements_to_finish(poll)):
        return None
    text = f"the run makes way for {queued_runs[0].name}, because only a person's run may replace machines again"
    return _made_way_finding(poll, Finding("new-run", text))


def _made_way_finding(poll: Poll, cause: Finding) -> Finding:
    watch = inspection_remedy("follow that run", commands.cli(poll, "watch"))
    return replace(cause, remedies=(watch,), key=MADE_WAY_KEY)


def may_make_way(poll: Poll) -> bool:
    """Return whether a queued run could end this one, so that the queue is worth reading."""
    if poll.run_state.workflow.is_stopping:
        return any(only_waits(poll, record) for record in replacements_to_finish(poll))
    return bool(_outdated_successors(poll) or pools_awaiting_a_person(poll))


def is_left_to_next_run(poll: Poll) -> bool:
    """Return whether a run that only finishes the current machine would end at once, with its replacement open."""
    return bool(_outdated_successors(poll)) and all(only_waits(poll, record) for record in replacements_to_finish(poll))


def _outdated_successors(poll: Poll) -> list[str]:
    if poll.parameters.kind is RunKind.REPLACE:
        return []  # no commit has outdated the successor of an outdated worker
    successors = [find_successor(poll, record) for record in replacements_to_finish(poll) if record.gone_at]
    return [successor.name for successor in successors if successor and successor.outdated_reasons]


def only_waits(poll: Poll, record: Replacement) -> bool:
    """Return whether the old machine is gone, and the replacement needs no reboot, storage step or hook of this run."""
    if record.gone_at is None:
        return False
    if any(_needs_reboot(poll, record, host) for host in poll.run_state.hosts.freed_hosts.values()):
        return False
    if not record.departures_awaiting_hooks:
        return True
    return has_failed_to_start(poll, record) and not are_after_hooks_due(poll, record)  # they may never be due


def has_failed_to_start(poll: Poll, record: Replacement) -> bool:
    """Return whether the successor is still without a Ready Node after `stuckAfter`."""
    successor = find_successor(poll, record)
    if successor is None or record.successor_was_ready:
        return False
    return timestamp_age(successor.created_at, poll) >= poll.parameters.stuck_after


def _needs_reboot(poll: Poll, record: Replacement, host: FreedHost) -> bool:
    """Return whether the run may yet have to reboot this host for the replacement, or to ask an operator to."""
    if host.machine_name not in (record.removed_machine_name, record.name) or host.stage is HostStage.WIPING:
        return False
    if poll.parameters.reboot_freed and host.installation_id:
        return True
    successor = find_successor(poll, record)
    return not record.is_scale_down and not (successor and (successor.has_host or successor.node_name))
