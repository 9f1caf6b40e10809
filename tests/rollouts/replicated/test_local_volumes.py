"""The second check's invariant `data`, in the seeded worlds with local volumes, waivers and a `storage` entry added.

The volumes come and go by themselves, so only the permits are judged here, and not the operator's progress.
"""

import math
from bisect import bisect_right
from collections import Counter
from operator import itemgetter
from random import Random

import pytest

from guards.probes.prober import MAX_EVALUATION_TIME
from guards.runner import permit_writer
from guards.shared.storage import encode_storage
from tests.rollouts.replicated.cluster import SlowCluster
from tests.rollouts.replicated.driver import World, simulate
from tests.rollouts.replicated.model.facts import Grant
from tests.rollouts.replicated.scenario import draw
from tests.support.gate.second_check import remove_wait_for_volumes
from tests.support.storage import cloudnativepg
from tests.support.storage.cloudnativepg import WIPED, on

pytestmark = pytest.mark.thorough

WAIVERS = "local-volume/db/cache-*,last-copy/db/scratch-*"
UNWAIVED, WAIVED = ("data", "pg"), ("cache", "scratch")
"""The kinds of volume with one copy: a plain claim, and a PostgreSQL Cluster with one instance."""


class Volumes:
    """Gives some machines volumes, also just after a grant. Their owners move the unwaived ones away after a while."""

    def __init__(self, seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
        self._random = Random(f"volumes {seed}")
        self._known_machines: set[str] = set()
        self._ends: dict[tuple[str, str], float] = {}
        """When each volume goes, by its machine and kind."""
        self._served: list[tuple[float, set[tuple[str, str]]]] = []
        self._workload_cluster = cloudnativepg.serve(cloudnativepg.World(()), monkeypatch)
        added = {"preconditions": "localVolumes,storage", "storage": encode_storage([WIPED]), "waive": WAIVERS}
        installed = SlowCluster.installed
        monkeypatch.setattr(SlowCluster, "installed", lambda cluster: installed(cluster) | added)

    def update(self, world: World, event: str) -> None:
        now, random = world.cluster.seconds, self._random
        nodes = {each.name: each.node.name for each in world.cluster.machines() if each.node}
        for machine in sorted(nodes.keys() - self._known_machines):
            self._known_machines.add(machine)
            for kind in (kind for kind in (*UNWAIVED, *WAIVED) if random.random() < 0.25):
                self._ends[machine, kind] = now + random.uniform(60, 2400) if kind in UNWAIVED else math.inf
        if event == "grant" and nodes and random.random() < 0.3:
            machine = random.choice(world.history.grants[-1].machines or sorted(nodes))
            self._ends[machine, random.choice(UNWAIVED)] = now + 300

        volumes = {(machine, kind) for (machine, kind), end in self._ends.items() if machine in nodes and now < end}
        self._served.append((now, volumes))
        self._workload_cluster.objects.clear()
        for node in nodes.values():
            self._workload_cluster.node(node)
        for machine, kind in sorted(volumes):
            if kind in ("data", "cache"):
                self._workload_cluster.claim(f"{kind}-{machine}", {"local": {}} | on(nodes[machine]))
            else:
                self._workload_cluster.cluster(nodes[machine], name=f"{kind}-{machine}")

    def kinds_on(self, machines: list[str], grant: Grant) -> set[str]:
        """Return the kinds of the volumes that these machines had ever since the run can have read them."""
        first = bisect_right(self._served, grant.cutoff - MAX_EVALUATION_TIME.total_seconds(), key=itemgetter(0))
        last = bisect_right(self._served, grant.at, key=itemgetter(0))
        lasting = set.intersection(*(volumes for _, volumes in self._served[max(first - 1, 0) : last]))
        return {kind for machine, kind in lasting if machine in machines}


def count_permits(volumes: Volumes, world: World) -> Counter[str]:
    """Count the permits for available machines, by the volumes on those machines and on the others of their pool."""
    counts: Counter[str] = Counter()
    for grant in world.history.grants:
        taken = [name for name in grant.machines if grant.before.machines[name].available]
        if taken:
            pool = [each.name for each in grant.before.members(grant.before.machines[taken[0]].pool)]
            counts["permits"] += 1
            counts["wipes an unwaived volume"] += not volumes.kinds_on(taken, grant).isdisjoint(UNWAIVED)
            counts["wipes a waived volume"] += not volumes.kinds_on(taken, grant).isdisjoint(WAIVED)
            counts["beside an unwaived volume"] += not volumes.kinds_on(pool, grant).isdisjoint(UNWAIVED)
    return counts


def roll_out(seed: int, monkeypatch: pytest.MonkeyPatch) -> Counter[str]:
    with monkeypatch.context() as patch:
        volumes = Volumes(seed, patch)
        world = simulate(draw(seed), volumes.update)
    assert world.history.crash == ""
    counts = count_permits(volumes, world)
    counts["runs that the second check ends"] = sum("[invariant]" in run.message for run in world.history.runs)
    for rule in ("local-volume", "last-copy"):
        counts[f"reports {rule}"] = any(f"[{rule}]" in line.text for line in world.history.log)
    return counts


@pytest.mark.parametrize("seed", [*range(2), *(pytest.param(seed, marks=pytest.mark.deep) for seed in range(2, 300))])
def test_second_check_raises_no_false_alarm(seed, monkeypatch) -> None:
    counts = roll_out(seed, monkeypatch)
    assert (counts["runs that the second check ends"], counts["wipes an unwaived volume"]) == (0, 0)


@pytest.mark.parametrize("seed", [*range(2), *(pytest.param(seed, marks=pytest.mark.deep) for seed in range(2, 40))])
def test_second_check_keeps_the_volumes_if_the_wait_is_missing(seed, monkeypatch) -> None:
    remove_wait_for_volumes(monkeypatch)
    assert roll_out(seed, monkeypatch)["wipes an unwaived volume"] == 0


@pytest.mark.deep
def test_those_worlds_have_every_case_and_lose_volumes_if_the_second_check_is_missing_too(monkeypatch) -> None:
    intact = sum((roll_out(seed, monkeypatch) for seed in range(10)), Counter())
    for case in ("wipes a waived volume", "beside an unwaived volume", "reports local-volume", "reports last-copy"):
        assert intact[case] > 0, case
    remove_wait_for_volumes(monkeypatch)
    monkeypatch.setattr(permit_writer, "find_permit_violations", lambda *_, **__: [])
    monkeypatch.setattr(permit_writer, "find_renewal_violations", lambda *_: [])
    assert any(roll_out(seed, monkeypatch)["wipes an unwaived volume"] for seed in range(10))
