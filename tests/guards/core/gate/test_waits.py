"""Which deliberate waits apply to a removal, and in which order (docs/design/decisions.md, docs/scheduling.md)."""

from dataclasses import replace

import pytest

from guards.core.gate.machines.removals import Loss
from guards.core.gate.waits import find_waits, waits_to_close
from guards.core.observations import WorkflowState
from guards.core.replacements import Departure
from guards.core.rounds import Preparation
from guards.core.verdict import Wait
from tests.support.gate.builders import (
    CEPH,
    FAILING,
    W_2,
    WORKER_POOL,
    ago,
    check,
    make_poll,
    passing,
    removal,
    soaking,
    succeeded,
)
from tests.support.hooks.polls import hooks

SUBJECT = "MachineDeployment homelab-workers"
SUSPENDED = {"workflow": WorkflowState(is_suspended=True)}
RECORD = succeeded("w-0", "w-1", available_at=ago(100))


@pytest.mark.parametrize(
    ("loss", "stored", "rules"),
    [
        (Loss.HEALTHY, [RECORD], "suspended soak check approval"),
        (Loss.DEGRADED, [], "suspended check approval"),
        (Loss.BROKEN, [RECORD], "suspended soak check approval"),
        (Loss.BROKEN, [], "suspended check approval"),
        (Loss.NOTHING, [RECORD], "suspended"),
    ],
)
def test_only_a_machine_without_data_needs_no_approval(loss: Loss, stored: list[object], rules: str) -> None:
    canary = '{"": {"soak": "10m", "beforeWorkers": true}}'
    poll = soaking(records=stored, canary=canary, checks={CEPH: FAILING}, run_state=SUSPENDED)
    found = find_waits(poll, WORKER_POOL, removal(W_2, loss=loss))
    assert [(each.rule, each.pool, each.delayed_machines_text) for each in found] == [
        (rule, SUBJECT, "w-2") for rule in rules.split()
    ]


def test_a_suspended_workflow_waits_for_argo_resume() -> None:
    poll = make_poll(run_state=SUSPENDED, workflow_namespace="argo", workflow_name="run-1")
    (wait,) = find_waits(poll, WORKER_POOL, removal(W_2))
    assert (wait.key, wait.remedies[0].command) == ("argo", "argo resume -n argo run-1")
    assert find_waits(make_poll(), WORKER_POOL, removal(W_2)) == ()


@pytest.mark.parametrize(("key", "subject"), [(RECORD.pool_key, SUBJECT), ("workers/deleted", "workers/deleted")])
def test_wait_reasons_list_the_soak_time_first_and_failing_checks_before_recently_passing_ones(
    key: str, subject: str
) -> None:
    poll = soaking(checks={check("slow"): passing(10), CEPH: FAILING})
    found = waits_to_close(poll, replace(RECORD, pool_key=key))
    assert [(each.rule, each.until is None, each.pool) for each in found] == [
        ("soak", False, subject),
        ("check", True, subject),
        ("check", False, subject),
    ]


def test_cli_uses_the_reasons_for_waiting_that_the_run_stored_instead_of_recomputing_them() -> None:
    before, closing = Wait("soak", "", pool=SUBJECT, delayed_machines_text="w-2"), Wait("soak", "", pool=SUBJECT)
    stored = (before, closing, replace(before, pool="other"), replace(closing, pool="other"))
    poll = soaking(run_state={"is_read_only": True, "waits": stored})
    assert (find_waits(poll, WORKER_POOL, removal(W_2)), waits_to_close(poll, RECORD)) == ((before,), [closing])


@pytest.mark.parametrize(
    ("loss", "pending", "phases"),
    [
        (Loss.HEALTHY, True, ["afterMachine", "beforeRollout"]),
        (Loss.BROKEN, False, ["beforeRollout"]),
        (Loss.NOTHING, True, []),
    ],
)
def test_hooks_soak_time_and_health_checks_that_delay_a_removal_are_listed_in_a_fixed_order(
    loss: Loss, pending: bool, phases: list[str]
) -> None:
    stored = [replace(RECORD, departures_awaiting_hooks=(Departure("w-0"),))] if pending else []
    found = find_waits(soaking(records=stored, checks={CEPH: FAILING}, **hooks()), WORKER_POOL, removal(W_2, loss=loss))
    assert [each.reason.split()[4] for each in found if each.rule == "hook"] == phases
    assert [each.rule for each in found] == (["hook", "soak"] * pending + ["check", "hook"] if phases else [])


def test_check_that_fails_just_after_a_machines_before_hooks_names_them_as_a_possible_cause() -> None:
    prepared = {"w-2": Preparation(1, "beforeMachine evict", ago(20), ago(1), ended_at=ago(1))}
    (wait,) = find_waits(
        make_poll(checks={CEPH: FAILING}, run_state={"preparations": prepared}), WORKER_POOL, removal(W_2)
    )
    assert "this began with the hooks beforeMachine evict" in wait.detail


@pytest.mark.parametrize(("facts", "first"), [(hooks(), "baseline"), ({"run_state": SUSPENDED}, "suspended")])
def test_baseline_is_read_after_every_other_wait_but_before_the_hooks(facts: dict, first: str) -> None:
    assert find_waits(make_poll(preconditions="workloads", **facts), WORKER_POOL, removal(W_2))[0].rule == first
