"""Rook's operator with a monitor and an OSD on each of three workers, under a client that writes objects."""

import re
from collections.abc import Collection, Iterator

import pytest

from ci.cluster.kind.offline import upgradable
from ci.cluster.nodes import lab as nodes
from tests.system.nodes import rook as installation
from tests.system.nodes.hosts import AWAIT_HOST, Host, rename, wipe
from tests.system.nodes.lab import Lab, execute, holds, wait_for
from tests.system.nodes.rook import Rook

pytestmark = [pytest.mark.nodes, pytest.mark.timeout(5400)]
NAME = "rook"
SUBMIT = "capi-rollout submit --scope workers --watch"


@pytest.fixture(scope="module")
def rook(management: None) -> Iterator[Rook]:
    upgradable.provide_rook()
    nodes.create(NAME, upgradable.WITH_ROOK, control_planes=1)  # no test here replaces it, and Ceph needs the cores
    with installation.running(Lab(NAME)) as running:
        yield running
    nodes.remove(NAME)


def finish(rook: Rook, old: Collection[str], command: str = SUBMIT) -> None:
    """Let a run replace the old workers. Afterwards each worker has a monitor and an OSD again."""
    assert rook.lab.shell(command).wait() == 0
    workers = sorted(rook.lab.machines("workers"))
    assert set(old).isdisjoint(workers)
    assert rook.is_healthy()
    assert rook.nodes_of("mon") == rook.nodes_of("osd") == workers
    assert rook.crush_hosts() == {each.hostname for each in rook.hosts.hosts}


def leave_a_file_system(host: Host) -> None:
    execute("mkfs.ext4", "-q", str(host.disk))


def test_host_that_dies_with_its_disk_is_replaced_by_one_command(rook: Rook) -> None:
    lab, original = rook.lab, rook.osds()
    lab.guard("{kind: rook, disks: wiped, grace: 30s}")
    assert lab.shell(SUBMIT).wait() == 0  # as the backstop would, it records that no machine was down before
    dead = rook.nodes_of("mgr")[0]  # the worst one to lose
    rook.hosts.changes += [(wipe, rename)]
    with rook.written_to() as objects:
        execute("docker", "kill", dead)
        wait_for(f"{dead} is down", lambda: not holds(lab.machines()[dead], "NodeReady"))
        finish(rook, [dead], f"capi-rollout submit --replace {dead} --yes --watch")
    assert len(original & rook.osds()) == 2
    assert objects["objects"] > 100
    assert objects["lost"] == 0


def test_every_disk_is_wiped_and_one_that_rook_does_not_take_stops_the_rollout_until_it_is(rook: Rook) -> None:
    lab, old, original = rook.lab, rook.lab.machines("workers"), rook.osds()
    lab.guard("{kind: rook, disks: wiped, grace: 30s}")
    rook.hosts.changes += [(wipe, leave_a_file_system), (wipe, rename), (wipe,)]
    with rook.written_to() as objects:
        lab.change_workers(AWAIT_HOST)
        run = lab.shell(SUBMIT)
        assert run.wait() == 3
        host = rook.hosts.replaced[-1]
        assert len(old.keys() - lab.machines("workers").keys()) == 1
        assert f"there are 0 of 1 OSDs running on Node {host.machine}" in run.output
        assert f'skipping device "{host.disk.name}"' in run.output

        explained = lab.shell("capi-rollout explain")
        explained.wait()
        assert "Fewer copies are alive than configured" in explained.output
        look, restart = (re.search(f"kubectl .*{each}.*", explained.output)[0] for each in (" logs ", " restart "))
        assert f'skipping device "{host.disk.name}"' in rook.type(look)
        wipe(host)
        rook.type(restart)
        finish(rook, old)
    assert original.isdisjoint(rook.osds())
    assert objects["objects"] > 1000
    assert objects["lost"] == 0


def test_waiting_for_workloads_needs_no_waiver_with_wiped_disks(rook: Rook) -> None:
    lab, old, original = rook.lab, rook.lab.machines("workers"), rook.osds()
    lab.guard("{kind: rook, disks: wiped, grace: 30s}")
    rook.hosts.changes += [(wipe,), (wipe, rename), (wipe,)]
    with rook.written_to() as objects:
        lab.change_workers(AWAIT_HOST)
        finish(rook, old)
    assert original.isdisjoint(rook.osds())
    assert objects["objects"] > 1000
    assert objects["lost"] == 0


@pytest.mark.timeout(10800)
def test_nine_wiped_successors_in_a_row_get_their_osds_unattended(rook: Rook) -> None:
    lab = rook.lab
    lab.guard("{kind: rook, disks: wiped, grace: 30s}")
    with rook.written_to() as objects:
        for changes in ((), (rename,), ()), ((rename,), (), (rename,)), ((), (rename,), ()):
            old, earlier = lab.machines("workers"), rook.osds()
            rook.hosts.changes += [(wipe, *each) for each in changes]
            lab.change_workers(AWAIT_HOST)
            finish(rook, old)
            assert earlier.isdisjoint(rook.osds())
    assert objects["objects"] > 1000
    assert objects["lost"] == 0


def test_commit_whose_successor_gets_no_osd_is_reverted_with_the_printed_command(rook: Rook) -> None:
    lab, old = rook.lab, rook.lab.machines("workers")
    good = lab.management.get(lab.workers)["spec"]["template"]
    lab.guard("{kind: rook, disks: wiped, grace: 30s}")
    rook.hosts.changes += [(wipe,), (wipe,)]
    with rook.written_to() as objects:
        lab.change_workers(AWAIT_HOST, "find /dev -type b -delete")
        assert lab.shell(SUBMIT).wait() == 3
        successor = rook.hosts.replaced[-1].machine
        assert len(rook.osds()) == 2

        lab.management.patch(lab.workers, {"spec": {"template": good}})
        explained = lab.shell("capi-rollout explain")
        explained.wait()
        assert "gate open" not in explained.output
        retry = re.search(f"submit .*--replace {successor}.*", explained.output)[0]
        assert lab.shell(f"capi-rollout {retry} --yes --watch").wait() == 0
        assert rook.is_healthy()
    assert len(old.keys() & lab.machines("workers").keys()) == 2
    assert successor not in lab.machines()
    assert objects["objects"] > 1000
    assert objects["lost"] == 0


def test_every_host_keeps_its_disk(rook: Rook) -> None:
    lab, old, original = rook.lab, rook.lab.machines("workers"), rook.osds()
    lab.guard("{kind: rook, disks: kept}")
    rook.hosts.changes += [(), (), ()]
    with rook.written_to() as objects:
        lab.change_workers(AWAIT_HOST)
        finish(rook, old)
    assert rook.osds() == original
    assert not any("noout" in each["state"] for each in rook.ceph("osd dump")["osds"])
    assert objects["objects"] > 1000
    assert objects["lost"] == 0
