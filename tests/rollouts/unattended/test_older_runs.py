"""A run that was created before a stop ends none and takes no machine, and neither does one that Argo retries."""

from datetime import timedelta

import pytest

from guards.core.stops.beginning import with_stop
from guards.kube.access import WORKFLOW
from guards.kube.errors import Forbidden
from guards.kube.lease.requests import read_request_record, update_request_record
from guards.shared.naming import SEQUENCE_STARTED_AT
from guards.simulator import faults
from tests.rollouts.replicated.terminal import Terminal
from tests.rollouts.unattended.installation import PASS, Installation
from tests.rollouts.unattended.recipes import settle, start, type_in
from tests.support.rollouts.lab import HOUR, canary
from tests.support.simulator.extra_faults import recover

pytestmark = pytest.mark.thorough

STOPS = {
    "stop": lambda site, run: site.stop(),
    "stop --after-machine": lambda site, run: site.stop("--after-machine"),
    "Stop": lambda site, run: run.stop(),
    "Terminate": lambda site, run: run.terminate(),
    "Delete": lambda site, run: run.delete(),
    "Terminate with a dead pod": lambda site, run: (run.hang(), run.terminate()),
    "Delete with a dead pod": lambda site, run: (run.hang(), run.delete()),
}


def in_the_first_worker(install, **settings):
    site = install("all", workers={"w": 3}, **settings)
    return site, start(site, "w")


def assert_stopped(site):
    site.live(2 * PASS)
    site.push("cp", "w")
    site.live(2 * PASS)
    assert (site.removed, site.unfinished) == (["w-1"], [])


def advised_submit(run) -> str:
    return next(command for cause in run.report.causes for remedy in cause.remedies for command in remedy.commands)


@pytest.mark.parametrize("how", STOPS)
def test_a_queued_submit_ends_no_stop(install, how):
    site, run = in_the_first_worker(install)
    site.submit()
    site.live(10)
    STOPS[how](site, run)
    assert_stopped(site)


@pytest.mark.parametrize("how", ["Stop", pytest.param("Terminate", marks=pytest.mark.deep), "Delete"])
def test_a_submit_in_the_second_of_the_stop_is_refused_and_its_advice_continues(install, how):
    site, run = in_the_first_worker(install)
    queued = site.submit()
    STOPS[how](site, run)
    site.live(2 * PASS)
    queued.refused("stopped")
    assert site.removed == ["w-1"]
    type_in(site, advised_submit(queued))
    settle(site).succeeded()


@pytest.mark.parametrize(
    "how",
    [
        pytest.param("stop", marks=pytest.mark.deep),
        "stop --after-machine",
        "Stop",
        pytest.param("Terminate", marks=pytest.mark.deep),
        "Delete",
        "Terminate with a dead pod",
        "Delete with a dead pod",
    ],
)
def test_a_submit_after_the_stop_ends_it_even_if_it_must_queue(install, how):
    site, run = in_the_first_worker(install)
    STOPS[how](site, run)
    later = site.submit()
    settle(site)
    later.succeeded()


@pytest.mark.parametrize("strategy", ["Stop", "Terminate"])
def test_a_stop_dates_from_the_button_and_not_from_the_end_of_the_run(install, strategy):
    site, run = in_the_first_worker(install)
    run.hang()
    run.shut_down(strategy)
    later = site.submit()
    site.live(60)
    STOPS[strategy](site, run)
    settle(site)
    later.succeeded()


@pytest.mark.parametrize("queued", ["submit", "commit"])
def test_terminate_before_the_first_pod_starts_holds_the_queued_run(install, queued):
    site = install()
    site.can_pull = False
    site.push("cp")
    site.live(60)
    site.submit() if queued == "submit" else site.push("cp")
    site.live(60)
    site.can_pull = True
    site.active.terminate()
    site.live(HOUR)
    site.runs[-1].refused("stopped")
    assert not site.removed
    type_in(site, advised_submit(site.runs[-1]))
    settle(site).succeeded()


def test_terminate_of_a_queued_run_does_not_hold_the_next_in_the_queue(install):
    site, _ = in_the_first_worker(install)
    removed, last = site.submit(), site.submit()
    site.live(10)
    removed.terminate()
    settle(site)
    last.succeeded()


def test_a_second_stop_overtakes_the_submit_that_followed_the_first(install):
    site, run = in_the_first_worker(install)
    site.stop("--after-machine")
    site.submit()
    run.stop()
    assert_stopped(site)


@pytest.mark.parametrize("arguments", [{"repair": "true"}, {"repairMachines": "w-2"}])
def test_a_queued_repair_takes_no_machine_and_advises_no_ordinary_run(install, arguments):
    site, run = in_the_first_worker(install)
    queued = site.submit(**arguments)
    run.stop()
    site.live(PASS)
    queued.refused("stopped")
    assert ("--repair" if "repair" in arguments else "--replace w-2") in advised_submit(queued)


def test_a_queued_run_of_a_users_workflow_ends_no_stop(install):
    site, run = in_the_first_worker(install)
    site.submit("workflow")
    run.stop()
    assert_stopped(site)


