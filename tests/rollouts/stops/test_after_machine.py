"""`stop --after-machine` finishes the current machine and takes no other, instead of a stop or after one."""

import json
from dataclasses import replace

import pytest

from guards.core.request_record import Ending, RequestRecord
from guards.kube.lease.requests import update_request_record
from guards.parameters import CONTRACT
from guards.shared.naming import STOP_AFTER_MACHINE
from guards.simulator import faults
from guards.simulator.timing import NEVER
from tests.rollouts.stops.scenes import AFTER_MACHINE, WithHooks, WithoutBmc, in_the_first_machine
from tests.support.hooks.argo import AFTER, BEFORE, END
from tests.support.rollouts.lab import APPROVAL, CLOSED_WINDOW, canary
from tests.support.simulator import permit_edits

pytestmark = [pytest.mark.thorough, pytest.mark.poll_lag(10)]
both_pools = pytest.mark.parametrize("pool", ["cp", "w"])


def stopping_at(machine: str, *pools: str, **options) -> WithHooks:
    lab = WithHooks(*pools, **options)
    lab.on_removal(machine, lab.after, 5, lab.cli, AFTER_MACHINE)
    return lab


def assert_stopped(lab, *removed: str) -> None:
    lab.runs[-1].refused("stopped")
    assert lab.removed == list(removed)
    assert (lab.unrevoked, permit_edits.status(lab).get("replacements") or {}) == ([], {})
    assert lab.request_record.run_ending is Ending.STOPPED


@both_pools
def test_run_finishes_the_hooks_and_the_next_run_needs_no_acknowledgement(pool):
    lab = stopping_at(f"{pool}-1", pool)
    lab.run()
    assert_stopped(lab, f"{pool}-1")
    assert lab.order[1:] == [(BEFORE, f"{pool}-1"), (AFTER, f"{pool}-1"), (END, "")]
    assert lab.called(END)[0].values["outcome"] == "stopped"
    lab.run().succeeded()


@pytest.mark.parametrize(
    ("wait", "pool"),
    [
        ("soak", "cp"),
        ("check", "w"),
        pytest.param("soak", "w", marks=pytest.mark.deep),
        pytest.param("check", "cp", marks=pytest.mark.deep),
    ],
)
def test_soak_and_failing_check_may_outlast_the_timeout(pool, wait):
    lab = stopping_at(f"{pool}-1", "cp", "w", hooks={}) if pool == "cp" else stopping_at("w-1", "w", hooks={})
    if wait == "check":
        lab.check(lambda: not lab.removed or lab.seconds > 900)
    lab.run(**canary(soak="15m") if wait == "soak" else {})
    assert_stopped(lab, f"{pool}-1")
    assert lab.seconds > 900


def test_last_machine_is_a_success_and_the_next_commit_is_held():
    lab = stopping_at("w-3", "w")
    lab.run().succeeded()
    lab.commit("w")
    lab.advance(5)
    assert "[stopped]" in lab.cli("explain").text


def test_last_control_plane_machine_is_no_success_while_workers_remain():
    lab = stopping_at("cp-3", "cp", "w", hooks={})
    lab.run()
    assert_stopped(lab, "cp-1", "cp-2", "cp-3")


@pytest.mark.poll_lag(0)
@both_pools
def test_unused_permit_is_revoked_and_its_before_hooks_are_named(pool):
    lab = WithHooks(pool)
    lab.stall(pool) if pool == "w" else lab.before_first_grant(lambda: lab.stall(pool))
    lab.schedule_when(lambda: lab.grants, lambda: lab.after(5, lab.cli, AFTER_MACHINE))
    run = lab.run()
    assert_stopped(lab)
    assert "prepare" in run.sentence
    assert "prepare" in lab.cli("explain").text


def test_running_before_hook_ends_and_its_machine_stays():
    lab = WithHooks("w")
    lab.seconds_of[BEFORE] = 100
    lab.during(BEFORE, lab.cli, AFTER_MACHINE)
    lab.run()
    assert_stopped(lab)
    assert lab.called(BEFORE)[0].ended <= lab.called(END)[0].started


