"""Tests that the local process-based test cluster leaves the host's network and sysctls unchanged."""

import os
import subprocess
from pathlib import Path

import pytest

from ci.cluster import network, processes
from ci.cluster.settings import API_SERVICE, BRIDGE, KUBECONFIG, NETNS, NODE, NODE_IP, POD_CIDR, TALOS_SUBNET
from tests.system.cluster.support.management import Management

pytestmark = pytest.mark.cluster("pods")

KUBELET_SYSCTLS = {
    "vm/overcommit_memory": 1,
    "vm/panic_on_oom": 0,
    "kernel/panic": 10,
    "kernel/panic_on_oops": 1,
    "kernel/keys/root_maxkeys": 1_000_000,
    "kernel/keys/root_maxbytes": 25_000_000,
}


def configuration() -> str:
    """Return the addresses, routes, firewall rules and forwarding setting of the current network namespace."""
    commands = """ip -brief address; ip -4 route show table all; iptables -S; iptables -t nat -S
        cat /proc/sys/net/ipv4/ip_forward"""
    return subprocess.run(["sh", "-ec", commands], capture_output=True, text=True, check=True).stdout


@pytest.fixture
def local(management: Management) -> Management:
    if management.kubeconfig != KUBECONFIG:
        pytest.skip("needs the cluster of processes")
    return management


def test_creating_and_deleting_the_test_network_namespace_leaves_the_host_network_unchanged() -> None:
    namespace = NETNS.with_name(f"capi-rollout-test-{os.getpid()}")
    with network.outside():
        before = configuration()
        try:
            network.create(namespace)
            with network.inside(namespace):
                Path("/proc/sys/net/ipv4/ip_forward").write_text("1")  # as the CNI bridge plugin does
                assert API_SERVICE in configuration()
            assert configuration() == before
        finally:
            network.delete(namespace)
        assert configuration() == before
    assert not namespace.exists()


def test_local_test_cluster_changes_network_settings_only_in_its_own_network_namespace(local: Management) -> None:
    name = f"isolation-{os.getpid()}"  # the first pod creates the bridge
    local.kubectl("run", name, f"--image={local.image}", "--restart=Never", "--rm", "--attach")
    ours = {BRIDGE, POD_CIDR, f"{TALOS_SUBNET}.0.0/16", f"{NODE_IP}:6443"}
    assert ours <= set(configuration().split())
    with network.outside():
        assert not ours & set(configuration().split())


def test_every_process_of_the_test_cluster_runs_in_its_isolated_network_namespace(local: Management) -> None:
    assert [each.name for each in processes.records() if not NETNS.samefile(f"/proc/{each.pid}/ns/net")] == []


def test_kubelet_changes_private_copies_of_the_sysctls_not_the_hosts(local: Management) -> None:
    (kubelet,) = (each for each in processes.records() if each.name == "kubelet")
    for name, wanted in KUBELET_SYSCTLS.items():
        seen = Path(f"/proc/{kubelet.pid}/root/proc/sys/{name}")
        assert int(seen.read_text()) == wanted
        assert not seen.samefile(f"/proc/sys/{name}")


def test_kubectl_works_on_the_host(local: Management) -> None:
    with network.outside():
        assert local.kubectl("get", "nodes", "-o", "name") == f"node/{NODE}\n"


def test_cluster_exec_runs_a_command_in_the_network_namespace(local: Management) -> None:
    with network.outside():
        assert NODE_IP in local.run("scripts/cluster", "exec", "ip", "-brief", "address").stdout
