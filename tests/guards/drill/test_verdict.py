"""The verdict on trials, and why a pod cannot start, from a Workflow's nodes and its pods' Events."""

import io
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest

from guards.drill.rows import DrillRow, encode_rows, format_table_lines
from guards.drill.verdict import run_verdict
from guards.exits import Exit
from guards.kube.argo.hooks import describe_unscheduled_hook
from guards.kube.argo.run_result import derive_run_result
from guards.kube.argo.unstarted import CANNOT_START_PREFIX, explain_unstarted_pods
from guards.kube.errors import Forbidden
from guards.output.journal import Journal
from guards.parameters import Parameters
from guards.shared.argo.hooks import encode_hook_inputs
from guards.shared.argo.trials import SIDECAR_TRIAL, Trial, TrialMethod, encode_trials
from guards.subcommand_parameters import VerdictParameters
from workflows.drills.workflow import read_drill_rows

NOON = datetime(2026, 1, 1, 12, tzinfo=UTC)
TRIAL = Trial("after-machine-a", "afterMachine hook a", TrialMethod.IMPORTS, 120)
CALL = encode_hook_inputs({TRIAL.name: {}})
DEADLINE = "Pod was active on the node longer than the specified deadline"
MOUNT = ("FailedMount", 'MountVolume.SetUp failed for volume "v" : secret "token" not found', "")
PULL = ("Failed", 'Failed to pull image "a:1": not found', "spec.containers{main}")
GOOD, BAD = DrillRow("cluster", "good", "read"), DrillRow("check a", "bad", "red", "capi-rollout doctor")


def node(template: str, phase: str, message: str = "", kind: str = "Pod", **outputs: str) -> dict[str, Any]:
    found = {"name": f"wf[0].{template}", "templateName": template, "type": kind, "phase": phase, "message": message}
    rows = [{"name": name, "value": value} for name, value in outputs.items()]
    call = {"parameters": [{"name": "call", "value": CALL}]}
    return found | {"startedAt": "2026-01-01T12:00:00Z", "outputs": {"parameters": rows}, "inputs": call}


def workflow(*nodes: Any, phase: str = "Running") -> dict[str, Any]:
    status = {"phase": phase, "nodes": {f"wf-{number}": each for number, each in enumerate(nodes)}}
    return {"metadata": {"name": "wf", "namespace": "argo", "uid": "u"}, "status": status}


class Argo:
    """A Workflow that never changes, the Events of its first pod, and a clock."""

    def __init__(self, *nodes: Any, events: Any = ()) -> None:
        self.workflow, self.events, self.waited = workflow(*nodes), events, 0.0

    def get(self, *_: Any) -> Any:
        return self.workflow

    def list(self, kind: Any, namespace: str, labels: str, read: Any) -> Any:
        if self.events is None:
            raise Forbidden("no")
        found = [("wf-try-a-0", *each) for each in self.events] + [("wf-try-a-10", "FailedMount", "another" * 40, "")]
        return [
            read({"regarding": {"kind": "Pod", "name": pod, "fieldPath": path}, "reason": reason, "note": note})
            for pod, reason, note, path in found
        ]

    def now(self) -> datetime:
        return NOON + timedelta(seconds=self.waited)

    def wait(self, seconds: float) -> None:
        self.waited += seconds
        if self.waited > 600:
            raise TimeoutError

    def verdict(self, *, drill: bool = False, call: str = CALL, trial: Trial = TRIAL) -> Any:
        own = {"workflowName": "wf", "workflowNamespace": "argo", "workflowUid": "u", "drill": drill, "call": call}
        own |= {"clusterName": "lab", "clusterNamespace": "default", "trials": encode_trials([trial])}
        return run_verdict(self, self, Journal(io.StringIO()), VerdictParameters.model_validate(own))


