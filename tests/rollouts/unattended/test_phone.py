"""What a person reads on a phone, and whether its advice about the next run comes true.

Update the golden file: UPDATE_GOLDEN=1 scripts/test --deep tests/rollouts/unattended/test_phone.py
"""

import json
import os
import re
from pathlib import Path

import pytest

from guards.parameters import Notify
from guards.runner.receivers import build_request
from guards.shared.naming import HOLD_ANNOTATION
from guards.simulator import faults
from tests.rollouts.replicated.terminal import Terminal
from tests.rollouts.unattended.installation import PASS, Installation
from tests.support.rollouts.lab import APPROVAL, DAY
from tests.support.workloads import WithWorkloads

pytestmark = pytest.mark.thorough
GOLDEN = Path(__file__).parent / "golden" / "ntfy.txt"
PROMISE, DENIAL = "for the run that starts by itself", "none starts by itself"
PROMISED_SECONDS = 2 * PASS + 30


class WithAPhone(Installation):
    def __init__(self, *arguments, **options):
        self.phone = []
        """The requests that ntfy has received."""
        super().__init__(*arguments, **options)

    def _receive(self, message):
        body = build_request(Notify.NTFY, "http://127.0.0.1/topic", "", message).body
        self.phone.append(body)
        return super()._receive(message)

    def explain(self, flags=""):
        terminal = Terminal(self)
        terminal.client, self.client = self, "person"
        try:
            return terminal.run(f"capi-rollout explain --cluster homelab {flags}").text
        finally:
            self.client = "step"

    def roll_out(self, *pools, **options):
        self.push(*pools, **options)
        if not self.has_trigger or "cp" not in pools:
            self.submit()

    def take_back(self, *pools, is_lost=False):
        for pool in pools:
            self.revert(pool)
        self.referee.committed(pools)
        if "cp" in pools and not is_lost:
            self.send_event()

    def hold(self):
        faults.annotate_cluster(self, HOLD_ANNOTATION, "freeze")

    def finish_run(self):
        self.live(until=lambda: not self.unfinished)
        return self.runs[-1]

    def starts_by_itself(self):
        """Return whether a run passes its preflight and begins to roll out within the promised time."""
        earlier_count = len(self.messages)

        def has_started():
            return any(message.event == "started" for message in self.messages[earlier_count:])

        self.live(PROMISED_SECONDS, until=has_started)
        return has_started()


class WithADaemonSet(WithAPhone, WithWorkloads):
    def __init__(self, *arguments, **options):
        super().__init__(*arguments, preconditions="workloads", **options)


def assert_advice(texts, *, is_automatic):
    for text in texts:
        assert (PROMISE in text, DENIAL in text) == (is_automatic, not is_automatic), text
        rollouts = [each for each in re.findall(r"capi-rollout submit[^;\n]*", text) if "--replace" not in each]
        assert bool(rollouts) != is_automatic, text


def good_rollout(site):
    site.change_pool_spec("cp", version="v1.35.1")
    site.change_pool_spec("w", version="v1.35.1")
    site.referee.committed(("cp", "w"))
    site.send_event()
    site.finish_run()


def control_plane_alone(site):
    site.push("cp")
    site.finish_run()


def never_boots(site):
    site.push("cp", "w", boots=False)
    site.finish_run()


def broken_daemon_set(site):
    site.crashing = {"cp-4"}
    site.push("cp")
    site.live(until=lambda: len(site.phone) > 1)
    site.take_back("cp")
    site.finish_run()


def held_and_lifted(site):
    site.push("cp", "w")
    site.until_removed()
    site.hold()
    site.finish_run()
    site.lift_hold()
    assert site.starts_by_itself()
    site.finish_run()


SCENARIOS = {
    "A good rollout": (WithAPhone, good_rollout),
    "A good rollout of the control plane alone": (WithAPhone, control_plane_alone),
    "A machine never boots": (WithAPhone, never_boots),
    "A DaemonSet breaks, and the commit is reverted": (WithADaemonSet, broken_daemon_set),
    "A hold, which is lifted": (WithAPhone, held_and_lifted),
}


def test_notifications_as_ntfy_gets_them(install):
    sections = []
    for title, (kind, play) in SCENARIOS.items():
        site = install(kind=kind)
        play(site)
        sections.append(f"# {title}\n")
        for body in site.phone:
            sections.append(f"[priority {body['priority']}] {body['title']}\n{body['message']}\n")
        site.end_processes()
    if os.environ.get("UPDATE_GOLDEN") == "1":
        GOLDEN.write_text("\n".join(sections))
    assert "\n".join(sections) == GOLDEN.read_text()


@pytest.mark.deep
def test_last_message_counts_across_scopes_pods_and_a_suspension(install):
    site = install(kind=WithAPhone, **APPROVAL)
    site.push("cp", "w")
    site.until_removed(2)
    site.kill_pod()
    site.live(until=lambda: site.active.approval)
    site.active.approve()
    site.until_removed()
    site.kill_pod()
    site.finish_run()
    assert site.phone[-1]["message"] == "This run replaced 5 machines."


