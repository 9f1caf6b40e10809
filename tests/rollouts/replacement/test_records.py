"""A replacement record is stored from a machine's permit or removal until the new machine has soaked and the
health checks are stable.
"""

import pytest

from guards.simulator import faults
from guards.simulator.timing import NEVER
from tests.support.rollouts.harness import LEASE
from tests.support.rollouts.lab import IN_PLACE, LONG_SOAK, SOAK, SOAKING, STABLE, Lab, in_place
from tests.support.simulator import extra_faults, permit_edits

both_pools = pytest.mark.parametrize("pool", ["cp", "w"])
KEYS = {"cp": "control-plane", "w": "workers/w"}


def second_permit(lab: Lab):
    return lambda: len(lab.grants) > 1


@both_pools
def test_replacement_record_is_stored_no_later_than_the_permit(pool):
    lab = Lab(pool)
    lab.run(until=lambda: lab.grants)
    first = next(each.status for each in lab.admission.permit_revisions if each.status.get("permits"))
    assert [(each["pool"], each["cause"]) for each in first["replacements"].values()] == [(KEYS[pool], "permit")]


@both_pools
@pytest.mark.parametrize("same_node_name", [False, True])
def test_replacement_record_names_the_removed_machine_and_the_new_one(pool, same_node_name):
    lab = Lab(pool)
    lab.servers.keeps_hostnames = same_node_name
    lab.replace_first(f"{pool}-4", **SOAKING)
    record = lab.only_record
    assert record["departed"] == f"{pool}-1"
    assert record["successor"] == f"{pool}-4"
    assert record["wasReady"] is True
    assert record["openedAt"] <= record["departedAt"] <= record["goneAt"] <= record["availableAt"]
    assert "soak" in record["waitingFor"]


@pytest.mark.parametrize(
    ("departure", "pool"),
    [
        pytest.param(Lab.override, "w", id="override-w"),
        pytest.param(faults.delete, "cp", id="manual delete-cp"),
        pytest.param(Lab.override, "cp", id="override-cp", marks=pytest.mark.deep),
        pytest.param(faults.delete, "w", id="manual delete-w", marks=pytest.mark.deep),
    ],
)
def test_removal_without_a_permit_creates_a_replacement_record_and_the_new_machine_soaks(pool, departure):
    lab, seen = Lab(pool), []
    lab.check(lambda: bool(lab.removed))
    lab.at(60, lambda: departure(lab, f"{pool}-1"))
    lab.on_ready(f"{pool}-4", lambda: seen.extend(lab.records))
    lab.run(600, until=lambda: f"{pool}-2" in lab.permitted, **SOAKING)
    assert [(each["cause"], each["departed"]) for each in seen] == [("unpermitted", f"{pool}-1")]
    assert 0 <= lab.granted_at(f"{pool}-2") - lab.available_at(f"{pool}-4") - SOAK < 40


@both_pools
def test_replacement_record_survives_pod_restart(pool):
    lab = Lab(pool)
    lab.on_removal(f"{pool}-1", lab.kill_pod)
    lab.on_ready(f"{pool}-4", lab.kill_pod, delay=100)
    lab.run(600, until=second_permit(lab), **SOAKING)
    assert 0 <= lab.grants[1].at - lab.available_at(f"{pool}-4") - SOAK < 10


@pytest.mark.parametrize(
    ("ending", "pool"),
    [
        ("stopped", "cp"),
        ("deleted with its Lease", "w"),
        pytest.param("stopped", "w", marks=pytest.mark.deep),
        pytest.param("deleted with its Lease", "cp", marks=pytest.mark.deep),
    ],
)
def test_replacement_record_survives_stopped_or_deleted_run(pool, ending):
    lab = Lab(pool)
    first = lab.replace_first(f"{pool}-4", **SOAKING)
    if ending == "stopped":
        lab.stop_run()
    else:
        lab.drop_workflow(first.name)
        extra_faults.drop_lease(lab, LEASE)
    assert lab.only_record["cause"] == "permit"
    lab.advance(60)
    lab.run(600, until=second_permit(lab), acknowledge="true", **SOAKING)
    assert 0 <= lab.grants[1].at - lab.available_at(f"{pool}-4") - SOAK < 10


