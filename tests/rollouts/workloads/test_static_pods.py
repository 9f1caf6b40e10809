"""A new control-plane Node is Ready, but a static pod crashes on it or was never started."""

import re

import pytest

from guards.core.workloads import CONTROL_PLANE_COMPONENTS
from guards.simulator import faults
from guards.simulator.workloads import SimulatedWorkloads
from guards.workloads.baseline import read_node_baseline
from guards.workloads.reader import WorkloadReader
from tests.rollouts.replicated.terminal import Terminal
from tests.rollouts.workloads.test_broken_successor import Operated
from tests.support.applications import down, static_pod, up

pytestmark = [pytest.mark.thorough, pytest.mark.poll_lag(10)]

OLD = ("cp-1", "cp-2", "cp-3")
ALL = (*CONTROL_PLANE_COMPONENTS, "haproxy")


class WithStaticPods(Operated):
    """The static pods in `broken` are absent from the Nodes in `bad_nodes`, or crash there."""

    def __init__(self, *changed, broken=ALL, crashes=False):
        self.bad_nodes = {"cp-4"}
        self.broken = broken
        self.crashes = crashes
        super().__init__(*changed)

    def workload_objects(self):
        objects = super().workload_objects()
        for node in self.node_names():
            for name in ALL if node.startswith("cp") else ():
                if node not in self.bad_nodes or name not in self.broken:
                    objects += static_pod(up(node), name)
                elif self.crashes:
                    objects += static_pod(down(node), name)
        return objects


def held(**options):
    lab = WithStaticPods("cp", **options)
    assert lab.run(600).exit is None
    assert lab.removed == ["cp-1"]
    return lab


def held_without_a_baseline():
    lab = WithStaticPods("cp")
    faults.cut_power(lab, "cp-1")
    lab.advance(600)
    Terminal(lab).run("kubectl delete machines.cluster.x-k8s.io cp-1")
    run = lab.run(900)
    assert "cp-1 has no baseline" in run.logged("baseline")
    assert lab.removed == ["cp-1"]
    return lab


def skip(lab):
    command = re.search(r"gate skip .*--workloads", lab.explain(lab.runs[-1]))[0]
    assert Terminal(lab).run(f"capi-rollout {command} --yes").exit == 0


@pytest.mark.parametrize("options", [{}, {"broken": ("kube-scheduler",), "crashes": True}], ids=["absent", "crashing"])
def test_bad_release_costs_one_machine_and_its_revert_finishes(options):
    lab = held(**options)
    advice = lab.explain(lab.runs[0])
    assert "StaticPod kube-system/kube-scheduler" in advice
    assert "revert it" in advice
    assert "preconditions.waive" not in advice

    lab.stop_run()
    lab.revert("cp")
    lab.advance(5)
    lab.run().succeeded()
    assert lab.removed == ["cp-1", "cp-4"]


def test_successor_of_a_dead_machine_needs_the_components_of_its_peers():
    lab = held_without_a_baseline()
    advice = lab.explain(lab.runs[0])
    assert all(f"StaticPod kube-system/{name} has no pod on Node cp-4" in advice for name in CONTROL_PLANE_COMPONENTS)
    lab.bad_nodes.clear()
    lab.rerun().succeeded()
    assert lab.removed == list(OLD)


def test_revert_finishes_without_a_baseline():
    lab = held_without_a_baseline()
    lab.stop_run()
    lab.revert("cp")
    lab.advance(5)
    lab.run().succeeded()
    assert lab.removed == ["cp-1", "cp-4"]


@pytest.mark.parametrize("hold", [held, held_without_a_baseline])
def test_skip_accepts_the_loss_on_one_machine(hold):
    lab = hold()
    lab.bad_nodes.add("cp-5")
    skip(lab)
    assert lab.rerun(900).exit is None
    assert lab.removed == ["cp-1", "cp-2"]


def test_component_that_was_broken_on_the_old_node_is_still_required():
    lab = WithStaticPods("cp", broken=("kube-scheduler",), crashes=True)
    lab.bad_nodes.add("cp-1")
    assert lab.run(600).exit is None
    assert lab.removed == ["cp-1"]


def test_component_that_no_node_runs_is_not_required():
    lab = WithStaticPods("cp", broken=("kube-scheduler",))
    lab.bad_nodes = {f"cp-{number}" for number in range(1, 7)}
    lab.run().succeeded()


def test_printed_waiver_lets_a_commit_remove_a_static_pod():
    lab = held(broken=("haproxy",))
    lab.bad_nodes |= {"cp-5", "cp-6"}
    (waiver,) = re.findall(r"workload/\S+", lab.explain(lab.runs[0]))
    lab.stop_run()
    lab.run(waive=waiver).succeeded()
    assert lab.removed == list(OLD)


def test_unreachable_api_server_leads_to_the_revert():
    lab = held()
    lab.readable = False
    advice = lab.explain(lab.rerun(120))
    assert "cannot be compared" in advice
    assert "revert it" in advice


def test_simulated_control_plane_has_its_mirror_pods():
    lab = Operated()
    reader = WorkloadReader(SimulatedWorkloads(lab), lab.now())
    control_plane, worker = (read_node_baseline(reader, name).workloads for name in ("cp-1", "w-1"))
    assert [workload.name for workload in control_plane] == [*CONTROL_PLANE_COMPONENTS, "node-driver"]
    assert [workload.name for workload in worker] == ["node-driver"]
