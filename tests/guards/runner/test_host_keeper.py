"""When a step stores its hosts, reads their Servers and tries to reboot them."""

from dataclasses import replace
from datetime import timedelta

import pytest

from guards.core.freed import HostStage
from guards.core.verdict import Verdict
from guards.exits import Exit
from guards.kube.errors import Unreachable
from tests.guards.runner.host_step import HostStep
from tests.support.gate.polls import NEW, cases
from tests.support.hosts.polls import RISK, ROOK, host

WAIT = Verdict(None, "waiting.", max_poll_interval=timedelta(minutes=1))


@pytest.fixture
def step(monkeypatch) -> HostStep:
    step = HostStep()
    monkeypatch.setattr("guards.probes.freed_data.find_storage_risks", step.find_storage_risks)
    return step


@pytest.mark.parametrize(
    ("freed", "is_stored"),
    [(host(HostStage.IN_USE), True), (host(HostStage.IN_USE, installation_id=""), False), (host(), False)],
)
def test_installation_of_a_host_in_use_is_stored_at_once(step, freed, is_stored) -> None:
    step.tracker.track_hosts(step.poll_with(freed))
    assert step.stored_hosts() == ([freed] if is_stored else [])


def test_host_is_released_only_when_its_server_can_be_read(step) -> None:
    left = host(HostStage.LEFT)
    step.errors["list Server"] = [Unreachable("reset")]
    assert step.tracker.track_hosts(step.poll_with(left)).run_state.hosts.freed_hosts == {"s-0": left}
    assert "Unreachable" in step.lines[0]

    step.wait(10)
    assert step.tracker.track_hosts(step.poll_with(left)).run_state.hosts.freed_hosts["s-0"].stage is HostStage.RELEASED


@pytest.mark.parametrize(("seconds", "attempts"), [(9, 1), (10, 2)])
def test_servers_and_hosts_are_asked_every_ten_seconds(step, seconds, attempts) -> None:
    for _ in range(2):
        poll = step.tracker.track_hosts(step.poll_with(host(installation_id="older")))
        step.tracker.reboot_due_hosts(poll, WAIT)
        step.wait(seconds)
    assert step.requests.count("list Server") == step.requests.count("identify") == attempts


@pytest.mark.parametrize(("hosts", "facts"), [([], {}), ([host()], {"preconditions": ""})])
def test_nothing_is_asked_without_a_freed_host_or_the_permission(step, hosts, facts) -> None:
    step.facts = facts
    poll = step.tracker.track_hosts(step.poll_with(*hosts))
    assert step.tracker.reboot_due_hosts(poll, WAIT) == (poll, WAIT)
    assert step.requests == []


@pytest.mark.parametrize(("verdict", "reboots"), [(WAIT, 1), (replace(WAIT, exit=Exit.DONE), 0)])
def test_host_is_rebooted_unless_the_step_is_ending(step, verdict, reboots) -> None:
    poll, _ = step.tracker.reboot_due_hosts(step.poll_with(host()), verdict)
    assert len(step.reboots) == poll.run_state.hosts.freed_hosts["s-0"].reboot_count == reboots


def test_storage_is_read_for_a_reboot_by_hand_after_renewing_the_lease(step) -> None:
    step.facts = {"storage": ROOK, "reboot_freed": False}
    step.storage_risks = (RISK,)
    poll, _ = step.tracker.reboot_due_hosts(step.poll_with(host()), WAIT)
    assert poll.run_state.hosts.freed_hosts == {"s-0": host(storage_risks=(RISK,))}
    assert step.requests == ["update Lease", "read storage"]


NEXT_POLLS = {
    "new risk": (host(storage_risks=()), {"storage": ROOK}, 1),
    "same risk": (host(storage_risks=(RISK,)), {"storage": ROOK}, 10),
    "awaited": (host(HostStage.WIPING), {}, 10),
    "not awaited": (host(HostStage.WIPING), {"w": NEW}, 60),
}


@pytest.mark.parametrize(("freed", "facts", "seconds"), **cases(NEXT_POLLS))
def test_next_poll_comes_early_while_a_host_matters(step, freed, facts, seconds) -> None:
    step.facts = facts
    step.storage_risks = (RISK,)
    _, verdict = step.tracker.reboot_due_hosts(step.poll_with(freed), WAIT)
    assert verdict == replace(WAIT, max_poll_interval=timedelta(seconds=seconds))
