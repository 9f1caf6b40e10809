"""A successor passes its comparison, and breaks afterwards."""

import re
from datetime import timedelta

import pytest

from guards.core.gate.conditions import workloads as workload_rules
from guards.core.gate.replacements import baselines as passed
from guards.simulator import faults
from tests.rollouts.explaining import WithAnOperator
from tests.rollouts.replicated.terminal import Terminal
from tests.support.applications import stamp
from tests.support.hooks.argo import AFTER, Hooked
from tests.support.simulator import permit_edits
from tests.support.workloads import DRIVER, WithWorkloads, node, pod

pytestmark = [pytest.mark.thorough, pytest.mark.poll_lag(10)]

MINUTE = 60


class Restarting(WithWorkloads, WithAnOperator):
    """On the Nodes in `lives`, a container exits after each of these times, and is restarted with a back-off."""

    def __init__(self, *changed, static=False, **options):
        self.lives = {}
        self.started_at = {}
        self.startup_restarts = 0
        self.static = static
        self.absent = set()
        self.has_daemon_set = True
        super().__init__(*changed, **options)

    def installed(self):
        return super().installed() | {"preconditions": "workloads"}

    def break_late(self, *names):
        self.lives |= {name: [MINUTE] * 1000 for name in names}

    def workload_objects(self):
        pods = [self._pod(name) for name in self.node_names() if name not in self.absent]
        return [*map(node, self.node_names()), *([DRIVER, *pods] if self.has_daemon_set else [])]

    def _pod(self, name):
        is_original = int(name.rpartition("-")[2]) <= 3
        start = self.started_at.setdefault(name, self.now() - timedelta(days=9 if is_original else 0))
        container = {"name": "main", "ready": True, "restartCount": self.startup_restarts}
        for index, life in enumerate(self.lives.get(name, ())):
            end = start + timedelta(seconds=life)
            if end > self.now():
                break
            container["lastState"] = {
                "terminated": {"exitCode": 1, "startedAt": stamp(start), "finishedAt": stamp(end)}
            }
            start = end + timedelta(seconds=min(5 * 2**index, 300) if index else 0)
            container["restartCount"] += start <= self.now()
        container["ready"] = start <= self.now()
        running, waiting = {"running": {"startedAt": stamp(start)}}, {"waiting": {"reason": "CrashLoopBackOff"}}
        container["state"] = running if container["ready"] else waiting

        item = pod(DRIVER, name, ready=container["ready"] and name not in self.crashing)
        item["status"].setdefault("containerStatuses", [container])
        if self.static:
            item["metadata"]["annotations"] = {"kubernetes.io/config.mirror": "hash"}
            item["metadata"]["ownerReferences"] = [
                {"apiVersion": "v1", "kind": "Node", "name": name, "controller": True}
            ]
        return item

    def slow(self, *names):
        """Let these successors take as long as a real replacement does."""
        for name in names:
            self.plan(name, boot=5 * MINUTE)

    @property
    def passed(self):
        return permit_edits.status(self).get("passed", {})

    @property
    def baselines(self):
        """The original Node of each successor that is open or watched."""
        return {each["successor"]: each["baseline"]["node"] for each in (*self.records, *self.passed.values())}


def broken(pool="w", order="", **options):
    lab = Restarting(**options)
    if order:
        lab.change_pool_spec(pool, deletion_order=order)
    lab.commit(pool)
    lab.advance(3)
    lab.break_late(f"{pool}-4", f"{pool}-5")
    lab.slow(f"{pool}-5")
    return lab


def held(pool="w", **options):
    lab = broken(pool, **options)
    lab.run(14 * MINUTE, stuckAfter="8m", pollInterval="5m")
    assert len(lab.removed) == 2
    return lab