@pytest.mark.parametrize("settings", [APPROVAL, {"windows": CLOSED_WINDOW}], ids=["approval", "window"])
def test_waiting_run_ends(settings):
    lab = WithHooks("cp", "w", hooks={})
    lab.schedule_when(lambda: lab.runs and lab.last.suspension, lambda: lab.after(100, lab.cli, AFTER_MACHINE))
    lab.run(**settings)
    assert_stopped(lab, *(["cp-1", "cp-2", "cp-3"] if settings is APPROVAL else []))


@both_pools
def test_revert_in_the_middle_takes_no_machine(pool):
    lab = stopping_at(f"{pool}-1", pool)
    lab.during(AFTER, lab.revert, pool)
    assert lab.run().exit == 3
    assert lab.removed == [f"{pool}-1"]
    assert [call.ok for call in lab.called(AFTER)] == [True]


def test_machine_that_breaks_during_the_soak_is_not_replaced():
    lab = stopping_at("w-1", "w")
    lab.following(AFTER, lab.after, 60, faults.not_ready, lab, "w-3")
    lab.run(**canary(soak="5m"))
    assert_stopped(lab, "w-1")


@pytest.mark.parametrize("failure", ["hook", "boot", "second machine"])
def test_failure_in_the_middle_is_not_called_a_stop(failure):
    lab = stopping_at("w-1", "w")
    if failure == "hook":
        lab.fail(AFTER)
    else:
        lab.plan("w-4", ready=NEVER)
    if failure == "second machine":
        lab.on_removal("w-1", lab.after, 20, faults.not_ready, lab, "w-3")
    run = lab.run()
    assert (run.exit in (3, 4), run.report.is_stop, lab.removed) == (True, False, ["w-1"])
    assert "was stopped" not in json.loads(lab.cli("explain -o json").stdout)["headline"]
    if failure != "hook":  # it would have to acknowledge the failure
        assert (lab.cli(AFTER_MACHINE).exit, len(lab.asked_to_stop)) == (3, 1)


def test_resubmitted_copy_continues_the_rollout():
    lab = stopping_at("w-1", "w", hooks={})
    stopped, copy = lab.run(), lab.start()
    copy.publish()
    lab.find("Workflow", copy.name).annotations = {STOP_AFTER_MACHINE: stopped.name}
    copy.execute().succeeded()


@pytest.mark.parametrize("has_ended", [True, False])
def test_after_a_stop_one_new_run_finishes_the_hooks(has_ended):
    lab = in_the_first_machine()
    lab.cli("stop")
    if has_ended:
        lab.stop_run()
    for _ in range(2):
        lab.advance(1)
        assert lab.cli(AFTER_MACHINE).exit == 0
    assert len(lab.asked_to_stop) == 1
    lab.stop_run()
    lab.run_created()
    assert_stopped(lab, "w-1")
    assert [call.ok for call in lab.called(AFTER)] == [True]
    assert (lab.cli(AFTER_MACHINE).exit, len(lab.asked_to_stop)) == (0, 1)


@pytest.mark.poll_lag(0)
def test_after_a_stop_the_freed_host_is_rebooted():
    lab = in_the_first_machine(WithoutBmc)
    assert lab.host("w-1").uuid in lab.cli("stop").text
    lab.stop_run()
    lab.advance(3600)
    assert lab.reboot_requests == {}
    for verb in ("status", "explain"):
        text = lab.cli(verb).text
        assert ("installing" in text, "needs a reboot" in text, "--after-machine" in text) == (False, True, True)
        assert "add one" not in text
    assert '"phase": "installing"' in lab.cli("status -o json").text
    lab.cli(AFTER_MACHINE)
    lab.run_created()
    assert_stopped(lab, "w-1")
    assert lab.reboot_requests == {"w-1": 1}


def test_host_is_rebooted_if_the_stop_came_before_the_run_saw_its_machine_leave():
    lab = WithoutBmc("cp")
    lab.run(until=lambda: lab.grants)
    while not lab.removed:
        lab.advance(0.5)
    lab.cli("stop")
    lab.stop_run()
    assert "departedAt" not in permit_edits.status(lab)["replacements"]["cp-1"]
    lab.advance(3600)
    lab.cli(AFTER_MACHINE)
    lab.run_created()
    assert lab.reboot_requests == {"cp-1": 1}
    assert_stopped(lab, "cp-1")


