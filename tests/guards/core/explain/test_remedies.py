"""A printed remedy destroys nothing that its message does not name."""

import pytest

from guards.core.explain.manual_repairs import manual_delete, manual_repairs
from guards.core.explain.remedies import remedies
from guards.shared.remedies import Risk
from guards.shared.sentences import advised
from tests.support.core.builders import after
from tests.support.gate.polls import STATES, cases, make_poll

ANNOTATE = "kubectl -n default annotate machines.cluster.x-k8s.io {} cluster.x-k8s.io/delete-machine{}"
MARK, UNMARK = ANNOTATE.format("w-3", "=true"), ANNOTATE.format("w-1", "-")
LOST_HOST = {
    "the others are healthy": ("new new new+hostless", []),
    "it is marked already": ("new+degraded new new+hostless+marked", []),
    "the gate holds the scale-down": ("new+degraded old new+hostless", []),
    "a worker has disk pressure": ("new+degraded new new+hostless", [MARK]),
    "a worker reboots": ("new+rebooting new new+hostless", [MARK]),
    "a worker is marked": ("new+marked new new+hostless", [MARK, UNMARK]),
    "a year-old worker ties with it": ("new+ancient new new+hostless", [MARK]),
}


@pytest.mark.parametrize(("workers", "annotations"), **cases(LOST_HOST))
def test_lost_host_is_scaled_away_only_once_its_machine_is_certain_to_go(workers, annotations, monkeypatch):
    monkeypatch.setitem(STATES, "ancient", {"created_at": after(-365 * 86_400)})
    poll = make_poll(w=workers, w_pool={"deletion_order": "Oldest"})
    steps = next(each.steps for each in remedies(poll) if any("set replicas" in step.text for step in each.first))
    scaling = next(place for place, step in enumerate(steps) if "set replicas of MachineDeployment w to 2" in step.text)
    assert [step.command for step in steps[:scaling]] == annotations
    assert ("may take a worker with data (w-1)" in advised("", remedies(poll))) == bool(annotations)


@pytest.mark.parametrize("state", ["new+degraded", "new+broken", "old+broken"])
def test_deleting_the_only_control_plane_machine_is_never_offered(state):
    poll = make_poll(cp=state, cp_pool={"replicas": 1, "etcd_healthy": False})
    text = " ".join([advised("", remedies(poll)), *map(str, manual_repairs(poll))])
    assert "delete machine" not in text
    assert "cp-1 is the only control-plane machine" in text


def test_etcd_is_checked_only_through_the_machines_that_can_be_reached():
    poll = make_poll(cp="old+degraded new new+hostless")
    assert manual_delete(poll, poll.snapshot.machines[0], "if").commands[0] == "talosctl -n cp-2 etcd status"


def test_deleting_the_only_machine_that_has_joined_is_never_offered():
    poll = make_poll(cp="old+degraded new+hostless new+hostless")
    remedy = manual_delete(poll, poll.snapshot.machines[0], "if")
    assert remedy.commands == ()
    assert "cp-1 is the only control-plane machine that has joined" in remedy.text


def test_override_of_an_unavailable_worker_says_that_it_can_lose_data():
    (override,) = (each for each in remedies(make_poll(w="old+degraded old old")) if " gate open " in each.command)
    assert override.loss is Risk.DATA
    assert "can lose its data" in override.text
