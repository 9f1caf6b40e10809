"""Tests that the scenarios in tests/system/cluster tell a fault of the test cluster (`LabFailed`) from a
bug in the product.
"""

import pytest

from tests.system.cluster.stuck_machines.remediating import is_born_with
from tests.system.cluster.support.api import Object
from tests.system.cluster.support.management import LabFailed, played_well, wait_for_lab
from tests.system.cluster.support.recording import Recording

HUNG = {"born": '{"node":"hung"}', "node": "hung"}


def machine(notes: dict[str, str], *, ready: bool = False, name: str = "new") -> Object:
    annotations = {f"lab.talos/{key}": value for key, value in notes.items()}
    status = {"nodeRef": {"name": name}, "conditions": [{"type": "Ready", "status": "True"}]} if ready else {}
    return {"metadata": {"name": name, "uid": name, "labels": {}, "annotations": annotations}, "status": status}


def recorded(*life: Object) -> Recording:
    seen = Recording()
    for one in (*(machine({}, ready=True, name=f"old-{number}") for number in range(6)), *life):
        seen.take({"type": "MODIFIED", "object": one})
    return seen


@pytest.mark.parametrize("notes", [{}, HUNG], ids=["before its fault", "with its fault"])
def test_fault_injection_that_had_no_effect_is_reported_as_a_test_cluster_failure(
    notes: dict[str, str],
) -> None:
    with pytest.raises(LabFailed, match=r"^the lab did not do its part: new was born with"):
        recorded(machine(notes, ready=True), machine(HUNG)).check()


@pytest.mark.parametrize("notes", [HUNG | {"reboot-calls": "1"}, {"born": HUNG["born"]}], ids=["reboot", "by hand"])
def test_hung_machine_fixed_by_a_reboot_or_by_hand_is_not_mistaken_for_a_broken_test_cluster(
    notes: dict[str, str],
) -> None:
    seen = recorded(machine({}), machine(HUNG), machine(notes, ready=True))
    seen.check()
    assert "new" in seen.first_ready


def test_machine_that_becomes_ready_despite_an_injected_hang_is_reported_as_a_test_setup_fault() -> None:
    assert [is_born_with(machine(notes), {"node": "hung"}) for notes in ({}, HUNG)] == [False, True]
    with pytest.raises(LabFailed, match="born with no fault"):
        is_born_with(machine({}, ready=True), {"node": "hung"})


def test_end_to_end_test_gets_three_attempts_if_the_test_cluster_itself_fails() -> None:
    with pytest.warns(match="waiting for a Node") as told, pytest.raises(LabFailed):
        played_well(lambda: wait_for_lab("a Node", lambda: None, 0))
    assert len(told) == 2


def test_harness_does_not_retry_a_cluster_test_that_fails_an_assertion() -> None:
    tries = []

    def wrong() -> None:
        tries.append("played")
        raise AssertionError("two reboots")

    with pytest.raises(AssertionError, match="two reboots"):
        played_well(wrong)
    assert tries == ["played"]
