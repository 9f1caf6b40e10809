"""The `wait` step: a run keeps monitoring the cluster while it waits for a window, a check or an approval."""

import pytest

from guards.core.verdict import Decision
from guards.kube.access import WORKFLOW
from guards.kube.argo import history, suspensions
from guards.kube.argo.nodes import iter_step_pods
from guards.kube.argo.step_results import read_steps
from guards.kube.argo.suspensions import read_given_approvals
from guards.shared.naming import triggered_workflow_name
from guards.simulator import faults
from tests.support.rollouts.harness import LEASE
from tests.support.rollouts.lab import APPROVAL, CLOSED_WINDOW, DAY, HOUR, REPAIR, Lab, canary
from tests.support.rollouts.watched import WatchedRun
from tests.support.simulator import permit_edits

WINDOW = {"windows": CLOSED_WINDOW}
SOON = {"windows": "mon 00:20 6h"}
both_waits = pytest.mark.parametrize("wait", [WINDOW, APPROVAL], ids=["window", "approval"])


class Watched(Lab):
    def start(self, **parameters) -> WatchedRun:
        return super().start(kind=WatchedRun, **parameters)

    @property
    def last(self) -> WatchedRun:
        return self.runs[-1]

    @property
    def workflow(self) -> dict:
        return self.get(WORKFLOW, "argo", self.last.name)

    def trigger(self, phase: str = "Pending") -> None:
        name = triggered_workflow_name("cp", self.control_plane.uid, self.control_plane.generation)
        self.put_workflow(name, name, phase)

    def resume(self) -> None:
        """Simulate `argo resume`, which lifts the Suspend and completes the Suspend node in one write."""
        self.workflow_spec = {}
        self.last.approve()

    def pages(self, words: str) -> list:
        return [each for each in self.messages if each.urgent and words in each.text]


def ends(run: WatchedRun) -> list[Decision | None]:
    return [result.decision for _, result in run.waits]


def test_rollout_starts_when_the_window_opens():
    lab = Watched("cp", "w")
    run = lab.run(**SOON)
    run.succeeded()
    assert ends(run) == [Decision.ROLL]
    assert 1200 <= lab.grants[0].at < 1220
    assert (run.report.exit, run.report.decision, run.report.sentence.count("up to date")) == (0, None, 2)


@pytest.mark.parametrize("queue", [False, True])
def test_rollout_starts_within_15_seconds_of_the_approval(queue):
    lab = Watched("w")
    lab.at(301, lambda: lab.last.approve())
    run = lab.run(queue=queue, **APPROVAL)
    run.succeeded()
    assert ends(run) == [Decision.ROLL]
    assert 301 <= run.waits[0][0] <= 317
    assert [step.name for step in read_steps(lab.workflow)] == ["control-plane", "preflight", "workers"]
    assert [step for step, _ in iter_step_pods(lab.workflow)][-4:] == ["workers", "wait", "preflight", "workers"]
    assert any(line.startswith("--- wait, attempt 1") for line in history.format_attempt_logs(lab.workflow, run.name))
    assert run.report.sentence.startswith("control-plane: all 3 machines")


def test_approval_is_noticed_as_fast_if_the_workflow_is_changed_in_place(monkeypatch):
    # `simulate` edits the nodes of a Workflow that the step has already read.
    lab = Watched("w")
    get = lab.get
    workflow = {}

    def get_same_workflow(kind, *arguments):
        if kind != WORKFLOW:
            return get(kind, *arguments)
        workflow.update(get(kind, *arguments))
        return workflow

    def approve():
        lab.last.approve()
        workflow.update(get(WORKFLOW, "argo", lab.last.name))

    monkeypatch.setattr(lab, "get", get_same_workflow)
    lab.at(316, approve)
    run = lab.run(**APPROVAL)
    run.succeeded()
    assert 316 <= run.waits[0][0] <= 332


