"""No healthy machine goes while nothing could reinstall its host."""

import pytest

from guards.simulator import faults
from tests.rollouts.hosts.scenes import REPAIR_AFTER, Scene
from tests.support.rollouts.homelab import BY_HAND

pytestmark = [pytest.mark.thorough, pytest.mark.usefixtures("quick_hosts")]

REBOOTS = {"by the run": {}, "by hand": BY_HAND, "by a BMC": {"rebootFreed": "false"}}


@pytest.mark.parametrize("reboot", REBOOTS)
def test_machine_stays_until_sidero_is_back(reboot):
    lab = Scene()
    lab.freed.bmc = reboot == "by a BMC"
    lab.stop_sidero()
    lab.after(100, lab.start_sidero)
    lab.run(400, until=lambda: lab.removed, **REBOOTS[reboot])
    assert lab.removed == ["w-1"]
    assert lab.sidero.is_up
    assert "[host-provider]" in lab.urgent[0].text


def test_outage_can_be_waived():
    lab = Scene()
    lab.stop_sidero()
    lab.run(100, until=lambda: lab.removed, waive="host-provider")
    assert lab.removed == ["w-1"]


def test_broken_machine_goes_during_an_outage():
    lab = Scene()
    lab.stop_sidero()
    faults.not_ready(lab, "w-1")
    lab.advance(REPAIR_AFTER + 10)
    lab.run(400, until=lambda: lab.removed)
    assert lab.removed == ["w-1"]


def test_outage_that_begins_while_a_check_fails_holds_the_machine():
    lab = Scene()
    lab.check(lambda: not lab.sidero.is_up)
    lab.after(50, lab.stop_sidero)
    lab.run(200)
    assert lab.removed == []
    assert any("[host-provider]" in page.text for page in lab.urgent)
