"""What a fault holds, what a person's run may replace again, and when the hold says that such a run is missing."""

from dataclasses import replace

import pytest

from guards.core.gate.conditions.faults import (
    awaits_first_survey,
    awaits_verdict,
    blamed_names,
    follows_commit,
    further_owed_names,
    goes_again,
    goes_despite_successor,
    is_held_by_owed_workloads,
    machines_to_go_again,
    pools_awaiting_a_person,
    takes_only_failing_successors,
    with_missing_run,
)
from guards.core.gate.machines.removals import Loss
from guards.core.verdict import Wait
from guards.core.wording import commands
from guards.parameters import Scope
from guards.shared.messages.remedies import Purpose, inspection_remedy, safe_remedy
from guards.shared.naming import STABLE_CONTROL_PLANE
from tests.support.core.builders import after
from tests.support.gate.faults import (
    BEGUN,
    DB,
    WEB,
    baseline,
    broken,
    compared,
    during,
    failed_test,
    owing,
    regression,
    replaced_by,
    surveyed,
    taking,
)
from tests.support.gate.polls import NEW, OLD, cases

AUTOMATIC = {"workflow": {"is_automatic": True}}
WORKERS = "w-1 w-2 w-3"
W_1 = {"records": [replaced_by("w-1")]}
FAILED_EARLIER = {"run_state": {"broken_workloads": {"w-1": Wait("workload", "web is down")}}}


def failing(successor: str, *on: str) -> dict:
    """Return the facts of a successor whose comparison finds a broken pod on each of the machines `on`."""
    answer = compared(*(regression(on=name) for name in on or [successor]))
    return {"records": [replaced_by(successor)], "answers": {successor: answer}}


@pytest.mark.parametrize(
    ("facts", "names", "is_failing"),
    **cases({
        "fails": (failing("w-1"), "w-1", True),
        "another machine may go": (failing("w-1"), "w-1 w-2", False),
        "passes again": (W_1 | FAILED_EARLIER | {"answers": {"w-1": compared()}}, "w-1", False),
        "not compared yet": (W_1, "w-1", False),
        "failed at the last comparison": (W_1 | FAILED_EARLIER, "w-1", True),
        "has not come up": ({"records": [replaced_by("w-1", available_at=None)], "w": "old+off old old"}, "w-1", True),
    }),
)  # fmt: skip
def test_failing_successor_goes_in_any_run(facts, names, is_failing):
    removal = taking(during(owing(), **facts | AUTOMATIC), names)
    assert takes_only_failing_successors(*removal) is is_failing
    assert is_held_by_owed_workloads(*removal) is not is_failing


@pytest.mark.parametrize(
    ("stored", "facts", "names", "goes"),
    **cases({
        "released": (owing(released="w-1"), {}, "w-1", True),
        "not replaced yet": (owing(released="w-1"), {}, "w-2", False),
        "either may go": (owing(released="w-1"), {}, "w-1 w-2", False),
        "an automatic run": (owing(released="w-1"), AUTOMATIC, "w-1", False),
        "a commit during the run": (owing(released="w-1"), {"changed": "w"}, "w-1", False),
        "a run that was queued before the commit": (
            owing(released="w-1", released_at=after(-60)), {"workflow": {"submitted_at": after(-600)}}, "w-1", False,
        ),
        "a control plane": (owing(released="cp-1"), {"cp": OLD}, "cp-1", True),
        "a control plane's upgrade": (owing(released="cp-1"), {"cp": "old+v1.34 old old"}, "cp-1", False),
        "a worker's upgrade": (owing(released="w-1"), {"w": "old+v1.34 old old"}, "w-1", True),
    }),
)  # fmt: skip
def test_only_a_persons_run_replaces_the_rollouts_own_machines_again(stored, facts, names, goes):
    removal = taking(during(stored, **facts), names)
    assert goes_again(*removal) is goes
    assert is_held_by_owed_workloads(*removal) is not goes


def test_removal_of_no_machine_replaces_nothing_again():
    poll, pool, removal = taking(during(owing(released=WORKERS)), "w-1")
    assert not goes_again(poll, pool, replace(removal, machines=()))


def test_repair_retry_and_failing_node_are_not_held():
    assert not is_held_by_owed_workloads(*taking(during(owing(), w="old+broken old old"), "w-1", Loss.BROKEN))
    assert not is_held_by_owed_workloads(*taking(during(owing(), repairMachines="w-1", **W_1), "w-1"))
    assert not is_held_by_owed_workloads(*taking(during(owing(failed_test("dns", "w-1"))), "w-1"))


def test_further_break_holds_a_persons_run_too():
    poll = during(owing(WEB, released="w-1"), surveyed(broken(WEB), broken(DB)))
    assert further_owed_names(poll) == [DB]
    assert is_held_by_owed_workloads(*taking(poll, "w-1"))


@pytest.mark.parametrize("stored", [None, owing(inherited_names=(), surveying_run_uid="earlier")])
def test_nothing_has_broken_further_before_the_runs_first_survey(stored):
    assert further_owed_names(during(stored)) == []


