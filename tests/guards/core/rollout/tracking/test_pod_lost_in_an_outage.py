"""Tests that a Workflow pod that starts during a workload API outage does not mistake outdated Machine conditions for a
budget violation.
"""

from dataclasses import replace

import pytest

from guards.core.model import Machine, Snapshot
from guards.exits import Exit
from guards.shared.values import Ready
from tests.support.core.builders import CP, WORKERS, after, deleting, down, machine, old, snapshot, starting
from tests.support.core.looks import rules
from tests.support.core.outages import DARK, NO_PROBE, Step

BOOTING = starting("cp-4", after(-600))
JOINED = down("cp-4", created_at=after(-600), ready_since=after(10))
NEXT = starting("cp-5", after(90))
MOVED_ON = {"deleting": (deleting("cp-2", after(20)),), "gone": (), "replaced": (NEXT,)}


def dark(second: float, *machines: Machine) -> Snapshot:
    return snapshot(*machines, at=after(second), cluster=NO_PROBE)


def next_pod(first: Machine = BOOTING) -> Step:
    return Step().see(snapshot(first, old("cp-2"), old("cp-3"))).restart(150, renewed=0)


@pytest.mark.parametrize("lease", [True, False], ids=["resumed", "first pod"])
@pytest.mark.parametrize("report", [{}, DARK], ids=["frozen", "stale"])
@pytest.mark.parametrize("case", MOVED_ON)
def test_pod_that_starts_during_an_api_outage_does_not_fail_the_run_over_stale_machine_status(
    case: str, report: dict[str, object], lease: bool
) -> None:
    machines = (replace(JOINED, **report), *MOVED_ON[case], old("cp-3"))
    step = (next_pod() if lease else Step()).see(dark(150, *machines), dark(170, *machines)).restart(180)
    step.see(*(dark(second, *machines) for second in (180, 200, 220, 749)))
    assert set(step.exits) == {None}, step.verdicts
    assert step.see(dark(750, *machines)).last.exit is Exit.TIMED_OUT


@pytest.mark.parametrize(("ready", "code"), [(Ready.TRUE, None), (Ready.FALSE, Exit.REFUSED)])
def test_machine_that_is_still_not_ready_after_a_workload_api_outage_counts_against_the_budget(
    ready: Ready, code: Exit | None
) -> None:
    step = next_pod().see(dark(150, JOINED, NEXT, old("cp-3")))
    step.see(
        *(snapshot(replace(JOINED, ready_status=ready), NEXT, old("cp-3"), at=after(second)) for second in (200, 260))
    )
    assert step.last.exit is code


@pytest.mark.parametrize(
    ("before", "now"),
    [
        (machine("cp-4", created_at=after(-600)), (JOINED, NEXT, old("cp-3"))),
        (BOOTING, (BOOTING, NEXT, old("cp-3"))),
        (BOOTING, (JOINED, NEXT, down("cp-3"))),
        (BOOTING, (JOINED, down("cp-2"), old("cp-3"))),
        (BOOTING, (JOINED, replace(NEXT, node_name="node"), old("cp-3"))),
    ],
    ids=["it was Ready", "it has no Node", "a third is down", "the provider has not moved on", "two have joined"],
)
def test_run_fails_during_an_api_outage_if_a_normal_replacement_cannot_explain_the_down_machines(
    before: Machine, now: tuple[Machine, ...]
) -> None:
    assert rules(next_pod(before).see(dark(150, *now)).last) == {"G2"}


@pytest.mark.parametrize(("node", "code"), [("node", None), ("", Exit.REFUSED)])
def test_pod_that_restarts_during_an_api_outage_does_not_mistake_a_joined_worker_for_a_down_one(
    node: str, code: Exit | None
) -> None:
    new = starting("w-4", after(-600))
    step = Step(scope=CP).see(snapshot(new, old("w-2"), old("w-3"))).restart(290, renewed=0)
    machines = (replace(new, node_name=node, **DARK), starting("w-5", after(100)), old("w-3", **DARK))
    assert step.see(*(dark(second, *machines) for second in (290, 330, 400))).last.exit is code
    assert Step(scope=WORKERS).see(snapshot(*machines, at=after(400))).last.exit is Exit.REFUSED, "only in an outage"
