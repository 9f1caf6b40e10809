"""Tests of the Gatekeeper, which writes permits.

It revokes at once, but grants only with freshly listed objects, a working admission policy, the Lease and a running
Workflow.
"""

from dataclasses import replace
from datetime import timedelta

import pytest

from guards.core.history import PermitChanged, ReplacementChanged
from guards.core.observations import WorkflowState
from guards.core.outcomes import ProbeResults
from guards.core.rounds import RoundsStatus
from guards.core.verdict import Finding, Verdict, Wait
from guards.exits import Exit
from guards.kube.errors import Conflict, Forbidden, Unreachable
from guards.kube.permits import MAX_MESSAGE_CHARS
from guards.runner.gatekeeper import Gatekeeper, gate_inactive_reason
from guards.runner.session import LeaseSession
from guards.shared.admission import GATES_DELETE_MARKER
from guards.shared.messages.remedies import safe_remedy
from guards.shared.preconditions import Probe
from tests.guards.runner.api_server import NAME, ApiServer
from tests.support.core.builders import NOON, WORKERS, after
from tests.support.gate.polls import OLD, cases, permit, record, sets
from tests.support.hooks.polls import BEFORE, in_round, ran

WRITE = "update RolloutPermit"
WAIT = Verdict(None, "waiting.", (Finding("note", "an earlier finding"),), max_poll_interval=timedelta(minutes=1))
RELIST = replace(WAIT, needs_relist=True, max_poll_interval=timedelta(0))
CP1, W2 = permit("cp-1"), permit("w-old", 2)
HOLD = {"rollout_annotations": {"capi-rollout/hold": "maintenance"}}
HELD_SINCE = {"held_since": NOON}
UNSAVED = {"last_copy_names": frozenset({"w-9"})}
"""A run's memory of a possible last copy, which the Lease does not have yet."""
DEPARTING = {"w": "old+deleting old old", "w_pool": sets(2, 1, generation=2)}


class Step(ApiServer):
    """A test harness that runs a Gatekeeper in the `workers` step against a fake API server, and collects the events
    that it logs.
    """

    def __init__(self, *, acquire=True, **state):
        super().__init__(**state)
        self.events = []
        session = LeaseSession(self, self, self, self.parameters, WORKERS)
        if acquire:
            session.reacquire()
        self.keeper = Gatekeeper(self, self, self, session)

    def log_line(self, now, text, event=None):
        assert (now, text) == (event.at, event.finding)
        self.events.append(event)

    def after_poll(self, **changes):
        self.requests.clear()
        return self.keeper.write_permits(self.poll(**changes), WAIT)

    def finish(self, exit=Exit.DONE, suspension=None, **changes):
        return self.keeper.finish(self.poll(**changes), Verdict(exit, "Result X.", suspending_wait=suspension))

    def keep_closed(self, **changes):
        self.requests.clear()
        self.keeper.keep_gate_closed(self.poll(**changes))

    @property
    def unrevoked(self):
        return [each for each in self.gate.permits if each.revoked_at is None]


def assert_withheld(verdict, text, seconds=2, rule="gate"):
    *earlier, finding = verdict.findings
    assert verdict.exit is None
    assert verdict.needs_relist is False
    assert tuple(earlier) == WAIT.findings
    assert finding.rule == rule
    assert finding.text.startswith("no permit is granted: ")
    assert text in finding.text_with_remedies
    assert verdict.max_poll_interval == timedelta(seconds=seconds)


def test_run_verifies_that_the_admission_policy_is_active_before_it_writes_a_permit():
    step = Step(cp=OLD)
    assert step.after_poll() == WAIT
    assert step.requests[:4] == ["probe", "get Workflow", "get Lease", WRITE]
    gate = step.gate
    assert (gate.permits, gate.permits[0].granted_at, gate.last_writer_workflow) == ((CP1,), NOON, "argo/run")
    assert "cp-1 goes next" in gate.message
    assert [each.name for each in gate.records.replacements] == ["cp-1"]
    assert step.events == [PermitChanged(NOON, True, "Machine", "cp-1")]


def test_poll_that_changes_no_permit_writes_nothing_to_the_api():
    step = Step(cp=OLD)
    step.after_poll()
    assert (step.after_poll(whole=False), step.requests) == (WAIT, [])
    assert (step.after_poll(), step.requests, len(step.events)) == (WAIT, ["probe"], 1)