@pytest.mark.poll_lag(0)
@pytest.mark.parametrize(("pool", "static"), [("w", False), ("cp", True)])
def test_container_that_lives_for_a_minute_costs_two_machines_and_is_named(pool, static):
    lab = held(pool, static=static)
    name = f"{'StaticPod' if static else 'DaemonSet'} shop/driver"
    assert any(name in page.text and f"Node {pool}-4" in page.text for page in lab.urgent)
    during = lab.explain(lab.runs[0])
    assert f"{pool}-4" in Terminal(lab).run("capi-rollout status --cluster homelab").text
    lab.stop_run()
    for advice in (during, lab.explain(lab.runs[0])):
        for part in (name, "revert it", "--workloads"):
            assert part in advice


@pytest.mark.parametrize("stop_after", [1, 250])
def test_stop_forgets_nothing(stop_after):
    lab = broken()
    lab.on_removal("w-2", lab.after, stop_after, lab.lose_pod)
    lab.run()
    lab.stop_run()
    lab.advance(10 * MINUTE)
    lab.rerun(5 * MINUTE)
    assert lab.removed == ["w-1", "w-2"]


def test_control_plane_successor_holds_the_workers_of_a_later_run():
    lab = Restarting("cp", "w")
    lab.break_late("cp-6")
    assert lab.run(scope="control-plane").exit == 0
    lab.advance(5 * MINUTE)
    lab.run(10 * MINUTE, scope="workers")
    assert lab.removed == ["cp-1", "cp-2", "cp-3"]


def test_static_pod_that_disappears_holds():
    lab = Restarting("cp", static=True)
    lab.on_removal("cp-2", lab.absent.add, "cp-4")
    lab.run(15 * MINUTE)
    assert lab.removed == ["cp-1", "cp-2"]


@pytest.mark.parametrize(
    ("both", "pool", "order"),
    [
        (True, "cp", ""),
        (True, "w", "Oldest"),
        pytest.param(True, "w", "Newest", marks=pytest.mark.deep),
        pytest.param(False, "cp", "", marks=pytest.mark.deep),
        pytest.param(False, "w", "Oldest", marks=pytest.mark.deep),
        (False, "w", "Newest"),
    ],
)
def test_revert_replaces_both_successors_against_their_original_baselines(pool, order, both):
    lab = broken(pool, order)
    if not both:
        del lab.lives[f"{pool}-5"]
    lab.run(15 * MINUTE)
    first = lab.removed
    lab.stop_run()
    lab.revert(pool)
    lab.advance(5)
    lab.run().succeeded()
    assert sorted(lab.removed[2:]) == [f"{pool}-4", f"{pool}-5"]
    assert sorted(lab.baselines.values()) == sorted(first)


def test_revert_keeps_the_working_successor_while_its_own_first_one_is_broken():
    lab = broken("cp")
    del lab.lives["cp-5"]
    lab.run(15 * MINUTE)
    lab.stop_run()
    lab.revert("cp")
    lab.crashing.add("cp-6")
    lab.advance(5)
    lab.run(15 * MINUTE)
    assert lab.removed == ["cp-1", "cp-2", "cp-4"]


def test_revert_of_both_scopes_begins_with_the_broken_workers_and_needs_no_retry():
    lab = broken()
    lab.commit("cp")
    lab.advance(3)
    lab.run(22 * MINUTE)
    assert lab.removed[3:] == ["w-1", "w-2"]
    lab.stop_run()
    lab.revert("cp")
    lab.revert("w")
    lab.advance(5)
    lab.rerun(30 * MINUTE).succeeded()
    assert lab.removed[5:] == ["w-4", "w-5", "cp-4", "cp-5", "cp-6"]


@pytest.mark.parametrize("pool", ["cp", "w"])
def test_corrected_commit_still_waits(pool):
    lab = held(pool)
    lab.stop_run()
    lab.commit(pool)
    lab.advance(5)
    lab.run(5 * MINUTE)
    assert len(lab.removed) == 2


