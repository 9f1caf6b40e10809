"""The layout and the advice of `explain` in enforce mode, and its agreement with the other commands without a run."""

import json
from collections.abc import Callable
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from guards.kube.access import ROLLOUT_PERMIT
from guards.shared.admission import GATE_LIVE_PREFIX
from guards.simulator import faults
from tests.support.cli.enforced import CP, FIRST, SECOND, Enforced
from tests.support.cli.guarded import CHECKS, apply, supervise
from tests.support.simulator import extra_faults, permit_edits
from tests.support.simulator.extra_faults import add_lease
from tests.support.status.ended import finish
from tests.support.status.world import RUN, node, put, run

pytestmark = pytest.mark.thorough

SOAK = '{"": {"soak": "2h"}}'
HOOKS = json.dumps({"": {"afterMachine": ["rejoin"]}})
SUBMIT = "capi-rollout submit --cluster homelab"


def without_a_run(lab: Enforced, **settings: str) -> None:
    lab.commit(FIRST)
    apply(lab, **settings)


def after_one_machine(lab: Enforced, **settings: str) -> None:
    lab.commit(FIRST)
    supervise(lab, 20, **{"checks": "", "canary": SOAK})
    lab.person.drop_workflow(RUN)
    apply(lab, **settings)


def pending_hook(lab: Enforced) -> None:
    after_one_machine(lab, hooks=HOOKS)
    name = f"{FIRST}-1"
    stored = lab.person.list(ROLLOUT_PERMIT, "default", "", dict)[0]["status"]["replacements"]
    permit_edits.patch(lab.person, replacements={name: stored[name] | {"pending": [{"machine": name}]}})


def failing_check(lab: Enforced) -> None:
    lab.commit(FIRST)
    supervise(lab, 75, lambda: lab.person.find("Machine", f"{FIRST}-1") is not None)


def failed_run(lab: Enforced) -> None:
    """Let a run time out on a new control-plane machine that does not become Ready."""
    lab.commit(CP)
    extra_faults.hang(lab.person, f"{CP}-4")
    with TemporaryDirectory() as folder:
        finish(lab.person, Path(folder), enforce="true", controlPlaneTimeout="15m")


def lost_host(lab: Enforced) -> None:
    """Delete a soaking pool's worker whose server never returns, and then change the control plane."""
    assert supervise(lab, 5, checks="", canary=SOAK).exit == 0
    lab.person.drop_workflow(RUN)
    lab.person.machine(f"{SECOND}-2").server_address = ""
    faults.delete(lab.person, f"{SECOND}-2")
    lab.person.advance(7200)
    lab.commit(CP)


def deadlock(lab: Enforced) -> None:
    lost_host(lab)
    assert supervise(lab, 5, step="control-plane", checks="", canary=SOAK) is None


def two_workers_down(lab: Enforced) -> None:
    lab.commit(FIRST)
    for name in lab.outdated(FIRST)[1:]:
        faults.not_ready(lab.person, name)
    lab.person.advance(900)


def on_hold(lab: Enforced) -> None:
    lab.commit(FIRST)
    faults.annotate_cluster(lab.person, "capi-rollout/hold", "see; next: kubectl delete namespace storage")


def soaking(lab: Enforced) -> None:
    lab.commit(FIRST)
    supervise(lab, 20, checks="", canary=SOAK)


SITUATIONS: dict[str, tuple[Callable[[Enforced], None], str, str]] = {
    "no run": (without_a_run, "The rollout of storage is held: no run is active.", f"{SUBMIT} --scope workers"),
    "soak": (soaking, "The rollout is waiting for a soak time to end.", "soaks for 2h"),
    "hook": (
        pending_hook,
        "The rollout of MachineDeployment storage was stopped",
        "the afterMachine hooks of storage-1",
    ),
    "check": (failing_check, "storage-2 is held: check storage does not pass", "--replace storage-4"),
    "failed run": (failed_run, f"Run {RUN} failed: control-plane: no progress", f"{SUBMIT} --acknowledge"),
    "deadlock": (deadlock, f"waits for {SECOND}-3 to become available [deadlock]", "lost, set replicas"),
    "refused": (lost_host, f"{SECOND}-3 down and not being replaced, budget 1 is already used up", "If the host of"),
    "budget": (two_workers_down, "2 machines are not Ready (storage-2, storage-3)", "--data-exists-elsewhere"),
    "hold": (
        on_hold,
        "storage-1 is held: annotation capi-rollout/hold is",
        "annotate clusters.cluster.x-k8s.io homelab capi-rollout/hold-",
    ),
}
MAIN_SITUATIONS = ("no run", "deadlock", "budget", "hold")