def with_submission(record: RequestRecord, **changes) -> RequestRecord:
    return replace(record, request=replace(record.request, submission=replace(record.request.submission, **changes)))


def test_new_run_has_the_recorded_limits_and_the_widest_scope():
    lab = in_the_first_machine(scope="workers")
    lab.stop_run()
    update_request_record(
        lab, lab.last.parameters, lambda record: with_submission(record, arguments={"workersTimeout": "9m"})
    )
    lab.cli(AFTER_MACHINE)
    parameters = lab.run_created().parameters
    assert (parameters.workers_timeout.seconds, parameters.scope) == (540, "all")


def test_it_is_refused_without_the_gate():
    lab = in_the_first_machine()
    lab.admission.has_binding = False
    assert (lab.cli(AFTER_MACHINE).exit, lab.asked_to_stop) == (3, [])


@pytest.mark.poll_lag(0)
def test_run_that_has_not_begun_is_stopped_at_once():
    lab = WithHooks("w")
    lab.add_run("new")
    assert (lab.cli(AFTER_MACHINE).exit, lab.shutdown_of("new"), lab.asked_to_stop) == (0, "Terminate", [])


def test_suspend_in_argo_is_lifted_so_that_the_hooks_can_start():
    lab = in_the_first_machine()
    lab.set_suspend(True)
    lab.cli(AFTER_MACHINE)
    assert [workflow.body["spec"] for workflow in lab.asked_to_stop] == [{}]


@pytest.mark.parametrize("has_stopped", [True, False])
def test_outdated_successor_still_gets_its_hooks(has_stopped):
    lab = in_the_first_machine() if has_stopped else stopping_at("w-1", "w")
    if has_stopped:
        lab.stop_run()
        lab.cli(AFTER_MACHINE)
    lab.schedule_when(lambda: lab.find("Machine", "w-4"), lambda: lab.revert("w"))
    lab.run_created() if has_stopped else lab.run()
    assert ([call.ok for call in lab.called(AFTER)], lab.removed) == ([True], ["w-1"])


@pytest.mark.poll_lag(0)
def test_host_of_an_outdated_successor_is_still_rebooted():
    lab = in_the_first_machine(WithoutBmc)
    lab.stop_run()
    lab.advance(3600)
    lab.revert("w")
    lab.advance(30)
    lab.cli(AFTER_MACHINE)
    lab.run_created()
    assert (lab.reboot_requests, lab.removed) == ({"w-1": 1}, ["w-1"])


def test_hooks_of_a_successor_that_never_boots_do_not_block_its_revert():
    lab = stopping_at("w-1", "w")
    lab.plan("w-4", ready=NEVER)
    lab.schedule_when(lambda: lab.find("Machine", "w-4"), lambda: lab.revert("w"))
    lab.run(stuckAfter="4m").refused("stopped")
    assert lab.called(AFTER) == []


@pytest.mark.poll_lag(0)
@pytest.mark.parametrize("is_active", [True, False])
@pytest.mark.parametrize("contract", [pytest.param("1", marks=pytest.mark.deep), "2", CONTRACT])
def test_only_a_template_of_this_version_is_trusted_to_take_no_other_machine(is_active, contract):
    lab = in_the_first_machine()
    if not is_active:
        lab.stop_run()
    step = {"name": "workers", "inputs": {"parameters": [{"name": "contract", "value": contract}]}}
    client, record = lab.client, lab.request_record
    get = client.get

    def get_with_contract(kind, *rest):
        item = get(kind, *rest)
        if kind.name == "Workflow" and is_active:
            item["status"] = item["status"] | {"storedWorkflowTemplateSpec": {"templates": [step]}}
        if kind.name == "WorkflowTemplate" and not is_active:
            item["spec"]["templates"].append(step)
        return item

    client.get = get_with_contract
    output = lab.cli(AFTER_MACHINE, client)
    if contract == CONTRACT:
        assert (output.exit, len(lab.asked_to_stop)) == (0, 1)
    else:
        assert (output.exit, lab.asked_to_stop, lab.request_record) == (3, [], record)
        assert "another version" in output.text