@pytest.mark.parametrize("began_before_the_stop", [True, False])
def test_submit_all_ends_only_a_stop_from_before_it_began(install, began_before_the_stop):
    site = install()
    site.push("w")
    before = site.now()
    site.stop()
    site.live(60)
    began_at = before if began_before_the_stop else site.now()
    run = site.submit()
    run.record.annotations[SEQUENCE_STARTED_AT] = f"{began_at:%FT%TZ}"
    settle(site)
    if began_before_the_stop:
        run.refused("stopped")
        assert not site.removed
        site.resubmit(run)
    settle(site).succeeded()


class WithoutTheRightToEndRuns(Installation):
    def update(self, kind, namespace, body):
        if kind.name == WORKFLOW.name:
            raise Forbidden("workflows is forbidden")
        return super().update(kind, namespace, body)


@pytest.mark.parametrize("flags", ["", "--after-machine"])
def test_the_recorded_stop_alone_holds_the_active_run_and_the_queued_one(install, flags):
    site, run = in_the_first_worker(install, kind=WithoutTheRightToEndRuns)
    queued = site.submit()
    terminal = Terminal(site)
    terminal.client, site.client = site, "person"
    output = terminal.run(f"capi-rollout stop --cluster homelab {flags}")
    site.client = "step"
    site.referee.stopped()
    assert (output.exit, "workflows is forbidden" in output.text) == (0, True)
    assert_stopped(site)
    run.refused("stopped")
    queued.refused("stopped")


def test_the_recorded_stop_alone_ends_a_wait(install):
    site, run = in_the_first_worker(install, kind=WithoutTheRightToEndRuns, **canary(afterFirstMachine=True))
    site.live(until=lambda: run.approval)
    site.stop()
    assert_stopped(site)


def test_the_recorded_stop_alone_holds_a_run_that_is_in_preflight(install):
    site = install("all", kind=WithoutTheRightToEndRuns)
    site.push("w")
    for name in ("w-1", "w-2"):
        faults.not_ready(site, name)
    site.live(2)
    run = site.submit()
    site.live(15)
    assert [node["templateName"] for node in run.nodes.values()] == ["preflight"]
    site.stop()
    for name in ("w-1", "w-2"):
        recover(site, name)
    site.live(HOUR)
    run.refused("stopped")
    assert not site.removed


def test_a_stop_from_a_clock_that_was_ahead_refuses_only_one_run(install):
    site = install()
    site.push("w")
    site.stop()
    tomorrow = site.now() + timedelta(days=1)
    update_request_record(site, site.runs[0].parameters, lambda record: with_stop(record, tomorrow))
    site.submit()
    refused = settle(site)
    refused.refused("stopped")
    type_in(site, advised_submit(refused))
    settle(site).succeeded()


@pytest.mark.parametrize(
    ("how", "repeats_steps"),
    [
        ("stop", True),
        ("stop --after-machine", True),
        ("Stop", False),
        ("Terminate", False),
        ("Terminate with a dead pod", True),
        pytest.param("stop", False, marks=pytest.mark.deep),
        pytest.param("stop --after-machine", False, marks=pytest.mark.deep),
        pytest.param("Stop", True, marks=pytest.mark.deep),
        pytest.param("Terminate", True, marks=pytest.mark.deep),
        pytest.param("Terminate with a dead pod", False, marks=pytest.mark.deep),
    ],
)
def test_retry_ends_no_stop_but_resubmit_does(install, how, repeats_steps):
    site, run = in_the_first_worker(install)
    site.next_pass = site.seconds + HOUR
    STOPS[how](site, run)
    settle(site)
    site.retry(run, repeats_steps=repeats_steps)
    site.next_pass = site.seconds + PASS
    assert_stopped(site)
    site.resubmit(run)
    settle(site).succeeded()


@pytest.mark.parametrize("how", ["Terminate", "Delete"])
def test_the_pod_records_the_stop_before_anything_else_looks(install, how):
    site, run = in_the_first_worker(install)
    STOPS[how](site, run)
    assert read_request_record(site, run.parameters).stop.scopes


def test_an_evicted_pod_records_no_stop(install):
    site, run = in_the_first_worker(install)
    run.send_sigterm()
    assert not read_request_record(site, run.parameters).stop.scopes


@pytest.mark.parametrize("how", ["stop --after-machine", "Terminate"])
def test_retry_brings_back_no_stop_that_has_ended(install, how):
    site, run = in_the_first_worker(install)
    STOPS[how](site, run)
    site.submit()
    settle(site).succeeded()
    site.retry(run)
    settle(site)
    site.push("cp")
    settle(site).succeeded()


def test_retry_of_a_run_that_failed_preflight_takes_no_machine(install):
    site = install(None)
    site.push("w")
    site.hold()
    run = site.submit()
    settle(site)
    site.lift_hold()
    site.retry(run, repeats_steps=True)
    settle(site)
    run.refused("new-run")
    assert not site.removed
    type_in(site, advised_submit(run))
    settle(site).succeeded()


def test_retry_of_a_run_that_a_later_one_has_followed_takes_no_machine(install):
    site = install(None, workers={"w": 3})
    run = start(site, "w")
    run.lose_pod()
    settle(site)
    site.submit(acknowledge="true")
    settle(site).succeeded()
    site.push("w")
    site.retry(run, repeats_steps=True)
    settle(site)
    assert len(site.removed) == 3


def test_retry_of_an_accident_that_was_never_recorded_continues_nothing(install):
    site, run = in_the_first_worker(install)
    run.lose_pod(has_report=False)
    site.live(2)
    site.retry(run)
    site.referee.stopped()
    assert_stopped(site)
