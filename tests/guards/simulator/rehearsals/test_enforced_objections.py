"""Tests that a run logs the rule that blocks a remediation in enforce mode. `rehearse` cannot show these rules."""

import pytest

from tests.support.remediation.successors import deleted, hung_successor, served_then_failed
from tests.support.rollouts.harness import NEW
from tests.support.rollouts.lab import LONG_SOAK

pytestmark = pytest.mark.thorough


def test_failing_health_check_blocks_remediation_from_deleting_a_machine() -> None:
    lab = served_then_failed()
    lab.check(lambda: False)
    assert deleted(lab, **LONG_SOAK) == []
    assert lab.runs[-1].logged("R-data")


def test_remediation_does_not_delete_a_worker_during_a_control_plane_upgrade() -> None:
    lab = hung_successor("w")
    lab.stall("cp")
    lab.schedule_when(lambda: lab.machine("w-4"), lambda: lab.change_pool_spec("cp", version=NEW))
    assert deleted(lab) == []
    assert lab.runs[-1].logged("R-successor")