def test_run_approved_while_window_is_closed_suspends_again_for_the_window():
    lab = Watched("w")
    lab.at(300, lambda: lab.last.approve())
    run = lab.run(900, **APPROVAL, **WINDOW)
    assert ([each.rule for each in run.suspensions], lab.grants) == (["approval", "window"], [])


@both_waits
def test_urgent_notification_is_sent_when_a_failing_check_blocks_repair_of_a_broken_worker(wait):
    lab = Watched("w")
    lab.check(lambda: lab.seconds < 300)
    lab.at(300, lambda: faults.not_ready(lab, "w-2"))
    run = lab.run(300 + REPAIR + 60, **wait)
    assert (run.waits, lab.grants, len(lab.pages("it is broken"))) == ([], [], 1)


@pytest.mark.poll_lag(10)
@both_waits
def test_budget_violation_during_wait_is_reported_once_without_failing_run(wait):
    lab = Watched("w")
    lab.at(300, lambda: [faults.not_ready(lab, name) for name in ("w-1", "w-2")])
    run = lab.run(1200, repairAfter="1h", **wait)
    assert (run.exit, run.waits, lab.grants, len(lab.pages("[G2]"))) == (None, [], [], 1)


@pytest.mark.poll_lag(10)
@pytest.mark.thorough
def test_alert_is_raised_if_a_down_machine_still_blocks_the_rollout_after_the_maintenance_window_opens():
    lab = Watched("w")
    lab.at(300, lambda: faults.not_ready(lab, "cp-2"))
    run = lab.run(HOUR + 400, **SOON)
    assert run.exit is None
    assert run.waits == []
    assert lab.alerting is True
    assert len(lab.pages("Held since")) == 1


@both_waits
@pytest.mark.parametrize("pools", [["cp"], ["w", "cp"]])
def test_waiting_run_is_superseded_by_newly_triggered_run(wait, pools):
    lab = Watched("w")
    for index, pool in enumerate(pools):
        lab.at(300 + 10 * index, lambda pool=pool: lab.commit(pool))
    lab.at(315, lab.trigger)
    run = lab.run(**wait)
    assert run.report.exit == 0
    assert run.report.decision == Decision.SUPERSEDED
    assert run.waits[0][0] < 345
    assert (lab.grants, read_given_approvals(lab.workflow)) == ([], frozenset())
    assert [each.event for each in lab.messages if each.event in ("finished", "failed")] == []


def test_waiting_run_is_not_superseded_by_a_newer_run_that_has_already_failed():
    lab = Watched("cp")
    lab.at(300, lambda: (lab.commit("cp"), lab.trigger("Failed")))
    assert lab.run(900, **WINDOW).waits == []


def test_waiting_run_asks_for_approval_again_after_a_new_commit_changes_the_control_plane():
    lab = Watched("w")
    lab.at(300, lambda: lab.commit("cp"))
    run = lab.run(1500, **APPROVAL)
    assert 330 <= run.waits[0][0] < 345
    assert sorted(lab.permitted) == ["cp-1", "cp-2", "cp-3"]
    assert len({each.key for each in run.suspensions}) == len(run.suspensions) == 2


def assert_only_the_control_plane_rolled(lab: Watched) -> None:
    lab.last.refused("new-run")
    assert sorted(lab.removed) == sorted(lab.permitted) == ["cp-1", "cp-2", "cp-3"]
    assert len(lab.pages("submit")) == 1


@pytest.mark.poll_lag(10)
@pytest.mark.parametrize(
    ("changed", "queue"),
    [
        (["cp"], False),
        (["cp", "w"], True),
        pytest.param(["cp"], True, marks=pytest.mark.deep),
        pytest.param(["cp", "w"], False, marks=pytest.mark.deep),
    ],
)
def test_worker_commit_lets_a_waiting_control_plane_roll(changed, queue):
    lab = Watched(*changed)
    lab.at(300, lambda: lab.commit("w"))
    lab.at(600, lab.kill_pod)
    lab.run(queue=queue, **SOON)
    assert_only_the_control_plane_rolled(lab)
    assert lab.grants[0].at >= 1200


