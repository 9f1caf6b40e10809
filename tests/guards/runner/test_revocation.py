"""Tests of which run may revoke all permits at the end of a step or a run, and of what happens if
the revocation fails.
"""

from dataclasses import replace
from datetime import timedelta

import pytest

from guards.core.gate.replacements.records import current_records
from guards.core.replacements import ReplacementRecords
from guards.core.verdict import Result
from guards.exits import Exit
from guards.kube.errors import Conflict, Forbidden, Unreachable
from guards.kube.lease.annotations import OUTCOME_KEY
from guards.kube.permits import write_gate
from guards.runner.revocation import (
    RecordsToSave,
    grants_permits,
    revoke_all,
    revoke_with_retries,
    try_publish_attention,
    try_revoke,
)
from tests.guards.runner.api_server import ATTENTION, NAME, ApiServer
from tests.support.core.builders import NOON, after
from tests.support.gate.polls import OLD, cases, permit

WRITE = "update RolloutPermit"
NOT_REVOKED = "permits could not be revoked, so one more machine may go: "


def with_a_permit(run="argo/run", **changes):
    api = ApiServer(w=OLD, permits=[permit("w-old", 2)])
    api.edit_gate(**{"last_writer_workflow": run, "current_set_names": {"w": "w-new"}} | changes)
    return api


def close(api):
    return revoke_all(api, api, api.parameters, Result(Exit.DONE, "done"))


def test_end_of_a_run_revokes_all_permits_and_clears_its_alert_to_the_operator():
    api = with_a_permit(run="argo/earlier")
    api.ahead = timedelta(seconds=7)
    api.put("Lease", ATTENTION, spec={"renewTime": "2026-01-01T11:00:00.000000Z"})
    assert close(api) == ""
    gate = api.gate
    assert [each.revoked_at for each in gate.permits] == [after(7)]
    assert (gate.current_set_names, gate.last_writer_workflow, gate.message, api.attention) == (
        {},
        "argo/run",
        "last result: done",
        None,
    )


OTHER = "argo/other/uid-other"
REVOKED = (permit("w-old", 2, revoked=5),)
NOTHING_OPEN = {"permits": REVOKED, "current_set_names": {}}
WRITERS = {
    "holder": ("argo/run/uid-run", "argo/other", NOTHING_OPEN, True),
    "own-permit-after-losing-the-lease": (OTHER, "argo/run", {"current_set_names": {}}, True),
    "own-current-sets-after-losing-the-lease": (OTHER, "argo/run", {"permits": REVOKED}, True),
    "own-closed-gate-after-losing-the-lease": (OTHER, "argo/run", NOTHING_OPEN, False),
    "permit-of-a-running-holder": (OTHER, "argo/other", {}, False),
    "permit-of-a-dead-run": ("argo/dead/uid-dead", "argo/dead", {}, True),
    "closed-gate-of-a-dead-run": ("argo/dead/uid-dead", "argo/dead", NOTHING_OPEN, False),
    "lease-was-deleted": (None, "argo/dead", {}, False),
}


@pytest.mark.parametrize(("holder", "run", "gate", "writes"), **cases(WRITERS))
def test_run_must_hold_the_lease_to_revoke_the_permits_of_another_live_run(holder, run, gate, writes):
    api = with_a_permit(run, **gate)
    api.start("other")
    api.put("Lease", NAME, spec={"holderIdentity": holder})
    if holder is None:
        del api.objects["Lease", NAME]
    assert close(api) == ""
    assert (api.gate.message == "last result: done") is writes
    assert api.seconds == (60 if writes and run == "argo/dead" else 0), "only an expired Lease is taken over"


def test_run_reports_that_it_could_not_revoke_a_dead_runs_permits_if_the_lease_takeover_fails():
    api = with_a_permit("argo/dead")
    api.put("Lease", NAME, spec={"holderIdentity": "argo/dead/uid-dead"})
    api.errors["update Lease"] = [Conflict("modified")] * 100
    assert close(api) == f"{NOT_REVOKED}Lease {NAME} has just been taken or changed by another run"


def test_a_missing_permit_object_needs_no_revocation():
    api = with_a_permit()
    del api.objects["RolloutPermit", NAME]
    assert (close(api), api.requests) == ("", ["get RolloutPermit"])


