"""Tests of the simulated replicated storage: how volume copies are lost and rebuilt."""

import math

from tests.rollouts.replicated.model.facts import Copy
from tests.rollouts.replicated.storage import Storage


def storage(hosts: str) -> Storage:
    return Storage(list(hosts), copies=2, rebuild=100, replenish_after=600)


def serving(hosts: str, down: str = "") -> dict[str, bool]:
    return {name: name not in down for name in hosts}


def test_volume_copy_on_a_deleted_host_is_rebuilt_on_the_new_host() -> None:
    data = storage("ab")
    data.update(0, serving("b"))
    assert data.volumes == ((Copy(None, "a"), Copy("b")),)
    assert data.update(50, serving("bc")) == 150
    assert data.volumes == ((Copy("c", "a"), Copy("b")),)
    assert data.update(150, serving("bc")) == math.inf
    assert data.volumes == ((Copy("c"), Copy("b")),)


def test_volume_rebuild_pauses_while_its_source_host_is_down_and_then_continues_where_it_stopped() -> None:
    data = storage("ab")
    data.update(0, serving("b"))
    data.update(0, serving("bc"))
    assert data.update(40, serving("bc", down="b")) == math.inf
    assert data.update(1000, serving("bc")) == 1060


def test_volume_without_a_complete_copy_is_never_rebuilt() -> None:
    data = storage("ab")
    data.update(0, serving(""))
    assert data.update(10, serving("cd")) == math.inf
    assert not any(copy.complete for copy in data.volumes[0])


def test_lost_volume_replica_is_rebuilt_on_a_remaining_host_after_a_delay() -> None:
    data = storage("abc")
    assert data.update(0, serving("bc")) == 600
    assert data.update(600, serving("bc")) == 700
    data.update(700, serving("bc"))
    assert [set(volume) for volume in data.volumes] == [{Copy("b"), Copy("c")}] * 3
