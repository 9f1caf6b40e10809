"""The promises of "Expiring certificates" in docs/scheduling.md. The simulation starts on Monday, 5 January."""

import json

import pytest

from guards.simulator import faults
from tests.rollouts.gate.test_certificates import FAR, SOON, Expiring
from tests.support.rollouts.lab import CLOSED_WINDOW

pytestmark = pytest.mark.thorough


def expiring(date):
    return Expiring(date, "cp", workers={"w": 1})


@pytest.mark.parametrize(("window", "pages"), [("tue 23:10 6h", 1), ("tue 18:00 6h", 0)])
def test_window_must_leave_55_minutes_before_the_date(window, pages):
    lab = expiring(FAR)
    lab.report("cp-1", SOON)
    lab.watched(60, windows=window, controlPlaneTimeout="5m")
    assert len(lab.pages) == pages


@pytest.mark.parametrize(("window", "is_open"), [(CLOSED_WINDOW, False), ("mon 00:00 6h", True)])
def test_expired_certificates_lift_no_hold(window, is_open):
    lab = expiring("2026-01-04")
    lab.watched(20, windows=window)
    assert bool(lab.grants) is is_open


def test_commands_and_the_page_give_the_earliest_date():
    lab = expiring(FAR)
    lab.report("cp-2", SOON)
    run = lab.watched(60, windows=CLOSED_WINDOW)
    assert SOON in lab.pages[0]
    assert SOON in lab.explain(run)
    assert json.loads(lab.cli("status -o json"))["certificatesExpireAt"] == f"{SOON}T00:00:00Z"


@pytest.mark.parametrize(("date", "is_due"), [("2026-02-03", True), ("2026-02-05", False)])
def test_notification_gives_the_date_once_the_rotation_is_due(date, is_due):
    lab = expiring(date)
    lab.watched(60, windows=CLOSED_WINDOW)
    assert (date in lab.messages[-1].text) is is_due


@pytest.mark.parametrize(("date", "pages"), [(SOON, 1), (FAR, 0)])
def test_pause_pages_if_the_rotation_is_due(date, pages):
    lab = expiring(date)
    lab.after(20, faults.pause, lab, "Cluster", "homelab")
    lab.watched(200, windows="12:00 6h")
    assert len(lab.pages) == pages


def test_forgotten_mark_pages_with_the_date():
    lab = expiring(SOON)
    faults.annotate_machine(lab, "cp-3", "cluster.x-k8s.io/skip-remediation")
    lab.watched(3600)
    assert lab.grants == []
    assert SOON in lab.pages[0]
