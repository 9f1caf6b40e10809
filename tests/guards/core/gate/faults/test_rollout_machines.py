"""Which machines are old, which are released, and which revert a hold advises."""

from dataclasses import replace
from datetime import timedelta

import pytest

from guards.core.gate.machines.tracking import tracked_records
from guards.core.gate.replacements.rollout_machines import (
    REVERT_COMMIT_REMEDY,
    has_fault,
    has_further_commit,
    has_its_first_spec,
    is_behind_an_upgrade,
    is_from_this_rollout,
    is_released,
    revert_remedies,
    with_rollout_machines,
)
from guards.core.replacements import Cause
from guards.shared.naming import STABLE_CONTROL_PLANE
from tests.guards.core.gate.faults.test_faults import FAILED_EARLIER, W_1, failing
from tests.support.core.builders import NOON, after
from tests.support.gate.builders import opened
from tests.support.gate.faults import BEGUN, DB, WEB, baseline, compared, during, owing, replaced_by, surveyed
from tests.support.gate.polls import NEW, OLD, VERSION, cases, machine_of, permit, pool_of, with_machine, with_snapshot
from tests.support.messages import says


def committed(poll, *names):
    """Return the poll after a commit has outdated these workers, which are not in their pool's oldest MachineSet."""
    for name in names:
        poll = with_machine(poll, name, outdated_reasons=("another template",), machine_set_uid="uid-second")
    return poll


def renewed(poll, **records):
    return with_rollout_machines(poll, replace(tracked_records(poll), **records)).cluster_baseline


def workers(names):
    return " ".join(name for name in names if name.startswith("w-"))


def test_no_baseline_has_no_lists():
    assert renewed(during(None)) is None


@pytest.mark.parametrize(
    ("stored", "facts", "old"),
    **cases({
        "at first, all are old": (baseline(old_names=None), {"w": "old old new"}, "w-1 w-2 w-3"),
        "except a successor": (baseline(old_names=None), {"records": [replaced_by("w-3")]}, "w-1 w-2"),
        "one is gone": (BEGUN, {"w": "old old"}, "w-1 w-2"),
        "one is new": (baseline(new="w-3"), {"w": "old old new"}, "w-1 w-2"),
        "one was recreated from the old template": (owing(new="w-3"), {}, "w-1 w-2 w-3"),
        "a released one has the old template": (owing(released="w-3"), {}, "w-1 w-2"),
    }),
)  # fmt: skip
def test_old_machines_are_those_that_the_rollout_has_not_replaced(stored, facts, old):
    assert workers(renewed(during(stored, **facts)).old_names) == old


@pytest.mark.parametrize(
    ("facts", "released"),
    **cases({
        "the rollout has created the set": ({"records": [replaced_by("w-1")]}, "w-1"),
        "the set has recreated its last machine": ({"records": [replaced_by("w-1", cause=Cause.UNPERMITTED)]}, ""),
        "and has another from this rollout": (
            {"records": [replaced_by("w-1", cause=Cause.UNPERMITTED)], "w": "old old"}, "w-1 w-2",
        ),
    }),
)  # fmt: skip
def test_oldest_machine_set_without_an_old_machine_is_released_unless_it_has_only_recreated_ones(facts, released):
    assert workers(renewed(during(owing(new="w-1 w-2"), **{"w": "old"} | facts)).released_names) == released


def test_commit_during_a_fault_releases_the_rollouts_machines_and_notes_their_pools():
    poll = during(owing(new="w-3", changed_pool_keys=("control-plane",)), w="old old new", x=OLD)
    stored = renewed(committed(poll, "w-3"))
    assert (workers(stored.old_names), stored.released_names) == ("w-1 w-2", ("w-3",))
    assert stored.changed_pool_keys == ("control-plane", "workers/w")


def test_released_machine_stays_so_after_the_fault_until_it_is_up_to_date():
    poll = during(baseline(released="w-2 w-3"), surveyed(), w="old new new")
    assert renewed(committed(poll, "w-3")).released_names == ("w-3",)


@pytest.mark.parametrize(
    ("stored", "changed", "released_at"),
    **cases({
        "the run has seen the commit": (owing(new="w-3"), "w", NOON),
        "it began after the commit": (owing(new="w-3"), "", None),
        "it has seen one to another pool": (owing(new="w-3"), "cp", None),
        "the machine was released before": (owing(released="w-3"), "w", None),
    }),
)  # fmt: skip
def test_release_is_dated_in_whole_seconds_by_a_run_that_sees_the_commit(stored, changed, released_at):
    poll = with_snapshot(during(stored, w="old old new", changed=changed), taken_at=after(0.5))
    assert renewed(committed(poll, "w-3")).released_at == released_at


