"""A Node without a Machine is reported, unless it is joining, leaving, exempt or waived."""

from dataclasses import replace

import pytest

from guards.checks.heartbeats import parse_node_lease
from guards.core.heartbeats import Heartbeats, estimate_heartbeats
from guards.core.poll import Poll
from guards.core.rollout.advance import build_poll
from guards.core.rollout.messages.remarks import collect_info_findings
from guards.core.rollout.tracking.stray_nodes import find_stray_nodes
from guards.shared.messages.remedies import Risk
from tests.support.core.builders import NOON, after
from tests.support.gate.polls import make_poll, with_snapshot
from tests.support.rollouts.kubelets import lease, of_node


def seen(poll: Poll, *nodes: str, age: int = 300, has_node: bool = True, at: int = 0) -> Poll:
    """Return the next poll, `at` seconds after noon, with the Leases of these Nodes."""
    leases = [lease(node, "", f"{NOON:%FT%TZ}") for node in nodes]
    leases = [of_node(each, f"{after(-age):%FT%TZ}") for each in leases]
    if not has_node:
        leases = [each | {"metadata": each["metadata"] | {"ownerReferences": []}} for each in leases]
    heartbeats = estimate_heartbeats([parse_node_lease(each, after(at)) for each in leases], after(at))
    snapshot = replace(poll.snapshot, heartbeats=heartbeats, taken_at=after(at))
    return build_poll(poll.run_state, snapshot, poll.parameters)


def node_of(poll: Poll, machine: str) -> str:
    return poll.snapshot.find_machine(machine).node_name


def test_only_the_node_without_a_machine_is_reported_and_no_remedy_can_lose_anything():
    poll = make_poll()
    poll = seen(poll, "back", node_of(poll, "w-1"), node_of(poll, "cp-1"))
    (finding,) = (each for each in collect_info_findings(poll) if each.rule == "stray-node")
    assert finding.key == "back"
    assert [(each.command, each.loss) for each in finding.remedies] == [
        ("kubectl cordon back", Risk.NOTHING),
        ("", Risk.NOTHING),
    ]


def test_node_that_has_just_joined_has_time_to_get_its_machine():
    assert find_stray_nodes(seen(make_poll(), "new", age=299)) == []


def test_successor_that_waits_for_the_returned_host_does_not_hide_it():
    assert find_stray_nodes(seen(make_poll(w="hostless nodeless new"), "back")) == ["back"]


@pytest.mark.parametrize(("seconds", "is_reported"), [(2, False), (299, False), (300, True)])
def test_node_of_a_deleted_machine_has_time_to_go(seconds, is_reported):
    poll = make_poll()
    node = node_of(poll, "w-3")
    poll = seen(poll, node, age=9000)
    poll = with_snapshot(poll, machines=tuple(each for each in poll.snapshot.machines if each.name != "w-3"))
    assert find_stray_nodes(seen(poll, node, age=9000, at=seconds)) == [node] * is_reported


def test_kubelet_that_outlives_its_node_is_no_node():
    assert find_stray_nodes(seen(make_poll(), "freed", has_node=False)) == []


def test_node_of_an_exempt_pool_has_a_machine():
    poll = make_poll(x="new", exempt="workers/x")
    node = node_of(poll, "x-1")
    poll = seen(poll, node)
    assert poll.snapshot.find_machine("x-1") is None
    assert find_stray_nodes(poll) == []


def test_waiver_covers_only_the_nodes_that_it_names():
    assert find_stray_nodes(seen(make_poll(waive="stray-node/nas-*"), "nas-1", "back")) == ["back"]


def test_nothing_is_concluded_from_an_old_or_failed_read():
    poll = seen(make_poll(), "back")
    failed = replace(poll.snapshot.heartbeats, error="refused")
    old = replace(poll.snapshot.heartbeats, read_at=after(-60))
    for heartbeats in (None, Heartbeats(), failed, old):
        assert find_stray_nodes(with_snapshot(poll, heartbeats=heartbeats)) == []


def test_many_nodes_do_not_flood_the_output():
    poll = seen(make_poll(), *(f"n-{number}" for number in range(100)))
    assert len([each for each in collect_info_findings(poll) if each.rule == "stray-node"]) == 4
