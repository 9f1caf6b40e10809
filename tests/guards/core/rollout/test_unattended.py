"""Tests of which TalosControlPlane generations the backstop (the periodic resync) starts a run for."""

from dataclasses import replace
from datetime import timedelta

import pytest

from guards.core.requests.lost_events import ControlPlaneGeneration, RunNeed, decide_start
from tests.support.core.builders import NOON

LOST = ControlPlaneGeneration(
    namespace="default",
    name="homelab-control-plane",
    uid="2b1c5f0e-5f0c-4a3e-9a55-3d9d1f6e7a10",
    generation=7,
    cluster_name="homelab",
    is_deleting=False,
    spec_changed_at=NOON - timedelta(minutes=20),
)
WEEK = timedelta(days=7)
MOMENT = timedelta(microseconds=1)


def test_periodic_resync_starts_a_run_for_a_control_plane_generation_that_never_had_one() -> None:
    decision = decide_start(LOST, False, NOON)

    assert decision.need is RunNeed.START
    assert "2026-01-01 11:40:00 UTC" in decision.reason
    assert LOST.workflow_name == "capi-homelab-control-plane-2b1c5f0e-g7"


CASES = {
    "has its run": (LOST, True, RunNeed.NOTHING, "already has run capi-homelab-control-plane-2b1c5f0e-g7"),
    "deleting": (replace(LOST, is_deleting=True), False, RunNeed.NOTHING, "is being deleted"),
    "no label": (replace(LOST, cluster_name=""), False, RunNeed.NOTHING, "has no label cluster.x-k8s.io/cluster-name"),
    "almost a week": (
        replace(LOST, spec_changed_at=NOON - WEEK + MOMENT),
        False,
        RunNeed.START,
        "has had no run since",
    ),
    "a week": (replace(LOST, spec_changed_at=NOON - WEEK), False, RunNeed.NOTHING, "is older than 7 days"),
    "age unknown": (replace(LOST, spec_changed_at=None), False, RunNeed.UNKNOWN, "no managedFields"),
    "age unknown, has its run": (replace(LOST, spec_changed_at=None), True, RunNeed.NOTHING, "already has run"),
}


@pytest.mark.parametrize("case", CASES)
def test_periodic_resync_starts_a_run_only_for_a_recent_change_whose_trigger_event_was_missed(
    case: str,
) -> None:
    watched, has_run, answer, why = CASES[case]

    decision = decide_start(watched, has_run, NOON)

    assert decision.need is answer
    assert why in decision.reason