FAILURES = {
    "conflict": ([Conflict("modified")], [0.1], ""),
    "short-outage": ([Unreachable("down")] * 2, [5, 5], ""),
    "long-outage": ([Unreachable("down")] * 100, [5] * 24, f"{NOT_REVOKED}down"),
    "forbidden": ([Forbidden("no permission")], [], f"{NOT_REVOKED}no permission"),
}


@pytest.mark.parametrize(("errors", "waits", "suffix"), **cases(FAILURES))
def test_failed_permit_revocation_is_retried_for_up_to_two_minutes(errors, waits, suffix):
    api = with_a_permit()
    api.errors[WRITE] = list(errors)
    assert (close(api), api.waits) == (suffix, waits)
    assert (api.gate.permits[0].revoked_at is None) is bool(suffix)


def test_revoking_permits_fails_without_retry_when_the_lease_is_malformed():
    api = with_a_permit("argo/dead")
    api.put("Lease", NAME, spec={})
    api.objects["Lease", NAME]["metadata"]["annotations"] = {OUTCOME_KEY: "{"}
    assert close(api).startswith(NOT_REVOKED)
    assert api.waits == []


@pytest.mark.parametrize(("stored", "names"), [("unchanged", ["w-1"]), ("edited", []), ("never-written", [])])
def test_exiting_step_saves_its_replacement_records_only_if_the_stored_records_are_unchanged(stored, names):
    api = with_a_permit()
    if stored == "never-written":
        api.edit_gate(records=ReplacementRecords())
    last = api.poll(w="old+deleting old old", permits=[])
    if stored == "edited":
        api.edit_gate(records=replace(api.gate.records, cluster_uid="another"))
    records = RecordsToSave(last.snapshot.gate.records, current_records(last))
    assert revoke_with_retries(api, api, api.parameters, "waiting", records=records) == ""
    assert [each.name for each in api.gate.records.replacements if each.removal_started_at] == names
    assert api.gate.message == "waiting"
    assert "get attention" not in api.requests


@pytest.mark.parametrize(
    ("enforce", "workflow_uid", "expected"), [(True, "uid-run", True), (True, "", False), (False, "uid-run", False)]
)
def test_only_a_workflow_in_enforce_mode_grants_permits(enforce, workflow_uid, expected):
    parameters = ApiServer(enforce=enforce, workflowUid=workflow_uid).parameters
    assert grants_permits(parameters) is expected


ATTEMPTS = {
    "no-error": ([], True),
    "two-conflicts": ([Conflict("modified")] * 2, True),
    "three-conflicts": ([Conflict("modified")] * 3, False),
    "outage": ([Unreachable("down")], False),
}


@pytest.mark.parametrize(("errors", "is_revoked"), **cases(ATTEMPTS))
def test_step_that_cannot_monitor_revokes_and_retries_only_conflicts(errors, is_revoked):
    api = with_a_permit()
    api.errors[WRITE] = list(errors)
    assert try_revoke(api, api, api.parameters) is is_revoked
    assert api.gate.permits[0].revoked_at == (NOON if is_revoked else None)
    assert api.waits == []


def test_step_without_a_permit_writes_nothing_unless_it_is_interrupted():
    api = with_a_permit(**NOTHING_OPEN)
    assert try_revoke(api, api, api.parameters)
    assert WRITE not in api.requests


def test_interrupted_step_makes_its_grant_in_flight_fail():
    api = ApiServer(cp=OLD)
    grant_in_flight = replace(api.gate, permits=(permit("cp-1"),))
    assert try_revoke(api, api, api.parameters, interrupted=True)
    with pytest.raises(Conflict):
        write_gate(api, grant_in_flight)


def test_interrupted_step_leaves_the_permits_of_the_lease_holder_alone():
    api = with_a_permit("argo/other")
    api.put("Lease", NAME, spec={"holderIdentity": OTHER})
    assert try_revoke(api, api, api.parameters, interrupted=True)
    assert WRITE not in api.requests


@pytest.mark.parametrize(("error", "settled"), [(None, True), (Forbidden("no"), True), (Unreachable("down"), False)])
def test_write_to_the_needs_attention_lease_is_retried_after_an_outage_but_not_if_it_is_forbidden(error, settled):
    api = ApiServer()
    api.errors["get attention"] = [error] if error else []
    assert try_publish_attention(api, api.parameters, NOON) is settled
    assert api.attention == (None if error else "2026-01-01T12:00:00.000000Z")
