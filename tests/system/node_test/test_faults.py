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


def wait_until(condition, node, seconds=40):
    deadline = time.monotonic() + seconds
    while not condition():
        assert time.monotonic() < deadline, (node.name, node.lines()[-12:])
        time.sleep(0.1)  # noqa: TID251 - real processes


def await_results(node, **others):
    """Wait until the newest results are these, and `pass` for every other test."""
    expected = dict.fromkeys(POD_TESTS, "pass") | others
    wait_until(lambda: node.results() == expected, node)


def await_peers(node, result, detail):
    """Wait for this result of `peers`. The first ones can have another cause: peers that have not started yet."""
    wait_until(lambda: any(detail in each for each in node.details("peers")[-1:]), node)
    await_results(node, peers=result)


def failures(node, test):
    return [line for line in node.lines() if line[1] == test and line[2] != "pass"]


def share(every, address):
    """Return the end of a rule that sends one of so many new connections to this address."""
    return f"-m statistic --mode nth --every {every} --packet 0 -j DNAT --to-destination {address}"


def test_each_fault_of_a_service_fails_only_its_own_test_on_its_own_node(tmp_path):
    with Network(tmp_path, IPV4) as network:
        network.start_router()
        names = ("wrong-token", "one-of-three", "wrong-dns", "wrong-domain", "no-resolver", "half-dead")
        *broken, half_dead = map(network.add_node, names)
        wrong_token, one_of_three, wrong_dns, wrong_domain, no_resolver = broken
        network.publish(*network.nodes.values())
        (wrong_token.folder / "token").write_text("of-no-issuer")
        wrong_dns.set_cluster_dns(network.nowhere)  # cluster DNS still answers at its usual address
        wrong_domain.set_cluster_dns(network.dns, domain="other.local")
        half_dead.set_resolvers(network.nowhere, network.resolver)
        network.iptables(
            f"-A INPUT -s {no_resolver.address} -d {network.resolver} -j DROP",
            f"-t nat -A PREROUTING -s {one_of_three.address} -d {network.api} {share(3, network.api)}",
            f"-t nat -A PREROUTING -s {one_of_three.address} -d {network.api} {share(1, network.other_api)}",
            f"-t nat -A PREROUTING -s {half_dead.address} -d {network.api} {share(2, network.nowhere)}",
            f"-t nat -A PREROUTING -s {half_dead.address} -d {network.dns} {share(2, network.nowhere)}",
        )

        network.run(*network.nodes.values())
        await_results(wrong_token, api="fail")
        await_results(one_of_three, api="fail")
        await_results(wrong_dns, dns="fail")
        await_results(wrong_domain, dns="fail")
        await_results(no_resolver, resolver="fail")
        await_results(half_dead)
        assert "401" in wrong_token.details("api")[-1]
        assert len(failures(one_of_three, "api")) == len(one_of_three.details("api"))
        assert failures(half_dead, "dns") == failures(half_dead, "resolver") == []

        (wrong_token.folder / "token").write_text(TOKEN)
        for node in (wrong_dns, wrong_domain):
            node.set_cluster_dns(network.dns)
        network.publish(*network.nodes.values())
        network.iptables("-F INPUT")
        for node in broken:
            await_results(node)

        for node in network.nodes.values():
            assert node.peak_mebibytes() < 30
            assert TOKEN not in (node.folder / "log").read_text()
            for process in node.processes:
                process.terminate()
                assert process.wait(timeout=2) == 0


@pytest.mark.parametrize(
    ("version", "rule", "detail"),
    [
        (4, "-s {0} ! -d {0}", "0 of 2 peers over IPv4; no connection to"),
        (4, "-s {0} -m length --length 1400:65535", "no large packets"),
        (4, "-d {0} -p tcp --syn", "0 of 2 peers over IPv4; from old-"),
        (6, "-s {1}", "0 of 2 peers over IPv6; no connection to"),
        pytest.param(6, "-d {1} -p tcp --syn", "0 of 2 peers over IPv6; from old-", marks=pytest.mark.deep),
    ],
    ids=["cut off", "small MTU", "accepts no connection", "lost IPv6", "accepts no connection over IPv6"],
)
def test_fault_of_the_pod_network_fails_only_its_own_node_of_three(tmp_path, version, rule, detail):
    with Network(tmp_path, IPV4, IPV6) as network:
        network.start_router()
        *old, new = map(network.add_node, ("old-1", "old-2", "new"))
        network.publish(*old, new)
        network.iptables(f"-A FORWARD {rule.format(*new.addresses)} -j DROP", version=version)
        network.run(*old, new)
        await_peers(new, "fail", detail)
        for node in old:
            await_peers(node, "pass", f"1 of 2 peers over IPv{version}")

        network.iptables("-F FORWARD", version=version)
        await_peers(new, "pass", "2 of 2 peers over IPv4, 2 of 2 peers over IPv6")


def test_node_that_reaches_few_peers_fails_and_one_that_is_down_fails_no_other(tmp_path):
    with Network(tmp_path, IPV4) as network:
        network.start_router()
        new, near, *far, down = map(network.add_node, ("new", "near", "far-1", "far-2", "far-3", "down"))
        network.publish(*network.nodes.values())
        network.iptables(*(f"-A FORWARD -s {new.address} -d {node.address} -j DROP" for node in far))
        network.iptables(f"-A FORWARD -d {down.address} -j DROP")
        network.run(new, near, *far)
        await_peers(near, "pass", "4 of 5")
        await_peers(new, "fail", "1 of 5")
        for node in far:
            await_peers(node, "pass", "3 of 5")


def test_node_that_cannot_list_its_peers_still_tries_both_directions(tmp_path):
    with Network(tmp_path, IPV4) as network:
        network.start_router()
        old, new = map(network.add_node, ("old", "new"))
        network.publish(old, new)
        (new.folder / "token").write_text("of-no-issuer")
        network.iptables(f"-t nat -A POSTROUTING -m conntrack --ctorigdst {network.service} -j MASQUERADE")
        network.run(old, new)
        await_results(new, api="fail")
        network.iptables(f"-A FORWARD -d {new.address} -p tcp --syn -j DROP")
        await_results(new, api="fail", peers="fail")


def test_resolver_with_a_silent_first_upstream_never_fails(tmp_path):
    with Network(tmp_path, IPV4) as network:
        network.start_router()
        node = network.add_node("only")
        node.set_resolvers(network.slow_resolver)
        network.publish(node)
        network.run(node)
        wait_until(lambda: len(node.details("resolver")) >= 3, node)  # the first and the third answer are not cached
        assert failures(node, "resolver") == []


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
        network.run(second)
        for node in (first, second):
            await_peers(node, "pass", "1 of 1 peers over IPv6")

        printed = len(second.lines())
        wait_until(lambda: {line[1] for line in second.lines()[printed:]} == set(POD_TESTS), second, seconds=15)
