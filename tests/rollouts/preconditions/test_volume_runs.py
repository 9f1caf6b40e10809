"""Simulated runs that meet a node-local volume, and what the commands report about them."""

import re
from dataclasses import replace

import pytest

from guards.kube.access import LEASE
from guards.kube.lease.annotations import parse_lease_state
from guards.shared.naming import lease_name
from guards.simulator import faults
from tests.support.gate.polls import make_poll
from tests.support.gate.second_check import remove_wait_for_volumes
from tests.support.hooks.argo import BEFORE
from tests.support.plan.live import Live
from tests.support.probes.served import ProbingWithHooks
from tests.support.rollouts.harness import CP, W
from tests.support.status.world import parameters, reader
from tests.support.storage.cloudnativepg import CLAIMS, World, on, serve
from workflows.live.mode import DetectedMode
from workflows.live.notices.holds import build_wait_warning
from workflows.plan.ahead import preview_run
from workflows.plan.document import build_live_plan

pytestmark = [pytest.mark.thorough, pytest.mark.poll_lag(10)]

ON = {"preconditions": "localVolumes"}


def with_volumes(monkeypatch: pytest.MonkeyPatch, *machines: str) -> World:
    world = serve(World([*CP, *W]), monkeypatch)
    for name in machines:
        world.claim(f"data-{name}", {"local": {}} | on(name))
    return world


def test_a_run_replaces_the_machines_before_the_held_one_and_the_printed_way_out_works(monkeypatch):
    with_volumes(monkeypatch, "w-2")
    lab = Live("cp", "w")
    run = lab.run(3600, **ON)
    assert (run.exit, lab.removed) == (None, [*CP, "w-1"])
    (page,) = lab.urgent
    (waiver,) = set(
        re.findall(r"add (\S+) to preconditions.waive, and run install; then stop the run: \S+ stop", page.text)
    )
    lab.stop_run()
    lab.run(waive=waiver, **ON).succeeded()
    assert lab.removed == CP + W


def test_a_waiver_is_a_last_resort_and_the_next_run_keeps_the_scope(monkeypatch):
    with_volumes(monkeypatch, "w-1")
    lab = Live("w")
    lab.run(600, scope="workers", **ON)
    (page,) = lab.urgent
    assert re.search(r"submit .*--scope workers", page.text)
    (wait,) = parse_lease_state(lab.get(LEASE, "default", lease_name("homelab"))).run_state.waiting.waits
    first, *others = build_wait_warning(make_poll(run_state={"waits": (wait,)}), wait.finding).remedies
    assert not first.is_last_resort
    assert [each.is_last_resort for each in others if "preconditions.waive" in each.steps[0].text] == [True]


def test_no_hook_prepares_a_held_machine_and_the_run_continues_once_the_claim_is_gone(monkeypatch):
    world, lab = with_volumes(monkeypatch, "w-1"), ProbingWithHooks("w", workers={"w": 1})
    lab.at(600, lambda: world.remove(CLAIMS, "data-w-1"))
    lab.run(**ON).succeeded()
    assert [600 <= each.started < 800 for each in lab.called(BEFORE)] == [True]


def test_a_volume_that_appears_during_the_before_hook_prevents_the_permit(monkeypatch):
    world, lab = with_volumes(monkeypatch), ProbingWithHooks("w", workers={"w": 1})
    lab.during(BEFORE, world.claim, "late", {"local": {}} | on("w-1"))
    lab.run(600, **ON)
    assert (len(lab.called(BEFORE)), lab.grants) == (1, [])


@pytest.mark.poll_lag(0)
@pytest.mark.parametrize(("held", "removed"), [("cp-1", []), ("w-2", [*CP, "w-1"])])
def test_the_second_check_keeps_the_machine_if_the_wait_is_missing(monkeypatch, held, removed):
    with_volumes(monkeypatch, held)
    remove_wait_for_volumes(monkeypatch)
    lab = Live("cp", "w")
    run = lab.run(3600, **ON)
    assert (run.exit, lab.removed, lab.unrevoked) == (1, removed, [])
    assert f"(data: {held} " in run.sentence


@pytest.mark.poll_lag(0)
@pytest.mark.parametrize(("has_wait", "exit_code"), [(True, None), (False, 1)])
def test_an_unused_permit_ends_when_its_machine_gets_a_volume_even_if_the_wait_is_missing(
    monkeypatch, has_wait, exit_code
):
    world, lab = with_volumes(monkeypatch), Live("w")
    if not has_wait:
        remove_wait_for_volumes(monkeypatch)
    lab.nudges = False
    lab.back_off()
    lab.after(60, lambda: world.claim("late", {"local": {}} | on("w-1")))
    run = lab.run(1500, **ON)
    assert (len(lab.grants), run.exit, lab.removed, lab.unrevoked) == (1, exit_code, [], [])


def test_plan_lists_every_machine_that_will_be_held_and_refuses_nothing(monkeypatch):
    with_volumes(monkeypatch, "cp-1", "w-2", "w-3")
    live = replace(reader(Live("w")), mode=DetectedMode(is_enforcing=True))
    asked = live.poller.observer.parameters = parameters(enforce="true", **ON)
    insights = build_live_plan(preview_run(live, asked)).insights
    assert [each.machine for each in insights if each.rule == "local-volume"] == ["w-2", "w-3"]
    assert [each for each in insights if each.level == "error"] == []


LONGHORN = {"csi": {"driver": "driver.longhorn.io", "volumeAttributes": {"numberOfReplicas": "3"}}}


def test_a_replicated_volume_without_an_entry_holds_the_first_machine_and_pages_once(monkeypatch):
    with_volumes(monkeypatch).claim("data", LONGHORN)
    lab = Live("cp", "w")
    lab.run(600, **ON)
    assert lab.removed == []
    (page,) = lab.urgent
    assert "`- {kind: longhorn, disks: wiped}`" in page.text
    assert "capi-rollout install" in page.text


def test_a_storage_system_that_appears_during_the_before_hook_prevents_the_permit(monkeypatch):
    world, lab = with_volumes(monkeypatch), ProbingWithHooks("w", workers={"w": 1})
    lab.during(BEFORE, world.claim, "late", LONGHORN)
    lab.run(600, **ON)
    assert len(lab.called(BEFORE)) == 1
    assert lab.grants == []


def test_a_paused_pool_without_a_check_does_not_hold_an_earlier_config(monkeypatch):
    with_volumes(monkeypatch).claim("data", LONGHORN)
    lab = Live("a", "b", workers={"a": 1, "b": 1})
    lab.check(pool="workers/a")
    faults.pause(lab, "MachineDeployment", "b")
    lab.run(200, **ON)
    assert lab.removed == ["a-1"]


@pytest.mark.poll_lag(0)
def test_a_cluster_that_is_not_connected_pages_at_once_and_the_run_continues_after_connect(monkeypatch):
    lab = Live("w", workers={"w": 1})
    seen = []
    lab.at(30, lambda: seen.append((list(lab.urgent), list(lab.grants))))
    lab.at(60, lambda: with_volumes(monkeypatch))
    lab.run(**ON).succeeded()
    (((page,), grants),) = seen
    assert "next: connect the cluster: capi-rollout connect --cluster homelab" in page.text
    assert (grants, lab.removed) == ([], ["w-1"])
