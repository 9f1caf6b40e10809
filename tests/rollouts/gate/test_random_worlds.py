"""Tests on seeded random clusters, in which the oracle validates each permit. The test id contains the seed."""

from dataclasses import replace
from random import Random

import pytest

from guards.kube.errors import Unreachable
from guards.simulator import LAB
from tests.support.driver import Killed
from tests.support.rollouts.disturbances import disturb
from tests.support.rollouts.harness import NEW, Cluster

pytestmark = pytest.mark.thorough

SEEDS = [*range(2), *(pytest.param(seed, marks=pytest.mark.deep) for seed in range(2, 200))]


def random_rollout(random: Random) -> tuple[Cluster, dict[str, str]]:
    workers = {name: random.randint(1, 4) for name in random.sample("abc", random.randint(1, 3))}
    cluster = Cluster(
        seed=random.randrange(10**6),
        workers=workers,
        control_planes=random.choice((3, 3, 5)),
        api=random.choice(("v1beta2", "v1beta1")),
        timings=replace(LAB, ready=(1, random.choice((4, 90))), drain=(0.2, random.choice((1, 40)))),
    )
    cluster.admission.cache_lag_seconds = random.choice((0, 0.05, 2, 10))
    change = random.choice(({"config": "2"}, {"version": NEW}, {"infrastructure": "metal-2"}))
    for name in workers:
        cluster.change_pool_spec(
            name, deletion_order=random.choice(("", "Oldest", "Newest")), min_ready=random.choice((0, 0, 20))
        )
    for name in random.sample(["cp", *workers], random.randint(1, len(workers) + 1)):
        cluster.change_pool_spec(name, **change)
    cluster.advance(random.choice((0, 5, 900)))
    failure_rate = random.choice((0, 0.03))

    def flaky(body, send):
        if random.random() >= failure_rate:
            return send()
        if random.random() < 0.5:
            send()
        raise random.choice((Killed, Unreachable))("injected")

    cluster.around_write = flaky
    return cluster, {
        "maxConcurrentUnavailable": random.choice("112"),
        "budgetScope": random.choice(("scope", "cluster")),
        "workerOrder": ",".join(workers),
    }


@pytest.mark.parametrize("seed", SEEDS)
def test_healthy_rollout_follows_the_configured_pool_order_and_stays_within_the_unavailability_budget(seed):
    cluster, parameters = random_rollout(Random(seed))
    outdated = {machine.name for machine in cluster.machines() if not machine.up_to_date}
    run = cluster.run(**parameters)
    run.succeeded()
    budget, removals = int(parameters["maxConcurrentUnavailable"]), cluster.judge.removals
    assert cluster.judge.peak <= budget
    assert {name: removal.permitted for name, removal in removals.items()} == dict.fromkeys(outdated, True)
    pools = [grant.pool.name for grant in cluster.grants]
    started = pools if budget == 1 else list(dict.fromkeys(pools))
    assert started == sorted(started, key=["cp", *parameters["workerOrder"].split(",")].index)
    assert not cluster.etcd_quorum_lost
    assert not run.logged("unpermitted")


@pytest.mark.parametrize("seed", SEEDS)
def test_rollout_with_random_faults_and_commits_gets_no_unsafe_permit_and_a_later_run_finishes_it(seed):
    random = Random(f"disturbed {seed}")
    cluster, parameters = random_rollout(random)
    for _ in range(random.randint(1, 5)):
        cluster.after(random.uniform(0, 300), disturb, cluster, random)
    assert cluster.run(**parameters).exit in (0, 3, 4)
    cluster.advance(700)
    run = cluster.run(**parameters, acknowledge="true")
    if run.logged("cycle"):
        run = cluster.run(**parameters | {"budgetScope": "scope"}, acknowledge="true")
    run.succeeded()
