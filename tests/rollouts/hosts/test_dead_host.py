"""A dead host without a BMC cannot identify itself, so a person who replaces its machine by name resets it."""

import pytest

from guards.simulator import faults
from tests.rollouts.hosts.scenes import REPAIR_AFTER, Scene
from tests.support.rollouts.replacing import attend

pytestmark = [pytest.mark.thorough, pytest.mark.usefixtures("quick_hosts")]


def with_dead_worker() -> Scene:
    lab = Scene()
    faults.cut_power(lab, "w-1")
    lab.advance(REPAIR_AFTER + 60)
    return lab


def test_named_dead_machine_goes_and_the_person_is_asked_to_reset_its_host():
    lab = with_dead_worker()
    lab.when_released(lambda: lab.press_reset("w-1"), delay=200)
    attend(lab, "w-1")

    run = lab.run(1500, replaceMachine="w-1")

    assert (run.exit, lab.reboot_requests) == (0, {}), run.sentence
    assert lab.freed.uuid in lab.pages[0].text


def test_dead_machine_that_nobody_has_named_stays():
    lab = with_dead_worker()
    lab.run(200)
    assert lab.removed == []


def test_named_machine_that_works_stays_while_its_host_does_not_answer():
    lab = Scene()
    lab.host_client.identify = lambda addresses: dict.fromkeys(addresses, ())
    attend(lab, "w-1")
    assert lab.run(200, replaceMachine="w-1").logged("host-power")
    assert lab.removed == []
