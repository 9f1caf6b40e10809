"""No hold lets the certificates of a kubeadm control plane expire unnoticed. The simulation starts on 5 January."""

import copy
import json
from datetime import timedelta

import pytest

from guards.shared.naming import PAUSED_ANNOTATION
from tests.rollouts.explaining import WithAnOperator
from tests.rollouts.replicated.terminal import Terminal
from tests.support.rollouts.lab import APPROVAL, CLOSED_WINDOW, HOUR, PATIENT, canary
from tests.support.rollouts.watched import WatchedRun
from tests.support.simulator import permit_edits

pytestmark = pytest.mark.thorough

SOON, AFTER_THE_WINDOW, FAR = "2026-01-07", "2026-01-25", "2026-11-01"
APIS = pytest.mark.parametrize("api", ["v1beta2", "v1beta1"])


class Expiring(WithAnOperator):
    """The first three members have certificates that expire at `date`, and are rotated 30 days before."""

    def __init__(self, date, *changed, **options):
        self.dates = dict.fromkeys(("cp-1", "cp-2", "cp-3"), date)
        self.settings = {"enforce": "true", "controlPlaneProvider": "kubeadm"}
        super().__init__(*changed, provider="kubeadm", **options)
        self.advance(5)

    def installed(self):
        return self.settings

    def _render(self, record):
        item = super()._render(record)
        if record.kind == "KubeadmControlPlane":
            item, before = copy.deepcopy(item), {"certificatesExpiryDays": 30}
            if item["apiVersion"].endswith("v1beta1"):
                item["spec"]["rolloutBefore"] = before
            else:
                item["spec"]["rollout"]["before"] = before
        if record.kind == "Machine" and (date := self.dates.get(record.name)):
            item = item | {"status": item["status"] | {"certificatesExpiryDate": f"{date}T00:00:00Z"}}
        return item

    def report(self, name, date):
        self.dates[name] = date
        self.touch(self.machine(name))

    def brake(self):
        self.control_plane.annotations[PAUSED_ANNOTATION] = "true"
        self.touch(self.control_plane)

    def watched(self, seconds=300, **parameters):
        self.settings |= parameters
        return self.start(WatchedRun, **PATIENT | self.settings).execute(seconds)

    def cli(self, verb):
        return Terminal(self).run(f"capi-rollout {verb} --cluster homelab").stdout

    def levels(self):
        notices = json.loads(self.cli("status -o json"))["insights"]
        return [notice["level"] for notice in notices if notice["rule"] == "certificates"]

    @property
    def pages(self):
        return [message.text for message in self.urgent if "[certificates]" in message.text]


@APIS
def test_window_that_is_too_late_pages_once_and_still_holds(api):
    lab = Expiring(SOON, "cp", api=api)
    run = lab.watched(windows=CLOSED_WINDOW)
    (page,) = lab.pages
    assert SOON in page
    assert not lab.removed
    assert SOON in lab.explain(run).splitlines()[0]
    assert "`windows`" in lab.explain(run)
    assert lab.levels() == ["error"]


def test_window_that_is_in_time_gives_the_date_without_a_page():
    lab = Expiring(AFTER_THE_WINDOW, "cp")
    lab.watched(windows=CLOSED_WINDOW)
    assert not lab.urgent
    assert AFTER_THE_WINDOW in lab.messages[-1].text


@pytest.mark.parametrize(("last", "pages"), [(SOON, 1), (FAR, 0)])
def test_each_machine_must_get_a_window_before_its_own_date(last, pages):
    lab = Expiring(SOON, "cp")
    lab.report("cp-3", last)
    lab.watched(windows="12:00 2h", **canary(soak="2h"))
    assert len(lab.pages) == pages


def test_soak_times_that_add_up_past_the_date_page():
    lab = Expiring(SOON, "cp")
    lab.watched(**canary(soak="30h"))
    assert "`soak`" in lab.pages[0]


def test_soak_that_has_begun_counts():
    lab = Expiring(None, "cp")
    lab.after(400, lab.report, "cp-2", SOON)
    lab.watched(600, **canary(soak="50h"))
    assert len(lab.pages) == 1


def test_date_that_appears_while_the_run_is_suspended_pages():
    lab = Expiring(None, "w")
    lab.after(200, lab.report, "cp-1", SOON)
    lab.watched(windows=CLOSED_WINDOW)
    assert len(lab.pages) == 1