def test_worker_commit_spares_a_control_plane_that_waits_in_the_workers_step():
    lab = Watched("w")
    lab.at(300, lambda: lab.commit("cp"))
    lab.at(600, lambda: lab.commit("w"))
    lab.run(**SOON)
    assert_only_the_control_plane_rolled(lab)


def test_worker_commit_spares_a_control_plane_that_waits_for_approval():
    lab = Watched("cp")
    lab.at(600, lambda: lab.commit("w"))
    lab.at(900, lambda: lab.last.approve())
    lab.run(**canary(afterFirstMachine=True))
    assert_only_the_control_plane_rolled(lab)


def test_worker_commit_does_not_fail_a_waiting_run_of_the_control_plane_alone():
    lab = Watched("cp")
    lab.at(300, lambda: lab.commit("w"))
    assert lab.run(scope="control-plane", **SOON).report.exit == 0
    assert sorted(lab.removed) == ["cp-1", "cp-2", "cp-3"]


def test_worker_commit_that_is_reverted_before_the_window_has_no_effect():
    lab = Watched("cp")
    lab.at(300, lambda: lab.commit("w"))
    lab.at(600, lambda: lab.revert("w"))
    lab.run(**SOON).succeeded()
    assert sorted(lab.removed) == ["cp-1", "cp-2", "cp-3"]


@both_waits
def test_worker_commit_ends_a_run_that_waits_only_for_the_workers(wait):
    lab = Watched("w")
    lab.at(300, lambda: lab.commit("w"))
    run = lab.run(**wait)
    run.refused("new-run")
    assert run.waits[0][0] < 345
    assert run.report.exit == 3
    assert len(lab.pages("submit")) == 1
    assert lab.run(100, **wait).suspension


@both_waits
def test_scaling_up_a_pool_does_not_end_the_wait_for_a_window_or_an_approval(wait):
    lab = Watched("w")
    lab.at(300, lambda: lab.scale("w", 4))
    run = lab.run(900, **wait)
    assert (run.waits, lab.pages("")) == ([], [])


@both_waits
def test_run_succeeds_with_nothing_to_roll_out_if_the_commit_is_reverted_while_it_waits(wait):
    lab = Watched("w")
    lab.at(300, lambda: lab.revert("w"))
    run = lab.run(scope="workers", **wait)
    assert (ends(run), run.report.exit, run.report.decision) == ([Decision.ROLL], 0, Decision.CONVERGED)


def test_run_reports_its_control_plane_rollout_as_a_success_if_the_pending_worker_change_is_reverted():
    lab = Watched("cp", "w")
    lab.at(900, lambda: lab.revert("w"))
    report = lab.run(**APPROVAL).report
    assert (report.exit, report.decision) == (0, None)
    assert report.sentence.startswith("control-plane: all 3 machines")
    assert "converged" in report.sentence


@pytest.mark.parametrize(("names", "can"), [("wait waiting", True), ("wait", False)])
def test_run_can_suspend_itself_only_if_its_workflow_has_an_argo_template_for_waiting(names, can):
    stored = {"templates": [{"name": name} for name in ("workers", *names.split())]}
    assert suspensions.can_suspend({"status": {"storedWorkflowTemplateSpec": stored}}) is can


@both_waits
def test_setting_the_hold_annotation_fails_a_run_that_is_in_its_wait_step(wait):
    lab = Watched("w")
    lab.at(300, lab.hold)
    run = lab.run(**wait)
    run.refused("hold")
    assert (run.report.exit, read_given_approvals(lab.workflow)) == (3, frozenset())


def test_deleting_the_cluster_while_a_run_awaits_approval_fails_the_run_without_approving_it():
    lab = Watched("w")
    lab.at(300, lambda: lab.remove(lab.cluster))
    run = lab.run(**APPROVAL)
    assert run.exit
    assert read_given_approvals(lab.workflow) == frozenset()


