"""Each case in which a freed host needs an operator: one page in time, no timeout, and the run continues by itself."""

from collections.abc import Callable
from dataclasses import dataclass

import pytest

from guards.simulator import faults
from guards.simulator.timing import METAL
from guards.talos.ports import NoCredential
from tests.rollouts.hosts.scenes import REPAIR_AFTER, RESEND, SOON, STUCK_AFTER, TIMEOUT, Scene
from tests.support.rollouts.homelab import BY_HAND, SEVEN, Homelab
from tests.support.rollouts.lab import HOUR
from tests.support.simulator.hosts import FIRMWARE

pytestmark = [pytest.mark.thorough, pytest.mark.poll_lag(10)]


@dataclass(frozen=True)
class Case:
    """A case in which a freed host needs a person."""

    cause: Callable[[Scene], object]
    due: Callable[[Scene], float]
    requests: int
    parameters: tuple[tuple[str, str], ...] = ()


def fault(name: str, value: object = True) -> Callable[[Scene], object]:
    return lambda lab: setattr(lab.freed, name, value)


def lose_credential(lab: Scene) -> None:
    lab.when_released(lambda: setattr(lab.host_client, "credential_error", NoCredential("no talosconfig")))


CASES = {
    "must be rebooted by hand": Case(lambda lab: None, lambda lab: lab.released_at, 0, tuple(BY_HAND.items())),
    "the run cannot reboot it": Case(lose_credential, lambda lab: lab.released_at + RESEND, 0),
    "still runs its old installation": Case(
        fault("drops_requests", 9), lambda lab: lab.requested_at[0] + REPAIR_AFTER, 3
    ),
    "has not reached Sidero's agent": Case(fault("stays_off"), lambda lab: lab.requested_at[0] + REPAIR_AFTER, 1),
    "has started its old installation again": Case(fault("disk_first"), lambda lab: lab.requested_at[0] + RESEND, 1),
    "is not wiped": Case(fault("wipe_fails"), lambda lab: lab.requested_at[0] + FIRMWARE + STUCK_AFTER, 1),
}


def repair_and_reset(lab: Scene) -> None:
    lab.freed.stays_off = lab.freed.disk_first = lab.freed.wipe_fails = False
    lab.press_reset(lab.name)


@pytest.mark.parametrize(
    ("name", "absence"),
    [
        ("w-1", TIMEOUT + 100),
        pytest.param("cp-1", 2 * TIMEOUT, marks=pytest.mark.deep),
        pytest.param("w-1", 3 * HOUR, marks=pytest.mark.deep),
    ],
)
@pytest.mark.parametrize("message", CASES)
def test_host_that_needs_an_operator_pages_once_and_the_run_continues_after_the_reset(message, name, absence):
    lab, case, alerting = Scene(name), CASES[message], []
    case.cause(lab)
    lab.when_released(lambda: (alerting.append(lab.alerting), repair_and_reset(lab)), delay=absence)

    lab.run(absence + HOUR, **dict(case.parameters)).succeeded()

    (page,) = lab.urgent
    assert "[freed-host]" in page.text
    assert message in page.text
    assert lab.freed.uuid in page.text
    assert -1 <= page.at - case.due(lab) < SOON
    assert len(lab.freed.requests) == case.requests
    assert alerting == [True]
    assert not lab.alerting


@pytest.mark.parametrize("hours", [1.1, pytest.param(9, marks=pytest.mark.deep)])
def test_successor_gets_its_full_time_to_boot_after_a_wait_beyond_the_default_timeout(hours):
    lab = Scene(timings=METAL)
    lab.when_released(lambda: lab.press_reset("w-1"), delay=hours * HOUR)
    defaults = {"repairAfter": None, "stuckAfter": None, "workersTimeout": "60m"}
    lab.run((hours + 1) * HOUR, **BY_HAND, **defaults).succeeded()
    assert lab.removed == ["w-1"]
    assert len(lab.urgent) == 1


def test_run_reboots_the_host_itself_once_the_cause_that_it_named_is_removed():
    lab = Scene()
    lab.when_released(lab.release_and_stop_sidero)
    lab.when_released(lab.start_sidero, delay=TIMEOUT + 60)
    lab.run().succeeded()
    (page,) = lab.urgent
    assert "Sidero's controller is not ready" in page.text
    assert lab.reboot_requests == {"w-1": 1}


def test_run_finishes_on_another_host_after_the_operator_has_given_one_up():
    lab = Scene()
    lab.freed.stays_off = True
    lab.when_released(lambda: (setattr(lab.freed, "accepted", False), lab.sidero.add("w")), delay=TIMEOUT + 60)
    lab.run().succeeded()
    assert len(lab.urgent) == 1
    assert not lab.alerting


def test_successor_that_does_not_boot_on_the_wiped_host_still_times_out():
    lab = Scene()
    lab.plan("w-2", boot=float("inf"))
    run = lab.run()
    assert run.exit
    assert lab.pages == []


def test_run_continues_after_the_reset_of_a_host_whose_machine_left_without_a_permit():
    lab = Scene()
    lab.check(lambda: bool(lab.removed))
    lab.after(60, faults.delete, lab, "w-1")
    lab.when_released(lambda: lab.press_reset("w-1"), delay=TIMEOUT + 60)
    lab.run().succeeded()
    assert len(lab.pages) == 1


# The reset button


@pytest.mark.parametrize("name", ["w-1", "cp-1"])
def test_page_for_the_button_gives_the_node_and_the_address_and_says_to_reboot(name):
    lab = Scene(name)
    lab.run(until=lambda: lab.urgent, **BY_HAND)
    (page,) = lab.pages
    assert name in page.text
    assert lab.freed.address in page.text
    assert "reboot" in page.text


def test_button_is_not_asked_for_before_sidero_has_released_the_host():
    lab = Scene()
    lab.when_released(lab.stop_sidero)
    lab.when_released(lab.start_sidero, delay=90)
    lab.run(until=lambda: lab.urgent, **BY_HAND)
    assert lab.pages[0].at >= lab.released_at + 90


def test_waiver_for_one_server_lets_only_its_machine_go():
    lab = Homelab("a", "b", workers={"a": 1, "b": 1})
    lab.on_release("a-1", lambda: lab.after(30, lab.press_reset, "a-1"))
    lab.run(300, rebootFreed="false", waive=f"host-power/{lab.host('a-1').uuid}")
    assert "b-1" not in lab.removed


@pytest.mark.deep
def test_operator_who_presses_the_button_at_each_page_replaces_all_seven_machines():
    lab = Homelab("cp", *SEVEN["workers"], **SEVEN)
    for host in lab.sidero.hosts:
        lab.schedule_when(
            lambda host=host: any(host.uuid in page.text for page in lab.urgent),
            lambda host=host: lab.press_reset(host.hostname),
        )
    lab.run(pollInterval="2m", **BY_HAND).succeeded()
    assert len(lab.urgent) == 7
    assert lab.reboot_requests == {}