@pytest.mark.deep
def test_page_is_repeated_with_each_reminder(monkeypatch):
    monkeypatch.setattr("guards.core.notifications.active_run.REMINDER_INTERVAL", timedelta(seconds=200))
    lab = Expiring(SOON, "cp")
    lab.watched(windows=CLOSED_WINDOW)
    assert len(lab.pages) == 2


@pytest.mark.parametrize(("date", "seconds", "pages"), [(SOON, 600, 0), (SOON, 4000, 1), (FAR, 4000, 0)])
def test_approval_pages_once_it_is_overdue_and_the_rotation_is_due(date, seconds, pages):
    lab = Expiring(date, "cp")
    lab.watched(seconds, **canary(afterFirstMachine=True))
    assert len(lab.pages) == pages


@pytest.mark.deep
def test_failing_check_pages():
    lab = Expiring(SOON, "cp")
    lab.check(lambda: False)
    lab.watched(HOUR)
    assert len(lab.pages) == 1


@pytest.mark.deep
def test_suspend_in_argo_pages():
    lab = Expiring(SOON, "cp")
    lab.after(20, lab.set_suspend, True)
    lab.watched(4000)
    assert len(lab.pages) == 1


def test_brake_during_a_wait_pages():
    lab = Expiring(AFTER_THE_WINDOW, "cp")
    lab.after(100, lab.brake)
    lab.watched(windows=CLOSED_WINDOW)
    assert len(lab.pages) == 1


def test_waiting_run_of_the_workers_pages():
    lab = Expiring(None, "w")
    lab.after(100, lab.report, "cp-1", AFTER_THE_WINDOW)
    lab.watched(scope="workers", **APPROVAL)
    (page,) = lab.pages
    assert "capi-rollout submit" in page
    assert "--scope" not in page


@pytest.mark.parametrize("changed", [(), ("w",)], ids=["nothing to do", "outdated workers"])
def test_run_of_the_workers_ends_with_the_date(changed):
    assert SOON in Expiring(SOON, "cp", *changed).watched(HOUR, scope="workers").sentence


def test_refusal_gives_the_date():
    lab = Expiring(SOON, "cp")
    run = lab.watched(windows="12:00 30s")
    run.refused("no-window")
    assert SOON in run.sentence


def test_failure_gives_the_date():
    lab = Expiring(SOON, "cp")
    lab.after(20, lab.hold)
    run = lab.watched(HOUR)
    run.refused("hold")
    assert SOON in run.sentence


def test_rotation_that_nothing_delays_pages_nobody():
    lab = Expiring(SOON, "cp")
    lab.watched(HOUR).succeeded()
    assert not lab.urgent
    assert lab.levels() == []


@pytest.mark.parametrize(("date", "level"), [("2026-01-01", "error"), (SOON, "warning"), (FAR, "info")])
def test_commands_give_the_date_without_a_run(date, level):
    lab = Expiring(date, "cp")
    assert date in lab.cli("status")
    assert date in lab.cli("explain")
    assert json.loads(lab.cli("status -o json"))["certificatesExpireAt"] == f"{date}T00:00:00Z"
    assert lab.levels() == [level]


@APIS
@pytest.mark.parametrize("enforce", [True, False])
def test_brake_is_reported_although_the_paused_provider_outdates_nothing(api, enforce):
    lab = Expiring(AFTER_THE_WINDOW, api=api, enforce=enforce)
    lab.settings["enforce"] = str(enforce).lower()
    lab.brake()
    assert lab.levels() == ["warning"]


def test_exempt_control_plane_is_not_reported_as_held():
    lab = Expiring(SOON, "cp")
    lab.settings["exempt"] = "control-plane"
    assert lab.levels() == []


def test_gate_that_lacks_its_rollout_permit_still_gives_the_date():
    lab = Expiring(SOON, "cp")
    permit_edits.delete(lab)
    assert lab.levels() == ["warning"]


@pytest.mark.parametrize(("date", "levels"), [(SOON, ["info"]), (FAR, [])])
def test_active_run_shows_only_a_date_that_is_near(date, levels):
    lab = Expiring(date, "cp")
    run = lab.watched(20)
    assert (date in lab.explain(run)) == bool(levels)
    assert lab.levels() == levels
