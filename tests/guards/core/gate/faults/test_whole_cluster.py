"""When a removal and the end of a run wait for a survey, and for the workloads that it finds broken."""

from dataclasses import replace
from datetime import timedelta

import pytest

from guards.core.gate.conditions.whole_cluster import (
    is_whole_cluster_wait,
    last_survey_waits,
    needs_survey,
    owed_workload_waits,
    survey_waits,
)
from guards.core.gate.machines.removals import Loss
from guards.core.gate.replacements.checks import ROUTINE_WAIT_KEY
from guards.core.gate.replacements.rollout_machines import revert_remedies
from guards.core.verdict import Wait
from guards.core.wording import commands
from guards.core.workloads import CrashingPod
from guards.shared.messages.remedies import Risk
from tests.guards.core.gate.faults.test_faults import AUTOMATIC, failing
from tests.support.core.builders import after
from tests.support.gate.faults import (
    BEGUN,
    DB,
    FAILED_SURVEY,
    WEB,
    baseline,
    broken,
    during,
    failed_test,
    owing,
    prepared,
    regression,
    replaced_by,
    surveyed,
    taking,
)
from tests.support.gate.polls import NEW, OLD, cases, permit, record, with_machine

PERMITTED = {"permits": [permit("cp-1")]}
HOOKED = {"run_state": prepared("cp-1")}


@pytest.mark.parametrize(
    ("stored", "facts", "loss", "is_needed"),
    **cases({
        "a healthy machine": (BEGUN, {}, Loss.HEALTHY, True),
        "the first": (None, {}, Loss.HEALTHY, True),
        "workloads are not compared": (BEGUN, {"preconditions": ""}, Loss.HEALTHY, False),
        "a repair": (owing(), {}, Loss.BROKEN, False),
        "a retry": (BEGUN, {"records": [replaced_by("cp-1")], "repairMachines": "cp-1"}, Loss.HEALTHY, False),
        "a failing successor": (BEGUN, failing("cp-1"), Loss.HEALTHY, False),
        "a surplus machine": (BEGUN, {}, Loss.SURPLUS, False),
        "a surplus machine that is held": (owing(), {}, Loss.SURPLUS, True),
        "has its permit": (BEGUN, PERMITTED, Loss.HEALTHY, False),
        "has had its hooks": (BEGUN, HOOKED, Loss.HEALTHY, False),
        "has had its hooks, without any baseline": (None, HOOKED, Loss.HEALTHY, True),
        "has had its hooks, and is held": (owing(), HOOKED, Loss.HEALTHY, True),
        "has had its hooks, and goes again": (owing(released="cp-1"), HOOKED, Loss.HEALTHY, False),
    }),
)  # fmt: skip
def test_which_removal_needs_a_survey(stored, facts, loss, is_needed):
    removal = taking(during(stored, cp=OLD, **facts), "cp-1", loss)
    assert needs_survey(*removal) is is_needed
    assert bool(list(survey_waits(*removal))) is is_needed


UNTESTED = surveyed(broken(), untested=(broken(failed_test("dns")),))
RECOVERING = surveyed(recovering_names=(WEB,))
AGAIN = owing(released="w-1")


@pytest.mark.parametrize(
    ("stored", "reading", "waits"),
    **cases({
        "a current survey": (BEGUN, surveyed(), ""),
        "none yet": (BEGUN, None, "routine"),
        "an old one": (BEGUN, surveyed(age=181), "routine"),
        "an error": (BEGUN, FAILED_SURVEY, "announced"),
        "an error before the first": (None, FAILED_SURVEY, "announced"),
        "a test works nowhere": (BEGUN, UNTESTED, "announced"),
        "a workload recovers": (owing(), RECOVERING, "routine"),
        "goes again, no survey yet": (AGAIN, None, "routine"),
        "goes again, an old survey": (AGAIN, surveyed(broken(), age=181), "routine"),
        "goes again, an error that the fault may cause": (AGAIN, FAILED_SURVEY, ""),
        "goes again, a test works nowhere": (AGAIN, UNTESTED, ""),
        "goes again, an error without a fault": (baseline(released="w-1"), FAILED_SURVEY, "announced"),
        "goes again, an error after a further break": (replace(AGAIN, inherited_names=()), FAILED_SURVEY, "announced"),
        "a failing Node, and an error": (owing(failed_test("dns", "w-1")), FAILED_SURVEY, "announced"),
    }),
)  # fmt: skip
def test_healthy_machine_waits_for_a_current_survey(stored, reading, waits):
    found = list(survey_waits(*taking(during(stored, reading), "w-1")))
    assert [wait.rule for wait in found] == ["baseline"] * bool(waits)
    for wait in found:
        assert (wait.key == ROUTINE_WAIT_KEY, is_whole_cluster_wait(wait)) == (waits == "routine", waits == "announced")
        assert wait.awaited_description


