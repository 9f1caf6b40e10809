"""An application that no replaced Node runs breaks, and something else happens before, meanwhile or afterwards."""

import pytest

from guards.simulator import faults
from tests.support.hooks.argo import BEFORE, Hooked
from tests.support.workloads import WithWorkloads, controller, pod

pytestmark = [pytest.mark.thorough, pytest.mark.poll_lag(10)]

MINUTE = 60


class WithApplication(WithWorkloads):
    """Its only pod works unless `is_broken()`."""

    def is_broken(self):
        return False

    def workload_objects(self):
        works = not self.is_broken()
        application = controller("Deployment", "app", ready=int(works))
        return [*super().workload_objects(), application, pod(application, "elsewhere", ready=works)]

    def breaks_with(self, node):
        self.is_broken = lambda: node in self.node_names()


def test_fault_of_a_repair_that_begins_the_rollout_is_owed():
    lab = WithApplication("cp", "w")
    lab.breaks_with("cp-4")
    lab.break_node("cp-1")
    lab.run(20 * MINUTE)
    assert lab.removed == ["cp-1"]


def test_bad_commit_to_a_pool_that_is_finished_costs_one_machine():
    lab = WithApplication("cp", "w")
    lab.run(until=lambda: "w-1" in lab.removed)
    lab.stop_run()
    lab.advance(5 * MINUTE)
    lab.breaks_with("cp-7")
    lab.commit("cp")
    lab.advance(5)
    lab.rerun(10 * MINUTE)
    assert lab.removed == ["cp-1", "cp-2", "cp-3", "w-1", "cp-4"]


@pytest.mark.parametrize(("change", "removed"), [({"config": "before"}, 6), ({"version": "v1.35.9"}, 3)])
def test_pool_that_was_replaced_whole_can_go_back_but_not_upgrade(change, removed):
    lab = WithApplication("cp")
    lab.breaks_with("cp-6")
    lab.run(10 * MINUTE)
    lab.stop_run()
    lab.change_pool_spec("cp", **change)
    lab.advance(5)
    lab.rerun(15 * MINUTE)
    assert len(lab.removed) == removed


def test_restore_that_renews_every_machines_age_lifts_no_hold():
    lab = WithApplication("cp", "w")
    lab.breaks_with("cp-4")
    lab.run(5 * MINUTE)
    lab.stop_run()
    lab.restore_with_new_uids()
    for machine in lab.machines():
        machine.created_at = lab.now()
        lab.touch(machine)
    lab.advance(3 * MINUTE)
    lab.rerun(10 * MINUTE)
    assert lab.removed == ["cp-1"]


@pytest.mark.poll_lag(0)
@pytest.mark.parametrize(("ready_seconds", "is_held"), [(150, True), (240, False)])
def test_recreated_pod_must_work_for_three_minutes(ready_seconds, is_held):
    lab = WithApplication("cp")
    restart = lab.seconds + 5 * MINUTE
    lab.is_broken = lambda: "cp-4" in lab.node_names() and not restart <= lab.seconds < restart + ready_seconds
    lab.run(10 * MINUTE)
    assert (lab.removed == ["cp-1"]) is is_held


@pytest.mark.poll_lag(0)
def test_revert_replaces_the_successor_of_a_repair():
    lab = WithApplication("w")
    lab.break_node("w-1")
    lab.is_broken = lambda: "w-2" in lab.removed and "w-4" in lab.node_names()
    lab.run(12 * MINUTE)
    assert lab.removed == ["w-1", "w-2"]
    lab.stop_run()
    lab.revert("w")
    lab.advance(5)
    lab.rerun(20 * MINUTE).succeeded()


def test_machine_is_not_held_by_its_own_drain_after_a_delay():
    class Drained(WithApplication, Hooked):
        drained_at = None

        def is_broken(self):
            return self.drained_at is not None and "w-2" in self.node_names()

        def begin(self, phase, name, values):
            call = super().begin(phase, name, values)
            if call.machine == "w-2" and self.drained_at is None:
                self.drained_at = self.seconds
            return call

    lab = Drained("w", hooks={"": {BEFORE: ["drain"]}})
    lab.check(lambda: lab.drained_at is None or lab.seconds > lab.drained_at + 12 * MINUTE)
    lab.run(45 * MINUTE, workersTimeout="3h").succeeded()


def test_worker_that_awaits_the_upgrade_is_named_as_a_cycle():
    lab = WithApplication(workers={"w": 2})
    for pool in ("cp", "w"):
        lab.change_pool_spec(pool, version="v1.36.0")
    lab.advance(3)
    lab.on_removal("cp-1", faults.delete, lab, "w-1")
    lab.is_broken = lambda: "w-1" not in lab.node_names()
    assert lab.run(12 * MINUTE, stuckAfter="5m").logged("cycle")
    assert lab.urgent


def test_rollout_that_never_began_leaves_no_baseline():
    lab = WithApplication("cp")
    lab.stall("cp")
    lab.run(until=lambda: lab.grants)
    lab.stop_run()
    lab.revert("cp")
    lab.machines(lab.control_plane)[1].has_finished_boot = True  # ends the stall
    lab.advance(MINUTE)
    lab.rerun(5 * MINUTE).succeeded()
    lab.scale("w", 4)
    lab.advance(10 * MINUTE)
    lab.is_broken = lambda: True
    lab.commit("w")
    lab.advance(5)
    lab.run(20 * MINUTE, scope="workers")
    assert len(lab.removed) == 4


def test_run_with_nothing_to_replace_does_not_succeed_while_a_workload_is_owed():
    lab = WithApplication("w")
    lab.breaks_with("w-6")
    lab.run(10 * MINUTE)
    lab.stop_run()
    lab.advance(60 * MINUTE)
    run = lab.rerun(10 * MINUTE)
    assert run.exit is None
    assert "Deployment shop/app" in run.logged("workload")