def test_report_step_counts_too_if_the_last_step_could_not_notify(install):
    site = install(kind=WithAPhone)
    site.push("cp")
    site.until_removed()
    site.receiver_error = "ntfy answered 503"
    site.live(until=lambda: site.active.path.endswith(".onExit"))
    site.receiver_error = None
    site.finish_run()
    assert site.phone[-1]["message"].startswith("This run replaced 3 machines.\n")


@pytest.mark.deep
def test_first_message_leaves_out_the_pools_of_another_scope(install):
    site = install(kind=WithAPhone, has_trigger=False)
    site.push("cp", "w")
    site.submit(scope="control-plane")
    site.until_removed()
    (first,) = site.phone
    assert "3 machines" in first["message"]
    assert "MachineDeployment" not in first["message"]


@pytest.mark.parametrize(
    ("is_midway", "starts", "has_trigger"),
    [
        (True, None, True),
        (False, "lost-events", True),
        (True, "continue", True),
        (False, "all", False),
        pytest.param(False, None, True, marks=pytest.mark.deep),
        pytest.param(False, "continue", True, marks=pytest.mark.deep),
        pytest.param(False, "all", True, marks=pytest.mark.deep),
        pytest.param(True, "lost-events", True, marks=pytest.mark.deep),
        pytest.param(True, "all", True, marks=pytest.mark.deep),
        pytest.param(True, "all", False, marks=pytest.mark.deep),
    ],
)
def test_advice_after_a_hold_comes_true(install, starts, has_trigger, is_midway):
    site = install(starts, kind=WithAPhone, has_trigger=has_trigger)
    site.roll_out("cp", "w")
    if is_midway:
        site.until_removed()
    site.hold()
    texts = [site.finish_run().sentence, site.phone[-1]["message"], site.explain()]
    site.lift_hold()
    texts.append(site.explain())

    is_automatic = site.starts_by_itself()
    assert is_automatic == (has_trigger and starts in ("continue", "all"))
    assert_advice(texts, is_automatic=is_automatic)


@pytest.mark.deep
def test_reminder_of_a_hold_says_that_the_backstop_continues(install):
    site = install(kind=WithAPhone)
    site.hold()
    site.push("cp")
    site.finish_run()
    site.idle(8 * DAY, stride=4 * DAY)
    assert site.notices
    site.lift_hold()
    assert_advice([site.phone[-1]["message"]], is_automatic=site.starts_by_itself())


def test_stop_after_a_hold_withdraws_the_promise(install):
    site = install(kind=WithAPhone)
    site.hold()
    site.push("cp")
    assert PROMISE in site.finish_run().sentence
    site.stop()
    assert PROMISE not in site.explain()
    site.lift_hold()
    assert not site.starts_by_itself()


@pytest.mark.parametrize(
    ("pool", "starts", "has_trigger"),
    [
        pytest.param("cp", None, True, marks=pytest.mark.deep),
        ("cp", "lost-events", True),
        ("cp", "all", False),
        pytest.param("w", None, True, marks=pytest.mark.deep),
        ("w", "all", True),
    ],
)
def test_advice_to_revert_comes_true(install, pool, starts, has_trigger):
    site = install(starts, kind=WithAPhone, has_trigger=has_trigger)
    site.roll_out(pool, boots=False)
    texts = [site.finish_run().sentence, site.phone[-1]["message"], site.explain()]
    site.take_back(pool, is_lost=bool(starts))
    if not site.unfinished:
        site.live(2)
        texts.append(site.explain())

    is_automatic = site.starts_by_itself()
    assert is_automatic == (pool == "cp" and has_trigger)
    assert_advice(texts, is_automatic=is_automatic)


@pytest.mark.parametrize("starts", ["continue", pytest.param("all", marks=pytest.mark.deep)])
def test_advice_after_a_worker_commit_during_a_run_comes_true(install, starts):
    site = install(starts, kind=WithAPhone)
    site.push("cp")
    site.until_removed()
    site.push("w")
    texts = [site.finish_run().sentence, site.phone[-1]["message"], site.explain()]
    is_automatic = site.starts_by_itself()
    assert is_automatic == (starts == "all")
    assert_advice(texts, is_automatic=is_automatic)


@pytest.mark.parametrize(
    ("pool", "starts"),
    [
        ("cp", "continue"),
        pytest.param("w", "continue", marks=pytest.mark.deep),
        pytest.param("w", "all", marks=pytest.mark.deep),
    ],
)
def test_explain_leads_with_the_run_that_finishes_a_revert_after_a_stop(install, pool, starts):
    site = install(starts, kind=WithADaemonSet)
    site.crashing = {"cp-4", "w-3"}
    site.roll_out(pool)
    site.until_removed()
    site.live(300)
    site.stop()
    site.finish_run()
    assert "revert it" in site.explain()

    site.take_back(pool, is_lost=True)
    site.live(2)
    advice = json.loads(site.explain("-o json"))
    assert advice["headline"].startswith("The revert is not finished")
    first, *others = advice["remedies"]
    assert not [each for each in others if "revert it" in each["text"] or each["command"] == first["command"] != ""]
    assert_advice([f"{first['text']} {first['command']}"], is_automatic=site.starts_by_itself())
