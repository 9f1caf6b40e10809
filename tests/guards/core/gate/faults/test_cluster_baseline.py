"""When the cluster's baseline begins and ends, and what a survey changes in it."""

from dataclasses import replace

import pytest

from guards.core.gate.machines.tracking import tracked_records
from guards.core.gate.replacements.cluster_baseline import (
    has_current_survey,
    is_kept_for_other_pools,
    is_rollout_at_its_end,
    lacks_baseline,
    latest_survey,
    owed_workloads,
    recovering_names,
    renewed_baseline,
    rollout_baseline,
    untested_workloads,
    with_accepted,
    with_cluster_baseline,
)
from guards.core.workloads import ClusterBaseline
from tests.support.core.builders import after
from tests.support.gate.builders import opened
from tests.support.gate.faults import (
    BEGAN_AT,
    BEGUN,
    DB,
    FAILED_SURVEY,
    RUN,
    WEB,
    baseline,
    broken,
    during,
    failed_test,
    owing,
    prepared,
    replaced_by,
    surveyed,
)
from tests.support.gate.polls import NEW, OLD, cases, permit, record, with_machine, with_snapshot

NOT_BEGUN = baseline(has_begun=False)
DNS = failed_test("dns")
UNUSED = {"records": [opened("cp-1")], "permits": [permit("cp-1")], "cp": "old old old"}
"""A permit that no controller has used yet."""
STOPPING = {"workflow": {"is_stopping": True}}


@pytest.mark.parametrize(
    ("stored", "facts", "counts"),
    **cases({
        "a machine has left": (BEGUN, {}, True),
        "nothing has happened": (NOT_BEGUN, {}, False),
        "a hook may have drained a Node": (NOT_BEGUN, {"run_state": prepared("w-1")}, True),
        "a permit is stored": (NOT_BEGUN, UNUSED, True),
        "that permit has ended unused": (NOT_BEGUN, {"records": [opened("cp-1")]}, False),
        "workloads are not compared": (BEGUN, {"preconditions": ""}, False),
    }),
)  # fmt: skip
def test_stored_baseline_counts_once_its_rollout_has_begun(stored, facts, counts):
    assert rollout_baseline(during(stored, **facts)) == (stored if counts else None)


@pytest.mark.parametrize(
    ("stored", "reading", "is_latest", "is_current"),
    **cases({
        "three minutes old": (BEGUN, surveyed(age=180), True, True),
        "older": (BEGUN, surveyed(age=181), True, False),
        "followed by an error": (BEGUN, surveyed(error="HTTP 401"), True, False),
        "only an error": (BEGUN, FAILED_SURVEY, False, False),
        "the first": (None, surveyed(is_first=True), True, True),
        "the first, after the rollout has begun": (BEGUN, surveyed(is_first=True), False, False),
        "of a rollout that has ended": (None, surveyed(), False, False),
    }),
)  # fmt: skip
def test_which_survey_counts(stored, reading, is_latest, is_current):
    poll = during(stored, reading)
    assert latest_survey(poll) == (reading.survey if is_latest else None)
    assert has_current_survey(poll) is is_current


def test_without_a_survey_nothing_is_known():
    poll = during(owing())
    assert not has_current_survey(poll)
    assert (owed_workloads(poll), untested_workloads(poll), recovering_names(poll)) == ([], [], [])
    assert renewed_baseline(poll) == owing()


@pytest.mark.parametrize(
    ("stored", "workload", "is_owed"),
    **cases({
        "has worked": (BEGUN, broken(), True),
        "accepted": (baseline(accepted_names=(WEB,)), broken(), False),
        "never seen working": (baseline(excused_names=(WEB,)), broken(), False),
        "as old as the baseline": (BEGUN, broken(created_at=BEGAN_AT), True),
        "newer": (BEGUN, broken(created_at=after(-7199)), False),
        "newer, but a later survey has seen it": (
            baseline(newest_created_at=after(-600)), broken(created_at=after(-600)), True,
        ),
        "recreated while it was owed": (owing(), broken(created_at=after(-60)), True),
        "broken by its own update": (BEGUN, broken(was_updated=True), False),
        "updated while it was owed": (owing(), broken(was_updated=True), True),
    }),
)  # fmt: skip
def test_workload_is_owed_if_a_survey_has_seen_it_work(stored, workload, is_owed):
    poll = during(stored, surveyed(workload, broken(DB)))
    assert [each.name for each in owed_workloads(poll)] == ([WEB, DB] if is_owed else [DB])
    assert (WEB in renewed_baseline(poll).owed_names) is is_owed


