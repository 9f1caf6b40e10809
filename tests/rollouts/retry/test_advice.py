"""The remedies for a successor that does not work, and the losses that they declare."""

import re

import pytest

from guards.shared.storage import encode_storage
from guards.simulator import faults
from tests.rollouts.repair.outage import REPAIR_AFTER, Outage
from tests.rollouts.replicated.advice import commands_in, remedies_in
from tests.rollouts.replicated.scenario import NO_STORAGE
from tests.rollouts.retry.stalled import (
    ONLY_A_HOOK,
    continue_after_the_stop,
    correct,
    retries,
    reverted,
    stalled,
)
from tests.support.hooks.argo import AFTER, BEFORE
from tests.support.messages import says
from tests.support.storage.cloudnativepg import KEPT, WIPED, World, serve

pytestmark = [pytest.mark.thorough, pytest.mark.poll_lag(10)]

LETS_GO = r"(?:--replace|--machine|--pool|delete machines.cluster.x-k8s.io) ([\w-]+)"
WAYS = {
    "mark": r"machines.cluster.x-k8s.io {} \S+/delete-machine=",
    "revert": "revert .+ to .+ in git",
    "down": "take {} down",
}


def after_a_good_commit(size, *, finished, version="v1.35.0", **guard):
    """Replace one worker from a good commit, or with `finished` all of them, and then one from a bad commit."""
    world = Outage({"a": size}, copies=size, deletion_order="Oldest", **guard)
    world.install(waive="kubelet-skew,version-skew")
    world.cluster.change_pool_spec("a", version=version)
    world.git.commit("a")
    if not finished:
        world.on("ready", world.cluster.hold)
    world.run()
    world.cluster.cluster.annotations.pop("capi-rollout/hold", None)
    world.cluster.touch(world.cluster.cluster)
    world.install(waive="")
    world.cluster.change_pool_spec("a", version="v1.35.0")
    world.git.commit("a", bad=("a", NO_STORAGE))
    world.run(seconds=600)
    assert len(world.removed) == (size if finished else 1) + 1
    return world


SITUATIONS = {
    "control plane": (lambda **guard: stalled("cp", **guard), "mark"),
    "one older MachineSet": (stalled, "revert"),
    "two older MachineSets": (lambda **guard: after_a_good_commit(3, finished=False, **guard), "down"),
    "version too old": (lambda **guard: after_a_good_commit(2, finished=True, version="v1.31.0", **guard), "down"),
}


@pytest.mark.parametrize(
    ("situation", "guard"),
    [
        pytest.param("control plane", ONLY_A_HOOK, id="control plane-hook"),
        pytest.param("one older MachineSet", {}, id="one older MachineSet-check"),
        pytest.param("two older MachineSets", ONLY_A_HOOK, id="two older MachineSets-hook"),
        pytest.param("version too old", {}, id="version too old-check"),
        pytest.param("control plane", {}, id="control plane-check", marks=pytest.mark.deep),
        pytest.param("one older MachineSet", ONLY_A_HOOK, id="one older MachineSet-hook", marks=pytest.mark.deep),
        pytest.param("two older MachineSets", {}, id="two older MachineSets-check", marks=pytest.mark.deep),
        pytest.param("version too old", ONLY_A_HOOK, id="version too old-hook", marks=pytest.mark.deep),
    ],
)
def test_only_the_first_way_that_applies_is_printed_and_it_works(situation, guard):
    build, way = SITUATIONS[situation]
    world = build(**guard)
    successor, before = world.cluster.machines()[-1], world.removed
    correct(world, successor.pool.name)
    world.run(seconds=600)
    (retry,) = retries(world)
    assert [name for name, text in WAYS.items() if re.search(text.format(successor.name), retry.text)] == [way]
    history = world.history
    texts = [each.text for each in (*history.log, *history.notices, *world.remedies())]
    assert set(re.findall(LETS_GO, "\n".join(texts))) == {successor.name}
    assert world.take(next(each for each in world.explained() if "--replace " in each.command)).exit == 0
    assert world.removed == [*before, successor.name]
    world.run("--acknowledge").succeeded()


