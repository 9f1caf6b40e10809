"""A drill with nothing to replace shows whether a pod can identify every host."""

import pytest

from guards.core.evidence import NoAnswerReason
from guards.drill.examine import Drill
from guards.drill.rows import DrillRow, parse_rows
from guards.simulator import faults
from guards.talos.ports import NoCredential
from tests.guards.drill.test_examine import Outputs
from tests.support.rollouts.homelab import Homelab

pytestmark = pytest.mark.thorough


@pytest.fixture
def lab() -> Homelab:
    return Homelab(workers={"w": 1})


def hosts_row(lab: Homelab, **parameters: str) -> DrillRow:
    journal = Outputs()
    Drill(lab, lab, lab.start(**parameters).parameters, lab.tools_of_a_new_pod(), {}, None).run(journal)
    return next(row for row in parse_rows(journal.values["rows"]) if row.item == "precondition hosts")


def test_drill_passes_and_reboots_nothing_if_every_host_answers(lab: Homelab):
    assert hosts_row(lab).result == "good"
    assert lab.reboot_requests == {}


@pytest.mark.parametrize("name", ["cp-1", "cp-3", "w-1"])
def test_drill_names_the_server_whose_host_does_not_answer(lab: Homelab, name: str):
    faults.fail_talos_api(lab, name, NoAnswerReason.UNREACHABLE)
    row = hosts_row(lab)
    assert row.result == "bad"
    assert lab.host(name).uuid in row.seen


def test_drill_fails_without_a_credential(lab: Homelab):
    lab.host_client.credential_error = NoCredential("no talosconfig")
    assert hosts_row(lab).result == "bad"


def test_drill_fails_without_the_setting(lab: Homelab):
    assert hosts_row(lab, rebootFreed="false").result == "bad"
