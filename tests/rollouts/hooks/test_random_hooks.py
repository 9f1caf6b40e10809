"""Tests of hooks on seeded random clusters.

Each run asserts that no required hook is skipped; the test id contains the seed.
"""

from dataclasses import replace
from random import Random

import pytest

from guards.kube.errors import Unreachable
from guards.simulator import LAB
from tests.support.driver import Killed
from tests.support.hooks.argo import AFTER, ALL, BEFORE, START, Hooked
from tests.support.rollouts.disturbances import disturb

pytestmark = pytest.mark.thorough


def random_rollout(random: Random) -> tuple[Hooked, dict[str, str]]:
    workers = {name: random.randint(1, 3) for name in random.sample("ab", random.randint(1, 2))}
    pools = ["", "", "", "control-plane", *(f"workers/{name}" for name in workers)]
    hooks: dict[str, dict] = {}
    for phase, names in ALL.items():
        if random.random() < 0.85:
            hooks.setdefault(random.choice(pools), {})[phase] = names
    timings = replace(LAB, ready=(1, random.choice((4, 60))), drain=(0.2, random.choice((1, 30))))
    lab = Hooked(seed=random.randrange(10**6), workers=workers, hooks=hooks, timings=timings)
    lab.admission.cache_lag_seconds, lab.latency, lab.nudges = (
        random.choice((0, 2)),
        random.choice((1, 4, 12)),
        random.random() < 0.7,
    )
    lab.seconds_of = {phase: random.choice((1, 30)) for phase in ALL}
    for name in workers:
        lab.change_pool_spec(
            name, deletion_order=random.choice(("", "Oldest", "Newest")), min_ready=random.choice((0, 0, 20))
        )
    lab.commit(*random.sample(["cp", *workers], random.randint(1, len(workers) + 1)))
    lab.advance(5)
    failure_rate = random.choice((0, 0.03))

    def flaky(body, send):
        if random.random() >= failure_rate:
            return send()
        if random.random() < 0.5:
            send()
        raise random.choice((Killed, Unreachable))("injected")

    lab.around_write = flaky
    return lab, {"maxConcurrentUnavailable": random.choice("112"), "repairAfter": "10m"}


@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.deep) for seed in range(1, 150))])
def test_argo_ui_shows_exactly_one_succeeded_entry_for_each_replaced_machine(seed):
    lab, parameters = random_rollout(Random(seed))
    outdated = {machine.name for machine in lab.machines() if not machine.up_to_date}
    run = lab.run(20000, **parameters)
    run.succeeded()
    assert sorted(each.machine for each in run.rounds if each.phase == "Succeeded") == sorted(outdated)
    assert len(run.rounds) <= len(outdated) + 2


@pytest.mark.parametrize("seed", [*range(2), *(pytest.param(seed, marks=pytest.mark.deep) for seed in range(2, 150))])
def test_no_hook_is_skipped_when_random_faults_interrupt_a_rollout_and_a_later_run_finishes_it(seed):
    random = Random(f"disturbed {seed}")
    lab, parameters = random_rollout(random)
    lab.races = True
    for _ in range(random.randint(1, 4)):
        lab.after(random.uniform(0, 300), disturb, lab, random)
    for _ in range(random.randint(0, 2)):
        lab.after(random.uniform(0, 300), lab.kill_pod)
        lab.after(random.uniform(0, 300), lab.fail, random.choice((START, BEFORE, AFTER)))
    lab.run(random.choice((20000, random.uniform(20, 300))), **parameters)
    lab.stop_run()
    lab.advance(700)
    lab.failures.clear()
    run = lab.rerun(20000, **parameters)
    if run.logged("scale-down"):
        assert "gate open" in run.log
    else:
        run.succeeded()
    assert sum(len(each.rounds) for each in lab.runs) <= len(lab.removed) + 10