@pytest.mark.parametrize(("age", "verdict", "permits"), [(0, WAIT, [CP1]), (1, RELIST, [])])
def test_permit_is_granted_only_if_preconditions_were_evaluated_in_the_current_poll(age, verdict, permits):
    step = Step(cp=OLD, preconditions="references")
    poll = step.poll()
    passed = ProbeResults(poll.now - timedelta(seconds=age), {Probe.REFERENCES: ()})
    poll = replace(poll, snapshot=replace(poll.snapshot, probe_results=passed))
    assert (step.keeper.write_permits(poll, WAIT), step.unrevoked) == (verdict, permits)


def test_permit_is_granted_only_after_all_objects_are_listed_again():
    step = Step(cp=OLD)
    assert (step.after_poll(whole=False), step.unrevoked) == (RELIST, [])


def test_run_records_the_new_machine_set_first_and_grants_a_worker_permit_only_at_the_next_poll():
    step = Step(w=OLD)
    assert (step.after_poll(), step.unrevoked, step.gate.current_set_names) == (RELIST, [], {"w": "w-new"})
    assert (step.after_poll(), step.unrevoked, step.gate.current_set_names) == (WAIT, [W2], {"w": "w-new"})
    assert step.events == [PermitChanged(NOON, True, "MachineSet", "w-old", 2)]


def test_using_a_worker_permit_records_an_event_that_the_machines_replacement_has_started():
    step = Step(w=OLD, permits=[W2])
    step.edit_gate(current_set_names={"w": "w-new"})
    assert (step.after_poll(**DEPARTING), step.gate.current_set_names) == (WAIT, {})
    assert step.events == [ReplacementChanged(NOON, True, "w-1", "workers/w", "permit")]


@pytest.mark.thorough
def test_argo_stop_does_not_make_a_running_step_drop_its_existing_permits():
    step = Step(permits=[permit("cp-0")])
    step.put("Workflow", "run", spec={"shutdown": "Stop"})
    assert (step.after_poll(), step.gate.permits, step.gate.last_writer_workflow) == (
        WAIT,
        (permit("cp-0"),),
        "argo/run",
    )


def test_machine_updated_in_place_can_be_granted_a_second_permit():
    step = Step(cp="old+updated old old", permits=[CP1])
    step.seconds = 300
    step.after_poll()
    assert [each.granted_at for each in step.unrevoked] == [after(300)]
    assert step.events[-1] == PermitChanged(after(300), True, "Machine", "cp-1")


@pytest.mark.parametrize("change", [{"cluster": HOLD}, {"cp": "old old+marked old"}])
def test_revoking_a_permit_needs_neither_freshly_listed_objects_nor_the_admission_policy(change):
    step = Step(cp=OLD, permits=[CP1])
    step.policy = None
    step.put("Lease", NAME)
    poll = step.poll(whole=False, **change)
    step.seconds = 60
    assert (step.keeper.write_permits(poll, WAIT), step.unrevoked) == (WAIT, [])
    assert step.events == [PermitChanged(NOON, False, "Machine", "cp-1")]


@pytest.mark.parametrize(("run", "left"), [("argo/run", []), ("argo/other", [CP1])])
def test_run_that_has_lost_the_lease_revokes_only_its_own_permit(run, left):
    step = Step(cp=OLD, permits=[CP1])
    step.edit_gate(last_writer_workflow=run)
    step.put("Lease", NAME, spec={"holderIdentity": "other"})
    step.after_poll(whole=False, cluster=HOLD)
    assert step.unrevoked == left


def test_long_cause_in_the_status_message_is_shortened_so_that_its_remedy_remains():
    step = Step(cp=OLD)
    step.after_poll(cluster=HOLD)
    advice = step.gate.message.partition("; next: ")[2]
    step.after_poll(cluster={"rollout_annotations": {"capi-rollout/hold": "maintenance " * 100}})
    assert advice
    assert step.gate.message.endswith(advice)
    assert len(step.gate.message.encode()) <= MAX_MESSAGE_CHARS


def test_after_a_permit_is_revoked_no_new_one_is_granted_until_all_objects_are_listed_again():
    step = Step(cp=OLD, w=OLD, permits=[W2])
    assert (step.after_poll(), step.unrevoked) == (RELIST, [])


OBSTACLES = {
    "no-policy": (lambda s: setattr(s, "policy", None), "=disabled; next: check the installation: capi-rollout doctor"),
    "no-permit-object": (lambda s: s.objects.pop(("RolloutPermit", NAME)), "does not exist"),
    "workflow-stopped": (lambda s: s.put("Workflow", "run", spec={"shutdown": "Stop"}), "is Stop"),
    "lease-written": (lambda s: s.put("Lease", NAME), "another process of this run"),
    "lease-taken": (lambda s: s.put("Lease", NAME, spec={"holderIdentity": "other"}), "taken by other"),
    "conflict": (lambda s: s.errors.update({WRITE: [Conflict("modified")]}), "modified"),
}


