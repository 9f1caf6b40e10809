"""Tests that hooks are neither skipped nor repeated without end when the RolloutPermit and the Lease disagree."""

from random import Random

import pytest

from guards.kube.errors import Unreachable
from tests.support.driver import Killed
from tests.support.hooks.argo import AFTER, BEFORE
from tests.support.hooks.counted import BOTH, Counted, in_place
from tests.support.rollouts.lab import HOUR, IN_PLACE, PATIENT, SOAKING

pytestmark = [pytest.mark.thorough, pytest.mark.usefixtures("count_updates")]
SEEDS = [pytest.param(n, marks=() if n < 4 else pytest.mark.deep) for n in range(60)]


def kill_before_a_lease_write(lab, when) -> list[float]:
    """Kill the pod once, at the first write of the Lease at which `when()` holds. The list receives the time."""
    killed = []

    def write(body, send):
        if body["kind"] == "Lease" and not killed and when():
            killed.append(lab.seconds)
            raise Killed
        return send()

    lab.around_write = write
    return killed


def has_stored_the_second_update(lab) -> bool:
    return len(lab.kinds("cp-1")) == 2 and any(each.get("pending") for each in lab.records)


@pytest.mark.parametrize("second", ["update", "removal"])
def test_before_machine_is_not_used_twice_if_the_pod_dies_after_closing_the_record(second):
    lab = in_place({BEFORE: ["prepare"]})
    killed = kill_before_a_lease_write(lab, lambda: lab.kinds("cp-1") and not lab.records)
    lab.on_grant(lab.commit_again, second, delay=30)
    lab.run(**IN_PLACE, **PATIENT)
    lab.finished_safely()
    assert killed


def test_after_machine_is_not_used_twice_if_the_pod_dies_after_storing_a_permitted_update():
    lab = in_place({AFTER: ["purge"]})
    killed = kill_before_a_lease_write(lab, lambda: has_stored_the_second_update(lab))
    lab.on_grant(lab.commit_again, delay=30)
    lab.run(**IN_PLACE, **PATIENT)
    lab.finished_safely()
    assert killed


def test_after_machine_is_not_used_twice_if_the_pod_dies_after_storing_an_overridden_update():
    lab = in_place()
    killed = kill_before_a_lease_write(lab, lambda: has_stored_the_second_update(lab))
    lab.following(AFTER, lab.after, 60, lambda: (lab.commit_again(), lab.override("cp-1")))
    lab.run(900, **IN_PLACE, **PATIENT, **SOAKING)
    assert killed
    assert len(lab.called(AFTER, "cp-1")) == len(lab.kinds("cp-1")) == 2


@pytest.mark.parametrize("machine", ["w-1", "cp-1"], ids=["removal", "update"])
def test_after_machine_runs_once_while_the_rollout_permit_cannot_be_written(machine):
    lab = in_place() if machine == "cp-1" else Counted("w", workers={"w": 1}, hooks={"": BOTH})

    def refuse(body, send):
        if body["kind"] == "RolloutPermit":
            raise Unreachable("500")
        return send()

    lab.on_grant(setattr, lab, "around_write", refuse)
    lab.run(600, **PATIENT, **(IN_PLACE if machine == "cp-1" else {}))
    assert len(lab.called(AFTER, machine)) == 1


def test_after_machine_runs_once_while_the_admission_policy_is_unbound():
    lab = Counted("w", workers={"w": 1}, hooks={"": BOTH})

    def unbind() -> None:
        lab.admission.bound = False
        lab.after(20, lab.nudge, "w")

    lab.during(BEFORE, unbind)
    lab.run(600, **PATIENT)
    assert len(lab.called(AFTER, "w-1")) == 1


@pytest.mark.parametrize("seed", SEEDS)
def test_each_departure_has_its_own_hooks_if_the_pod_dies_between_random_pairs_of_writes(seed):
    random = Random(seed)
    lab = in_place(random.choice((BOTH, {BEFORE: ["prepare"]}, {AFTER: ["purge"]})), seed=seed)
    lab.latency, lab.seconds_of = random.choice((1, 4, 12)), {phase: random.choice((1, 30)) for phase in BOTH}
    kinds, kills = [""], []

    def write(body, send):
        kinds.append(body["kind"])
        if kinds[-2:] == ["RolloutPermit", "Lease"] and len(kills) < 12 and random.random() < 0.5:
            kills.append(lab.seconds)
            raise Killed
        return send()

    lab.around_write = write
    lab.on_grant(lab.commit_again, random.choice(("update", "update", "removal")), delay=random.uniform(10, 120))
    lab.run(4 * HOUR, **IN_PLACE, **PATIENT, **random.choice(({}, SOAKING)))
    lab.finished_safely(repeats=len(kills))
    assert kills
