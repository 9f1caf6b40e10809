"""A repair run removes a worker that may hold data under every rule for a repair, and by name while another is down."""

import pytest

from guards.shared.storage import encode_storage
from guards.simulator import faults
from tests.rollouts.repair.outage import REPAIR_AFTER, Outage, printed_by
from tests.support.hooks.argo import AFTER, BEFORE
from tests.support.messages import says
from tests.support.simulator import extra_faults
from tests.support.storage import cloudnativepg

BOTH = ("a-2", "a-3")


def two_down(fault=faults.not_ready, seconds=REPAIR_AFTER + 60, **options):
    world = Outage({"a": 3}, **options)
    world.git.commit("a")
    world.fail(*BOTH, fault=fault, seconds=seconds)
    return world


@pytest.mark.poll_lag(10)
@pytest.mark.parametrize("budget", [1, 2])
def test_neither_of_two_powered_off_workers_goes_until_the_operator_names_one(budget):
    world = two_down(faults.cut_power, budget=budget)
    world.mark("a-2")
    run = world.repair()
    assert run.exit == 3
    assert world.permitted == []
    assert says(run.sentence, *BOTH) is True
    assert any(each.gives_the_word for each in printed_by(run))
    world.repair("a-2")
    assert world.removed == ["a-2"]


@pytest.mark.poll_lag(10)
def test_explain_offers_to_name_a_worker_after_safer_remedies_and_the_offer_works():
    world = two_down(faults.cut_power)
    world.run().refused("G2")
    remedies = world.remedies()
    assert (remedies[0].names, {each.loss for each in remedies if each.names}) == ((), {"data"})
    naming = next(each for each in world.explained() if each.machines)
    assert naming.gives_the_word
    world.take(naming)
    assert world.removed == [*naming.machines]


def test_broken_worker_of_another_pool_counts_too():
    world = Outage({"a": 2, "b": 1})
    world.git.commit("a")
    world.fail("a-1", "b-1")
    assert (world.repair().exit, world.permitted) == (3, [])


def test_names_of_an_earlier_run_do_not_count():
    world = two_down(seconds=60)
    world.repair(*BOTH, seconds=60)
    world.cluster.advance(REPAIR_AFTER)
    assert (world.repair().exit, world.permitted) == (3, [])


@pytest.mark.parametrize("budget", [1, 3])
def test_named_workers_go_one_at_a_time_each_after_the_last_successor_is_back(budget):
    world = two_down(budget=budget)
    assert (world.repair(*BOTH).exit, world.removed) == (0, [*BOTH])
    assert world.history.grants[-1].at >= world.cluster.available_at("a-4")


@pytest.mark.poll_lag(10)
def test_three_lost_hosts_are_scaled_away_under_strict_although_no_successor_comes():
    world, lost = Outage({"a": 8}, strict=True, soak=30), ["a-5", "a-6", "a-7"]
    world.lose_hosts(*lost)
    world.mark(*lost)
    for replicas in (7, 6, 5):
        assert world.cluster.accepts(world.cluster.pool("a"), replicas)
        world.cluster.change_pool_spec("a", replicas=replicas)
        run = world.repair(*(name for name in lost if name not in world.removed), seconds=900)
        assert len(world.removed) == 8 - replicas
    run.succeeded()
    assert world.removed == lost


def test_named_worker_waits_for_repair_after():
    world = two_down(seconds=30)
    world.repair(*BOTH)
    world.cluster.advance(REPAIR_AFTER)
    world.repair(*(name for name in BOTH if name not in world.removed))
    assert world.removed == [*BOTH]
    assert world.removed_at("a-2") >= REPAIR_AFTER


def test_named_workers_that_return_within_repair_after_stay():
    world = two_down(seconds=30)
    for name in BOTH:
        world.cluster.after(300, extra_faults.recover, world.cluster, name)
    world.repair(*BOTH)
    assert world.permitted == []


@pytest.mark.parametrize("skip_for_repair", [False, True])
def test_check_that_needs_another_machine_that_is_down_refuses_before_the_removal(skip_for_repair):
    world = Outage({"a": 3}, copies=2, skip_for_repair=skip_for_repair)
    world.git.commit("a")
    world.fail(*BOTH)
    run = world.repair(*BOTH)
    assert run.exit == 3
    assert world.permitted == []
    assert says(run.sentence, "storage") is True
    assert world.remedies()


def test_skip_for_repair_still_needs_a_run_that_saw_the_check_pass():
    world = Outage({"a": 3}, copies=2, skip_for_repair=True)
    world.git.commit("a")
    world.fail("a-2")
    assert world.repair("a-2", seconds=900).exit != 0
    assert world.permitted == []


def test_successor_that_would_lose_its_host_to_a_waiting_machine_refuses_before_the_removal():
    world = Outage({"a": 3})
    world.git.commit("a")
    world.cluster.change_pool_spec("a", replicas=4)
    world.fail("a-2")
    run = world.repair("a-2")
    assert run.exit == 3
    assert "a-2" not in world.permitted
    assert says(run.sentence, "a-4") is True


def test_successor_that_cannot_be_created_holds_the_removal():
    world = two_down()
    world.cluster.change_pool_spec("cp", version="v1.35.1")
    assert world.repair(*BOTH, seconds=900).exit != 0
    assert world.permitted == []


@pytest.mark.poll_lag(10)
def test_hooks_run_for_each_named_worker():
    world = two_down(hooks=True)
    assert world.repair(*BOTH).exit == 0
    calls = [(phase, name) for phase, name in world.cluster.order if name]
    assert calls == [(BEFORE, "a-2"), (AFTER, "a-2"), (BEFORE, "a-3"), (AFTER, "a-3")]


def test_failing_before_hook_prevents_the_permit():
    world = two_down(hooks=True)
    world.cluster.hook_succeeds = lambda call: call.phase != BEFORE
    world.repair(*BOTH).refused("hook")
    assert world.permitted == []


def test_hold_annotation_refuses_a_repair_run():
    world = two_down()
    world.cluster.hold()
    world.repair(*BOTH).refused("hold")
    assert world.permitted == []


@pytest.mark.parametrize("rule", ["local-volume", "last-copy"])
def test_precondition_holds_a_named_worker(rule, monkeypatch):
    workload = cloudnativepg.serve(cloudnativepg.World(["a-1", *BOTH]), monkeypatch)
    world = two_down()
    if rule == "last-copy":
        workload.cluster(*BOTH).pod("pg-2", "a-3")
        world.install(storage=encode_storage([cloudnativepg.WIPED]), preconditions="storage")
    else:
        workload.claim("data", {"local": {}} | cloudnativepg.on("a-2"))
        world.install(preconditions="localVolumes")
    world.mark("a-2")
    run = world.repair("a-2", seconds=900)
    assert world.permitted == []
    assert says(run.logged(rule), "a-2") is True
