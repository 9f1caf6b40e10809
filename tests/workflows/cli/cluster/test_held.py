"""`status`, `explain`, `watch`, `plan` and `stop` on an enforced cluster."""

import math
from typing import Any

import pytest

from guards.shared.naming import DELETE_MACHINE, HOLD_ANNOTATION, PAUSED_ANNOTATION
from guards.simulator import faults
from tests.support.cli.enforced import CP, FIRST, SECOND, Enforced, commands_in
from tests.support.cli.fakeapi import status
from tests.support.cli.guarded import apply
from tests.support.cli.simulated import TEMPLATE
from tests.support.simulator import permit_edits
from tests.support.status.screens import SCHEMA
from tests.support.status.world import RUN, supervised

SUBMIT = "capi-rollout submit --cluster homelab"
VERBS = ("status", "explain", "plan")


def screens(lab: Enforced) -> list[str]:
    return [" ".join(lab.cli(verb).stdout.split()) for verb in VERBS]


def pending(lab: Enforced) -> list[tuple[str, str, str]]:
    return [(each["pool"], each["state"], each["rule"]) for each in lab.document("status")["gate"]["pending"]]


def insights(lab: Enforced) -> dict[str, Any]:
    return {each["rule"]: each for each in lab.document("status")["insights"]}


@pytest.mark.thorough
def test_status_explain_and_plan_show_the_next_machine_and_the_submit_command_for_a_blocked_rollout(
    lab: Enforced,
) -> None:
    lab.commit(CP, FIRST, SECOND)
    SCHEMA.validate(lab.document("status"))
    assert pending(lab) == [(CP, "held", ""), (FIRST, "held", "order"), (SECOND, "held", "order")]
    for text in screens(lab):
        assert f"{lab.outdated(CP)[0]} goes next" in text
        assert f"{SUBMIT} --watch" in text
        assert not any(word in text for word in (PAUSED_ANNOTATION, "no run is monitoring", "at the same time"))
    plan = lab.document("plan")
    assert plan["exit"] == 0
    assert plan["enforced"] is True
    assert [pool["name"] for pool in plan["pools"]] == [CP, FIRST, SECOND]


@pytest.mark.deep
def test_enforce_mode_is_detected_from_the_rollout_permit_if_the_workflow_template_is_unreadable(lab: Enforced) -> None:
    lab.template = status(403, "forbidden")
    lab.commit(FIRST)
    assert all(f"{SUBMIT} --scope workers --watch" in text for text in screens(lab))


@pytest.mark.thorough
def test_status_warns_if_gate_is_active_but_runs_are_in_watch_mode(lab: Enforced) -> None:
    lab.template = 200, TEMPLATE
    warnings = [each for each in lab.document("status")["insights"] if each["level"] == "warning"]
    assert [(each["rule"], "watch mode" in each["what"]) for each in warnings] == [("gate", True)]
    lab.person.admission.has_binding = False
    assert lab.document("status")["gate"] is None


@pytest.mark.thorough
@pytest.mark.parametrize("missing", ["binding", "permit"])
def test_cli_does_not_claim_that_the_gate_blocks_the_rollout_if_the_gate_is_inactive(
    lab: Enforced, missing: str
) -> None:
    lab.commit(CP, FIRST)
    lab.person.admission.has_binding = missing != "binding"
    if missing == "permit":
        permit_edits.delete(lab.person)
    for text in screens(lab):
        assert "held" not in text
        assert "[gate]" in text
        assert PAUSED_ANNOTATION in text
    assert lab.cli("plan").exit_code == 3


@pytest.mark.thorough
def test_status_reports_the_gate_as_unverified_if_the_user_lacks_the_permission_to_test_it(
    lab: Enforced, monkeypatch: pytest.MonkeyPatch
) -> None:
    lab.commit(FIRST)
    monkeypatch.setattr(lab.person, "_is_permitted", lambda verb, *_: verb != "update")
    assert (lab.document("status")["gate"]["state"], pending(lab)) == ("unverified", [(FIRST, "held", "")])
    assert lab.cli("gate", "open", "--pool", FIRST, "--reason", "x").exit_code == 77


@pytest.mark.deep
def test_status_warns_if_a_permit_stays_unused_for_longer_than_the_controllers_normal_back_off(
    lab: Enforced,
) -> None:
    apply(lab, syncPeriod="1m")
    lab.commit(FIRST)
    supervised(lab.person, 1, enforce="true")
    lab.person.pool(FIRST).retry_at_second = math.inf
    lab.permit(FIRST)
    lab.person.advance(130)
    found = insights(lab)
    assert "back-off" not in found
    assert found["unused-permit"]["level"] == "warning"
    text = lab.cli("explain").stdout
    assert "the cause is unknown" in text
    namespace = "kubectl get deployments -A -l cluster.x-k8s.io/provider=cluster-api -o jsonpath={..metadata.namespace}"
    assert f"kubectl -n $({namespace}) logs deployment/capi-controller-manager --since=20m" in commands_in(text)


