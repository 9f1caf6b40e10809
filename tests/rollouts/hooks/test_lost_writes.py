"""Tests that hooks are neither skipped nor repeated without end when the RolloutPermit and the Lease disagree."""

from random import Random

import pytest

from guards.kube.errors import Unreachable
from guards.simulator import faults
from guards.simulator.controllers import community
from tests.support.driver import Killed
from tests.support.hooks.argo import AFTER, BEFORE
from tests.support.hooks.counted import BOTH, Counted, in_place
from tests.support.rollouts.lab import HOUR, IN_PLACE, PATIENT, SOAKING
from tests.support.simulator import permit_edits

pytestmark = [pytest.mark.thorough, pytest.mark.usefixtures("count_updates")]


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


@pytest.mark.parametrize("second", ["update", "removal"])
def test_update_during_an_outage_gets_its_after_machine_although_a_second_commit_outdates_the_machine(second):
    lab = in_place()
    lab.schedule_when(lambda: bool(lab.departures), lambda: faults.cut_management_api(lab, 40))
    lab.schedule_when(lambda: bool(lab.departures), lambda: lab.after(30, lab.commit_again, second))
    lab.run(**IN_PLACE, **PATIENT)
    lab.finished_safely()
    assert lab.kinds("cp-1") == ["update", second]


def test_update_during_an_outage_gets_its_after_machine_if_its_permit_closed_the_previous_record():
    lab = in_place({AFTER: ["purge"]})
    lab.on_grant(lab.commit_again, delay=30)
    lab.schedule_when(lambda: len(lab.given) > 1, lambda: faults.cut_management_api(lab, 60))
    lab.run(**IN_PLACE, **PATIENT)
    lab.finished_safely()
    assert lab.kinds("cp-1") == ["update", "update"]


def test_round_of_a_closed_record_ends_although_a_new_record_owes_its_machine_hooks():
    lab, events = Counted("cp", provider="talos-community", hooks={"": BOTH}, workers={"w": 1}), []

    def update_the_successor() -> None:
        lab.commit_again()
        lab.override("cp-4")
        community.start_update(lab, lab.machine("cp-4"), lab.control_plane.template)

    def write(body, send):
        records = permit_edits.status(lab).get("replacements") or {}
        if body["kind"] == "Lease" and not events and lab.called(AFTER, "cp-4") and "cp-1" not in records:
            events.append("deleted")
            stored = send()
            lab.delete("cp-4")
            return stored
        if body["kind"] == "Lease" and events == ["deleted"] and records.get("cp-4", {}).get("pending"):
            events.append("killed")
            raise Killed
        return send()

    lab.on_ready("cp-4", update_the_successor, delay=1)
    lab.around_write = write
    lab.run(2 * HOUR, **IN_PLACE, **PATIENT).succeeded()
    assert (events, len(lab.called(AFTER, "cp-4"))) == (["deleted", "killed"], 2)


def test_override_that_is_used_during_an_outage_keeps_prepared():
    lab, held = Counted("cp", provider="talos-community", hooks={"": BOTH}, workers={"w": 1}), []
    lab.check(lambda: not held)
    lab.during(BEFORE, held.append, "by a check")
    lab.seconds_of[BEFORE] = 20

    def override_unseen() -> None:
        lab.override("cp-1")
        lab.schedule_reconcile(lab.control_plane)
        faults.cut_management_api(lab, 20)
        lab.after(40, held.clear)

    lab.following(BEFORE, lab.after, 60, override_unseen)
    lab.run(**IN_PLACE, **PATIENT)
    (before,), (after,) = lab.called(BEFORE, "cp-1"), lab.called(AFTER, "cp-1")
    assert after.values["prepared"] == lab.result_of(before)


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
        lab.admission.has_binding = False
        lab.after(20, lab.trigger_reconcile, "w")

    lab.during(BEFORE, unbind)
    lab.run(600, **PATIENT)
    assert len(lab.called(AFTER, "w-1")) == 1


@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.deep) for seed in range(1, 60))])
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
