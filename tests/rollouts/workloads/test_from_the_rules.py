"""Scenarios whose outcomes follow from the documented rules alone."""

from datetime import timedelta

import pytest

from guards.core.workloads import CONTROL_PLANE_COMPONENTS, BaselineComparison
from guards.simulator import faults
from guards.storage.unguarded.policy import VolumePolicy
from guards.workloads.baseline import read_node_baseline
from guards.workloads.comparison import find_regressions
from guards.workloads.reader import WorkloadReader
from tests.guards.workloads.test_leftovers import pinned
from tests.rollouts.unattended.installation import Installation
from tests.support.applications import AFTER, BEFORE, app, down, pending, stamp, static_pod, terminating, up
from tests.support.workloads import Listing, WithWorkloads, node

pytestmark = [pytest.mark.thorough, pytest.mark.poll_lag(10)]

MINUTE = 60
FOREVER = 1000


class Kubelets(WithWorkloads):
    """Each Node runs two DaemonSets, and the control plane its static pods. `crashes` is keyed by Machine and pod."""

    def __init__(self, *changed, **options):
        self.crashes = {}
        self.without_static_pods = set()
        self.joined_at = {}
        super().__init__(*changed, **options)

    def workload_objects(self):
        machines = [machine for machine in self.machines() if machine.node]
        objects = []
        for machine in machines:
            self.joined_at.setdefault(machine.name, self.now() - timedelta(days=0 if self.removed else 9))
            item = node(machine.node.name)
            item["metadata"] |= {"uid": machine.name, "creationTimestamp": stamp(self.joined_at[machine.name])}
            objects += [item, *self.mirror_pods(machine)]
        for name in ("driver", "agent"):
            objects += app("DaemonSet", *filter(None, (self.state(machine, name) for machine in machines)), name=name)
        return objects

    def mirror_pods(self, machine):
        if machine.pool is not self.control_plane or machine.name in self.without_static_pods:
            return []
        pods = [static_pod(self.state(machine, name), name)[0] for name in CONTROL_PLANE_COMPONENTS]
        for pod in pods:
            pod["metadata"]["ownerReferences"][0]["uid"] = machine.name
        return pods

    def state(self, machine, name):
        """The container lives for a minute. The kubelet restarts it at once, and then after 10 to 300 seconds."""
        start, container = self.joined_at[machine.name], {}
        for index in range(self.crashes.get((machine.name, name), 0)):
            end = start + timedelta(minutes=1)
            if end > self.now():
                break
            ending = {"exitCode": 1, "reason": "Error", "startedAt": stamp(start), "finishedAt": stamp(end)}
            start = end + timedelta(seconds=min(5 * 2**index, 300) if index else 0)
            container = {"lastState": {"terminated": ending}, "restartCount": index + (start <= self.now())}
        state = up(machine.node.name) if start <= self.now() else down(machine.node.name)
        if start <= self.now():
            container["state"] = {"running": {"startedAt": stamp(start)}}
        state["status"]["containerStatuses"][0] |= container
        return state

    def break_late(self, name, *machines):
        for machine in machines:
            self.crashes[machine, name] = FOREVER
        for machine in machines[1:]:
            self.plan(machine, boot=3 * MINUTE)


@pytest.mark.poll_lag(0)
def test_late_crash_costs_two_machines_across_a_lost_pod_and_a_continuation():
    class Unattended(Kubelets, Installation):
        pass

    lab = Unattended(preconditions="workloads")
    lab.break_late("kube-scheduler", "cp-4", "cp-5", "cp-6")
    lab.push("cp")
    lab.until_removed(2).lose_pod()
    lab.live(12 * MINUTE)
    lab.active.stop()
    lab.live(10)
    assert "kube-scheduler-cp-4" in lab.automatic_runs[0].log
    assert lab.removed == ["cp-1", "cp-2"]