@pytest.mark.parametrize(
    "name",
    [
        *MAIN_SITUATIONS,
        *(pytest.param(each, marks=pytest.mark.deep) for each in SITUATIONS if each not in MAIN_SITUATIONS),
    ],
)
def test_explain_leads_with_the_cause_and_keeps_lines_short_and_commands_apart(lab: Enforced, name: str) -> None:
    prepare, cause, phrase = SITUATIONS[name]
    prepare(lab)
    print(text := lab.cli("explain").stdout)
    headline, *lines = text.splitlines()
    assert cause in headline
    assert phrase in text
    commands = [line for line in lines if line.startswith("      ")]
    assert all(line.split()[0] in ("capi-rollout", "kubectl", "argo", "talosctl") for line in commands)
    assert not any("namespace storage" in line for line in commands), "foreign text offers no command"
    assert max(len(line) for line in lines if line not in commands) <= 204
    advised = text.partition("What to do:")[2].partition("\n\n")[0]
    assert not any(word in advised for word in ("gate open", "gate skip", "delete machine"))


HOLDS: dict[str, Callable[[Enforced], None]] = {
    "soak": lambda lab: after_one_machine(lab, canary=SOAK),
    "hook": pending_hook,
    "window": lambda lab: without_a_run(lab, windows="sat 22:00 6h UTC"),
    "approval": lambda lab: without_a_run(lab, canary='{"": {"beforeWorkers": true}}'),
    "check": lambda lab: without_a_run(lab, checks=CHECKS),
    "unknown": lambda lab: without_a_run(lab, preconditions="references"),
}


@pytest.mark.deep
@pytest.mark.parametrize("rule", HOLDS)
def test_without_a_run_every_command_names_what_a_run_would_wait_for(lab: Enforced, rule: str) -> None:
    HOLDS[rule](lab)
    text = lab.cli("explain").stdout
    assert f"[{rule}]" in text
    assert "goes next" not in text
    assert " approve " not in text
    assert ("unknown until a run" in text, "not been evaluated yet" in text) == (rule == "unknown", rule == "check")
    for verb in ("status", "plan")[: 1 if rule == "unknown" else 2]:  # `plan` evaluates the preconditions
        assert [each["rule"] for each in lab.document(verb)["gate"]["pending"]] == [rule]
    opened = lab.cli("gate", "open", "--machine", lab.outdated(FIRST)[0], "--reason", "x", "--dry-run")
    assert f"[{rule}]" in opened.stderr


@pytest.mark.deep
def test_explain_repeats_the_remedies_of_a_failed_run_although_a_new_run_would_have_work(
    lab: Enforced, tmp_path: Path
) -> None:
    lab.commit(FIRST, SECOND)
    extra_faults.hang(lab.person, f"{FIRST}-4")
    finish(lab.person, tmp_path, enforce="true", workersTimeout="15m", workerOrder=FIRST)
    apply(lab, maxConcurrentUnavailable="3", stuckAfter="3h")
    lab.person.advance(900)
    text = lab.cli("explain").stdout
    assert f"{SECOND}-1 goes next, once a run permits it" in text
    assert f"revert or correct the last change to MachineDeployment {FIRST}" in text


def test_machine_that_no_run_has_seen_down_is_held_and_an_override_warns_of_that(lab: Enforced) -> None:
    without_a_run(lab)
    add_lease(lab.person)
    faults.not_ready(lab.person, f"{FIRST}-1")
    lab.person.advance(3600)
    explained = lab.cli("explain").stdout
    opened = lab.cli("gate", "open", "--machine", f"{FIRST}-1", "--reason", "test", "--dry-run")
    held = f"whether {FIRST}-1 stays down is unknown until a run evaluates it"
    assert held in explained
    assert SUBMIT in explained
    assert "goes next" not in explained
    assert f"a run would not permit this: {FIRST}-1 is held: {held}" in opened.output