@pytest.mark.parametrize(
    ("stored", "submitted_at", "follows"),
    [
        (baseline(released_at=after(0)), after(-60), True),
        (baseline(released_at=after(0)), after(-61), False),
        (baseline(released_at=after(0)), None, True),
        (BEGUN, after(-61), True),
        (None, after(-61), True),
    ],
)
def test_run_follows_a_commit_that_was_seen_within_a_minute_of_its_submission(stored, submitted_at, follows):
    assert follows_commit(during(stored), submitted_at) is follows


@pytest.mark.parametrize(
    ("control_plane", "expected"), [("old old old", ["cp-1", "cp-2", "w-2"]), ("old+v1.34 old old", ["cp-2"])]
)
def test_preview_names_the_rollouts_outdated_machines_unless_they_leave_or_need_an_upgrade(control_plane, expected):
    poll = during(baseline(new="cp-1 cp-2 w-1 w-2 w-3"), cp=control_plane, w="old+deleting old new")
    assert [machine.name for machine in machines_to_go_again(poll)] == expected


UNSEEN = owing(released="w-1", surveying_run_uid="earlier")


@pytest.mark.parametrize(
    ("stored", "facts", "awaits"),
    **cases({
        "a person's new run": (UNSEEN, {}, True),
        "has surveyed": (owing(released="w-1"), {}, False),
        "nothing is released": (owing(surveying_run_uid="earlier"), {}, False),
        "an automatic run": (UNSEEN, AUTOMATIC, False),
        "a repair run": (UNSEEN, {"repair": True}, False),
        "no rollout": (None, {}, False),
    }),
)  # fmt: skip
def test_run_that_may_replace_machines_again_first_sees_what_is_broken(stored, facts, awaits):
    assert awaits_first_survey(during(stored, **facts)) is awaits


@pytest.mark.parametrize(
    ("facts", "names"),
    **cases({
        "a pod on an outdated machine of the rollout": (failing("w-1", "w-2"), {"w-2"}),
        "a pod on an old machine": (failing("w-1", "w-3"), {"w-1"}),
        "a pod on an up-to-date machine": (failing("w-1", "w-2") | {"w": "old new old"}, {"w-1"}),
        "two pods": (failing("w-1", "w-2", "w-3"), {"w-1", "w-2"}),
        "a pod without a Node": (failing("w-1", "") | {"w": "old old+nodeless old"}, {"w-1"}),
        "not compared yet": (W_1, set()),
        "an earlier failure": (W_1 | FAILED_EARLIER, {"w-1"}),
        "and then an error": (W_1 | FAILED_EARLIER | {"answers": {"w-1": compared(error="x")}}, {"w-1"}),
        "an earlier failure that is waived": (
            W_1 | FAILED_EARLIER | {"waive": "workload", "w": "old+off old old"}, set(),
        ),
        "a successor that had passed": (
            {"passed": [replaced_by("w-1", passed_at=after(-60))], "answers": {"w-1": compared(regression())}}, {"w-1"},
        ),
    }),
)  # fmt: skip
def test_comparison_blames_the_rollouts_outdated_machine_with_the_pod_or_else_the_successor(facts, names):
    assert blamed_names(during(baseline(released="w-1 w-2"), **facts)) == names


@pytest.mark.parametrize(
    ("facts", "name", "goes"),
    **cases({
        "the successor is outdated too": (failing("w-1"), "w-2", True),
        "it is the last outdated machine": (failing("w-1") | {"w": "old new new", "x": NEW}, "w-1", True),
        "it is not compared yet": (W_1, "w-2", True),
        "an automatic run": (failing("w-1") | AUTOMATIC, "w-2", False),
        "the present spec fails too": (failing("w-1") | {"w": "new old old"}, "w-2", False),
        "its broken pod is on an outdated machine": (failing("w-1", "w-2") | {"w": "new old old"}, "w-2", True),
        "a pool that is not to blame": (failing("w-1"), "x-1", False),
        "a pool that another comparison blames": (
            {"records": [replaced_by("w-1"), replaced_by("x-2")], "answers": {"x-2": compared(regression())}},
            "x-1",
            True,
        ),
    }),
)  # fmt: skip
def test_machine_goes_again_despite_a_successor_if_that_can_cure_it(facts, name, goes):
    poll = during(baseline(released="w-1 w-2 x-1 x-2"), **{"x": OLD} | facts)
    assert goes_despite_successor(*taking(poll, name), replaced_by("w-1")) is goes


BOTH = owing(released=f"{WORKERS} x-1 x-2 x-3")