def test_worker_of_the_oldest_machine_set_needs_only_the_annotation():
    world = Outage({"a": 2}, deletion_order="Oldest")
    world.cluster.check(lambda: len(world.removed) != 2)
    world.git.commit("a")
    world.run(seconds=600)
    correct(world, "a")
    (retry,) = retries(world)
    assert [name for name, text in WAYS.items() if re.search(text.format("a-4"), retry.text)] == ["mark"]
    world.mark("a-4")
    run = world.run("-p repairMachines=a-4")
    assert world.removed == ["a-1", "a-2", "a-4"]
    continue_after_the_stop(world, run).succeeded()
    assert world.removed == ["a-1", "a-2", "a-4", "a-3"]


@pytest.mark.parametrize("guard", [ONLY_A_HOOK, pytest.param({}, marks=pytest.mark.deep)], ids=["hook", "check"])
def test_successor_that_is_taken_down_goes_only_after_repair_after(guard):
    world = stalled(**guard)
    correct(world, "a")
    down = world.cluster.seconds
    world.fail("a-3", seconds=30)
    run = world.run("-p repairMachines=a-3")
    if not guard:  # the run that waited for the check was stopped
        assert world.removed == ["a-1", "a-3"]
        run = continue_after_the_stop(world, run)
    run.succeeded()
    assert world.removed == ["a-1", "a-3", "a-2"]
    assert world.removed_at("a-3") >= down + REPAIR_AFTER


@pytest.mark.parametrize(
    ("pool", "successor", "corrected", "guard"),
    [
        pytest.param("a", "a-3", False, {}, id="a-a-3-bad commit-check"),
        pytest.param("a", "a-3", True, ONLY_A_HOOK, id="a-a-3-corrected-hook"),
        pytest.param("cp", "cp-4", True, {}, id="cp-cp-4-corrected-check"),
        pytest.param("a", "a-3", False, ONLY_A_HOOK, id="a-a-3-bad commit-hook", marks=pytest.mark.deep),
        pytest.param("a", "a-3", True, {}, id="a-a-3-corrected-check", marks=pytest.mark.deep),
        pytest.param("cp", "cp-4", False, ONLY_A_HOOK, id="cp-cp-4-bad commit-hook", marks=pytest.mark.deep),
        pytest.param("cp", "cp-4", False, {}, id="cp-cp-4-bad commit-check", marks=pytest.mark.deep),
        pytest.param("cp", "cp-4", True, ONLY_A_HOOK, id="cp-cp-4-corrected-hook", marks=pytest.mark.deep),
    ],
)
def test_page_offers_the_retry_and_no_override(pool, successor, corrected, guard):
    world = stalled(pool, **guard)
    if corrected:
        correct(world, pool)
    world.run(seconds=3600)
    pages = "\n".join(each.text for each in world.history.notices if each.urgent)
    assert set(re.findall(LETS_GO, pages)) == {successor}
    assert "gate open" not in pages


@pytest.mark.parametrize(
    ("pool", "guard"),
    [
        pytest.param("a", {}, id="a-check"),
        pytest.param("cp", ONLY_A_HOOK, id="cp-hook"),
        pytest.param("a", ONLY_A_HOOK, id="a-hook", marks=pytest.mark.deep),
        pytest.param("cp", {}, id="cp-check", marks=pytest.mark.deep),
    ],
)
def test_retry_can_lose_data(pool, guard):
    assert [each.loss for each in retries(reverted(pool, **guard))] == ["data"]


@pytest.mark.parametrize(
    ("waive", "own", "loses"),
    [("", "", False), ("last-copy/db/pg-1", "", True), ("last-copy", "", True), ("local-volume/db/x", "", True),
     ("disruption-budget/db/pg", "", False), ("", "hook", True), ("", "check", True), ("", "kept", True)],
)  # fmt: skip
def test_retry_loses_no_data_if_an_unwaived_storage_entry_proves_the_other_copies(monkeypatch, waive, own, loses):
    serve(World(["a-1", "a-2", "a-3"]), monkeypatch)
    world = Outage({"a": 2}, copies=2, hooks=True)
    cluster, (passes,) = world.cluster, world.cluster.checks.values()
    cluster.hooks = {"": {BEFORE: [WIPED.name], AFTER: [*["purge"] * (own == "hook"), WIPED.name]}}
    if own != "check":
        cluster.checks.clear()
    cluster.check(passes, f"{WIPED.name}/instances")
    world.install(storage=encode_storage([KEPT if own == "kept" else WIPED]), **{"waive": waive} if waive else {})
    world.git.commit("a", bad=("a", NO_STORAGE))
    world.run().refused("hook")
    world.git.revert("a")
    cluster.advance(30)
    assert [each.loss == "data" for each in retries(world)] == [loses]