@pytest.mark.parametrize(
    ("phase", "message", "events", "cause"),
    [
        ("Pending", "PodInitializing", [MOUNT], MOUNT[1]),
        ("Failed", DEADLINE, [PULL, ("Failed", "Error: ErrImagePull", PULL[2])], PULL[1]),
        ("Failed", "timeout", [("FailedScheduling", "no claim", "")], "no claim"),
        ("Pending", "Unschedulable: no claim", None, "Unschedulable: no claim"),
        ("Pending", "PodInitializing", [("FailedScheduling", "full", ""), ("Scheduled", "", "")], None),
        ("Failed", DEADLINE, [MOUNT, PULL, ("Started", "", PULL[2])], None),
        ("Pending", "PodInitializing", [PULL, ("Pulled", "", PULL[2])], None),
        ("Failed", "main: Error (exit code 1)", [MOUNT], None),
    ],
)
def test_cause_is_a_warning_that_the_pod_has_not_got_past(phase: str, message: str, events: Any, cause: Any) -> None:
    argo = Argo(node(TRIAL.template, phase, message), events=events)
    found = explain_unstarted_pods(argo, argo.workflow, lambda _: True)["status"]["nodes"]["wf-0"]["message"]
    assert found == (CANNOT_START_PREFIX + cause if cause else message)


@pytest.mark.parametrize(
    ("nodes", "code", "said"),
    [
        ([node(TRIAL.template, "Succeeded")], Exit.DONE, "1 passed"),
        ([node(TRIAL.template, "Failed", "main: Error (exit code 1): no module x")], Exit.REFUSED, "a: no module x"),
        ([node(TRIAL.template, "Error", 'pods "p" is forbidden: violates it')], Exit.REFUSED, "start: violates it"),
        ([node(TRIAL.template, "Pending", "PodInitializing")], Exit.REFUSED, "not started within 120s"),
        ([node("try", "Succeeded", kind="DAG")], Exit.REFUSED, "has no result"),
    ],
)
def test_only_a_trial_that_succeeded_passes(nodes: Any, code: Exit, said: str) -> None:
    result = Argo(*nodes).verdict()
    assert result.exit == code, result
    assert said in result.sentence, result


def test_talosctl_image_that_cannot_be_pulled_ends_the_run_with_its_cause_and_its_key() -> None:
    trial = Trial(SIDECAR_TRIAL, "talosctl sidecar", TrialMethod.SIDECAR, 300)
    pull = ("Failed", 'Failed to pull image "mirror/talosctl:v1": not found', "spec.containers{talosctl}")
    argo = Argo(node(trial.template, "Pending", "ImagePullBackOff"), events=[pull])
    result = argo.verdict(call=encode_hook_inputs({trial.name: {}}), trial=trial)
    assert result.exit == Exit.REFUSED
    for part in ("mirror/talosctl:v1", "preconditions.talosctl", "capi-rollout plan"):
        assert part in result.sentence


@pytest.mark.parametrize("nodes", [[], [node(TRIAL.template, "Running")], [node("try", "Succeeded") | {"inputs": {}}]])
def test_verdict_waits_for_a_trial_that_argo_has_not_finished(nodes: Any) -> None:
    with pytest.raises(TimeoutError):
        Argo(*nodes).verdict()


def test_call_without_hooks_or_with_an_unknown_one_fails_and_a_reference_is_not_tried() -> None:
    assert Argo().verdict(call="e30=").exit is Exit.CONTRACT
    assert Argo().verdict(call=encode_hook_inputs({"other": {}})).exit is Exit.REFUSED
    result = Argo().verdict(trial=Trial(TRIAL.name, "a", TrialMethod.REFERENCE, 1))
    assert (result.exit, result.sentence) == (Exit.DONE, "0 passed, 0 failed, 1 not tried")


@pytest.mark.parametrize(("drill", "seconds"), [(True, 32), (False, 122)])
def test_drill_gives_up_early_on_a_pod_that_cannot_start(drill: bool, seconds: int) -> None:
    nodes = node(TRIAL.template, "Pending"), node("drill", "Succeeded", rows=encode_rows([GOOD]))
    argo = Argo(*nodes, events=[MOUNT])
    result = argo.verdict(drill=drill)
    assert result.exit == Exit.REFUSED
    assert argo.waited == seconds
    assert "create secret generic token" in result.sentence


def test_failed_check_fails_a_drill_without_hooks() -> None:
    assert Argo(node("drill", "Succeeded", rows=encode_rows([BAD]))).verdict(drill=True, call="").exit is Exit.REFUSED


def test_run_ends_with_the_message_of_its_verdict() -> None:
    nodes = node("trials", "Failed", kind="Steps"), node("verdict", "Failed", "main: Error (exit code 3): why [hook]")
    result = derive_run_result(workflow(*nodes), Parameters(cluster_name="lab", workflow_uid="u"))
    assert result is not None
    assert (result.exit, result.sentence) == (Exit.REFUSED, "why [hook]")


