"""Whoever is told to wait for a run gets one, and whoever is told that none starts gets none."""

import pytest

from tests.rollouts.unattended.installation import PASS
from tests.rollouts.unattended.recipes import cli, follow, remedy_with
from tests.rollouts.unattended.sequences import Sequence
from tests.support.rollouts.lab import HOUR

PROMISE, DENIAL = "the run that starts by itself", "(none starts by itself)"
EVENTS = (
    "lost_event", "worker_commit", "worker_commit_during_a_run", "lost_pod", "full_workflow", "freeze", "stop",
    "deadline", "rotation", "scaling", "restore", "replay", "submit_one_scope", "repair", "product_upgrade",
    "missing_right", "lost_pod_and_pause", "lost_pod_and_dead_machine", "suspended_backstop", "new_backstop",
)  # fmt: skip


def fail_before_the_record(site) -> None:
    site.revoked_permissions.add(("list", "machinesets"))
    site.push("cp")
    site.live(300)
    site.revoked_permissions.clear()


class Promises(Sequence):
    """Adds the events that keep the backstop from starting a run."""

    def missing_right(self):
        if not self.site.unfinished:
            fail_before_the_record(self.site)

    def lost_pod_and_pause(self):
        self.lost_pod()
        self.site.brake()
        self.check_advice()
        self.site.release()

    def lost_pod_and_dead_machine(self):
        self.lost_pod()
        name = self.site.machines(self.site.pool("w"))[-1].name
        if self.site.machine(name).is_serving and not self.site.machine(name).deleted:
            self.site.fail(name)
            self.site.live(120)
            self.check_advice()
            self.site.recover(name)

    def suspended_backstop(self):
        site, starts = self.site, self.site.starts
        if starts:
            site.cron_workflow.body["spec"]["suspend"], site.starts = True, None
            site.touch(site.cron_workflow)
            self.pick((self.lost_event, self.lost_pod))()
            self.check_advice()
            site.cron_workflow.body["spec"]["suspend"], site.starts = False, starts
            site.touch(site.cron_workflow)

    def new_backstop(self):
        if self.site.starts:
            self.pick((self.lost_event, self.lost_pod))()
            self.site.live(2)
            self.site.remove(self.site.cron_workflow)
            self.site.add_cron_workflow()

    def check_advice(self) -> None:
        """Ask `explain` once no run is active, and see what happens if nobody does anything."""
        site = self.site
        site.live(5)
        site.live(HOUR, until=lambda: not site.unfinished)
        if site.unfinished:
            return
        text, count, told = cli(site, "explain"), len(site.runs), len(site.messages)
        site.live(2 * PASS + 1, until=lambda: len(site.runs) > count)
        if len(site.runs) > count:
            assert DENIAL not in text, f"{site.runs[-1].name} has started, against: {text}"
            site.live(5)
        else:
            promises = [each for each in (text, *(each.text for each in site.messages[told:])) if PROMISE in each]
            assert not promises, "no run has started"


@pytest.mark.thorough
@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.deep) for seed in range(1, 80))])
def test_advice_about_the_next_run_comes_true(seed):
    sequence = Promises(seed)
    try:
        for name in sequence.random.sample(EVENTS, 4):
            sequence.site.note(f"EVENT {name}")
            getattr(sequence, name)()
            sequence.check_advice()
    finally:
        sequence.site.end_processes()


@pytest.mark.thorough
def test_a_lost_event_is_promised_its_run(install):
    site = install()
    site.push("cp", is_lost=True)
    site.live(30)
    assert PROMISE in cli(site, "explain")


@pytest.mark.thorough
def test_a_triggered_run_that_fails_before_its_record_is_followed_by_the_advice_to_submit(install):
    site = install()
    fail_before_the_record(site)
    site.live(HOUR)
    assert not site.automatic_runs
    assert [(DENIAL in notice.text, notice.urgent) for notice in site.notices] == [(True, True)]
    assert site.advised("capi-rollout submit")

    follow(site, remedy_with(site, " submit "))
    site.live(HOUR, until=lambda: site.converged)
    assert site.converged
