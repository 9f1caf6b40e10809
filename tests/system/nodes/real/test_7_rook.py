"""Rook's operator with a monitor and an OSD on each of three workers, under a client that writes objects."""

import re
from collections.abc import Iterator

import pytest

from ci.cluster.kind.offline import upgradable
from ci.cluster.nodes import lab as nodes
from tests.system.nodes import rook as installation
from tests.system.nodes.hosts import AWAIT_HOST, Change, Host, rename, wipe
from tests.system.nodes.lab import Lab, execute
from tests.system.nodes.rook import Rook

pytestmark = [pytest.mark.nodes, pytest.mark.timeout(5400)]
NAME = "rook"
SUBMIT = "capi-rollout submit --scope workers --watch"


@pytest.fixture(scope="module")
def rook(management: None) -> Iterator[Rook]:
    nodes.create(NAME, upgradable.CURRENT)
    with installation.running(Lab(NAME)) as running:
        yield running
    nodes.remove(NAME)


def replace_workers(rook: Rook, *changes: tuple[Change, ...]) -> None:
    """Commit a change, and let one run replace every worker. Afterwards each has a monitor and an OSD again."""
    lab, before = rook.lab, rook.lab.machines("workers")
    rook.hosts.changes += changes
    lab.change_workers(AWAIT_HOST)
    assert lab.shell(SUBMIT).wait() == 0
    assert before.keys().isdisjoint(lab.machines("workers"))
    assert rook.is_healthy()
    assert rook.nodes_of("mon") == rook.nodes_of("osd") == sorted(lab.machines("workers"))
    assert rook.crush_hosts() == {each.hostname for each in rook.hosts.hosts}


def leave_a_file_system(host: Host) -> None:
    execute("mkfs.ext4", "-q", str(host.disk))


def test_a_disk_that_rook_does_not_take_stops_the_rollout_until_it_is_wiped_and_then_every_host_is_wiped(
    rook: Rook,
) -> None:
    lab, before = rook.lab, rook.lab.machines("workers")
    lab.guard("{kind: rook, disks: wiped, grace: 30s}")
    with rook.written_to() as objects:
        rook.hosts.changes += [(wipe, leave_a_file_system)]
        lab.change_workers(AWAIT_HOST)
        run = lab.shell(SUBMIT)
        assert run.wait() == 3
        host, printed = rook.hosts.replaced[-1], " ".join(run.output.split())
        assert len(before.keys() - lab.machines("workers").keys()) == 1
        assert f"there are 0 of 1 OSDs running on Node {host.machine}" in printed
        original = rook.osds()

        explained = lab.shell("capi-rollout explain")
        explained.wait()
        assert "Fewer copies are alive than configured" in explained.output
        (look,), (restart,) = (re.findall(f"kubectl .*{each}.*", explained.output) for each in (" logs ", " restart "))
        assert f'skipping device "{host.disk.name}"' in rook.type(look)
        wipe(host)
        rook.type(restart)

        replace_workers(rook, (wipe,), (wipe, rename), (wipe,))
    assert original.isdisjoint(rook.osds())
    assert (objects["objects"] > 1000, objects["lost"]) == (True, 0)


def test_every_host_keeps_its_disk(rook: Rook) -> None:
    rook.lab.guard("{kind: rook, disks: kept}")
    original = rook.osds()
    with rook.written_to() as objects:
        replace_workers(rook, (), (), ())
    assert rook.osds() == original
    assert not any("noout" in each["state"] for each in rook.ceph("osd dump")["osds"])
    assert (objects["objects"] > 1000, objects["lost"]) == (True, 0)