@pytest.mark.parametrize(
    ("seconds", "more", "fails"),
    [
        (61, {}, True),
        (59, {}, False),
        (61, {"hostNodeName": "n"}, False),
        (61, {"synchronizationStatus": {"a": 1}}, False),
    ],
)
def test_hook_without_a_node_fails_at_its_timeout(seconds: int, more: Any, fails: bool) -> None:
    pod = (
        node("hook-after-machine-a", "Pending", "Unschedulable: full") | {"name": "wf[1].after-machine[0].a(0)"} | more
    )
    stored = {"storedWorkflowTemplateSpec": {"templates": [{"name": pod["templateName"], "activeDeadlineSeconds": 60}]}}
    found = describe_unscheduled_hook({"status": stored}, {"id": pod}, NOON + timedelta(seconds=seconds))
    assert found == (f"afterMachine hook a failed ({CANNOT_START_PREFIX}Unschedulable: full)" if fails else "")


@pytest.mark.parametrize(
    ("nodes", "phase", "results"),
    [
        ([node("verdict", "Succeeded", rows=encode_rows([GOOD]))], "Succeeded", ["good"]),
        ([node("verdict", "Succeeded", rows=encode_rows([GOOD]))], "Running", []),
        ([node("verdict", "Succeeded", rows=encode_rows([GOOD]))], "Failed", ["bad"]),
        ([node("verdict", "Failed", rows=encode_rows([GOOD, BAD]))], "Running", ["good", "bad"]),
        ([node("drill", "Succeeded", rows=encode_rows([GOOD]))], "Succeeded", ["bad"]),
        ([node("drill", "Pending", "no image")], "Running", ["bad"]),
        ([node("drill", "Error", 'pods "p" is forbidden: violates PodSecurity')], "Running", ["bad"]),
        ([], "Succeeded", ["bad"]),
    ],
)
def test_command_passes_only_on_the_verdict_of_a_drill_that_succeeded(nodes: Any, phase: str, results: Any) -> None:
    explained = explain_unstarted_pods(None, workflow(*nodes, phase=phase), lambda _: True)
    assert [row.result for row in read_drill_rows(explained, NOON, NOON)] == results


def test_table_ends_a_row_with_its_command_and_prints_no_control_character() -> None:
    rows = [GOOD, DrillRow("check a", "bad", "one\ntwo\x1b", "fix it")]
    found = [line for line, _ in format_table_lines(rows)]
    assert found[:2] == ["✔ cluster  read", "✖ check a  one"]
    assert found[-1] == " " * 11 + "next: fix it"
    assert "\x1b" not in found[2]


@pytest.mark.parametrize(
    ("keys", "files"),
    [
        ((("token", "user"), ("other", "url"), ("token", "pin")), "--from-file=user=FILE --from-file=pin=FILE"),
        ((("other", "url"),), "--from-file=KEY=FILE"),
    ],
)
def test_command_for_a_missing_secret_has_the_keys_that_the_hook_reads(keys: Any, files: str) -> None:
    argo = Argo(node(TRIAL.template, "Pending"), events=[MOUNT])
    result = argo.verdict(trial=replace(TRIAL, secret_keys=keys))
    assert f"create secret generic token {files};" in result.sentence


@pytest.mark.parametrize(
    ("given", "flags"),
    [
        ({"scope": "workers"}, " --scope workers"),
        ({"scope": "control-plane", "acknowledge": "true"}, " --scope control-plane --acknowledge"),
        ({"scope": "all", "acknowledge": "false"}, ""),
        ({"scope": "workers", "pools": "a,b"}, " --pool a --pool b"),
        ({"replaceMachine": "w-1"}, " --replace w-1"),
        ({"repairMachines": "w-1"}, " --replace w-1"),
        ({"repair": "true"}, " --repair"),
        ({"scope": "$(reboot)"}, ""),
        ({}, ""),
    ],
)
def test_command_after_a_failed_trial_repeats_the_runs_flags(given: dict[str, str], flags: str) -> None:
    argo = Argo(node(TRIAL.template, "Failed", "main: Error (exit code 1): no module x"))
    argo.workflow["spec"] = {"arguments": {"parameters": [{"name": k, "value": v} for k, v in given.items()]}}
    assert (
        f"then start a run: capi-rollout submit --cluster lab --cluster-namespace default{flags};"
        in argo.verdict().sentence
    )