@pytest.mark.parametrize(("obstacle", "text"), **cases(OBSTACLES))
def test_no_permit_is_granted_if_the_policy_is_missing_the_run_is_stopped_or_the_lease_is_lost(obstacle, text):
    step = Step(cp=OLD)
    obstacle(step)
    assert_withheld(step.after_poll(), text)
    assert (step.unrevoked, step.events) == ([], [])


def test_permit_without_an_expiry_needs_the_lease_too():
    step = Step(cp=OLD, permits=[permit("cp-3", revoked=600)])
    step.clock_error = None
    step.put("Lease", NAME)
    assert "another process of this run" in step.after_poll().findings[-1].text
    assert step.unrevoked == []


def test_step_writes_no_permit_when_the_rollout_permit_object_does_not_exist():
    step = Step(cp=OLD)
    del step.objects["RolloutPermit", NAME]
    assert step.after_poll(whole=False) == WAIT
    assert WRITE not in step.requests


@pytest.mark.parametrize(("seconds", "permits"), [(10, [CP1]), (10.1, [])])
def test_no_permit_is_granted_from_cluster_state_older_than_ten_seconds(seconds, permits):
    step = Step(cp=OLD)
    poll = step.poll()
    step.seconds = seconds
    verdict = step.keeper.write_permits(poll, WAIT)
    assert step.unrevoked == permits
    assert ("too slowly" in verdict.findings[-1].text) is (not permits)


@pytest.mark.parametrize(("on_the_pod", "on_the_server", "permits"), [(0, 10, [CP1]), (0, 11, []), (11, 0, [])])
def test_age_of_the_cluster_state_counts_on_either_clock(on_the_pod, on_the_server, permits):
    step = Step(cp=OLD)
    poll = step.poll()
    step.seconds = on_the_pod
    step.ahead = timedelta(seconds=on_the_server - on_the_pod)
    step.keeper.write_permits(poll, WAIT)
    assert step.unrevoked == permits


def test_forbidden_error_on_writing_a_permit_ends_the_step():
    step = Step(cp=OLD)
    step.errors[WRITE] = [Forbidden("no permission")]
    with pytest.raises(Forbidden):
        step.after_poll()


@pytest.mark.thorough
def test_retry_delay_doubles_up_to_a_minute_and_resets_after_success():
    step = Step(cp=OLD)
    policy, step.policy = step.policy, None
    for delay in (1, 2, 4, 8, 16, 32, 60, 60):
        step.after_poll(whole=delay == 1)
        assert "probe" in step.requests
        step.seconds += delay - 0.5
        assert_withheld(step.after_poll(), "no admission policy", min(2 * delay, 60))
        assert step.requests == []
        step.seconds += 0.5
    step.policy = policy
    assert (step.after_poll(), step.unrevoked) == (WAIT, [CP1])
    assert (step.after_poll(whole=False), step.requests) == (WAIT, [])
    step.policy = None
    assert_withheld(step.after_poll(), "no admission policy", 2)


def test_step_grants_no_permit_unless_it_holds_the_lease():
    step = Step(cp=OLD, acquire=False)
    assert_withheld(step.after_poll(), "the Lease is not held", 15, "fence")
    step.keeper.session.lock.lost_reason = "the Lease was deleted"
    verdict = step.after_poll()
    assert (verdict.exit, step.requests) == (Exit.REFUSED, [])
    assert verdict.message.startswith("the Lease was deleted, so this run can grant no permit")
    assert verdict.message.endswith("capi-rollout submit --cluster homelab --cluster-namespace default [fence]")


def test_no_permit_is_granted_at_the_poll_in_which_the_step_finishes():
    step, done = Step(cp=OLD), Verdict(Exit.DONE, "done")
    assert (step.keeper.write_permits(step.poll(), done), step.unrevoked) == (done, [])


def test_needs_attention_alert_is_written_to_its_lease_only_when_it_starts_or_ends():
    step = Step(run_state=HELD_SINCE)
    step.errors["get attention"] = [Unreachable("down")]
    assert (step.after_poll(), step.attention) == (WAIT, None)
    assert (step.after_poll(), step.attention) == (WAIT, "2026-01-01T12:00:00.000000Z")
    assert (step.after_poll(whole=False), step.requests) == (WAIT, [])
    assert (step.after_poll(run_state={}), step.attention) == (WAIT, None)