def test_failed_survey_shows_its_error_and_pages_late():
    poll = during(BEGUN, FAILED_SURVEY)
    (wait,) = survey_waits(*taking(poll, "w-1"))
    assert (wait.detail, wait.is_failed_read) == (FAILED_SURVEY.error, True)
    assert [remedy.command for remedy in wait.remedies] == [commands.cli(poll, "connect")]


def holds(poll, name="w-1"):
    return list(owed_workload_waits(*taking(poll, name)))


def test_owed_workload_holds_with_its_remedies():
    poll = during(BEGUN, surveyed(broken()))
    (wait,) = holds(poll)
    assert (wait.rule, wait.reason, is_whole_cluster_wait(wait)) == ("workload", regression().text, True)
    assert wait.awaited_description
    inspect, revert, skip, _waive = wait.remedies
    assert (inspect, revert) == (*regression().remedies, *revert_remedies(poll))
    assert (skip.command, skip.loss) == (commands.cli(poll, "gate skip", "--workloads"), Risk.SAFEGUARDS)


def test_what_was_owed_at_the_last_survey_holds_until_there_is_a_new_one():
    (wait,) = holds(during(owing()))
    assert (wait.rule, WEB in wait.reason, is_whole_cluster_wait(wait)) == ("workload", True, True)
    assert wait.awaited_description
    assert holds(during(owing(), surveyed())) == holds(during(BEGUN)) == holds(during(None)) == []


def test_machine_that_goes_again_is_held_only_in_an_automatic_run_which_says_so():
    assert holds(during(AGAIN, surveyed(broken()))) == []
    poll = during(AGAIN, surveyed(broken()), **AUTOMATIC)
    assert commands.submit(poll) in [remedy.run for remedy in holds(poll)[0].remedies if not remedy.first]


def test_hold_for_a_failing_node_says_how_to_make_it_go_first():
    poll = during(BEGUN, surveyed(broken(failed_test("dns", "w-2"))))
    assert holds(poll)[0].remedies[-1].command == commands.mark_for_deletion(poll, "w-2")


def test_hold_is_announced_again_after_each_replacement():
    poll = during(BEGUN, surveyed(broken()))
    keys = {holds(with_machine(poll, name, created_at=after(-60)))[0].key for name in ("w-2", "w-3")}
    assert len(keys) == 2


SLOW_CRASH = broken(regression=regression(crashing_pod=CrashingPod("shop", "web-1", 2, timedelta(minutes=20))))
STRANDED = {"cp": "old+v1.34 old+v1.34 old+v1.34", "w": "old old", "records": [record("w")]}
"""A worker that Cluster API creates only after the control plane's upgrade."""


@pytest.mark.parametrize(
    ("reading", "facts", "pages"),
    **cases({
        "held for stuckAfter": (surveyed(broken(), asked=1800), {}, True),
        "a second less": (surveyed(broken(), asked=1799), {}, False),
        "a container must first outlast its last run": (surveyed(SLOW_CRASH, asked=2999), {}, False),
        "a Node has just become Ready": (surveyed(broken(), asked=1800), {"w": "old old new+just-ready"}, False),
        "a machine is missing": (surveyed(broken(), asked=1800), {"w": "old old", "records": [record("w")]}, False),
        "a successor is in place": (surveyed(broken(), asked=1800), {"records": [replaced_by("w-3")]}, True),
        "the missing machine cannot come": (surveyed(broken(), asked=1800), STRANDED, True),
    }),
)  # fmt: skip
def test_hold_pages_once_it_has_lasted_with_all_machines_in_place(reading, facts, pages):
    assert holds(during(BEGUN, reading, **facts))[-1].urgent is pages


@pytest.mark.parametrize(("asked", "rules"), [(1799, ["workload"]), (1800, ["cycle", "workload"])])
def test_page_names_the_cycle_if_the_workload_may_need_a_stranded_worker(asked, rules):
    assert [wait.rule for wait in holds(during(BEGUN, surveyed(broken(), asked=asked), **STRANDED), "cp-1")] == rules


@pytest.mark.parametrize(
    ("reading", "facts", "rules"),
    **cases({
        "no survey yet": (None, {}, ["baseline"]),
        "something is owed": (surveyed(broken(DB)), {}, ["workload"]),
        "nothing is": (surveyed(), {}, []),
        "a machine is left": (None, {"w": "old new new"}, []),
        "a replacement is open": (None, {"records": [replaced_by("w-3")]}, []),
    }),
)  # fmt: skip
def test_run_ends_only_after_a_last_survey_that_finds_nothing_owed(reading, facts, rules):
    assert [wait.rule for wait in last_survey_waits(during(BEGUN, reading, **{"w": NEW} | facts))] == rules


def test_read_only_command_repeats_the_runs_wait_for_the_last_survey():
    (stored,) = last_survey_waits(during(BEGUN, surveyed(broken()), w=NEW))
    run_state = {"is_read_only": True, "waits": (Wait("soak", "soaking", key="w-1"), stored)}
    assert last_survey_waits(during(BEGUN, w=NEW, run_state=run_state)) == [stored]
