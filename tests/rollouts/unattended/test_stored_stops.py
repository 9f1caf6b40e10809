"""A stop of any stored format holds every machine, whatever starts a run by itself, until a person submits one."""

import json

import pytest

from tests.compat.test_stored_state import stored
from tests.rollouts.unattended.installation import PASS
from tests.rollouts.unattended.test_lasting_stops import assert_submit_finishes
from tests.rollouts.unattended.test_stopped_pools import cli, release_control_plane, settle, stopped_workers
from tests.support.rollouts.harness import CP, LEASE

pytestmark = pytest.mark.thorough


def recorded_stop(release, name):
    return json.loads(stored(name, release)["Lease"]["metadata"]["annotations"]["capi-rollout/request"]).get("stop")


def assert_only_a_person_continues(site):
    """Try the backstop, a repeated event, a commit with and without its event, and a revert."""
    removed, old_config = site.removed, site.pool("cp").template.config
    assert "was stopped" in cli(site, "status")
    site.live(2 * PASS)
    site.replay()
    site.push("w", "cp")
    assert "[stopped]" in settle(site).sentence
    site.push("w", "cp", is_lost=True)
    site.live(3 * PASS)
    site.push_config("cp", old_config)
    site.live(2 * PASS)
    assert site.removed == removed
    assert_submit_finishes(site)


@pytest.mark.parametrize(
    ("release", "name"),
    [
        ("40548913", "request_stopped"),
        ("865d92f0", "request_stopped"),
        ("3b3daadd", "request_stopped_and_changed"),
    ],
)
def test_a_recorded_stop(install, release, name):
    site = stopped_workers(install, "all")
    site.store_stop_as(recorded_stop(release, name))
    assert_only_a_person_continues(site)


@pytest.mark.parametrize("name", ["request_stopped", "request_stopped_and_changed"])
def test_a_stop_of_specs_after_a_repair_run_has_replaced_the_request(install, name):
    site = stopped_workers(install, "all")
    site.submit(repair="true")
    settle(site)
    site.store_stop_as(recorded_stop("3b3daadd", name))
    assert_only_a_person_continues(site)


def test_a_stop_of_specs_that_a_person_has_ended_for_the_control_plane(install):
    site = release_control_plane(stopped_workers(install, "all"))
    specs = recorded_stop("3b3daadd", "request_stopped")["specs"]
    site.store_stop_as({"specs": {"MachineDeployment w": specs["MachineDeployment w"]}})
    site.push("w", "cp")
    site.live(5 * PASS)
    assert site.removed == ["w-1", *CP]
    assert_submit_finishes(site)


@pytest.mark.parametrize(("how", "exit_code"), [("stop", 75), ("terminate", None), ("delete", None)])
def test_a_stopped_workflow_without_a_request_record(install, how, exit_code):
    site = stopped_workers(install, None, how)
    lease = site.find("Lease", LEASE)
    del lease.annotations["capi-rollout/request"]
    site.remove_mark()
    outcome = json.loads(lease.annotations["capi-rollout/outcome"]) | {"exit": exit_code, "causes": []}
    lease.annotations["capi-rollout/outcome"] = json.dumps(outcome)
    site.touch(lease)
    site.starts = "all"
    assert_only_a_person_continues(site)


@pytest.mark.parametrize("verb", ["status", "explain", "report"])
def test_a_finished_workflow_with_the_parameter_of_a_stop_rule_opens(install, verb):
    site = stopped_workers(install)
    run = site.runs[-1]
    shown = cli(site, verb)
    run.record.body["spec"]["arguments"]["parameters"].append({"name": "stopUntilSubmit", "value": "false"})
    site.touch(run.record)
    site.settings["stopUntilSubmit"] = "false"  # the installed template has it too
    assert "stopped" in shown
    assert cli(site, verb) == shown