SUSPENDED = {"run_state": {"workflow": WorkflowState(is_suspended=True, holds_semaphore=True)}}
REPLACING = {"w": "new new hostless", "records": [record("w", "w-3", successor_was_ready=False)]}
SUSPENSIONS = {
    "idle": ({}, True, False),
    "could-stop": ({"cp": OLD, "cluster": HOLD}, True, True),
    "could-grant": ({"cp": OLD}, True, True),
    "deliberate-wait": ({"cp": OLD, "windows": "20:00 6h"}, True, True),
    "could-grant-beside-a-replacement": (REPLACING | {"x": OLD, "maxConcurrentUnavailable": 2}, True, True),
    "outstanding-permit": ({"permits": [CP1]}, True, True),
    "not-suspended": ({"cp": OLD}, False, False),
    "resumed": (SUSPENDED, False, False),
    "still-suspended": (SUSPENDED, True, True),
}


@pytest.mark.parametrize(("state", "in_argo", "noted"), **cases(SUSPENSIONS))
def test_step_checks_whether_its_workflow_is_suspended_only_when_that_could_affect_a_permit(state, in_argo, noted):
    step = Step(**state)
    step.put("Workflow", "run", spec={"suspend": in_argo})
    poll = step.poll()
    expected = replace(poll.run_state, workflow=replace(poll.run_state.workflow, is_suspended=noted))
    assert step.keeper.with_workflow_state(poll) == replace(poll, run_state=expected)


def test_workflow_object_is_read_on_each_poll_while_hooks_are_running():
    step = Step(run_state=in_round("w-1", ran(BEFORE, prepare="")))
    step.put("Workflow", "run", status={"storedWorkflowTemplateSpec": {"templates": [{"name": "main"}]}})
    assert step.keeper.with_workflow_state(step.poll()).run_state.workflow.rounds_status == RoundsStatus(
        template_names=frozenset({"main"})
    )


def test_suspended_run_is_assumed_to_stay_suspended_while_its_workflow_cannot_be_read():
    step = Step(**SUSPENDED)
    step.errors["get Workflow"] = [Unreachable("down")]
    assert step.keeper.with_workflow_state(step.poll()).run_state.workflow.is_suspended


def test_argo_workflow_is_not_fetched_if_the_admission_policy_is_not_installed():
    step = Step(cp=OLD)
    step.policy = None
    step.after_poll()
    step.keeper.with_workflow_state(step.poll())
    assert "get Workflow" not in step.requests


def test_waiting_run_revokes_its_permits_and_records_when_it_became_blocked():
    step = Step(w=OLD, permits=[W2], run_state=HELD_SINCE)
    step.edit_gate(current_set_names={"w": "w-new"})
    step.keep_closed()
    assert (step.unrevoked, step.gate.current_set_names, step.attention) == ([], {}, "2026-01-01T12:00:00.000000Z")
    assert step.events == [PermitChanged(NOON, False, "MachineSet", "w-old", 2)]


def test_wait_step_records_machine_replacements_but_leaves_existing_permits_unchanged():
    step = Step(w=OLD, permits=[permit("cp-0")])
    step.keep_closed(w="old+deleting old old")
    assert (step.gate.permits, step.gate.last_writer_workflow) == ((permit("cp-0"),), "argo/run")
    assert [each.name for each in step.gate.records.replacements] == ["w-1"]


def test_waiting_run_retries_a_failed_permit_revocation_at_the_next_poll():
    step = Step(cp=OLD, permits=[CP1])
    step.errors[WRITE] = [Conflict("modified")]
    step.keep_closed()
    assert step.unrevoked == [CP1]
    step.keep_closed()
    assert step.unrevoked == []


@pytest.mark.parametrize("has_lease", [True, False], ids=["no-permit-object", "no-lease"])
def test_waiting_run_makes_no_revocation_request_if_it_lacks_the_lease_or_the_rollout_permit(has_lease):
    step = Step(cp=OLD, permits=[CP1], run_state=HELD_SINCE, acquire=has_lease)
    if has_lease:
        del step.objects["RolloutPermit", NAME]
    step.keep_closed()
    assert step.requests == []


def test_finishing_a_step_revokes_its_permits_and_clears_its_alert():
    step = Step(cp=OLD, run_state=HELD_SINCE)
    step.after_poll()
    step.policy = None
    assert step.finish() == Verdict(Exit.DONE, "Result X.")
    assert (step.unrevoked, step.gate.message, step.attention) == ([], "last result: Result X.", None)
    assert step.events[1:] == [PermitChanged(NOON, False, "Machine", "cp-1")]