def test_waiver_accepts_only_its_workload():
    poll = during(BEGUN, surveyed(broken(WEB), broken(DB)), waive="workload/shop/web")
    assert owed_workloads(poll) == [broken(DB)]


@pytest.mark.parametrize("waiver", ["workload/test*/*", "workload/*-1/*"])
def test_waiver_of_some_namespaces_accepts_no_node_test(waiver):
    failed = broken(failed_test("dns", "w-1"))
    assert owed_workloads(during(BEGUN, surveyed(failed), waive=waiver)) == [failed]


def test_excuse_lasts_until_a_survey_sees_the_workload_work():
    idle = {"idle_names": ("idle", "new", "was working"), "idle_created_at": {"new": after(-60)}}
    reading = surveyed(broken(WEB), broken(DB, was_updated=True), **idle)
    renewed = renewed_baseline(during(baseline(excused_names=(WEB, "idle", "works now")), reading))
    assert set(renewed.excused_names) == {WEB, DB, "idle", "new"}


def test_owed_workload_stays_owed_while_it_recovers_unless_it_was_accepted_meanwhile():
    poll = during(owing(WEB), surveyed(recovering_names=(WEB, DB)))
    assert recovering_names(poll) == [WEB]
    assert renewed_baseline(poll).owed_names == (WEB,)


def test_first_survey_becomes_the_baseline_and_owes_nothing():
    facts = {"idle_names": (DB,), "newest_created_at": after(-900), "usual_run_seconds": {DB: 700}}
    poll = during(None, surveyed(broken(WEB), is_first=True, untested=(broken(DNS),), **facts))
    assert (owed_workloads(poll), recovering_names(poll)) == ([], [])
    assert renewed_baseline(poll) == ClusterBaseline(
        read_at=after(-5),
        newest_created_at=after(-900),
        excused_names=(WEB, DB),
        untested_names=(DNS,),
        surveying_run_uid=RUN,
        usual_run_seconds={DB: 700},
    )


def test_baseline_dates_from_the_whole_second_of_a_removal_that_came_before_the_first_survey():
    repair = replace(record("w", "w-3"), opened_at=after(-99.5))
    assert renewed_baseline(during(None, surveyed(is_first=True), records=[repair])).read_at == after(-100)


@pytest.mark.parametrize(
    ("stored", "seen", "newest"),
    [(None, None, BEGAN_AT), (after(-60), after(-90), after(-60)), (after(-60), after(-30), after(-30))],
)
def test_time_of_the_newest_workload_seen_never_goes_back(stored, seen, newest):
    poll = during(baseline(newest_created_at=stored), surveyed(newest_created_at=seen))
    assert renewed_baseline(poll).newest_created_at == newest


def test_test_that_works_nowhere_is_recorded_unless_it_is_accepted():
    reading = surveyed(untested=(broken(DNS), broken(failed_test("api"))))
    stored = with_accepted(during().snapshot, baseline(untested_names=(failed_test("api"),)))
    assert renewed_baseline(during(stored, reading)).untested_names == (DNS,)


@pytest.mark.parametrize(
    ("workers", "edited", "is_kept"),
    [("old old new", "", True), ("old old new", "cp", True), ("old old new", "w", False), ("new new new", "", False)],
    ids=["same rollout", "another pool joins", "its pool is edited", "it had no machine left"],
)
def test_acceptance_ends_with_the_specs_that_it_was_for(workers, edited, is_kept):
    poll = during(with_accepted(during(w=workers).snapshot, owing()))
    pools = [replace(each, generation=each.generation + (each.name == edited)) for each in poll.snapshot.pools]
    poll = with_snapshot(poll, pools=tuple(pools))
    found = rollout_baseline(poll)
    assert (found.accepted_names, found.excused_names) == (((WEB,), ()) if is_kept else ((), (WEB,)))
    assert (
        with_accepted(poll.snapshot, poll.snapshot.gate.records.cluster_baseline).accepted_names == found.accepted_names
    )


@pytest.mark.parametrize(
    ("surveyor", "submitted_at", "broke_at", "inherited"),
    **cases({
        "a later survey of the run": (RUN, after(-600), None, {WEB}),
        "its first survey": ("earlier", after(-600), None, {WEB, DB}),
        "submitted before the last break": ("earlier", after(-600), after(-599), {WEB}),
        "submitted at the last break": ("earlier", after(-600), after(-600), {WEB, DB}),
        "only planned": ("earlier", None, after(-600), {WEB, DB}),
    }),
)  # fmt: skip
def test_run_inherits_what_its_submitter_could_know_to_be_broken(surveyor, submitted_at, broke_at, inherited):
    stored = owing(WEB, "cured", surveying_run_uid=surveyor, broke_at=broke_at)
    poll = during(stored, surveyed(broken(WEB), broken(DB)), workflow={"submitted_at": submitted_at})
    renewed = renewed_baseline(poll)
    assert (set(renewed.inherited_names), renewed.surveying_run_uid) == (inherited, RUN)


