"""Tests of each special case of hooks, and of hooks combined with maintenance windows and approvals."""

import pytest

from guards.shared.naming import DELETE_MACHINE
from guards.simulator import faults
from guards.simulator.timing import NEVER
from tests.support.hooks.argo import AFTER, BEFORE, END, START, Hooked
from tests.support.rollouts.lab import APPROVAL, CLOSED_WINDOW, HOUR, IN_PLACE, LONG_SOAK, canary
from tests.support.simulator import extra_faults

pytestmark = [pytest.mark.thorough, pytest.mark.poll_lag(10)]


def afterwards(lab: Hooked) -> list[tuple[str, str, str]]:
    return [(call.machine, call.values["successor"], call.values["prepared"]) for call in lab.called(AFTER)]


@pytest.mark.parametrize(
    ("state", "pool"),
    [
        ("broken", "cp"),
        ("degraded", "w"),
        pytest.param("broken", "w", marks=pytest.mark.deep),
        pytest.param("degraded", "cp", marks=pytest.mark.deep),
    ],
)
def test_replacing_a_broken_or_degraded_machine_runs_all_hooks(pool, state):
    lab, name = Hooked(pool), f"{pool}-3"
    faults.annotate_machine(lab, name, DELETE_MACHINE)
    (faults.not_ready if state == "broken" else extra_faults.pressure)(lab, name)
    lab.advance(200)
    lab.run().succeeded()
    assert lab.order[:3] == [(START, ""), (BEFORE, name), (AFTER, name)]
    assert afterwards(lab)[0] == (name, f"{pool}-4", f"disk of {name}")


@pytest.mark.parametrize(("pool", "stage"), [("cp", "ready"), ("w", "ready"), ("w", "provision")])
def test_removing_a_new_machine_that_never_became_ready_runs_no_hooks(pool, stage):
    lab = Hooked(pool)
    lab.plan(f"{pool}-4", **{stage: NEVER})
    lab.on_removal(f"{pool}-1", lab.after, 40, lab.revert, pool)
    lab.run(repairAfter="1h")
    if not lab.converged:
        lab.rerun(repairAfter="1h").succeeded()
    assert lab.removed == [f"{pool}-1", f"{pool}-4"]
    assert [call.machine for call in lab.called(BEFORE)] == [f"{pool}-1"]
    assert afterwards(lab) == [(f"{pool}-1", f"{pool}-5", f"disk of {pool}-1")]


@pytest.mark.parametrize(
    ("first", "pool"),
    [
        ("failed", "cp"),
        ("succeeded", "w"),
        pytest.param("failed", "w", marks=pytest.mark.deep),
        pytest.param("succeeded", "cp", marks=pytest.mark.deep),
    ],
)
def test_hooks_also_run_when_removing_a_new_machine_that_became_ready_and_then_broke(pool, first):
    lab, old, new = Hooked(pool), f"{pool}-1", f"{pool}-4"
    if first == "failed":
        lab.fail(AFTER)
    lab.run(150, **LONG_SOAK)
    lab.stop_run()
    lab.revert(pool)
    lab.break_node(new)
    lab.rerun().succeeded()
    assert lab.removed == [call.machine for call in lab.called(BEFORE)] == [old, new]
    done = [(call.machine, call.values["prepared"]) for call in lab.called(AFTER) if call.ok]
    assert sorted(done) == [(old, f"disk of {old}"), (new, f"disk of {new}")]


@pytest.mark.poll_lag(0)
@pytest.mark.parametrize(
    ("when", "how", "pool"),
    [
        ("between runs", "override", "cp"),
        ("while a run waits", "override", "w"),
        ("while a run waits", "delete", "w"),
        pytest.param("between runs", "override", "w", marks=pytest.mark.deep),
        pytest.param("between runs", "delete", "cp", marks=pytest.mark.deep),
        pytest.param("between runs", "delete", "w", marks=pytest.mark.deep),
        pytest.param("while a run waits", "override", "cp", marks=pytest.mark.deep),
        pytest.param("while a run waits", "delete", "cp", marks=pytest.mark.deep),
    ],
)
def test_machine_removed_without_a_permit_gets_its_after_machine_hook_but_no_before_machine_hook(pool, how, when):
    lab, name = Hooked(pool), f"{pool}-1"
    node, address = lab.machine(name).node.name, lab.machine(name).address
    remove = lab.override if how == "override" else lambda name: faults.delete(lab, name)
    if when == "between runs":
        lab.run(60, windows=CLOSED_WINDOW)
        lab.stop_run()
        remove(name)
        lab.advance(100)
        lab.rerun().succeeded()
    else:
        lab.at(100, lambda: remove(name))
        lab.run(windows="mon 00:06 6h").succeeded()
    (call,) = lab.called(AFTER, name)
    assert (lab.called(BEFORE, name), afterwards(lab)[0]) == ([], (name, f"{pool}-4", ""))
    seen = when == "while a run waits"
    assert call.values["node"] == (node if seen else "")
    assert (address in call.values["addresses"].split(",")) == seen


@pytest.mark.poll_lag(0)
def test_after_machine_hook_also_runs_for_a_new_machine_that_was_deleted_between_two_runs():
    lab = Hooked("w", workers={"w": 2})
    lab.plan("w-3", ready=100)
    lab.run(until=lambda: lab.machine("w-3") and lab.machine("w-3").node and lab.seconds > 80)
    lab.stop_run()
    lab.advance(200)
    assert lab.is_ready("w-3")
    faults.delete(lab, "w-3")
    lab.advance(100)
    lab.rerun().succeeded()
    assert afterwards(lab)[:2] == [("w-1", "w-4", "disk of w-1"), ("w-3", "w-4", "")]


