"""Tests of `gate open --for`, checked by which machines the simulated controllers then remove."""

from datetime import datetime, timedelta

import pytest

from tests.support.cli.enforced import CP, FIRST, Enforced
from tests.support.cli.guarded import supervise
from tests.support.simulator import permit_edits
from tests.workflows.gate.test_gate import HOURS, open_gate
from workflows.manifests.admission.protection import BUDGET_LABEL

pytestmark = pytest.mark.thorough


def test_pool_override_ends_by_itself(lab: Enforced) -> None:
    done = open_gate(lab, "--pool", FIRST, "--for", "3h")
    (shown,) = lab.document("status")["gate"]["overrides"]
    until = datetime.fromisoformat(shown["expiresAt"])
    assert until - datetime.fromisoformat(shown["at"]) == timedelta(hours=3)
    assert "warning" not in done.stderr
    assert f"until {until:%F %T} UTC" in done.stdout
    lab.commit(FIRST)
    lab.person.advance(HOURS)
    assert lab.outdated(FIRST) == []
    lab.person.change_pool_spec(FIRST, config="3")
    lab.person.advance(HOURS)
    gate = lab.document("status")["gate"]
    assert (len(lab.outdated(FIRST)), gate["overrides"], gate["pending"][0]["state"]) == (3, [], "held")
    assert f"Gate closed for MachineDeployment {FIRST}" in lab.cli("gate", "close").stdout
    history = permit_edits.status(lab.person)["overrideHistory"]
    assert [(each["action"], "expiresAt" in each) for each in history] == [("open", True), ("close", False)]


def test_run_grants_permits_again_after_an_override_has_expired(lab: Enforced) -> None:
    open_gate(lab, "--pool", FIRST, "--for", "1m")
    lab.person.advance(60)
    lab.commit(FIRST)
    supervise(lab, 12, lambda: True)
    assert len(lab.outdated(FIRST)) < 3


def test_machine_override_that_expires_during_the_back_off_removes_nothing(lab: Enforced) -> None:
    lab.commit(FIRST)
    done = open_gate(lab, "--machine", lab.outdated(FIRST)[0], "--for", "1s")
    lab.person.advance(HOURS)
    assert done.exit_code == 0
    assert "[back-off]" in done.stderr
    assert len(lab.outdated(FIRST)) == 3


def test_opening_again_without_a_duration_removes_the_expiry(lab: Enforced) -> None:
    open_gate(lab, "--pool", FIRST, "--for", "1m")
    open_gate(lab, "--pool", FIRST)
    assert [each["expiresAt"] for each in lab.document("status")["gate"]["overrides"]] == [None]


@pytest.mark.parametrize(
    ("policy", "pool", "why"),
    [
        ("has_binding", FIRST, "no admission policy"),
        ("gates_delete", CP, "DELETE"),
    ],
)
def test_expiry_that_would_not_be_enforced_is_refused(lab: Enforced, policy: str, pool: str, why: str) -> None:
    lab.person.upgrade_provider()  # to one that begins a removal with a DELETE
    setattr(lab.person.admission, policy, not getattr(lab.person.admission, policy))
    done = open_gate(lab, "--pool", pool, "--for", "1h", "--yes")
    assert done.exit_code == 3
    assert why in done.stderr
    assert permit_edits.status(lab.person) == {}


def test_workers_override_can_expire_although_the_control_plane_is_held_at_its_delete(lab: Enforced) -> None:
    lab.person.admission.gates_delete = True
    assert open_gate(lab, "--pool", FIRST, "--for", "1h").exit_code == 0


@pytest.mark.parametrize("duration", ["", "0s", "30", "1d", "-5m"])
def test_invalid_duration_is_a_usage_error(lab: Enforced, duration: str) -> None:
    done = open_gate(lab, "--pool", FIRST, f"--for={duration}")
    assert done.exit_code == 2
    assert "--for" in done.stderr
    assert permit_edits.status(lab.person) == {}


def test_expiry_is_refused_if_the_clock_of_the_policy_is_wrong(lab: Enforced) -> None:
    permit_edits.stop_policy_clock(lab.person)
    done = open_gate(lab, "--pool", FIRST, "--for", "1h", "--yes")
    assert (done.exit_code, permit_edits.status(lab.person)) == (3, {})
    assert "clock is wrong" in done.stderr


def test_pool_stays_protected_under_an_override_that_expires(lab: Enforced) -> None:
    (permit,) = lab.person.records_of_kind("RolloutPermit")
    permit.labels[BUDGET_LABEL] = "1"
    lab.person.touch(permit)
    lab.person.admission.store(permit.resource_version, {})
    done = open_gate(lab, "--pool", FIRST, "--for", "1h")
    assert done.exit_code == 0
    assert "stays protected" in done.output
    assert "can also be deleted" not in done.output


def test_talos_control_plane_can_be_opened_for_a_time_under_a_policy_that_holds_every_provider(lab: Enforced) -> None:
    lab.person.admission.gates_delete = True
    done = open_gate(lab, "--pool", CP, "--for", "1h", "--yes")
    assert done.exit_code == 0, done.output