def test_printed_skips_and_the_waiver_end_the_hold():
    lab = held()
    for _ in range(2):
        command = re.search(r"gate skip .*--workloads", lab.explain(lab.runs[-1]))[0]
        assert Terminal(lab).run(f"capi-rollout {command} --yes").exit == 0
        run = lab.rerun(5 * MINUTE)
    run.succeeded()
    held().rerun(waive="workload/shop/driver").succeeded()


def test_record_that_is_opened_again_repeats_no_hook():
    class WithHooks(WithWorkloads, Hooked):
        pass

    lab = WithHooks("w")
    lab.on_removal("w-2", lab.crashing.add, "w-4")
    lab.on_removal("w-2", lab.after, 5 * MINUTE, lab.crashing.clear)
    run = lab.run()
    run.succeeded()
    assert "driver-w-4" in run.logged("workload")
    assert [call.machine for call in lab.called(AFTER)] == ["w-1", "w-2", "w-3"]


def test_deleted_daemon_set_holds_nothing():
    lab = held()
    lab.has_daemon_set = False
    lab.rerun().succeeded()


def test_hold_ends_once_the_container_has_recovered():
    lab = broken()
    lab.lives = {"w-4": [MINUTE] * 3}
    run = lab.run()
    run.succeeded()
    assert "it keeps restarting" in run.logged("workload")


@pytest.mark.poll_lag(0)
def test_machine_that_dies_meanwhile_is_repaired():
    lab = held()
    faults.cut_power(lab, "w-3")
    lab.rerun(15 * MINUTE)
    assert lab.removed == ["w-1", "w-2", "w-3"]


def test_successor_that_has_gone_is_forgotten():
    lab = Restarting("w")
    lab.run().succeeded()
    assert lab.baselines == {"w-5": "w-2", "w-6": "w-3"}
    faults.delete(lab, "w-6")
    lab.advance(10 * MINUTE)
    lab.commit("cp")
    lab.advance(3)
    lab.run().succeeded()
    assert lab.baselines == {"cp-5": "cp-2", "cp-6": "cp-3"}


def test_unreadable_successor_holds():
    lab = Restarting("w")
    lab.run(until=lambda: lab.passed)
    lab.stop_run()
    lab.advance(10 * MINUTE)
    removed = lab.removed
    objects = lab.workload_objects
    lab.workload_objects = lambda: [item for item in objects() if item != node("w-4")]
    assert "the workloads of w-4 cannot be read" in lab.run(10 * MINUTE).logged("baseline")
    assert lab.removed == removed


@pytest.mark.poll_lag(0)
def test_restarts_at_startup_and_one_later_add_no_wait():
    def duration(lab, lives):
        lab.startup_restarts = 4
        lab.lives = dict.fromkeys(("cp-4", "cp-5", "cp-6", "w-4", "w-5"), lives)
        run = lab.run()
        run.succeeded()
        return lab.seconds

    assert duration(Restarting("cp", "w"), [MINUTE]) == duration(Restarting("cp", "w"), [])


@pytest.mark.parametrize(("pause", "removed"), [(MINUTE, 3), (20 * MINUTE, 6)])
def test_successors_of_a_finished_rollout_hold_another_one_for_a_while(pause, removed, monkeypatch):
    monkeypatch.setattr(passed, "WATCH_AFTER_ROLLOUT", timedelta(minutes=15))
    lab = Restarting("w")
    lab.run().succeeded()
    lab.advance(pause)
    lab.crashing.add("w-6")
    lab.commit("cp")
    lab.advance(3)
    lab.run(10 * MINUTE)
    assert len(lab.removed) == removed


@pytest.mark.poll_lag(0)
def test_second_check_alone_stops_the_permit(monkeypatch):
    monkeypatch.setattr(workload_rules, "second_look_waits", lambda *_: ())
    monkeypatch.setattr(workload_rules, "_is_comparison_due", lambda record, _: not record.passed_at)
    lab = broken("cp")
    lab.lives.clear()
    lab.on_removal("cp-2", lab.crashing.add, "cp-4")
    run = lab.run()
    assert "no longer works on cp-4" in run.log
    assert "cp-3" not in lab.removed
