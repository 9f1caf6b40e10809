"""After a revert, the advice leads with the retry, unless something else is worth trying first."""

import pytest

from guards.core.verdict import Finding, Result
from guards.exits import Exit
from guards.output.ending import format_ending
from guards.shared.messages.remedies import Purpose, Remedy, multi_command_remedy, safe_remedy, sort_by_risk
from tests.rollouts.repair.outage import Outage
from tests.rollouts.replicated.advice import commands_in
from tests.rollouts.retry.stalled import GUARDED_SUCCESSORS, ONLY_A_HOOK, correct, retries, reverted, stalled
from tests.support.hooks.argo import BEFORE

pytestmark = [pytest.mark.thorough, pytest.mark.poll_lag(10)]

RETRY = Remedy("retry", "capi-rollout submit --replace a-3 --data-exists-elsewhere", purpose=Purpose.FINISH)


def assert_leads_with_a_warning(text, successor):
    first = next(printed.command for printed in commands_in(text) if " stop " not in printed.command)
    assert first.endswith(f"--replace {successor} --data-exists-elsewhere")
    assert "can lose data" in " ".join(text.partition(first)[0].split())


def assert_offered_but_not_first(world):
    assert retries(world)
    assert world.remedies()[0].loss == "nothing"


@GUARDED_SUCCESSORS
def test_commands_lead_with_the_retry_and_it_finishes_the_revert(pool, successor, guard):
    world = reverted(pool, **guard)
    for verb in ("explain", "status"):
        assert_leads_with_a_warning(world.terminal.run(f"capi-rollout {verb} --cluster homelab").text, successor)
    world.take(world.explained()[0]).succeeded()
    assert world.removed == [f"{pool}-1", successor]


def test_run_that_repeats_the_hook_leads_with_the_retry():
    world = reverted(**ONLY_A_HOOK)
    assert_leads_with_a_warning(world.run().sentence, "a-3")
    assert retries(world) == [world.remedies()[0]]


def test_run_that_the_revert_ends_leads_with_the_retry():
    world = stalled()
    world.cluster.after(100, world.git.revert, "a")
    assert_leads_with_a_warning(world.run().sentence, "a-3")
    assert retries(world) == [world.remedies()[0]]


def test_page_leads_with_the_retry():
    world = reverted()
    world.run(seconds=3600)
    assert_leads_with_a_warning(next(page.text for page in world.history.notices if "Held since" in page.text), "a-3")


def test_watch_ends_with_the_retry():
    result = Result.failed(
        Exit.REFUSED, Finding("hook", "failed", remedies=(safe_remedy("run", "argo resume x"), RETRY))
    )
    assert_leads_with_a_warning("\n".join(format_ending(result, explain_command="explain")), "a-3")


def test_brake_stays_ahead_of_the_retry():
    brake = multi_command_remedy("revoke the permit", ["capi-rollout gate close"], Purpose.BRAKE)
    assert sort_by_risk([RETRY, brake]) == (brake, RETRY)


def test_before_the_revert_the_advice_names_the_values_in_git():
    world = stalled(**ONLY_A_HOOK)
    assert_offered_but_not_first(world)
    world.cluster.change_pool_spec("a", version="v1.34.9", infrastructure="other")
    world.cluster.advance(30)
    earlier = world.cluster.machine("a-2").template
    values = f"version v1.35.0 and TalosConfigTemplate a-1 and MetalMachineTemplate {earlier.infrastructure}"
    assert f"revert MachineDeployment a to {values} in git" in retries(world)[0].text


def test_correction_does_not_put_the_retry_first():
    world = stalled("cp", **ONLY_A_HOOK)
    correct(world, "cp")
    assert_offered_but_not_first(world)


@pytest.mark.parametrize("seconds", [1, 400], ids=["never seen Ready", "soaking"])
def test_revert_of_a_change_that_works_needs_only_an_ordinary_run(seconds):
    world = Outage({"a": 2}, copies=2, soak=3000, rebuild=5)
    world.git.commit("a")
    world.on("removal", lambda: world.cluster.runs[-1].stop_soon(1), delay=seconds)
    world.run()
    world.cluster.advance(200)
    world.git.revert("a")
    world.cluster.advance(30)
    assert_offered_but_not_first(world)


def test_revert_that_ends_a_soaking_run_needs_only_an_ordinary_run():
    world = Outage({"a": 2}, copies=2, soak=3000, rebuild=5)
    world.git.commit("a")
    world.on("removal", world.git.revert, "a", delay=400)
    assert "--replace" not in world.run().sentence
    assert_offered_but_not_first(world)


@pytest.mark.parametrize("machine", ["a-2", "a-3"])
def test_stored_retry_loses_the_lead_once_a_machine_has_failed(machine):
    world = reverted(**ONLY_A_HOOK)
    world.run().refused("hook")
    world.fail(machine, seconds=60)
    assert_offered_but_not_first(world)


def test_failed_before_hook_of_the_retry_comes_before_another_retry():
    world = reverted(**ONLY_A_HOOK)
    world.cluster.hook_succeeds = lambda call: call.phase != BEFORE
    run = world.run("-p repairMachines=a-3")
    run.refused("hook")
    assert "--replace" not in commands_in(run.sentence)[0].command
    assert_offered_but_not_first(world)


def test_hold_annotation_comes_before_the_retry():
    world = reverted(**ONLY_A_HOOK)
    world.cluster.hold()
    assert_offered_but_not_first(world)