def test_waiting_run_fails_when_the_argo_suspend_node_for_approval_fails():
    lab = Watched("w")
    lab.at(300, lambda: (lab.last.approval.update(phase="Failed"), lab.last.publish()))
    lab.run(**APPROVAL).refused("approval")


@both_waits
def test_stopping_a_waiting_run_gives_a_status_message_that_says_it_was_stopped_while_suspended(wait):
    lab = Watched("w")
    run = lab.run(300, **wait)
    active = suspensions.find_active_suspension(lab.workflow)
    assert active.needs_approval == (wait is APPROVAL)
    lab.workflow_spec = {"shutdown": "Stop"}
    run.fail_pod()
    result = run.step("report")
    assert result.exit == 75
    assert "stopped while it was suspended" in result.sentence


@pytest.mark.parametrize("wait", [SOON, APPROVAL], ids=["window", "approval"])
def test_waiting_for_a_window_or_approval_survives_a_pod_kill_and_does_not_use_up_the_run_deadline(wait):
    lab = Watched("w")
    lab.at(300, lab.kill_pod)
    lab.at(1200, lambda: lab.last.approval and lab.last.approve())
    run = lab.run(deadline="10m", **wait)
    run.succeeded()
    assert ends(run) == [Decision.ROLL]
    assert lab.grants[0].at >= 1200
    assert sum(each.event == "held" for each in lab.messages) == 1


def test_resuming_a_manually_suspended_run_is_not_an_approval_even_if_its_pod_was_restarted():
    lab = Watched("w")
    lab.at(300, lambda: lab.set_suspend(True))
    lab.at(330, lab.kill_pod)
    lab.schedule_when(
        lambda: any(node["phase"] == "Failed" for node in lab.runs and lab.last.nodes.values()), lab.resume
    )
    run = lab.run(600, **APPROVAL)
    assert (lab.grants, [each.rule for each in run.suspensions]) == ([], ["approval", "approval"])


def test_argo_resume_still_counts_as_approval_after_an_earlier_manual_suspension_has_ended():
    lab = Watched("w")
    lab.at(300, lambda: lab.set_suspend(True))
    lab.at(400, lambda: lab.set_suspend(False))
    lab.at(500, lab.resume)
    lab.run(**APPROVAL).succeeded()


@pytest.mark.parametrize("wait", [WINDOW, pytest.param(APPROVAL, marks=pytest.mark.deep)], ids=["window", "approval"])
def test_new_run_takes_over_the_lease_of_a_run_that_failed_while_waiting(wait):
    lab = Watched("w")
    lab.run(100, **wait).publish("Failed")
    run = lab.run(600, scope="workers", **wait)
    assert (run.waits, lab.find("Lease", LEASE).body["spec"]["holderIdentity"]) == ([], "argo/run-2/run-2")


@both_waits
def test_waiting_run_fails_if_its_lease_is_deleted(wait):
    lab = Watched("w")
    lab.at(300, lambda: lab.remove(lab.find("Lease", LEASE)))
    lab.run(**wait).refused("fence")


@pytest.mark.parametrize(
    ("dies_at", "wait"),
    [
        pytest.param(None, WINDOW, id="before the run-window"),
        pytest.param(300, APPROVAL, id="during the wait-approval"),
        pytest.param(None, APPROVAL, id="before the run-approval", marks=pytest.mark.deep),
        pytest.param(300, WINDOW, id="during the wait-window", marks=pytest.mark.deep),
    ],
)
def test_dead_worker_waits_like_any_other_and_one_page_offers_its_repair(wait, dies_at):
    lab = Watched("w")
    if dies_at:
        lab.at(dies_at, lambda: faults.not_ready(lab, "w-2"))
    else:
        lab.break_node("w-2")
    run = lab.run(1500, **wait)
    assert (lab.permitted, run.exit) == ([], None)
    (page,) = lab.pages("")
    assert "w-2" in page.text
    assert page.text.index("capi-rollout stop") < page.text.index("--repair")


