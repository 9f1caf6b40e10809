"""The remediation rules of enforce mode, which `rehearse` cannot show, are named in the run's log."""

import pytest

from tests.gate.harness import NEW
from tests.replacement.lab import LONG_SOAK
from tests.replacement.test_remediation import deleted, hung_successor, served_then_failed

pytestmark = pytest.mark.thorough


def test_a_failing_check_blocks_the_delete() -> None:
    lab = served_then_failed()
    lab.check(lambda: False)
    assert deleted(lab, **LONG_SOAK) == []
    assert lab.runs[-1].logged("R-data")


def test_a_control_plane_upgrade_blocks_the_delete_of_a_worker() -> None:
    lab = hung_successor("w")
    lab.stall("cp")
    lab.once(lambda: lab.machine("w-4"), lambda: lab.change("cp", version=NEW))
    assert deleted(lab) == []
    assert lab.runs[-1].logged("R-successor")
