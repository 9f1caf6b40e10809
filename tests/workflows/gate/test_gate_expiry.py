"""Tests of the end of an override, checked by which machines the simulated controllers then remove."""

from datetime import datetime, timedelta
from types import SimpleNamespace

import pytest

from guards.core.gate.machines import accounting
from guards.kube.access import CRON_WORKFLOW
from guards.kube.capi.control_planes.adapter import DeleteGate
from guards.kube.capi.control_planes.registry import adapter_for_provider
from guards.shared.naming import BACKSTOP_NAME
from guards.simulator import stored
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
    assert f"in 3h, at {until:%F %T} UTC" in done.stdout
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


def test_override_expires_after_two_hours_by_default(lab: Enforced) -> None:
    done = open_gate(lab, "--pool", FIRST)
    (shown,) = lab.document("status")["gate"]["overrides"]
    assert datetime.fromisoformat(shown["expiresAt"]) - datetime.fromisoformat(shown["at"]) == timedelta(hours=2)
    assert "expires in 2h" in done.stdout
    assert "DELETE" not in done.stdout


def test_opening_again_for_never_removes_the_expiry(lab: Enforced) -> None:
    open_gate(lab, "--pool", FIRST)
    permit_edits.stop_policy_clock(lab.person)
    assert "no end" in open_gate(lab, "--pool", FIRST, "--for", "never").stdout
    assert [each["expiresAt"] for each in lab.document("status")["gate"]["overrides"]] == [None]


def protect(lab: Enforced) -> None:
    (permit,) = lab.person.records_of_kind("RolloutPermit")
    permit.labels[BUDGET_LABEL] = "1"
    lab.person.touch(permit)
    lab.person.admission.store(permit.resource_version, {})


@pytest.mark.parametrize(
    ("spec", "says"),
    [({}, "backstop's next pass removes"), ({"suspend": True}, "backstop is suspended"), (None, "no backstop")],
)
def test_command_says_who_removes_an_override_that_lifts_the_protection(
    lab: Enforced, spec: dict | None, says: str
) -> None:
    protect(lab)
    if spec is not None:
        cron = {"apiVersion": "argoproj.io/v1alpha1", "kind": "CronWorkflow", "metadata": {"name": BACKSTOP_NAME}}
        stored.create(lab.person, CRON_WORKFLOW, "v1alpha1", "argo", cron | {"spec": spec})
    done = open_gate(lab, "--pool", FIRST)
    assert "can also be deleted" in done.stdout
    assert says in done.stdout
    assert permit_edits.status(lab.person)["overrides"][f"MachineDeployment/{FIRST}"]["untilRemoved"] is True


def test_expired_override_is_shown_while_it_lifts_the_protection(lab: Enforced) -> None:
    protect(lab)
    open_gate(lab, "--pool", FIRST, "--for", "1m")
    lab.person.advance(120)
    lab.commit(FIRST)
    lab.person.advance(HOURS)
    gate = lab.document("status")["gate"]
    assert (len(lab.outdated(FIRST)), len(gate["overrides"]), gate["pending"][0]["state"]) == (3, 1, "held")
    assert "gate close" in lab.cli("explain").stdout


@pytest.mark.parametrize(("is_gated_at_delete", "state"), [(True, "open"), (False, "held")])
def test_expired_override_of_a_control_plane_counts_only_if_it_admits_the_providers_delete(
    lab: Enforced, is_gated_at_delete: bool, state: str
) -> None:
    protect(lab)
    if is_gated_at_delete:
        lab.person.upgrade_provider()
    assert open_gate(lab, "--pool", CP, "--for", "1m", "--yes").exit_code == 0
    lab.person.advance(120)
    lab.commit(CP)
    lab.person.advance(1)
    assert lab.document("status")["gate"]["pending"][0]["state"] == state


def test_decisions_and_adapters_agree_on_who_is_gated_at_a_delete() -> None:
    for provider in ("talos", "talos-community", "kubeadm"):
        pool = SimpleNamespace(provider=provider)
        assert accounting.is_gated_at_delete(pool) is isinstance(adapter_for_provider(provider).gate, DeleteGate)