def test_dead_worker_pages_once_while_the_workflow_is_suspended_in_argo():
    lab = Watched("w")
    lab.break_node("w-2")
    lab.workflow_spec = {"suspend": True}
    lab.run(600)
    assert (lab.permitted, len(lab.pages("--repair"))) == ([], 1)


@pytest.mark.poll_lag(10)
@both_waits
def test_dead_worker_is_replaced_first_once_the_wait_is_over(wait):
    lab = Watched("w")
    lab.at(300, lambda: faults.not_ready(lab, "w-2"))
    lab.at(1200, lambda: lab.last.approval and lab.last.approve())
    lab.run(**SOON if wait is WINDOW else wait).succeeded()
    assert (lab.permitted[0], lab.grants[0].at >= 1200) == ("w-2", True)


def test_run_does_not_resume_in_a_maintenance_window_while_two_control_plane_machines_are_down():
    lab = Watched("w")
    lab.at(1190, lambda: [faults.not_ready(lab, name) for name in ("cp-1", "cp-2")])
    run = lab.run(1290, **SOON)
    assert (run.waits, lab.grants) == ([], [])


@pytest.mark.parametrize("another_run", [False, True])
def test_retrying_a_failed_run_in_argo_does_not_approve_its_unanswered_approval_request(another_run):
    lab = Watched("w")
    lab.at(300, lambda: lab.commit("w"))
    run = lab.run(**APPROVAL)
    if another_run:
        lab.at(lab.seconds + 100, lambda: lab.revert("w"))
        lab.run(**APPROVAL)
    run.nodes = {key: node for key, node in run.nodes.items() if node["phase"] != "Failed"}
    run.path = next(node["name"] for node in run.nodes.values() if node["templateName"] == "waiting") + "[0].watch"
    run.step("wait")
    run.publish()
    assert read_given_approvals(lab.get(WORKFLOW, "argo", run.name)) == frozenset()


@pytest.mark.poll_lag(10)
@pytest.mark.thorough
def test_run_keeps_evaluating_a_failing_health_check_after_it_lets_other_clusters_roll_out_first():
    lab = Watched("w")
    lab.check(lambda: lab.seconds > 2 * HOUR)
    run = lab.run(3 * HOUR, queue=True)
    run.succeeded()
    assert ends(run) == [Decision.ROLL]
    assert lab.grants[0].at < 2 * HOUR + 120


@pytest.mark.deep
@pytest.mark.thorough
def test_approval_reminder_is_sent_within_an_hour_and_then_daily():
    lab = Watched("w")
    lab.suspended_for = 2 * DAY
    lab.at(HOUR, lambda: first.append(len(lab.pages("approval"))))
    first: list[int] = []
    lab.run(DAY + HOUR, **APPROVAL)
    assert first == [1]
    assert len(lab.pages("approval")) == 2
    assert lab.alerting is True


@both_waits
def test_waiting_run_renews_its_lease_and_otherwise_makes_at_most_12_requests_a_minute(wait):
    lab, counts, renewals = Watched("w"), [], []

    def count(body, send):
        renewals.append(body["metadata"]["name"])
        return send()

    lab.around_write = count
    for seconds in (300, 1500):
        lab.at(seconds, lambda: counts.append((lab.request_count, renewals.count(LEASE))))
    lab.run(1510, **wait)
    requests, renewed = ((after - before) / 20 for before, after in zip(*counts, strict=True))
    print(f"per minute: {requests - renewed} requests, {renewed} renewals")
    assert requests - renewed <= 12
    assert renewed <= 4.1
    assert lab.find("Lease", LEASE).body["spec"]["renewTime"][:16] == f"{lab.now():%FT%R}"
    assert "is held" in permit_edits.status(lab)["message"]
