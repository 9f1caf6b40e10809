"""The gate may be removed only from a cluster that is known to be at rest."""

from collections.abc import Callable
from dataclasses import replace

import pytest

from guards.core.model import Snapshot
from tests.support.status.world import Person, poller
from workflows.install.gates import describe_pending_changes


def cluster() -> Person:
    person = Person(seed=3, cluster="homelab", workers={"apps": 3}, enforce=True)
    person.advance(300)
    return person


def with_pool(**changes: object) -> Callable[[Snapshot], Snapshot]:
    return lambda seen: replace(seen, pools=(*seen.pools[:-1], replace(seen.pools[-1], **changes)))


def test_a_cluster_at_rest_has_no_held_change() -> None:
    assert describe_pending_changes(poller(cluster()).poll()) == []


@pytest.mark.parametrize("pool", ["homelab-cp", "apps"])
def test_a_held_rollout_keeps_the_gate(pool: str) -> None:
    person = cluster()
    person.change_pool_spec(pool, config="2")
    person.advance(300)
    (reason,) = describe_pending_changes(poller(person).poll())
    assert pool in reason


@pytest.mark.parametrize(
    "change",
    [
        pytest.param(with_pool(replicas=2), id="scale-down"),
        pytest.param(with_pool(unknown_state_reasons=("no permission",)), id="unknown"),
        pytest.param(with_pool(paused_object_names=("MachineDeployment apps",)), id="paused pool"),
        pytest.param(with_pool(deleting=True), id="deleted pool"),
        pytest.param(lambda seen: replace(seen, cluster=replace(seen.cluster, paused=True)), id="paused Cluster"),
        pytest.param(lambda seen: replace(seen, pools=()), id="no pool"),
    ],
)
def test_what_could_hide_a_removal_keeps_the_gate(change: Callable[[Snapshot], Snapshot]) -> None:
    assert len(describe_pending_changes(change(poller(cluster()).poll()))) == 1
