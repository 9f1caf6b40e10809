"""Something else happens while a replacement waits for its workloads, or before its permit is used."""

import pytest

from guards.simulator import faults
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


def test_broken_successor_still_holds_other_pools_when_it_goes_down():
    lab = WithWorkloads("w")
    lab.crashing = {"w-4"}
    lab.run(until=lambda: any(record.get("checked") for record in lab.records))
    lab.stop_run()
    lab.commit("cp")
    lab.advance(5)
    lab.after(20, faults.not_ready, lab, "w-4")
    run = lab.run(120)
    assert lab.removed == ["w-1"]
    assert "w-4 is not available" in run.logged("workload")


def test_baseline_of_a_permit_that_a_stopped_run_left_unused_is_read_again():
    lab = WithWorkloads("cp")
    lab.stall("cp")
    lab.run(until=lambda: lab.grants)
    first_read = lab.only_record["baseline"]["readAt"]
    lab.stop_run()
    lab.advance(600)
    lab.run(120, until=lambda: len(lab.grants) > 1)
    assert lab.only_record["baseline"]["readAt"] > first_read