def test_unfinished_machine_replacements_are_saved_in_the_rollout_permit_when_a_run_is_suspended():
    step = Step(w=OLD, permits=[W2], run_state=HELD_SINCE)
    step.finish(suspension=Wait("approval", "a stop"), **DEPARTING)
    assert (step.gate.message, step.attention) == ("Result X.", "2026-01-01T12:00:00.000000Z")
    assert [each.name for each in step.gate.records.replacements] == ["w-1"]
    assert step.events == [ReplacementChanged(NOON, True, "w-1", "workers/w", "permit")]


def test_finishing_a_step_changes_and_logs_no_record_before_the_lease_has_the_last_copies():
    step = Step(w=OLD, permits=[W2], run_state=UNSAVED)
    step.finish(**DEPARTING)
    assert step.gate.message == "last result: Result X."
    assert step.gate.records.replacements == ()
    assert step.events == []


def test_long_cause_of_a_failed_step_is_shortened_so_that_its_command_remains():
    step = Step()
    cause = Finding("gate", "a long cause " * 100, remedies=(safe_remedy("check it", "capi-rollout doctor"),))
    step.keeper.finish(step.poll(), Verdict.failed(Exit.REFUSED, [cause]))
    assert step.gate.message.endswith("; next: check it: capi-rollout doctor [gate]")


def test_a_failed_revocation_is_reported_and_not_logged_as_done():
    step = Step(cp=OLD, permits=[CP1])
    step.errors[WRITE] = [Forbidden("no permission")]
    assert step.finish().message.startswith("Result X; permits could not be revoked")
    assert step.events == []


def test_step_that_does_not_hold_the_lease_neither_revokes_permits_nor_logs_a_revocation():
    step = Step(cp=OLD, permits=[CP1], acquire=False)
    step.put("Lease", NAME, spec={"holderIdentity": "other"})
    step.finish()
    assert (step.unrevoked, step.events) == ([CP1], [])


BYPASSED = "Result X; removed without a permit: w-1, w-2 [unpermitted]"


@pytest.mark.parametrize(("exit", "pauses"), [(Exit.DONE, False), (Exit.REFUSED, True)])
def test_machines_removed_without_a_permit_are_named_in_the_final_status_message(exit, pauses):
    step = Step(w=OLD)
    step.after_poll(w="old old+deleting old")
    step.after_poll(w="old+deleting old old")
    verdict = step.finish(exit)
    assert (verdict.exit, verdict.message.removesuffix(".")) == (exit, BYPASSED)
    assert step.gate.message == f"last result: {verdict.message}"
    assert any("annotate machinedeployments.cluster.x-k8s.io w " in each for each in verdict.pause_commands) is pauses


def test_failed_step_suggests_pausing_the_pool_only_if_the_admission_policy_is_not_enforced():
    step = Step(w=OLD)
    assert step.finish(Exit.REFUSED) == Verdict(Exit.REFUSED, "Result X.")
    step.policy = None
    verdict = step.finish(Exit.REFUSED)
    assert verdict.message.startswith("Result X; no admission policy rejected the probe")
    assert verdict.message.endswith("[gate].")
    assert verdict.pause_commands
    assert step.waits == [5]


@pytest.mark.parametrize(
    ("failures", "waits", "why"), [(0, [], None), (2, [5, 5], None), (3, [5, 5], "the gate could not be probed (down)")]
)
def test_admission_policy_probe_is_retried_until_it_succeeds_or_attempts_run_out(failures, waits, why):
    api = ApiServer()
    api.errors["probe"] = [Unreachable("down")] * failures
    assert (gate_inactive_reason(api, api, api.parameters, tries=3), api.waits) == (why, waits)


@pytest.mark.parametrize(
    ("provider", "policy", "live"),
    [("talos", "", True), ("other", "", True), ("kubeadm", "", False), ("kubeadm", GATES_DELETE_MARKER, True)],
)
def test_kubeadm_provider_needs_an_admission_policy_that_also_gates_machine_deletes(provider, policy, live):
    api = ApiServer(controlPlaneProvider=provider)
    api.policy += policy
    assert (gate_inactive_reason(api, api, api.parameters, tries=1) is None) is live


def test_permit_that_violates_an_invariant_is_not_written_and_fails_the_run_as_a_bug(monkeypatch):
    monkeypatch.setattr("guards.runner.gatekeeper.permits_to_grant", lambda *_: (CP1,))
    step = Step(cp="old old+rebooting old")
    verdict = step.after_poll()
    assert WRITE not in step.requests
    assert verdict.exit is Exit.BUG
    assert [each.rule for each in verdict.causes] == ["invariant"]
    assert "Machine cp-1" in verdict.message
    assert "quorum: cp-2 is not available" in verdict.message
    (remedy,) = verdict.causes[0].remedies
    assert remedy.command.startswith("capi-rollout explain -o json")