@pytest.mark.deep
def test_explain_does_not_promise_that_a_failing_check_recovers(lab: Enforced) -> None:
    lab.commit(FIRST)
    supervise(lab, 2)
    text = lab.cli("explain").stdout
    assert "continues by itself" not in text
    assert "repair what it reports" in text


@pytest.mark.parametrize(("seconds", "state"), [(0, "unverified"), (300, "down")])
def test_policy_that_lags_behind_the_rollout_permit_is_down_only_if_no_run_is_writing(
    lab: Enforced, monkeypatch: pytest.MonkeyPatch, seconds: int, state: str
) -> None:
    lab.commit(FIRST)
    supervise(lab, 2)
    lab.person.advance(seconds)
    monkeypatch.setattr("guards.kube.policy_probe._send_probe", lambda *_: f"{GATE_LIVE_PREFIX}an-earlier-version.")
    assert lab.document("status")["gate"]["state"] == state


def test_gate_open_warns_of_every_hold_that_it_overrides(lab: Enforced) -> None:
    after_one_machine(lab, canary=SOAK, windows="sat 22:00 6h UTC", checks=CHECKS)
    lab.commit(CP)
    faults.annotate_cluster(lab.person, "capi-rollout/hold", "maintenance")
    warnings = lab.cli("gate", "open", "--machine", f"{FIRST}-2", "--reason", "x", "--dry-run").stderr
    assert [r for r in ("hold", "order", "replacement", "soak", "check", "window") if f"[{r}]" not in warnings] == []


@pytest.mark.deep
def test_budget_is_the_installed_one_without_a_config_file_and_whatever_a_finished_run_was_given(lab: Enforced) -> None:
    apply(lab, maxConcurrentUnavailable="2")
    put(lab.person, run("Failed", maxConcurrentUnavailable="3"))
    two_workers_down(lab)
    assert [pool["allowed"] for pool in lab.document("status")["pools"]] == [1, 2, 2]
    assert "machines are not Ready" not in lab.cli("explain").stdout + lab.cli("plan").stdout
    assert "machines are not Ready" in lab.cli("plan", "--max-concurrent-unavailable", "1").stdout


@pytest.mark.deep
def test_status_cuts_off_no_command_of_a_failed_run(lab: Enforced, tmp_path: Path) -> None:
    lab.commit(FIRST)
    lab.person.machine(f"{FIRST}-1").server_address = ""
    finish(lab.person, tmp_path, enforce="true", workersTimeout="15m")
    text = lab.cli("status").stdout
    assert "exit code 4" in text
    assert "next:" not in text


@pytest.mark.deep
def test_status_refers_to_explain_for_the_remedies_of_a_refusal(lab: Enforced) -> None:
    lost_host(lab)
    text = lab.cli("status").stdout
    assert ("[budget-left]" in text, "next:" in text, text.count("capi-rollout explain")) == (True, False, 1)
    assert text.splitlines()[-1].strip() == "capi-rollout explain --cluster homelab"


def test_without_quorum_every_command_warns_of_it_and_offers_only_to_close_the_gate(lab: Enforced) -> None:
    after_one_machine(lab, canary=SOAK)
    assert "gate skip" in lab.cli("status", "-o", "json").stdout
    for name in (f"{CP}-1", f"{CP}-2"):
        faults.cut_power(lab.person, name)
    lab.person.advance(120)
    assert "gate skip" not in lab.cli("status", "-o", "json").stdout
    assert "etcd has probably lost quorum" in lab.cli("gate", "open", "--pool", FIRST, "--reason", "x").stderr
    assert "gate close --cluster homelab" in lab.cli("explain").stdout


@pytest.mark.deep
@pytest.mark.parametrize(("code", "state"), [("255", "has lost the pod"), ("1", "is ending")])
def test_explain_does_not_say_that_a_run_without_its_pod_continues(lab: Enforced, code: str, state: str) -> None:
    lab.commit(FIRST)
    supervise(lab, 30, lambda: True, canary=SOAK)
    assert "continues by itself" in lab.cli("explain").stdout
    attempt = node("workers", "Failed") | {"outputs": {"exitCode": code}}
    workflow = lab.person.find("Workflow", RUN)
    workflow.body["status"]["nodes"] = {"retry": node("workers", "Running") | {"type": "Retry"}, "pod": attempt}
    text = lab.cli("explain").stdout
    assert text.startswith(f"Run {RUN} {state}")
    assert "continues by itself" not in text