@pytest.mark.parametrize(
    ("released", "names", "broke_at"),
    [("w-1", [WEB, DB], after(-5)), ("w-1", [WEB], after(-600)), ("", [WEB, DB], after(-600))],
)
def test_break_is_dated_if_something_further_is_owed_while_machines_are_released(released, names, broke_at):
    poll = during(owing(released=released, broke_at=after(-600)), surveyed(*map(broken, names)))
    assert renewed_baseline(poll).broke_at == broke_at


@pytest.mark.parametrize(
    ("stored", "facts", "is_lacking"),
    **cases({
        "a removal, and more to come": (None, {"records": [replaced_by("w-3")]}, True),
        "has one": (BEGUN, {"records": [replaced_by("w-3")]}, False),
        "workloads are not compared": (None, {"records": [replaced_by("w-3")], "preconditions": ""}, False),
        "no removal": (None, {}, False),
        "only the last machine is leaving": (None, {**UNUSED, "cp": "old new new", "w": NEW}, False),
    }),
)  # fmt: skip
def test_rollout_that_began_without_a_survey_lacks_a_baseline(stored, facts, is_lacking):
    assert lacks_baseline(during(stored, **facts)) is is_lacking


def to_store(poll):
    records = with_cluster_baseline(poll, tracked_records(poll))
    assert records.replacements == tracked_records(poll).replacements
    return records.cluster_baseline


@pytest.mark.parametrize(
    ("reading", "facts", "is_kept"),
    **cases({
        "the last survey finds nothing": (surveyed(), {}, False),
        "it finds something": (surveyed(broken()), {}, True),
        "it is still to come": (None, {}, True),
        "a machine is left": (surveyed(), {"w": "old new new"}, True),
        "a replacement is open": (surveyed(), {"records": [replaced_by("w-3")]}, True),
        "a repair run has taken the last machine": (None, {"repair": True}, False),
        "a stopping run has": (None, STOPPING, False),
        "a stopping run leaves a machine": (None, {**STOPPING, "w": "old new new"}, True),
        "a stopping run leaves a replacement": (None, {**STOPPING, "records": [replaced_by("w-3")]}, True),
    }),
)  # fmt: skip
def test_baseline_ends_with_its_rollout(reading, facts, is_kept):
    assert (to_store(during(BEGUN, reading, **{"w": NEW} | facts)) is not None) is is_kept


@pytest.mark.parametrize(
    ("stored", "facts", "is_at_end"),
    [(BEGUN, {}, True), (BEGUN, {"repair": True}, False), (BEGUN, STOPPING, False), (None, {}, False)],
)
def test_only_an_ordinary_run_with_a_baseline_comes_to_the_last_survey(stored, facts, is_at_end):
    assert is_rollout_at_its_end(during(stored, w=NEW, **facts), []) is is_at_end


@pytest.mark.parametrize(
    ("stored", "facts", "has_begun"),
    [(NOT_BEGUN, UNUSED, False), (NOT_BEGUN, {"records": [replaced_by("w-3")]}, True), (BEGUN, {}, True)],
)
def test_rollout_has_begun_for_good_once_a_machine_has_left(stored, facts, has_begun):
    assert to_store(during(stored, **facts)).has_begun is has_begun


UNTESTED = baseline(has_begun=False, untested_names=(DNS,))


@pytest.mark.parametrize(
    ("stored", "facts", "is_kept"),
    **cases({
        "a node test holds the first machine": (UNTESTED, {}, True),
        "none does": (NOT_BEGUN, {}, False),
        "there is no survey": (None, {}, False),
        "it holds a named machine": (UNTESTED, {"w": NEW, "replaceMachine": "w-1"}, True),
        "the commit is reverted": (UNTESTED, {"w": NEW}, False),
        "workloads are no longer compared": (replace(UNTESTED, has_begun=True), {"preconditions": ""}, False),
    }),
)  # fmt: skip
def test_survey_before_the_first_permit_is_kept_only_for_gate_skip(stored, facts, is_kept):
    assert to_store(during(stored, **facts)) == (stored if is_kept else None)


def test_that_survey_is_dropped_if_a_machine_leaves_without_a_permit():
    assert to_store(with_machine(during(UNTESTED), "w-1", deleting_since=after(-5))) is None