@pytest.mark.poll_lag(0)
def test_late_crash_costs_its_pool_two_machines_while_a_faster_pool_shares_a_budget_of_two():
    lab = Kubelets("a", "b", workers={"a": 3, "b": 3})
    lab.break_late("driver", "a-4", "a-5", "a-6")
    lab.run(7 * MINUTE, maxConcurrentUnavailable="2", workersTimeout="15m")
    assert [name for name in lab.removed if name.startswith("a")] == ["a-1", "a-2"]


@pytest.mark.poll_lag(0)
@pytest.mark.parametrize("is_terminating", [False, True])
def test_mirror_pod_of_an_earlier_node_of_the_same_name_does_not_count(is_terminating):
    lab = Kubelets("cp")
    lab.servers.keeps_hostnames = True
    lab.without_static_pods = {"cp-4"}
    objects = lab.workload_objects
    objects()
    stale = [terminating(pod) if is_terminating else pod for pod in lab.mirror_pods(lab.machine("cp-1"))]
    lab.workload_objects = lambda: objects() + ([] if lab.machine("cp-1") else stale)
    lab.run(2 * MINUTE)
    assert lab.machine("cp-4").node.name == "cp-1"
    assert lab.removed == ["cp-1"]


def test_successor_of_a_repaired_machine_needs_the_static_pods_that_had_gone_from_it():
    lab = Kubelets("cp")
    lab.without_static_pods = {"cp-1", "cp-4"}
    faults.not_ready(lab, "cp-1")
    lab.advance(3 * MINUTE)
    lab.run(6 * MINUTE)
    assert lab.removed == ["cp-1"]


@pytest.mark.poll_lag(0)
def test_one_restart_of_every_pod_holds_nothing():
    lab = Kubelets("cp")
    lab.crashes = {("cp-4", name): 1 for name in ("driver", "agent", *CONTROL_PLANE_COMPONENTS)}
    lab.plan("cp-5", boot=MINUTE)
    run = lab.run()
    run.succeeded()
    assert "restart" not in run.log


def test_rolling_update_of_a_daemon_set_only_delays_the_rollout():
    class Updated(Kubelets):
        began = None

        def state(self, machine, name):
            if machine.name != "w-4" or name != "driver" or self.began is None:
                return super().state(machine, name)
            stages = [terminating(up("w-4")), None, down("w-4", "ContainerCreating"), up("w-4")]
            return stages[min(int(self.seconds - self.began) // 30, 3)]

    lab = Updated("w")
    lab.on_removal("w-2", lambda: setattr(lab, "began", lab.seconds))
    lab.run().succeeded()
    assert not lab.urgent


@pytest.mark.parametrize(("daemon", "old", "new"), [("mon", "a", "d"), ("osd", "0", "3")])
def test_ceph_daemon_whose_id_is_the_name_of_its_node_holds(daemon, old, new):
    before = [node(old), *pinned(f"rook-ceph-{daemon}-{old}", old, up(old))]
    after = [node(new), *pinned(f"rook-ceph-{daemon}-{old}", old, pending())]
    after += pinned(f"rook-ceph-{daemon}-{new}", new, up(new))
    baseline = read_node_baseline(WorkloadReader(Listing(before), BEFORE), old)
    comparison = BaselineComparison(baseline, new, AFTER)
    (loss,) = find_regressions(WorkloadReader(Listing(after), AFTER), comparison, VolumePolicy())
    assert loss.waiver_name == f"shop/rook-ceph-{daemon}-{old}"


def test_revert_replaces_two_broken_successors_that_have_the_names_of_their_predecessors():
    lab = Kubelets("cp")
    lab.servers.keeps_hostnames = True
    lab.break_late("kube-scheduler", "cp-4", "cp-5")
    lab.run(7 * MINUTE, controlPlaneTimeout="15m")
    assert lab.removed == ["cp-1", "cp-2"]
    lab.stop_run()
    lab.revert("cp")
    lab.advance(5)
    lab.run().succeeded()
    assert sorted(lab.removed[2:]) == ["cp-4", "cp-5"]
