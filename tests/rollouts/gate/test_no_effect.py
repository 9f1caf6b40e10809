"""A run says which of the names in its parameters it has no use for."""

import pytest

from tests.support.rollouts.lab import Lab, canary

pytestmark = pytest.mark.thorough


@pytest.mark.parametrize("repair", ["false", "true"])
@pytest.mark.parametrize("name", ["w-2", "w-9", "cp-1"], ids=["healthy", "unknown", "out-of-scope"])
def test_run_with_nothing_to_do_says_why_a_named_machine_stays(name, repair):
    run = Lab().run(scope="workers", repair=repair, repairMachines=name)
    assert run.exit == 0
    assert f"naming {name} has no effect" in run.sentence


def test_name_in_watch_mode():
    assert "watch mode" in Lab().run(enforce="false", repairMachines="w-2").sentence


def test_repair_run_reports_only_the_name_that_it_does_not_use():
    lab = Lab("w")
    lab.break_node("w-1")
    run = lab.run(1, repair="true", repairMachines="w-1,w-2")
    assert "naming w-2" in run.log
    assert "naming w-1" not in run.log


@pytest.mark.parametrize("changed", [(), ("w",)])
@pytest.mark.parametrize("setting", [{"workerOrder": "ww"}, canary("workers/ww", soak="1h")])
def test_setting_for_an_unknown_pool_is_logged(setting, changed):
    assert "MachineDeployment ww does not exist" in Lab(*changed).run(1, **setting).log


def test_settings_for_known_and_exempt_pools_are_not_reported():
    run = Lab("w").run(1, workerOrder="w,x", exempt="workers/x", **canary("workers/w", soak="1h"))
    assert "[no-effect]" not in run.log


@pytest.mark.parametrize(("name", "is_reported"), [("cpp", True), ("cp", False), ("c*", False)])
def test_waiver_that_matches_nothing_is_logged(name, is_reported):
    lab = Lab()
    lab.change_pool_spec("cp", version="v1.40.0")
    lab.advance(10)
    assert ("[no-effect]" in lab.run(1, waive=f"minor-skip/{name}").log) == is_reported