@pytest.mark.parametrize(("unchecked", "loss"), [(True, "data"), (False, "safeguards")])
def test_discarding_hooks_can_lose_data_unless_a_check_holds_the_next_machine(unchecked, loss):
    world = stalled(hooks=True, unchecked=unchecked)
    correct(world, "a")
    assert {each.loss for each in world.remedies() if each.discards} == {loss}


def second_failure(**options):
    """Let a-2 fail during an ordinary run, while the only other copy of a volume is being wiped."""
    world = Outage({"a": 3}, copies=2, unchecked=True, soak=240, **options)
    world.git.commit("a")
    world.on("removal", lambda: world.fail("a-2", seconds=0), delay=5)
    world.run(seconds=600)
    world.cluster.advance(900)
    return world


@pytest.mark.parametrize(
    ("flags", "checked", "budget"),
    [
        ("", True, 1),
        ("", False, 2),
        ("-p repairMachines=a-2", False, 1),
        ("--repair", True, 2),
        pytest.param("", True, 2, marks=pytest.mark.deep),
        pytest.param("", False, 1, marks=pytest.mark.deep),
        pytest.param("-p repairMachines=a-2", True, 1, marks=pytest.mark.deep),
        pytest.param("-p repairMachines=a-2", True, 2, marks=pytest.mark.deep),
        pytest.param("-p repairMachines=a-2", False, 2, marks=pytest.mark.deep),
        pytest.param("--repair", True, 1, marks=pytest.mark.deep),
        pytest.param("--repair", False, 1, marks=pytest.mark.deep),
        pytest.param("--repair", False, 2, marks=pytest.mark.deep),
    ],
)
def test_machine_that_an_ordinary_run_saw_miss_a_wipe_stays(flags, checked, budget):
    """The second failure ends the first run, unless its budget is two."""
    world = second_failure(budget=budget)
    if checked:
        world.cluster.check(skip_for_repair=True)
    world.run("--acknowledge", flags).refused("retry" if "repairMachines" in flags else "repair")
    assert "a-2" not in world.permitted


def test_no_run_that_is_offered_as_harmless_wipes_the_last_copy():
    world = second_failure()
    runs = [each for each in world.remedies() if " submit " in each.text]
    assert {each.loss for each in runs if "--replace a-2" in each.text} == {"data"}
    for remedy in (each for each in runs if each.loss != "data"):
        world.type(commands_in(remedy.text)[-1].command)
    assert world.permitted == ["a-1"]


@pytest.mark.parametrize(
    ("flaw", "second"),
    [
        pytest.param("no-node", True, id="no-node-another has failed"),
        pytest.param("never-ready", False, id="never-ready-alone"),
        pytest.param("no-node", False, id="no-node-alone", marks=pytest.mark.deep),
        pytest.param("never-ready", True, id="never-ready-another has failed", marks=pytest.mark.deep),
    ],
)
def test_nothing_is_advised_against_a_successor_that_may_still_be_starting(flaw, second):
    world = Outage({"a": 3}, copies=2)
    world.git.commit("a", bad=("a", flaw))
    if second:
        world.on("removal", faults.not_ready, world.cluster, "a-2", delay=60)
    run = world.run(seconds=240)
    assert not world.cluster.is_ready("a-4")
    texts = [each.text for each in world.remedies() if not each.discards] + remedies_in(run.sentence)
    assert [text for text in texts if re.search(r"\ba-4\b", text)] == []
    assert any("a-2" in text for text in texts) == second


@pytest.mark.parametrize("pool", ["a", pytest.param("cp", marks=pytest.mark.deep)])
def test_explain_offers_the_retry_once_a_hook_has_failed(pool):
    spec, host = retries(stalled(pool, hooks=True))
    assert ("if the spec of" in spec.text.lower(), "if the host of" in host.text.lower()) == (True, True)


def test_explain_does_not_offer_to_close_the_replacement_of_a_starting_successor():
    world = Outage({"a": 3}, copies=2)
    world.git.commit("a", bad=("a", "no-node"))
    world.run(seconds=240)
    assert [each.text for each in world.remedies() if "a-4" in each.text] == []


def test_after_a_revert_the_other_remedies_say_what_they_mean_for_the_successor():
    _, run, *others = (each.text for each in reverted(**ONLY_A_HOOK).remedies())
    assert says(run, "start a run", "keeps a-3")
    (close,) = [text for text in others if "close the replacement" in text]
    assert "rules out a retry of a-3" in close