@both_pools
def test_replacement_without_soak_or_check_finishes_when_the_new_machine_is_available(pool):
    lab, seen = Lab(pool), []
    lab.plan(f"{pool}-4", ready=60)
    lab.on_ready(f"{pool}-4", lambda: seen.extend(lab.records))
    lab.run(600, until=second_permit(lab))
    assert [each["successor"] for each in seen] == [f"{pool}-4"]
    assert f"{pool}-4" not in [each.get("successor") for each in lab.records]
    assert lab.grants[1].at - lab.available_at(f"{pool}-4") < 10


def test_soak_time_starts_only_after_the_new_machine_has_been_ready_for_min_ready_seconds():
    lab = Lab("w")
    lab.change_pool_spec("w", min_ready=100)
    lab.run(900, until=second_permit(lab), **SOAKING)
    assert -1 <= lab.grants[1].at - lab.available_at("w-4") - SOAK < 10  # the condition follows a second late


@both_pools
def test_health_checks_stable_for_timer_starts_when_the_new_machine_becomes_available(pool):
    lab = Lab(pool)
    lab.check()
    lab.plan(f"{pool}-4", ready=60)
    lab.run(600, until=second_permit(lab))
    assert 0 <= lab.grants[1].at - lab.available_at(f"{pool}-4") - STABLE < 40


@both_pools
def test_replacement_stays_unfinished_after_the_soak_until_the_health_check_is_stable(pool):
    lab, seen = Lab(pool), []
    lab.check(lambda: not lab.removed or lab.seconds >= 400)
    lab.at(399, lambda: seen.extend(lab.records))
    lab.run(600, until=second_permit(lab), **SOAKING)
    assert ["check" in each["waitingFor"] for each in seen] == [True]
    assert 400 + STABLE <= lab.grants[1].at < 460


@both_pools
def test_soak_time_restarts_if_the_new_machine_fails_during_it(pool):
    lab, name = Lab(pool), f"{pool}-4"
    lab.on_ready(name, faults.not_ready, lab, name, delay=100)
    lab.on_ready(name, extra_faults.recover, lab, name, delay=130)
    lab.run(900, until=second_permit(lab), **SOAKING)
    assert lab.grants[1].at >= lab.available_at(name) + SOAK


@both_pools
def test_replacement_record_of_a_revoked_unused_permit_is_dropped_after_the_grace_period(pool):
    lab, seen = Lab(pool), []
    lab.stall(pool)
    lab.check(lambda: not lab.grants)
    lab.schedule_when(lambda: lab.grants and not lab.unrevoked, lambda: lab.after(30, lambda: seen.extend(lab.records)))
    lab.run(200, **SOAKING)
    assert (len(lab.grants), lab.removed, len(seen), lab.records) == (1, [], 1, [])


def test_replacement_is_tracked_even_if_the_machine_is_removed_just_after_its_permit_was_revoked():
    lab = Lab("w")
    lab.stall("w")
    lab.check(lambda: not lab.grants or bool(lab.removed))
    lab.on_grant(setattr, lab.admission, "cache_lag_seconds", 20, delay=1)
    lab.schedule_when(lambda: lab.grants and not lab.unrevoked, lambda: lab.after(10, lab.trigger_reconcile, "w"))
    lab.run(300, **LONG_SOAK)
    assert lab.removed_at("w-1") > lab.grants[0].ended
    assert (len(lab.grants), lab.only_record["successor"]) == (1, "w-4")


@both_pools
@pytest.mark.parametrize("when", ["during the run", "between runs"])
def test_deleting_the_record_of_an_unfinished_replacement_by_hand_skips_the_rest_of_its_soak_time(pool, when):
    lab = Lab(pool)
    if when == "between runs":
        lab.replace_first(f"{pool}-4", **LONG_SOAK)
        lab.stop_run()
        lab.close_records()
    else:
        lab.on_ready(f"{pool}-4", lab.close_records, delay=30)
    lab.run(300, until=second_permit(lab), acknowledge="true", **LONG_SOAK)
    assert lab.permitted == [f"{pool}-1", f"{pool}-2"]


@pytest.mark.parametrize("obstacle", ["failing check", "unavailable successor"])
def test_deleting_a_replacement_record_does_not_bypass_the_health_checks_or_the_budget(obstacle):
    lab = Lab("w")
    if obstacle == "failing check":
        lab.check_fails_after_a_removal()
    else:
        lab.plan("w-4", ready=NEVER)
    lab.on_removal("w-1", lab.after, 40, lab.close_records)
    lab.run(250, **LONG_SOAK)
    assert lab.permitted == ["w-1"]


