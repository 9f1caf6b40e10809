"""Advice says so if its run would end a stop."""

from dataclasses import replace

import pytest

from guards.core.advice.remedies.stopped_pools import (
    SUCCESSOR_SPEC_TEXT,
    stop_outlasts_commit,
    successor_note,
    with_stop_warnings,
    without_ordinary_run,
)
from guards.core.request_record import Stop
from guards.core.stops.pools import pools_held_by_stop
from guards.core.verdict import Finding
from guards.core.wording import commands
from guards.shared.messages.remedies import Step, continue_remedy, new_run_remedy, safe_remedy
from guards.shared.runs import RunKind
from tests.support.core.builders import CP, WORKERS
from tests.support.gate.faults import during
from tests.support.gate.polls import NEW, OLD, cases, pool_of

STOPPING, WORKERS_STOPPED = {"is_stopping": True}, {"recorded_stop": Stop((WORKERS,))}
STOPPED, GOING = during(cp=OLD, workflow=STOPPING), during(cp=OLD)
RUN = new_run_remedy(commands.submit(STOPPED))
REPAIR = new_run_remedy(replace(commands.submit(STOPPED), kind=RunKind.REPAIR))


@pytest.mark.parametrize(
    ("facts", "names"),
    **cases({
        "the run is stopping": ({"workflow": STOPPING}, ["cp", "w"]),
        "one scope is stopped": ({"workflow": WORKERS_STOPPED}, ["w"]),
        "it is up to date": ({"workflow": WORKERS_STOPPED, "w": NEW}, []),
        "nothing is stopped": ({}, []),
        "watch mode": ({"workflow": STOPPING, "enforce": False, "preconditions": ""}, []),
    }),
)  # fmt: skip
def test_stop_holds_its_pools_that_have_a_machine_to_remove(facts, names):
    poll = during(cp=OLD, **facts)
    assert [pool.name for pool in pools_held_by_stop(poll)] == names
    note = successor_note(poll, pool_of(poll, "w"))
    assert SUCCESSOR_SPEC_TEXT in note if names else note == ""


@pytest.mark.parametrize(
    ("workflow", "remedy", "outlasts"),
    [
        (STOPPING, None, True),
        ({"recorded_stop": Stop((CP,))}, None, True),
        (WORKERS_STOPPED, None, False),
        ({}, new_run_remedy(RUN.run, commands.stop_step(GOING)), True),
        ({}, RUN, False),
    ],
)
def test_commit_to_the_control_plane_stays_held_by_a_stop_that_exists_or_is_advised(workflow, remedy, outlasts):
    assert stop_outlasts_commit(during(workflow=workflow), remedy) is outlasts


def test_remedy_that_only_starts_an_ordinary_run_is_left_out():
    kept = (REPAIR, new_run_remedy(RUN.run, Step("edit the config file")), safe_remedy("revert"))
    assert without_ordinary_run(STOPPED, Finding("stopped", "stopped", remedies=(RUN, *kept))).remedies == kept


@pytest.mark.parametrize(
    ("remedy", "names"),
    [
        (RUN, ["cp", "w"]),
        (new_run_remedy(commands.submit(STOPPED, scope=WORKERS)), ["w"]),
        (new_run_remedy(replace(RUN.run, pools=("w",))), ["w"]),
        (REPAIR, []),
        (continue_remedy(RUN.run), []),
    ],
)
def test_run_that_ends_a_stop_names_the_pools_that_it_rolls_out_until_the_stop_is_over(remedy, names):
    (warned,) = with_stop_warnings(STOPPED, [remedy])
    assert warned.last_step.text.startswith(remedy.text)
    assert [pool.name for pool in STOPPED.snapshot.pools if str(pool) in warned.last_step.text] == names
    assert with_stop_warnings(GOING, [warned]) == (remedy,)