UNUSED = {"records": [opened("cp-1")], "permits": [permit("cp-1")], "cp": OLD}


@pytest.mark.parametrize(
    ("reading", "facts", "is_old"),
    **cases({
        "the cluster is healthy": (surveyed(), {}, True),
        "no survey shows that": (None, {}, False),
        "only an old one does": (surveyed(age=181), {}, False),
        "a removal came before the survey": (surveyed(), {"records": [replaced_by("w-2")]}, True),
        "it came with the survey": (surveyed(), {"records": [replaced_by("w-2", removal_started_at=after(-5))]}, False),
        "a permit is unused": (surveyed(), UNUSED, True),
        "an outdated successor may yet fail": (surveyed(), {"records": [replaced_by("w-3")]}, False),
        "the commit leads back to the spec of an old machine": (surveyed(), {"w": "new new new"}, False),
    }),
)  # fmt: skip
def test_commit_to_a_healthy_cluster_begins_a_further_rollout(reading, facts, is_old):
    stored = baseline(new="w-2 w-3", accepted_names=(WEB,), excused_names=(DB,), changed_pool_keys=("workers/w",))
    after_commit = renewed(committed(during(stored, reading, **{"w": "old new new"} | facts), "w-3"))
    assert (workers(after_commit.old_names), after_commit.released_names) == ("w-1 w-3" if is_old else "w-1", ())
    lists = set(after_commit.excused_names), after_commit.accepted_names, after_commit.changed_pool_keys
    assert lists == (({WEB, DB}, (), ()) if is_old else ({DB}, (WEB,), ("workers/w",)))


def test_further_rollout_has_the_machines_of_each_pool():
    poll = during(baseline(new="w-3 x-3"), surveyed(), w="old old new", x="old old new")
    assert {"w-3", "x-3"} <= set(renewed(committed(poll, "w-3", "x-3")).old_names)


@pytest.mark.parametrize(
    ("name", "changes", "is_first"),
    [
        ("w", {"generation": 2}, True),
        ("w", {"template_fingerprint": "c"}, False),
        ("w", {"uid": "added later"}, False),
        ("cp", {}, True),
        ("cp", {"generation": 2}, False),
    ],
)
def test_workers_spec_is_their_template_and_the_control_planes_its_generation(name, changes, is_first):
    poll = during()
    assert has_its_first_spec(poll, replace(pool_of(poll, name), **changes)) is is_first


@pytest.mark.parametrize(
    ("stored", "facts", "is_fault"),
    **cases({
        "a workload is owed": (owing(), {}, True),
        "a successor fails": (BEGUN, failing("w-1") | {"stuckAfter": "15m"}, True),
        "it is still starting": (BEGUN, failing("w-1"), False),
        "it failed at its last comparison": (BEGUN, FAILED_EARLIER, True),
        "it passes": (BEGUN, W_1 | {"answers": {"w-1": compared()}}, False),
    }),
)  # fmt: skip
def test_what_is_a_fault(stored, facts, is_fault):
    assert has_fault(during(stored, **facts), stored) is is_fault


@pytest.mark.parametrize(("seconds", "is_fault"), [(899, False), (900, True)])
def test_failed_read_is_a_fault_once_it_has_lasted_for_stuck_after(seconds, is_fault):
    def poll_with(reading):
        return during(BEGUN, **W_1, answers={"w-1": reading}, stuckAfter="15m")

    since = poll_with(compared()).now - timedelta(seconds=seconds)
    assert has_fault(poll_with(replace(compared(error="refused"), same_result_since=since)), BEGUN) is is_fault


@pytest.mark.parametrize(
    ("stored", "names"),
    [(baseline(new="w-2"), ["w-1", "w-2"]), (baseline(old_names=None), ["w-1"]), (None, ["w-1"])],
)
def test_rollouts_machines_are_its_successors_and_all_that_are_not_old(stored, names):
    poll = during(stored, **W_1)
    assert [machine.name for machine in poll.snapshot.machines if is_from_this_rollout(poll, machine)] == names


def test_machine_is_released_only_while_it_is_outdated():
    poll = during(baseline(released="w-1 w-3"), w="old old new")
    assert [machine.name for machine in poll.snapshot.machines if is_released(poll, machine)] == ["w-1"]
    assert not is_released(during(None), machine_of(poll, "w-1"))