@pytest.mark.parametrize(
    ("ready", "pool"),
    [
        pytest.param(4, "cp", id="Ready-cp"),
        pytest.param(NEVER, "w", id="never Ready-w"),
        pytest.param(4, "w", id="Ready-w", marks=pytest.mark.deep),
        pytest.param(NEVER, "cp", id="never Ready-cp", marks=pytest.mark.deep),
    ],
)
def test_existing_replacement_record_is_reused_if_the_new_machine_is_deleted_and_replaced_too(pool, ready):
    lab, seen = Lab(pool), []
    lab.plan(f"{pool}-4", ready=ready)
    lab.on_removal(f"{pool}-1", lab.after, 90, faults.delete, lab, f"{pool}-4")
    for moment in (lambda: lab.machine(f"{pool}-4"), lambda: lab.is_ready(f"{pool}-5")):
        lab.schedule_when(moment, lambda: seen.append(permit_edits.status(lab)["replacements"]))
    lab.run(900, until=second_permit(lab), **SOAKING)
    (before,), (after,) = (each.values() for each in seen)
    assert (seen[0].keys(), before["openedAt"]) == (seen[1].keys(), after["openedAt"])
    assert (after["departed"], after["successor"], lab.most_records) == (f"{pool}-4", f"{pool}-5", 1)
    assert 0 <= lab.grants[1].at - lab.available_at(f"{pool}-5") - SOAK < 10


def test_machine_removed_by_a_scale_down_is_followed_by_health_checks_but_no_soak_time():
    lab, seen = Lab("w"), []
    lab.check(lambda: not lab.removed or lab.seconds >= 200)
    lab.on_removal("w-1", lab.scale, "w", 2)
    lab.at(199, lambda: seen.extend(lab.records))
    lab.run(400, until=second_permit(lab), **LONG_SOAK)
    assert [(each.get("scaleDown"), each.get("successor")) for each in seen] == [(True, None)]
    assert 200 + STABLE <= lab.grants[1].at < 260


def test_control_plane_scale_down_waits_for_a_stable_health_check_after_each_removal():
    lab = Lab(control_planes=5)
    lab.check(stable_seconds=60)
    lab.scale("cp", 3)
    lab.run().succeeded()
    assert lab.grants[1].at >= lab.removed_at("cp-1") + 60
    assert lab.seconds >= lab.removed_at("cp-2") + 60
    assert lab.records == []


def test_health_checks_must_be_stable_again_after_a_worker_scale_down_before_the_next_permit():
    lab = Lab("cp")
    lab.check(stable_seconds=100)
    lab.at(80, lambda: lab.scale("w", 2))
    lab.run(400, until=lambda: lab.grants)
    assert 100 <= lab.grants[0].at - lab.removed_at("w-1") < 150


def test_in_place_update_is_tracked_like_a_replacement_and_is_followed_by_the_soak_time():
    lab, seen = in_place(), []
    lab.at(200, lambda: seen.extend(lab.records))
    lab.run(900, until=second_permit(lab), **IN_PLACE, **SOAKING)
    assert [(each["successor"], each["inPlace"]) for each in seen] == [("cp-1", True)]
    assert (lab.permitted, lab.removed) == (["cp-1", "cp-2"], [])
    assert lab.grants[1].at >= lab.available_at("cp-1") + SOAK


@pytest.mark.parametrize(("pool", "replicas"), [("cp", 5), ("w", 4)])
@pytest.mark.parametrize("when", ["during the run", "between runs"])
def test_scale_up_creates_no_replacement_record(pool, replicas, when):
    lab = Lab("w")
    lab.check(lambda: lab.seconds >= 150)
    if when == "between runs":
        lab.run(50, **LONG_SOAK)
        lab.stop_run()
    lab.at(70, lambda: lab.scale(pool, replicas))
    lab.advance(100 if when == "between runs" else 0)
    lab.run(300, until=lambda: lab.grants, acknowledge="true", **LONG_SOAK)
    assert (lab.permitted, lab.most_records) == (["w-1"], 1)


def test_bootstrapping_a_cluster_creates_no_replacement_record():
    lab = Lab(control_planes=1, workers={"w": 0})
    lab.scale("cp", 3)
    lab.scale("w", 2)
    lab.advance(2)
    lab.run(300, **LONG_SOAK).succeeded()
    assert lab.most_records == 0
