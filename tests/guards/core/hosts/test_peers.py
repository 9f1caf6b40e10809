"""The Machines on whose copies a permit relied."""

import pytest

from guards.core.hosts.tracking import with_peers, without_permitted_peers
from tests.support.gate.polls import cases, permit, with_machine
from tests.support.hosts.polls import host, poll_with


def test_peers_are_recorded_as_serving_or_down_if_they_may_hold_data() -> None:
    poll = poll_with(cp="new new deleting", w="broken off unbooted hostless broken+deleting new")
    poll = with_machine(with_machine(poll, "cp-2", paused=True), "w-6", node_name="")
    assert with_peers(poll, host()) == host(ready_peer_names=("cp-1",), already_down_peer_names=("cp-2", "w-1", "w-2"))


@pytest.mark.parametrize(("peers", "installation", "stored"), [(20, "", True), (21, "", False), (21, "old", True)])
def test_many_names_are_stored_only_for_a_host_that_a_run_reboots(peers, installation, stored) -> None:
    poll = poll_with(w="new " * (peers - 3))
    assert (with_peers(poll, host(installation_id=installation)).ready_peer_names is not None) is stored


PERMITTED = {"permits": [permit("cp-1")]}
DEPARTURES = {
    "leaves with a permit": ({"cp": "deleting", **PERMITTED}, {}, True),
    "leaves without one": ({"cp": "deleting"}, {}, False),
    "has not used its permit": (PERMITTED, {}, False),
    "is repaired": ({"cp": "broken+deleting", **PERMITTED}, {}, False),
    "served at its own permit": ({}, {"ready_peer_names": ("cp-1",)}, True),
    "served, but left without a permit": ({}, {"ready_peer_names": ("cp-1",), "left_with_permit": False}, False),
    "was down at its own permit": ({"cp": "deleting", **PERMITTED}, {"ready_peer_names": ("w-1",)}, False),
}


@pytest.mark.parametrize(("facts", "its_host", "excused"), **cases(DEPARTURES))
def test_peer_is_excused_only_if_it_left_healthy_with_a_permit(facts, its_host, excused) -> None:
    hosts = {"s-0": host(ready_peer_names=("cp-1", "w-1")), "s-1": host(number=1, machine_name="cp-1", **its_host)}
    serving = without_permitted_peers(poll_with(**facts), hosts)["s-0"].ready_peer_names
    assert serving == (("w-1",) if excused else ("cp-1", "w-1"))


def test_permitted_peer_is_excused_behind_a_machine_that_stays() -> None:
    poll = poll_with(cp="new deleting new", permits=[permit("cp-2")])
    hosts = {"s-0": host(ready_peer_names=("cp-1", "cp-2"))}
    assert without_permitted_peers(poll, hosts)["s-0"].ready_peer_names == ("cp-1",)


def test_permitted_peer_is_excused_behind_a_machine_with_recorded_peers() -> None:
    poll = poll_with(cp="new deleting new", permits=[permit("cp-2")])
    hosts = {"s-0": host(machine_name="cp-1", ready_peer_names=("cp-2", "cp-3"))}
    assert without_permitted_peers(poll, hosts)["s-0"].ready_peer_names == ("cp-3",)