@pytest.mark.deep
def test_status_reports_no_problem_if_a_controller_in_back_off_has_not_used_its_permit_yet(lab: Enforced) -> None:
    lab.commit(FIRST)
    supervised(lab.person, 1, enforce="true")
    lab.permit(FIRST)
    lab.person.advance(15)
    assert pending(lab) == [(FIRST, "permitted", "")]
    assert {each["level"] for each in insights(lab).values()} == {"info"}
    text = lab.cli("explain").stdout
    assert "[back-off]" in text
    assert commands_in(text) == [
        f"kubectl -n default annotate machinedeployments.cluster.x-k8s.io {FIRST} "
        "capi-rollout/nudge=$(date +%s) --overwrite"
    ]
    lab.person.drop_workflow(RUN)
    assert insights(lab)["permit"]["commands"] == ["capi-rollout gate close --cluster homelab"]


@pytest.mark.deep
def test_status_explains_that_a_pool_is_blocked_because_the_active_run_does_not_cover_it(lab: Enforced) -> None:
    lab.commit(FIRST)
    supervised(lab.person, 1, enforce="true")
    lab.commit(SECOND)
    assert pending(lab) == [(FIRST, "held", ""), (SECOND, "held", "new-run")]
    lab.person.drop_workflow(RUN)
    assert pending(lab) == [(FIRST, "held", ""), (SECOND, "held", "budget")]
    supervised(lab.person, 2, enforce="true", scope="control-plane")
    assert pending(lab) == [(FIRST, "held", "scope"), (SECOND, "held", "scope")]


@pytest.mark.thorough
def test_pool_is_not_reported_as_held_while_a_manual_override_opens_its_gate(lab: Enforced) -> None:
    lab.commit(FIRST)
    permit_edits.override(lab.person, f"MachineDeployment/{FIRST}")
    for text in screens(lab):
        assert "held" not in text
        assert "alice: repair" in text
        assert "gate close" in text


@pytest.mark.thorough
def test_failed_machines_get_repair_commands_instead_of_pause_commands(lab: Enforced) -> None:
    lab.commit(FIRST)
    _, *off = lab.outdated(FIRST)
    for name in off:
        faults.cut_power(lab.person, name)
    lab.person.advance(900)
    assert not any(PAUSED_ANNOTATION in text for text in screens(lab))
    assert "capi-rollout explain" in lab.cli("status").stdout
    assert f"{off[0]} {DELETE_MACHINE}=true" in lab.cli("explain").stdout


@pytest.mark.deep
def test_explain_suggests_inspecting_the_unavailable_machines_right_after_a_budget_violation(lab: Enforced) -> None:
    lab.commit(FIRST)
    _, *down = lab.outdated(FIRST)
    for name in down:
        faults.not_ready(lab.person, name)
    lab.person.advance(20)
    text = lab.cli("explain").stdout
    assert "2 machines are not Ready" in text
    assert f"kubectl -n default describe machines.cluster.x-k8s.io {' '.join(down)}" in commands_in(text)


@pytest.mark.thorough
def test_cli_offers_a_repair_run_and_no_override_if_too_many_machines_are_down(lab: Enforced) -> None:
    lab.commit(FIRST)
    _, *down = lab.outdated(FIRST)
    for name in down:
        faults.not_ready(lab.person, name)
    lab.person.advance(900)
    assert "--data-exists-elsewhere" not in (status := lab.cli("status").stdout)
    assert status.endswith("capi-rollout explain --cluster homelab\n")
    assert f"--replace {down[0]} --data-exists-elsewhere" in lab.cli("explain").stdout
    assert not any("gate open" in text for text in screens(lab))


@pytest.mark.thorough
def test_status_does_not_suggest_a_kubectl_command_found_in_the_text_of_a_hold_annotation(lab: Enforced) -> None:
    lab.person.cluster.annotations[HOLD_ANNOTATION] = "kubectl drain is running; wait"
    lab.person.touch(lab.person.cluster)
    lab.commit(FIRST)
    lift, submit = insights(lab)["hold"]["commands"]
    assert lift == f"kubectl -n default annotate clusters.cluster.x-k8s.io homelab {HOLD_ANNOTATION}-"
    assert SUBMIT in submit


@pytest.mark.thorough
@pytest.mark.parametrize("live", [True, False])
def test_stop_command_suggests_pausing_cluster_api_only_if_the_admission_gate_is_not_in_effect(
    lab: Enforced, live: bool
) -> None:
    lab.commit(FIRST)
    supervised(lab.person, 1, enforce="true")
    lab.person.admission.has_binding = live
    text = lab.cli("stop").stdout
    assert (SUBMIT in text) == live
    assert (PAUSED_ANNOTATION in text) == (not live)


@pytest.mark.deep
def test_watch_command_marks_a_pool_as_held_while_the_gate_blocks_its_rollout(lab: Enforced) -> None:
    lab.commit(CP, FIRST)
    supervised(lab.person, 1, enforce="true")
    lab.ends_when_seen, lab.works = RUN, lambda: False
    assert f"MachineDeployment {FIRST}  held" in lab.cli("watch", "-o", "wide").stdout