@pytest.mark.parametrize(
    ("stored", "w", "has_further"),
    **cases({
        "the first commit": (baseline(new="w-3"), "old old new", False),
        "a machine of the rollout is outdated": (baseline(new="w-3"), OLD, True),
        "one was": (baseline(changed_pool_keys=("workers/w",)), NEW, True),
        "one of another pool was": (baseline(changed_pool_keys=("workers/removed",)), OLD, False),
        "no rollout": (None, OLD, False),
    }),
)  # fmt: skip
def test_revert_is_advised_only_until_the_pool_has_a_further_commit(stored, w, has_further):
    poll = during(stored, w=w)
    assert has_further_commit(poll, pool_of(poll, "w")) is has_further
    assert (revert_remedies(poll) == (REVERT_COMMIT_REMEDY,)) is not has_further


@pytest.mark.parametrize(
    ("stored", "facts", "is_advised"),
    **cases({
        "nothing is outdated or replaced": (BEGUN, {"w": NEW}, False),
        "one machine was deleted by hand": (
            baseline(new="w-3"), {"w": NEW, "records": [replaced_by("w-3", cause=Cause.UNPERMITTED)]}, False,
        ),
        "another pool is outdated": (BEGUN, {"w": NEW, "cp": OLD}, True),
        "the rollout has replaced the last machine": (baseline(new="w-3"), {"w": NEW}, True),
        "a pool without a gate was rolled out": (
            baseline(new="w-1"), {"w": "new", "records": [replaced_by("w-1", cause=Cause.UNPERMITTED)]}, True,
        ),
    }),
)  # fmt: skip
def test_broken_workload_gets_the_advice_to_revert_only_after_a_commit(stored, facts, is_advised):
    assert bool(revert_remedies(during(stored, **facts))) is is_advised


def test_revert_is_still_advised_for_the_other_pools_that_the_rollout_has_changed():
    poll = during(baseline(new="w-3 x-3"), x="old old new")
    revert, _, correct = revert_remedies(poll)[0].text.partition("; ")
    assert [pool.name for pool in poll.snapshot.pools if str(pool) in revert] == ["x"]
    assert [pool.name for pool in poll.snapshot.pools if str(pool) in correct] == ["w"]


@pytest.mark.parametrize("new", ["", "w-3"])
def test_advice_keeps_the_control_planes_kubernetes_version(new):
    assert "v1.35" in revert_remedies(during(baseline(new=new), w="old+v1.34 old old"))[0].text


def test_machines_that_are_recreated_from_the_old_template_are_old_in_each_pool():
    assert {"w-3", "x-3"} <= set(renewed(during(owing(new="w-3 x-3"), x=OLD)).old_names)


def test_machine_that_is_recreated_from_the_rollouts_template_is_released():
    poll = during(owing(new="w-3"), w="old old new", records=[replaced_by("w-3", cause=Cause.UNPERMITTED)])
    assert renewed(with_machine(poll, "w-3", outdated_reasons=("another template",))).released_names == ("w-3",)


@pytest.mark.parametrize(("last", "is_advised"), [("old+v1.34", True), ("new", False)])
def test_revert_of_the_version_is_advised_only_until_a_control_plane_machine_has_it(last, is_advised):
    poll = during(owing(released="w-1"), cp=f"old+v1.34 old+v1.34 {last}")
    assert ("version to" in revert_remedies(poll)[0].text) is is_advised


def test_that_revert_names_the_newest_version_that_runs_and_the_pool_that_waits():
    poll = during(owing(released="w-1"), cp="old+v1.9 old+v1.34 old+v1.9")
    assert says(revert_remedies(poll)[0].text, "v1.34.0", str(pool_of(poll, "w")))


SKIPS_CHECK = {"skipped_preflight_checks": (STABLE_CONTROL_PLANE,)}


@pytest.mark.parametrize(
    ("version", "workers", "is_behind"),
    **cases({
        "Cluster API waits for the control plane": ("v1.35.0", {}, True),
        "it does not": ("v1.35.0", SKIPS_CHECK, False),
        "the kubelet would be too new": ("v1.34.0", SKIPS_CHECK, True),
        "the control plane has its version": (VERSION, {"version": "v1.36.0"}, False),
        "its version is unknown": ("", {}, False),
    }),
)  # fmt: skip
def test_workers_are_behind_an_upgrade_if_they_get_no_successor_before_it(version, workers, is_behind):
    poll = with_machine(during(cp=OLD, w_pool=workers), "cp-1", version=version)
    assert is_behind_an_upgrade(poll, pool_of(poll, "w")) is is_behind
