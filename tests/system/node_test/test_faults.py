"""The node test's program on several Nodes, where each of its tests passes and fails for real."""

import shutil
import subprocess
import time

import pytest

from guards.shared.node_test import POD_TESTS
from tests.system.node_test.network import IPV4, IPV6, TOKEN, Network

pytestmark = pytest.mark.thorough


@pytest.fixture(autouse=True)
def _require_namespaces(must_have):
    if not all(map(shutil.which, ("ip", "iptables", "ip6tables", "nsenter", "unshare"))):
        must_have("needs Linux with iproute2 and iptables")
    if subprocess.run(["unshare", "--net", "--mount", "true"], capture_output=True, check=False).returncode:
        must_have("needs root")


def wait_until(condition, pod, seconds=40):
    deadline = time.monotonic() + seconds
    while not condition():
        assert time.monotonic() < deadline, (pod.node, pod.lines()[-12:])
        time.sleep(0.1)  # noqa: TID251 - real processes


def await_results(pod, **others):
    """Wait until the newest results are these, and `pass` for every other test."""
    expected = dict.fromkeys(POD_TESTS, "pass") | others
    wait_until(lambda: pod.results() == expected, pod)


def failures(pod):
    return [line for line in pod.lines() if line[2] != "pass"]


def test_each_fault_fails_only_its_own_test_on_its_own_node(tmp_path):
    with Network(tmp_path, IPV4) as network:
        network.start_router()
        names = ("healthy", "down", "wrong-token", "cut-off", "no-dns", "small-mtu", "no-resolver", "half-dead")
        healthy, down, wrong_token, cut_off, no_dns, small_mtu, no_resolver, half_dead = map(network.add_node, names)
        network.publish(*network.pods.values())
        (wrong_token.folder / "token").write_text("of-another-issuer")
        (half_dead.folder / "resolv.conf").write_text(f"nameserver {network.nowhere}\nnameserver {network.resolver}\n")
        every_other = f"-m statistic --mode nth --every 2 --packet 0 -j DNAT --to-destination {network.nowhere}"
        network.iptables(
            f"-A FORWARD -d {down.address} -j DROP",
            f"-A FORWARD -s {cut_off.address} ! -d {cut_off.address} -j DROP",  # it still reaches itself
            f"-A FORWARD -s {small_mtu.address} -m length --length 1400:65535 -j DROP",
            f"-A INPUT -s {no_dns.address} -d {network.dns} -j DROP",
            f"-A INPUT -s {no_resolver.address} -d {network.resolver} -j DROP",
            f"-t nat -A PREROUTING -s {half_dead.address} -d {network.api} {every_other}",
            f"-t nat -A PREROUTING -s {half_dead.address} -d {network.dns} {every_other}",
        )

        broken = (cut_off, small_mtu, wrong_token, no_dns, no_resolver)
        for pod in broken:
            network.run(pod)
        await_results(cut_off, peers="fail")
        await_results(small_mtu, peers="fail")
        await_results(wrong_token, api="fail")
        await_results(no_dns, dns="fail")
        await_results(no_resolver, resolver="fail")
        assert "401" in wrong_token.detail("api")

        # Every peer that answers fails a test itself, and most do not answer.
        network.run(healthy)
        await_results(healthy)
        network.run(half_dead)
        await_results(half_dead)
        assert failures(healthy) == failures(half_dead) == []

        (wrong_token.folder / "token").write_text(TOKEN)
        network.iptables("-F FORWARD", "-F INPUT", f"-A FORWARD -d {down.address} -j DROP")
        for pod in broken:
            await_results(pod)

        for pod in (*broken, healthy, half_dead):
            assert pod.peak_mebibytes() < 30
            assert TOKEN not in (pod.folder / "log").read_text()
            pod.process.terminate()
            assert pod.process.wait(timeout=2) == 0


def test_peers_are_skipped_only_if_there_is_known_to_be_none_with_ipv6(tmp_path):
    with Network(tmp_path, IPV6) as network:
        network.start_router()
        first, blind, second = map(network.add_node, ("first", "blind", "second"))
        network.publish(first)
        network.iptables(f"-A INPUT -s {blind.address} -p tcp -j DROP")
        network.run(first)
        network.run(blind, knows_service=False)
        await_results(first, peers="skip")
        await_results(blind, peers="fail", api="fail")

        network.publish(first, second)
        network.iptables(f"-A FORWARD -d {network.service} -j DROP", "-t nat -F PREROUTING")
        network.run(second)
        await_results(first)
        await_results(second)
        assert (first.detail("peers"), second.detail("peers")) == ("second answered", "first answered")

        printed = len(second.lines())
        wait_until(lambda: {line[1] for line in second.lines()[printed:]} == set(POD_TESTS), second, seconds=15)