@pytest.mark.parametrize(
    ("stored", "facts", "names"),
    **cases({
        "an automatic run": (BOTH, {}, ["w", "x"]),
        "a person's run": (BOTH, {"workflow": {}}, []),
        "a person's run, and a later commit": (BOTH, {"workflow": {}, "changed": "x"}, ["x"]),
        "a person's run, and a further break": (replace(BOTH, inherited_names=()), {"workflow": {}}, ["w", "x"]),
        "old machines are next": (owing(released=WORKERS), {}, ["w"]),
        "a repair is next": (BOTH, {"w": "old+broken old old"}, ["x"]),
        "no fault": (replace(BOTH, owed_names=()), {}, []),
        "no rollout": (None, {}, []),
        "a repair run": (BOTH, {"repair": True, "cp": OLD}, []),
        "one pool is to blame": (BOTH, failing("x-2"), ["x"]),
        "the present spec fails too": (BOTH, failing("x-2") | {"x": "old new old"}, []),
        "the failing successor is next": (BOTH, failing("w-1"), []),
        "it would go before the control plane": (BOTH, failing("w-1") | {"cp": OLD}, ["w"]),
        "the control plane's failing successor": (owing(released="cp-1"), failing("cp-1") | {"cp": OLD}, []),
        "the control plane": (owing(released="cp-1"), {"cp": OLD}, ["cp"]),
        "the control plane in a repair run": (owing(released="cp-1"), {"cp": OLD, "repair": True}, []),
    }),
)  # fmt: skip
def test_pool_awaits_a_person_if_only_a_new_run_is_missing(stored, facts, names):
    poll = during(stored, **{"x": OLD} | AUTOMATIC | facts)
    assert [pool.name for pool in pools_awaiting_a_person(poll)] == names


INSPECT, REVERT = inspection_remedy("inspect web", "kubectl describe"), safe_remedy("revert")
HOLD = Wait("workload", "web is down", key="w-0", remedies=(REVERT, INSPECT))


def test_hold_that_a_persons_run_would_end_pages_anew_and_offers_that_run_after_the_inspections():
    poll = during(owing(released="w-1 w-2"), **AUTOMATIC)
    wait = with_missing_run(poll, HOLD)
    assert wait.key == "w-0 w-1, w-2"
    assert wait.reason.startswith(HOLD.reason)
    assert "w-1, w-2" in wait.reason
    first, run, last = wait.remedies
    assert (first, last) == (INSPECT, REVERT)
    assert (run.run, run.purpose, run.start) == (commands.submit(poll), Purpose.RUN, None)


def test_that_run_covers_the_workers_if_they_await_it_too():
    poll = during(owing(released="cp-1 x-1"), cp=OLD, w=NEW, x=OLD, scope="control-plane", **AUTOMATIC)
    assert with_missing_run(poll, HOLD).remedies[1].run == commands.submit(poll, scope=Scope.ALL)


@pytest.mark.parametrize("is_automatic", [False, True])
def test_hold_tells_only_a_persons_run_what_broke_during_it(is_automatic):
    poll = during(owing(DB, released=WORKERS, inherited_names=()), workflow={"is_automatic": is_automatic})
    reason = with_missing_run(poll, HOLD).reason
    assert reason.startswith(HOLD.reason)
    assert (DB in reason) is not is_automatic


def test_other_waits_do_not_ask_for_a_run():
    routine = replace(HOLD, remedies=())
    assert with_missing_run(during(owing(released=WORKERS), **AUTOMATIC), routine) == routine
    assert with_missing_run(during(owing(), **AUTOMATIC), HOLD) == HOLD


@pytest.mark.parametrize(
    ("stored", "facts", "awaits"),
    **cases({
        "another machine of the rollout is outdated": (baseline(new="w-1 w-2"), {}, True),
        "the successor has had its time": (baseline(new="w-1 w-2"), {"stuckAfter": "15m"}, False),
        "the others are old": (baseline(new="w-1"), {}, False),
        "the other is released already": (baseline(new="w-1", released="w-2"), {}, False),
        "it is up to date": (baseline(new="w-1 w-2"), {"w": "old new old"}, False),
        "it is leaving": (baseline(new="w-1 w-2"), {"w": "old old+deleting old"}, False),
    }),
)  # fmt: skip
def test_starting_successor_stays_until_it_shows_whether_the_other_machines_are_released(stored, facts, awaits):
    assert awaits_verdict(during(stored, **W_1 | facts), replaced_by("w-1")) is awaits


def test_preview_skips_only_the_pools_that_are_behind_an_upgrade():
    x_pool = {"skipped_preflight_checks": (STABLE_CONTROL_PLANE,), "version": "v1.34.0"}
    poll = during(baseline(new="w-1 x-1"), cp="old+v1.34 old old", x=OLD, x_pool=x_pool)
    assert [machine.name for machine in machines_to_go_again(poll)] == ["x-1"]


@pytest.mark.parametrize(("name", "goes"), [("w-1", False), ("cp-1", True)])
def test_named_worker_does_not_go_again_because_its_successor_gets_the_same_spec(name, goes):
    poll, pool, removal = taking(during(owing(released="cp-1 w-1"), cp=OLD), name)
    assert goes_again(poll, pool, replace(removal, permit=replace(removal.permit, go_ahead_of="run"))) is goes
