"""Something else happens while a replacement waits for its workloads, or before its permit is used."""

import pytest

from tests.support.workloads import WithWorkloads

pytestmark = pytest.mark.thorough


def test_retry_waits_for_a_check_that_the_successor_has_passed_before():
    lab = WithWorkloads("w")
    lab.check()
    lab.crashing = {"w-4"}
    lab.run(until=lambda: any(record.get("checked") for record in lab.records))
    lab.stop_run()
    lab.revert("w")
    lab.check(lambda: False)
    lab.advance(5)
    lab.run(120, repairMachines="w-4")
    assert lab.removed == ["w-1"]
    lab.check()
    lab.rerun(120, repairMachines="w-4")
    assert lab.removed == ["w-1", "w-4"]
