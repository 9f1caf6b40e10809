"""Public reports of Nodes that were Ready and broken, on three control-plane machines and five workers."""

import re

import pytest

from guards.simulator import faults
from guards.simulator.timing import METAL
from tests.rollouts.workloads.stacks import HOUR, MINUTE, Stack
from tests.support.workload_cluster import CONTROL_PLANE, is_upgraded, on_upgraded_nodes

pytestmark = pytest.mark.thorough


def upgraded(*pools):
    lab = Stack(*pools, workers={"w": 5}, timings=METAL)
    lab.web = lab.apps.add("Deployment", "web", replicas=2)
    return lab


def cost(lab, shows=None):
    """Run until half an hour after the fault first shows, and return the machines that went from then on."""
    shows = shows or (lambda: any(host.is_upgraded for host in lab.apps.nodes))
    shown_at = []
    lab.schedule_when(shows, lambda: (shown_at.append(lab.seconds), lab.after(30 * MINUTE, lab.lose_pod)))
    assert lab.run(3 * HOUR).exit != 0
    return lab.removed_since(shown_at[0])


def has_reached_a_new_node(workload):
    return lambda: any(pod.host and pod.host.is_upgraded for pod in workload.pods)


@pytest.mark.parametrize("pools", [("cp", "w"), pytest.param(("w",), marks=pytest.mark.deep)])
def test_kernel_that_breaks_vxlan_costs_one_machine(pools):
    lab = upgraded(*pools)
    lab.apps.is_cut_off = is_upgraded
    assert cost(lab) == []
    successor = "cp-4" if "cp" in pools else "w-6"
    assert f"Pods on {successor} cannot reach other Nodes" in lab.advice()


@pytest.mark.parametrize(
    ("test", "pools", "cause"),
    [
        ("resolver", ("cp", "w"), "resolver"),
        pytest.param("kubelet", ("cp", "w"), "kubelet", marks=pytest.mark.deep),
        pytest.param("clock", ("w",), "clock", marks=pytest.mark.deep),
    ],
)
def test_dns_forwarder_certificate_or_clock_costs_one_machine_and_the_page_names_it(test, pools, cause):
    lab = upgraded(*pools)
    lab.apps.fail_test(test, is_upgraded)
    lab.run(45 * MINUTE)
    lab.assert_held([f"{pools[0]}-1"], cause)
    assert cause in lab.urgent[0].text


def test_hold_for_a_kubelet_without_a_certificate_names_the_certificate():
    lab = Stack("w")
    lab.apps.fail_test("kubelet", is_upgraded)
    lab.run(3 * MINUTE)
    lab.assert_held(["w-1"], "certificate")


def test_startup_taint_that_stays_costs_one_machine():
    lab = upgraded("w")
    lab.apps.taint("node.cilium.io/agent-not-ready", is_upgraded)
    assert cost(lab) == []
    assert "node.cilium.io/agent-not-ready" in lab.advice()
    assert lab.web.ready == 2


def test_new_token_issuer_that_crashes_pods_on_other_nodes_costs_one_machine():
    lab = upgraded("cp", "w")
    lab.on_ready("cp-4", lab.web.crash)
    assert cost(lab) == []
    assert "Deployment shop/web" in lab.advice()


@pytest.mark.parametrize(
    "replicas", [pytest.param(1, marks=pytest.mark.deep), 2, pytest.param(5, marks=pytest.mark.deep)]
)
def test_application_that_is_killed_after_a_minute_costs_at_most_two_more_machines(replicas):
    lab = upgraded("w")
    java = lab.apps.add("Deployment", "java", replicas=replicas)
    java.crash(MINUTE, on_upgraded_nodes)
    assert len(cost(lab, has_reached_a_new_node(java))) <= 2
    assert re.search(r"Deployment shop/java.*(restart|crash)", lab.advice(), re.IGNORECASE | re.DOTALL)


@pytest.mark.deep
def test_nfs_mount_that_fails_costs_at_most_two_more_machines():
    lab = upgraded("cp", "w")
    lab.web.stick(on_upgraded_nodes)
    assert len(cost(lab, has_reached_a_new_node(lab.web))) <= 2
    assert "ContainerCreating; latest event: FailedMount" in lab.advice()


@pytest.mark.deep
def test_lost_vip_costs_no_worker():
    lab = upgraded("cp", "w")
    lab.on_removal("cp-3", faults.cut_workload_api, lab)
    lab.on_removal("cp-3", setattr, lab, "readable", False)
    cost(lab, lambda: not lab.readable)
    assert lab.removed == ["cp-1", "cp-2", "cp-3"]


@pytest.mark.deep
def test_nic_that_hangs_later_costs_no_old_machine_from_then_on():
    lab = upgraded("w")
    hung = []

    def hang(name):
        if lab.machine(name):
            hung.append(name)
            faults.cut_power(lab, name)

    for number in range(6, 11):
        lab.on_ready(f"w-{number}", hang, f"w-{number}", delay=20 * MINUTE)
    assert set(cost(lab, lambda: hung)) <= set(hung)


@pytest.mark.deep
def test_cni_that_is_killed_every_40_seconds_costs_at_most_two_machines():
    lab = upgraded("cp", "w")
    lab.apps.cni.crash(40, on_upgraded_nodes)
    assert len(cost(lab)) <= 1
    assert "kube-system/cni" in lab.advice()


@pytest.mark.deep
def test_kube_vip_that_crashes_costs_one_machine():
    lab = upgraded("cp", "w")
    vip = lab.apps.add("StaticPod", "kube-vip", selector={CONTROL_PLANE: ""}, tolerates_all=True)
    vip.crash(where=on_upgraded_nodes)
    assert cost(lab) == []
    assert "kube-vip" in lab.advice()