def test_acceptance_begins_the_rollout_and_leaves_nothing_owed_or_untested():
    accepted = with_accepted(during().snapshot, owing(has_begun=False, untested_names=(DNS,)))
    assert (accepted.has_begun, accepted.owed_names, accepted.untested_names) == (True, (), ())
    assert set(accepted.accepted_names) == {WEB, DNS}


@pytest.mark.parametrize("machines", [OLD, NEW], ids=["every pool is outdated", "none is"])
def test_acceptance_lasts_while_nothing_changes(machines):
    accepted = with_accepted(during(cp=machines, w=machines).snapshot, owing())
    assert rollout_baseline(during(accepted, cp=machines, w=machines)).accepted_names == (WEB,)


@pytest.mark.parametrize(("awaited", "kept"), [("", ()), ("an upgrade is pending", (WEB,))])
def test_acceptance_covers_a_pool_that_is_outdated_later_only_if_its_upgrade_was_pending(awaited, kept):
    snapshot = during(cp=OLD, w=NEW).snapshot
    pools = [replace(pool, pending_upgrade_message=awaited if pool.name == "w" else "") for pool in snapshot.pools]
    accepted = with_accepted(replace(snapshot, pools=tuple(pools)), owing())
    assert rollout_baseline(during(accepted, cp=NEW, w=OLD)).accepted_names == kept


def test_acceptance_of_an_awaited_upgrade_ends_at_the_next_edit_of_that_pool():
    def seen(stored, **changes):
        poll = during(stored, cp=OLD, w=OLD)
        pools = tuple(replace(pool, **changes) if pool.name == "w" else pool for pool in poll.snapshot.pools)
        return with_snapshot(poll, pools=pools)

    accepted = with_accepted(seen(None, pending_upgrade_message="pending").snapshot, owing())
    upgraded = rollout_baseline(seen(accepted, generation=7))
    assert upgraded.accepted_names == (WEB,)
    assert rollout_baseline(seen(upgraded, generation=8)).accepted_names == ()


def test_acceptance_for_an_earlier_spec_does_not_cancel_a_later_one():
    earlier = owing(accepted_names=(DB,), accepted_generations={"control-plane": 0})
    assert rollout_baseline(during(with_accepted(during().snapshot, earlier))).accepted_names == (WEB,)


RUNS = {
    "one pool": {"pools": "w"},
    "the control plane": {"scope": "control-plane"},
    "the workers": {"scope": "workers", "pools": "w"},
    "a repair": {"repair": True},
    "a repair of one scope": {"repair": True, "scope": "control-plane"},
    "a stopping run": STOPPING,
    "a named machine": {"replaceMachine": "w-0"},
}
REST_OF_THE_CLUSTER = {
    "is up to date": ({"x": NEW}, False),
    "has an outdated machine": ({"x": "old new new"}, True),
    "awaits an upgrade": ({"x": NEW, "x_pool": {"pending_upgrade_message": "an upgrade"}}, True),
    "may be outdated": ({"x": NEW, "x_pool": {"unknown_state_reasons": ("a template is missing",)}}, True),
}


@pytest.mark.parametrize("run", RUNS)
@pytest.mark.parametrize("rest", REST_OF_THE_CLUSTER)
def test_cluster_and_not_the_run_decides_whether_the_baseline_ends(run, rest):
    facts, is_kept = REST_OF_THE_CLUSTER[rest]
    assert (to_store(during(BEGUN, surveyed(), w=NEW, **facts, **RUNS[run])) is not None) is is_kept


@pytest.mark.parametrize("is_exempt", [True, False])
def test_outdated_control_plane_keeps_the_baseline_unless_it_needs_no_run(is_exempt):
    poll = during(BEGUN, surveyed(), cp=OLD, w=NEW, cp_pool={"is_exempt": is_exempt}, scope="workers")
    assert (to_store(poll) is None) is is_exempt


def test_baseline_is_kept_while_the_named_machine_is_still_there():
    assert to_store(during(BEGUN, surveyed(), w=NEW, replaceMachine="w-1")) is not None


@pytest.mark.parametrize(
    ("stored", "facts", "is_for_others"),
    **cases({
        "only the workers are left": (BEGUN, {}, True),
        "a workload is owed": (owing(), {}, False),
        "the scope has a machine left": (BEGUN, {"cp": OLD}, False),
        "no pool has": (BEGUN, {"w": NEW}, False),
        "there is none": (None, {}, False),
    }),
)  # fmt: skip
def test_baseline_is_no_concern_of_a_finished_scope_unless_a_run_of_it_could_help(stored, facts, is_for_others):
    assert is_kept_for_other_pools(during(stored, scope="control-plane", **facts)) is is_for_others
