"""Missing replacement records are inferred after an upgrade of this tool, a restore from backup, or a machine
removal between runs.
"""

import pytest

from guards.simulator import faults
from guards.simulator.timing import NEVER
from tests.support.rollouts.harness import LEASE
from tests.support.rollouts.lab import IN_PLACE, LONG_SOAK, SOAK, SOAKING, STABLE, Lab, in_place
from tests.support.simulator import extra_faults, permit_edits

both_pools = pytest.mark.parametrize("pool", ["cp", "w"])


def upgrade(lab: Lab) -> None:
    """Reduce the RolloutPermit's status to the fields that an older version (commit de0afab) stored."""
    lab.drop_status("replacements", "roster", "clusterUID", "currentSets")
    entries = permit_edits.status(lab).get("permits") or []
    permit_edits.patch(lab, permits=[{key: value for key, value in each.items() if key != "ready"} for each in entries])


def restore_everything(lab: Lab) -> None:
    lab.restore_with_new_uids()
    lab.drop_status()
    extra_faults.drop_lease(lab, LEASE)


LOSSES = {
    "upgrade": upgrade,
    "lost status": Lab.drop_status,
    "new UIDs": Lab.restore_with_new_uids,
    "new UIDs and lost status": restore_everything,
}


def idle_run(lab: Lab, **parameters: str) -> None:
    """Execute and stop a run that stores each pool's machine list and grants no permit."""
    lab.check(lambda: False)
    lab.run(40, **parameters)
    lab.stop_run()
    assert permit_edits.status(lab)["roster"]
    assert lab.grants == []
    lab.checks.clear()


@pytest.mark.parametrize(
    ("loss", "pool"),
    [
        ("upgrade", "cp"),
        ("lost status", "w"),
        ("new UIDs", "cp"),
        ("new UIDs and lost status", "w"),
        pytest.param("upgrade", "w", marks=pytest.mark.deep),
        pytest.param("lost status", "cp", marks=pytest.mark.deep),
        pytest.param("new UIDs", "w", marks=pytest.mark.deep),
        pytest.param("new UIDs and lost status", "cp", marks=pytest.mark.deep),
    ],
)
def test_soak_continues_where_it_left_off_after_this_tool_is_upgraded_or_a_backup_is_restored(pool, loss):
    lab = Lab(pool)
    lab.replace_first(f"{pool}-4", **SOAKING)
    lab.stop_run()
    LOSSES[loss](lab)
    lab.advance(60)
    lab.rerun(600, until=lambda: len(lab.grants) > 1, **SOAKING)
    assert 0 <= lab.grants[1].at - lab.available_at(f"{pool}-4") - SOAK < 10


@both_pools
def test_soak_is_not_skipped_if_the_rollout_permit_loses_its_status_during_the_run(pool):
    lab = Lab(pool)
    lab.on_ready(f"{pool}-4", lab.drop_status, delay=30)
    lab.run(600, until=lambda: len(lab.grants) > 1, **SOAKING)
    assert 0 <= lab.grants[1].at - lab.available_at(f"{pool}-4") - SOAK < 10


@pytest.mark.parametrize(
    ("stage", "loss"),
    [
        pytest.param({"w-1": {"drain": 100}}, "upgrade", id="draining-upgrade"),
        pytest.param({"w-4": {"ready": 100}}, "lost status", id="starting-lost status"),
        pytest.param({"w-1": {"drain": 100}}, "lost status", id="draining-lost status", marks=pytest.mark.deep),
        pytest.param({"w-4": {"ready": 100}}, "upgrade", id="starting-upgrade", marks=pytest.mark.deep),
    ],
)
def test_control_plane_waits_for_a_worker_replacement_even_if_the_stored_record_of_it_was_lost(stage, loss):
    lab = Lab("w")
    for name, durations in stage.items():
        lab.plan(name, **durations)
    lab.on_removal("w-1", lab.after, 20, lab.lose_pod)
    lab.run(pollInterval="10s", **SOAKING)
    lab.stop_run()
    LOSSES[loss](lab)
    lab.commit("cp")
    lab.rerun(900, until=lambda: len(lab.grants) > 1, **SOAKING)
    assert lab.permitted == ["w-1", "cp-1"]
    assert lab.grants[1].at >= lab.available_at("w-4") + SOAK


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("loss", "pool", "last"),
    [
        ("upgrade", "a", "a-4"),
        ("lost status", "cp", "cp-6"),
        pytest.param("upgrade", "cp", "cp-6", marks=pytest.mark.deep),
        pytest.param("lost status", "a", "a-4", marks=pytest.mark.deep),
    ],
)
def test_next_pool_still_waits_for_the_soak_time_if_the_record_of_the_last_replacement_is_lost(loss, pool, last):
    lab = Lab(pool, "b", workers={"a": 2, "b": 1})
    lab.run(until=lambda: lab.is_ready(last))
    lab.stop_run()
    LOSSES[loss](lab)
    lab.rerun(600, until=lambda: "b-1" in lab.permitted, **SOAKING)
    assert 0 <= lab.granted_at("b-1") - lab.available_at(last) - SOAK < 40