def test_next_run_executes_after_machine_hook_for_a_manually_deleted_machine():
    lab = Hooked("w", workers={"w": 2})
    lab.run().succeeded()
    faults.delete(lab, "w-3")
    lab.advance(100)
    lab.run().succeeded()
    assert afterwards(lab)[2:] == [("w-3", "w-5", "")]


@pytest.mark.parametrize(("pool", "replicas"), [("w", 1), ("cp", 3)])
def test_every_machine_removed_by_a_scale_down_gets_its_after_machine_hook(pool, replicas):
    lab = Hooked("a", workers={"a": 1, "w": 3}, control_planes=5 if pool == "cp" else 3)
    lab.run().succeeded()
    lab.scale(pool, replicas)
    lab.advance(60)
    lab.run().succeeded()
    expected = [(name, "", f"disk of {name}" if pool == "cp" else "") for name in sorted(lab.removed[1:])]
    assert (sorted(afterwards(lab)[1:]), len(expected)) == (expected, 2)
    assert [call.machine for call in lab.called(BEFORE)] == lab.permitted


def test_before_machine_hook_runs_again_in_the_next_window_if_it_outlasted_the_first():
    lab = Hooked("w", workers={"w": 1})
    lab.seconds_of[BEFORE] = 900
    lab.following(BEFORE, lab.seconds_of.clear)
    lab.run(2 * HOUR, windows="00:00 15m; 01:00 1h", pollInterval="2m").succeeded()
    assert lab.order == [(START, ""), (BEFORE, "w-1"), (BEFORE, "w-1"), (AFTER, "w-1"), (END, "")]
    assert lab.called(BEFORE)[1].started >= HOUR


def test_before_machine_hook_is_repeated_if_the_previous_run_stopped_before_removing_the_machine():
    lab = Hooked("w", workers={"w": 1})
    lab.stall("w")
    lab.run(until=lambda: lab.grants)
    lab.stop_run()
    assert lab.order == [(START, ""), (BEFORE, "w-1"), (END, "")]
    lab.result_of = lambda call: "second"
    lab.rerun().succeeded()
    assert lab.order[3:] == [(START, ""), (BEFORE, "w-1"), (AFTER, "w-1"), (END, "")]
    assert afterwards(lab) == [("w-1", "w-2", "second")]


def test_machine_updated_in_place_is_passed_to_hooks_as_its_own_successor():
    lab = Hooked(provider="talos-community")
    lab.control_plane.in_place = True
    lab.commit("cp")
    lab.advance(3)
    updated = []
    lab.during(AFTER, lambda: updated.append(not any(machine.updating_reason for machine in lab.machines())))
    lab.run(**IN_PLACE).succeeded()
    assert (afterwards(lab), updated) == ([(name, name, f"disk of {name}") for name in lab.permitted], [True])
    assert [call.machine for call in lab.called(BEFORE)] == lab.permitted


def test_no_hooks_run_for_the_machines_of_an_exempt_pool():
    lab = Hooked(workers={"w": 1, "cloud": 2})
    lab.admission.exempt_pool_names.add("cloud")
    lab.judge_ignores("cloud")
    lab.excused |= {"cloud-1", "cloud-2"}
    lab.commit("w", "cloud")
    lab.advance(3)
    lab.run(exempt="workers/cloud").succeeded()
    assert lab.order == [(START, ""), (BEFORE, "w-1"), (AFTER, "w-1"), (END, "")]


@pytest.mark.parametrize("wait", ["window", "approval", "check"])
def test_hooks_do_not_start_while_the_run_waits_for_a_window_an_approval_or_a_check(wait):
    lab = Hooked("w", workers={"w": 1})
    if wait == "approval":
        lab.at(1200, lambda: lab.last.approve())
    if wait == "check":
        lab.check(lambda: lab.seconds > 1200)
    run = lab.run(**{"window": {"windows": "mon 00:20 6h"}, "approval": APPROVAL, "check": {}}[wait])
    run.succeeded()
    assert lab.order == [(START, ""), (BEFORE, "w-1"), (AFTER, "w-1"), (END, "")]
    assert lab.calls[0].started >= 1200
    assert len(run.suspensions) == int(wait != "check")


def test_approval_after_the_first_machine_is_requested_only_once_its_after_machine_hooks_have_run():
    lab = Hooked("w", workers={"w": 2})
    lab.at(600, lambda: lab.last.approve())
    run = lab.run(**canary(afterFirstMachine=True))
    run.succeeded()
    assert [(call.phase, call.started >= 600) for call in lab.calls] == [
        (START, False), (BEFORE, False), (AFTER, False), (BEFORE, True), (AFTER, True), (END, True),
    ]  # fmt: skip
    assert len(run.suspensions) == 1


@pytest.mark.parametrize("wait", [{"windows": CLOSED_WINDOW}, APPROVAL], ids=["window", "approval"])
def test_no_hook_runs_for_a_broken_machine_while_it_waits_for_a_window_or_approval(wait):
    lab = Hooked("w")
    lab.at(300, lambda: faults.not_ready(lab, "w-2"))
    lab.run(1200, **wait)
    assert (BEFORE, "w-2") not in lab.order
    assert (lab.removed, lab.records) == ([], [])


@pytest.mark.parametrize("wait", [{"windows": CLOSED_WINDOW}, APPROVAL], ids=["window", "approval"])
def test_pending_after_machine_hook_does_not_wait_for_a_window_or_an_approval(wait):
    lab = Hooked("w")
    lab.fail(AFTER)
    lab.run()
    run = lab.run(600, **wait)
    assert [call.ok for call in lab.called(AFTER)] == [False, True]
    assert (lab.removed, lab.records, len(run.suspensions)) == (["w-1"], [], 1)
