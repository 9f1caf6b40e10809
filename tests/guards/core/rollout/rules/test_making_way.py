"""A run leaves nothing but waits to the run that is queued behind it."""

from dataclasses import replace

import pytest

from guards.core.advice.remedies.retry_runs import suggest_retries
from guards.core.freed import FreedHost, HostStage
from guards.core.gate.replacements.records import open_replacements
from guards.core.observations import QueuedRun, WorkflowState
from guards.core.rollout.rules.between_machines import completed_stop_finding, queued_retry_finding
from guards.core.rounds import Round
from guards.parameters import Scope
from guards.shared.argo.hooks import Phase
from guards.shared.argo.stages import Stage
from guards.shared.check_specs import encode_checks
from tests.support.core.builders import NOON
from tests.support.gate.polls import cases, make_poll, permit, record
from tests.support.rollouts.checked import CHECK

LEAVING = replace(record("cp", "", gone_at=None, removed_machine_name="cp-1", successor_was_ready=False), name="cp-1")
RUNNING_HOOK = {
    "rounds": (
        Round(
            number=1,
            machine_name="w-2",
            pool_key="workers/w",
            stage=Stage.PREPARE,
            hook_calls={Phase.BEFORE_MACHINE: "{}"},
        ),
    )
}


def freed(stage: HostStage) -> dict:
    names = {"server_name": "s", "machine_name": "w-0", "node_name": "w-0", "installation_id": "id"}
    return {"freed_hosts": {"s": FreedHost(**names, scope=Scope.WORKERS, addresses=(), stage=stage, stage_since=NOON)}}


def waiting(workflow: WorkflowState, run_state=(), records=(), **options):
    """Return the poll of a run that waits for a check on w-1, a successor that a commit has outdated."""
    return make_poll(
        w="old old old",
        records=[record("w", "w-1"), *records],
        checks=encode_checks([CHECK]),
        run_state={"workflow": workflow, **dict(run_state)},
        **options,
    )


UNFINISHED = {
    "nothing": ({}, True),
    "a hook": ({"run_state": RUNNING_HOOK}, False),
    "a permit": ({"permits": [permit("cp-1")]}, False),
    "another deletion": ({"cp": "old+deleting old old", "records": [LEAVING]}, False),
}


@pytest.mark.parametrize(("options", "ends"), **cases(UNFINISHED))
def test_a_run_ends_only_if_it_leaves_nothing_unfinished(options, ends):
    queued = (QueuedRun("retry", ("w-1",)),)
    assert bool(queued_retry_finding(waiting(WorkflowState(queued_runs=queued), **options))) is ends
    assert bool(completed_stop_finding(waiting(WorkflowState(queued_runs=queued, is_stopping=True), **options))) is ends


@pytest.mark.parametrize("stage", [HostStage.RELEASED, HostStage.REBOOTED, HostStage.WIPING])
def test_a_stopping_run_stays_until_the_freed_host_is_wiped_although_the_successor_has_a_spare(stage):
    poll = waiting(WorkflowState(is_stopping=True), freed(stage), rebootFreed=True, preconditions="hosts")
    assert bool(completed_stop_finding(poll)) is (stage is HostStage.WIPING)


@pytest.mark.parametrize(
    ("workflow", "run_state", "needs_stop"),
    [(WorkflowState(), {}, False), (WorkflowState(is_suspended=True), {}, True), (WorkflowState(), RUNNING_HOOK, True)],
)
def test_a_retry_begins_with_a_stop_only_if_the_run_cannot_make_way(workflow, run_state, needs_stop):
    poll = waiting(workflow, run_state)
    (retry,) = suggest_retries(poll, open_replacements(poll), active=True)
    assert any(" stop " in command for command in retry.commands) is needs_stop