def test_soak_time_applies_after_an_in_place_update_even_if_the_record_of_the_update_is_missing():
    lab = in_place()
    lab.run(150, **IN_PLACE, **SOAKING)
    lab.stop_run()
    upgrade(lab)
    lab.rerun(600, until=lambda: len(lab.grants) > 1, **IN_PLACE, **SOAKING)
    assert lab.grants[1].at >= lab.available_at("cp-1") + SOAK


def test_replacement_is_recorded_even_if_its_permit_was_granted_by_an_older_release():
    lab = Lab("w")
    lab.stall("w")
    lab.drop_workflow(lab.run(10, scope="workers").name)
    upgrade(lab)
    lab.after(150, lab.trigger_reconcile, "w")
    lab.run(300, scope="workers", acknowledge="true", **LONG_SOAK)
    assert (lab.removed, lab.only_record["successor"], set(lab.permitted)) == (["w-1"], "w-4", {"w-1"})


@both_pools
def test_first_run_does_not_soak_machines_that_have_long_been_in_service(pool):
    lab = Lab(pool)
    lab.run(60, until=lambda: lab.grants, **LONG_SOAK)
    assert lab.permitted == [f"{pool}-1"]


def test_machines_that_get_new_uids_in_a_backup_restore_are_not_mistaken_for_removed_machines():
    lab = Lab("w")
    idle_run(lab)
    lab.restore_with_new_uids()
    lab.rerun(60, until=lambda: lab.grants, **LONG_SOAK)
    assert (lab.permitted, len(lab.records)) == (["w-1"], 1)


@pytest.mark.parametrize(
    ("departure", "pool"),
    [
        pytest.param(Lab.override, "cp", id="override-cp"),
        pytest.param(faults.delete, "w", id="manual delete-w"),
        pytest.param(Lab.override, "w", id="override-w", marks=pytest.mark.deep),
        pytest.param(faults.delete, "cp", id="manual delete-cp", marks=pytest.mark.deep),
    ],
)
def test_run_waits_for_the_soak_time_of_a_machine_that_was_replaced_while_no_run_was_active(pool, departure):
    lab, seen = Lab(pool), []
    idle_run(lab)
    departure(lab, f"{pool}-1")
    lab.advance(80)
    lab.after(50, lambda: seen.extend(lab.records))
    lab.rerun(600, until=lambda: lab.grants, **SOAKING)
    assert [each["successor"] for each in seen] == [f"{pool}-4"]
    assert 0 <= lab.grants[0].at - lab.available_at(f"{pool}-4") - SOAK < 10


def test_worker_replaced_between_two_runs_must_soak_before_the_control_plane_gets_a_permit():
    lab = Lab("cp")
    idle_run(lab)
    faults.delete(lab, "w-2")
    lab.advance(60)
    lab.rerun(600, until=lambda: lab.grants, **SOAKING)
    assert 0 <= lab.grants[0].at - lab.available_at("w-4") - SOAK < 10


def test_run_waits_for_stable_health_checks_only_once_for_all_machines_replaced_between_runs():
    lab, seen = Lab("cp"), []
    idle_run(lab)
    for name in ("w-1", "w-2", "w-3"):
        faults.delete(lab, name)
        lab.advance(60)
    passes_from = lab.seconds + 60
    lab.check(lambda: lab.seconds >= passes_from)
    lab.at(passes_from, lambda: seen.extend(lab.records))
    lab.rerun(400, until=lambda: lab.grants, pollInterval="5s")
    assert sorted(each["successor"] for each in seen) == ["w-4", "w-5", "w-6"]
    assert STABLE <= lab.grants[0].at - passes_from < 2 * STABLE
    assert [each["pool"] for each in lab.records] == ["control-plane"]


def test_no_permit_is_granted_until_the_replacement_of_a_machine_deleted_between_runs_is_ready():
    lab = Lab("cp")
    idle_run(lab)
    lab.plan("w-4", ready=NEVER)
    faults.delete(lab, "w-1")
    lab.advance(30)
    lab.check()
    lab.rerun(200)
    assert (lab.grants, lab.only_record["successor"]) == ([], "w-4")
