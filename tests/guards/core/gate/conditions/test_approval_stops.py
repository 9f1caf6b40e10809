"""Where a rollout stops for an approval, and what an approval is valid for (docs/scheduling.md)."""

import json
from datetime import timedelta

import pytest

from guards.core.gate.conditions.canary import approval_waits, hash_pool_specs, is_canary_for
from guards.core.gate.machines.prediction import predict_removals
from guards.core.model import Strategy
from guards.core.observations import PinnedPool, WorkflowState
from tests.support.core.builders import CP, LONG_AGO
from tests.support.gate.polls import NEW, OLD, cases, make_poll, pool_of, with_machine

SPEC = "202b5d7acca1"
"""The spec ID of the default cluster. Workflows store it, and operators pass it to the CLI."""
BEFORE_WORKERS = '{"": {"beforeWorkers": true}}'
SINGLE = {"cp": "new", "cp_pool": {"replicas": 1}, "w": OLD}


def after_first(key=""):
    return json.dumps({key: {"afterFirstMachine": True}})


def waits(**state):
    poll = make_poll(**{"w": OLD} | state)
    pool = pool_of(poll, "w")
    return list(approval_waits(poll, pool, predict_removals(poll, pool)[0]))


def pinned(*, idle):
    pin = PinnedPool("TalosControlPlane", "cp", CP, 1, 1, Strategy("RollingUpdate", 0, None), is_idle=idle)
    return {"run_state": {"pinned_pools": {"uid-cp": pin}}}


STOPS = {
    "before-the-first": ({}, []),
    "after-the-first": ({"w": "new old old"}, ["uid-w"]),
    "set-for-this-pool": ({"w": "new old old", "canary": after_first("workers/w")}, ["uid-w"]),
    "set-for-another-pool": ({"w": "new old old", "canary": after_first("workers/x")}, []),
    "earlier-pool-of-one": (SINGLE | {"cp": "updated"}, ["uid-cp"]),
    "earlier-pool-of-three": ({"cp": "updated updated updated"}, []),
    "later-pool-of-one": ({"x": "updated", "x_pool": {"replicas": 1}}, []),
}


@pytest.mark.parametrize(("state", "stops"), **cases(STOPS))
def test_run_stops_once_the_first_machine_of_a_pool_has_the_new_spec(state, stops):
    assert [each.key.partition(":")[2] for each in waits(**{"canary": after_first()} | state)] == stops


LEADS = {
    "untouched": ({}, False),
    "idle-in-this-run": (pinned(idle=True), False),
    "rolled-in-this-run": (pinned(idle=False), True),
    "yet-to-roll": ({"cp": "old"}, True),
    "nothing-follows": (pinned(idle=False) | {"w": NEW}, False),
}


@pytest.mark.parametrize(("state", "expected"), **cases(LEADS))
def test_pool_of_one_delays_the_next_pool_only_if_both_take_part_in_the_rollout(state, expected):
    poll = make_poll(**SINGLE | state)
    assert is_canary_for(poll, *poll.pools) is expected


@pytest.mark.parametrize(("seconds", "expected"), [(30, False), (31, True)])
def test_single_machine_counts_as_replaced_if_it_is_clearly_younger_than_the_outdated_ones(seconds, expected):
    poll = with_machine(make_poll(**SINGLE), "cp-1", created_at=LONG_AGO + timedelta(seconds=seconds))
    assert is_canary_for(poll, *poll.pools) is expected


@pytest.mark.parametrize(("version", "named"), [("v1.35.1", "w (v1.35.1)"), ("", "w")])
def test_stop_before_the_workers_names_only_the_outdated_worker_pools(version, named):
    (wait,) = waits(canary=BEFORE_WORKERS, w_pool={"version": version}, x=NEW)
    assert wait.detail == f"the workers are next: {named}"


def test_wait_gives_the_command_that_approves_exactly_this_spec():
    (wait,) = waits(canary=BEFORE_WORKERS)
    assert wait.key == f"{SPEC}:workers"
    (approve,) = wait.remedies
    assert approve.command == f"capi-rollout approve --cluster homelab --cluster-namespace default --spec {SPEC}"


@pytest.mark.parametrize(("spec", "held"), [(SPEC, False), ("another", True)])
def test_only_an_approval_of_the_current_spec_ends_the_wait(spec, held):
    workflow = WorkflowState(granted_approval_ids=frozenset({f"{spec}:workers"}))
    assert bool(waits(canary=BEFORE_WORKERS, run_state={"workflow": workflow})) is held


CHANGES = {
    "workers-scaled": ({"w_pool": {"generation": 2, "replicas": 4}}, True),
    "worker-template": ({"w_pool": {"generation": 2, "template_fingerprint": "c"}}, False),
    "control-plane": ({"cp_pool": {"generation": 2}}, False),
}


@pytest.mark.parametrize(("change", "same"), **cases(CHANGES))
def test_spec_id_survives_the_scaling_of_workers_but_no_new_spec(change, same):
    assert (hash_pool_specs(make_poll(**change).snapshot) == SPEC) is same


def test_one_approval_lists_every_stop_that_it_covers():
    canary = json.dumps({"": {"afterFirstMachine": True}})
    (wait,) = waits(**SINGLE | {"cp": "updated", "w": "new old old", "canary": canary})
    assert sorted(stop.partition(":")[2] for stop in wait.key.split()) == ["uid-cp", "uid-w"]
