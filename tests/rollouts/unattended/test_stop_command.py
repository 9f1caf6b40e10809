"""`capi-rollout stop` against the Sensor, and a backstop that may start everything."""

import pytest

from guards.shared.check_specs import encode_checks
from tests.support.rollouts.lab import DAY

pytestmark = pytest.mark.thorough


def stays_stopped(site):
    site.live()
    site.replay()
    site.live()
    assert site.removed == ["cp-1"]
    assert not site.unfinished + site.automatic_runs


@pytest.mark.parametrize("flags", ["", "--after-machine"])
def test_a_stop_includes_the_queued_triggered_run(install, flags):
    site = install("all")
    site.push("cp", "w")
    site.until_removed()
    site.push("cp")
    site.live(2)
    site.stop(flags)
    stays_stopped(site)


def test_a_stop_between_an_accident_and_the_next_pass(install):
    site = install("all")
    site.push("cp", "w")
    site.until_removed().overflow()
    site.stop()
    stays_stopped(site)


def test_an_accident_while_the_last_machine_is_finished(install):
    site = install("all")
    site.push("cp", "w")
    run = site.until_removed()
    site.stop("--after-machine")
    run.overflow()
    stays_stopped(site)


def test_an_unfinished_machine_is_announced_and_can_be_finished_alone(install):
    site = install("all")
    site.check()
    site.settings["checks"] = encode_checks([*site.checks])
    site.push("cp", "w")
    site.until_removed().terminate()
    site.live()
    assert site.urgent
    assert site.advised("stop --cluster homelab --cluster-namespace default --after-machine")
    site.stop("--after-machine")
    stays_stopped(site)
    assert not site.records


def test_a_stop_that_leaves_nothing_undone_pages_nobody(install):
    site = install("all")
    site.push("cp", "w")
    site.until_removed().terminate()
    site.live()
    assert site.notices
    assert not site.urgent


@pytest.mark.parametrize("ending", ["stop", pytest.param("stop and hold", marks=pytest.mark.deep), "timeout"])
def test_the_advice_while_a_successor_is_down(install, ending):
    site = install(workersTimeout="2m", maxConcurrentUnavailable="2")  # so that preflight would let a run begin
    site.push("w", boots=False)
    site.submit()
    run = site.until_removed()
    if "stop" in ending:
        run.terminate()
    if "hold" in ending:
        site.hold()
    site.idle(1.5 * DAY, stride=DAY)
    advice = " ".join(site.notices[-1].commands)
    assert site.notices[-1].urgent
    assert ("--after-machine" in advice) == (ending == "stop")
    assert ending != "stop" or ("explain" in advice and "submit" not in advice)  # a run would end the stop
    assert "--acknowledge" not in advice
    assert "available again" not in site.notices[-1].text
