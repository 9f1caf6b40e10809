"""Tests of user hooks and per-machine Workflow nodes, on the real controllers."""

import json
import re
import time
import warnings
from itertools import count
from pathlib import Path

import pytest

from ci.cluster import network
from guards.runner.follower import read_run_result
from guards.shared.argo.hooks import HOOK_INPUTS
from guards.shared.naming import WORKFLOW_TEMPLATE, permit_name
from tests.system.cluster.gate.hooks.test_drill import configure
from tests.system.cluster.gate.support.faults import permits_unused
from tests.system.cluster.gate.support.hooked import AWKWARD, LOGGED, calls, direct, hooks
from tests.system.cluster.gate.support.lab import CLUSTER, CP, DB, ENDED, WEB, Lab, NewLab, version
from tests.system.cluster.gate.support.provision import apply_export
from tests.system.cluster.gate.support.verdict import pool_of
from tests.system.cluster.gate.test_interruptions import kill
from tests.system.cluster.gate.test_kubeadm_rollouts import finished_runs, triggered_runs
from tests.system.cluster.support.management import Object, Run, played_well
from tests.system.gitops.repository import install_wheel
from workflows import SimulatedRun, simulate
from workflows.manifests.pod_security import restricted_container_context

pytestmark = pytest.mark.cluster("capi")


def assert_hooks_surround_each_machine(lab: Lab, run: Run) -> None:
    to_unix = time.time() - time.monotonic()
    first, *middle, last = calls(lab, run)
    assert (first["phase"], last["phase"], last["outcome"]) == ("beforeRollout", "afterRollout", "succeeded")
    assert {each["permitAccess"] for each in (first, *middle, last)} == {403}
    departed = [each.at + to_unix for each in lab.seen.departures]
    for departure, before, after in zip(lab.seen.departures, middle[::2], middle[1::2], strict=True):
        assert (before["phase"], after["phase"]) == ("beforeMachine", "afterMachine")
        assert [at for at in departed if before["at"] < at < after["at"]] == [departure.at + to_unix]
        assert before["machine"] == after["machine"] == departure.machine
        assert [after["old_version"], after["new_version"]] == [version(departure.pool, each) for each in (0, 1)]
        assert (after["node"], after["addresses"]) == (before["node"], before["addresses"]) != ("", "")
        assert after["successor"] in lab.machines(departure.pool)
        assert after["prepared"] == f"{departure.machine} {AWKWARD}"
    named = re.findall(r"✔ (\S+) +machine ", lab.graph(run))
    assert named == [each.machine for each in lab.seen.departures]


def progress(run: Run) -> float:
    done, total = run.workflow()["status"].get("progress", "0/0").split("/")
    return int(done) / max(int(total), 1)


def told(lab: Lab, run: Run, phase: str, times: int = 1) -> Object:
    """Wait until `times` hook pods of this phase have started, and return the inputs of the last one."""

    def found() -> list[Object]:
        of_phase = [each for each in calls(lab, run) if each["phase"] == phase]
        return of_phase[times - 1 :]

    return lab.until(run, f"{phase} hook {times}", found, 300, 2)[0]


def assert_as_simulated(lab: Lab, run: Run, simulated: SimulatedRun, earlier_departures: int = 0) -> None:
    def shape(values: Object) -> tuple:
        """Names and versions differ between the two, so of those only their presence is compared."""
        return values["phase"], values["pool"], values["outcome"], [name for name in HOOK_INPUTS if values[name]]

    assert run.exit == simulated.exit_code
    assert tuple(departure.pool for departure in lab.seen.departures[earlier_departures:]) == simulated.pools
    assert [shape(call) for call in calls(lab, run)] == [shape(call.values) for call in simulated.hook_calls]


def simulation(site: Path, failing: str = "", after_passes: int = 0) -> SimulatedRun:
    passes = count()

    def note(phase: str, machine: str) -> str:
        if phase == failing and next(passes) >= after_passes:
            raise SystemExit(7)
        return machine

    with warnings.catch_warnings(action="ignore", category=UserWarning):  # the real run shows whether they apply
        return simulate(site, CLUSTER, {"scope": "workers"}, pools={CP: 1, WEB: 1, DB: 1}, hooks={"note": note})


def test_hooks_surround_a_machine_and_a_failed_one_keeps_the_next_as_simulated(new_lab: NewLab) -> None:
    lab = new_lab({CP: 1, WEB: 1, DB: 1}, settings=hooks())
    lab.commit(1, WEB, DB)
    run = lab.submit("workers")
    (departure,) = lab.until(run, "a departure", lambda: lab.seen.departures, 300)
    direct(lab, beforeMachine="fail")
    lab.finish(run, 3, "hook")
    lab.assert_held(5)

    assert (len(lab.seen.departures), lab.seen.violations()) == (1, [])
    _, before, after, *_ = calls(lab, run)
    assert before["at"] < departure.at + time.time() - time.monotonic() < after["at"]
    assert (before["machine"], after["machine"]) == (departure.machine, departure.machine)
    assert (after["prepared"], after["permitAccess"]) == (f"{departure.machine} {AWKWARD}", 403)
    assert_as_simulated(lab, run, simulation(lab.site, failing="beforeMachine", after_passes=1))


@pytest.mark.deep
def test_hooks_surround_each_machine_and_stop_the_run_as_simulated(new_lab: NewLab) -> None:
    """With a check that has a `stableFor`, as a storage step has."""
    objects = {"cluster": "management", "apiVersion": "cluster.x-k8s.io/v1beta2", "kind": "Cluster"}
    check = {"name": "exists", "stableFor": "10s", "objects": objects | {"expression": "has(object.spec)"}}
    lab = new_lab({CP: 1, WEB: 1, DB: 1}, settings=hooks() | {"soak": "5s", "checks": [check]})
    lab.commit(1, WEB, DB)
    run = lab.submit("workers")
    told(lab, run, "beforeMachine", 2)
    assert progress(run) <= 1 / 2
    lab.finish(run)
    assert lab.seen.violations() == []
    assert len(lab.seen.departures) == 2
    assert progress(run) == 1
    assert_hooks_surround_each_machine(lab, run)
    assert_as_simulated(lab, run, simulation(lab.site))

    direct(lab, afterMachine="fail")
    lab.commit(2, WEB, DB)
    run = lab.submit("workers")
    lab.finish(run, 3, "hook")
    assert_as_simulated(lab, run, simulation(lab.site, failing="afterMachine"), earlier_departures=2)


@pytest.mark.deep
@pytest.mark.cluster("events")
def test_triggered_run_executes_hooks_if_the_cli_that_exported_them_was_installed_from_a_wheel(
    new_lab: NewLab, tmp_path: Path
) -> None:
    with network.outside():
        programs = install_wheel(tmp_path)

    def roll() -> tuple[Lab, Run]:
        lab = new_lab({CP: 3, WEB: 3}, triggered=True)
        before = finished_runs(lab)
        lab.site.write_text(lab.site.read_text() + f"hooks: {json.dumps(hooks()['hooks'])}\n")
        lab.execute(f"cd {lab.site.parent} && env -u PYTHONPATH {programs}/capi-rollout export")
        apply_export(lab.management, lab.site)
        lab.commit(1, WEB, CP)
        (run,) = triggered_runs(lab, before)
        lab.until(run, "the workers", lambda: lab.available(WEB, 1), 900, 3)
        lab.finish(run)
        return lab, run

    lab, run = played_well(roll)
    assert lab.seen.violations(order=(CP, WEB)) == []
    assert [each.pool for each in lab.seen.departures] == [CP] * 3 + [WEB] * 3
    assert_hooks_surround_each_machine(lab, run)


@pytest.mark.deep
def test_failing_hook_in_any_phase_fails_the_run_and_is_named_in_the_message(new_lab: NewLab) -> None:
    lab = new_lab({CP: 1, WEB: 1}, settings=hooks())
    (old,) = lab.machines(WEB)
    lab.commit(1, WEB)

    def fails(phase: str) -> Run:
        direct(lab, **{phase: "fail"})
        run = lab.submit("workers")
        lab.finish(run, 3, "hook")
        assert f"{phase} hook note failed" in run.message
        assert calls(lab, run)[-1]["outcome"] == ("succeeded" if phase == "afterRollout" else "failed")
        return run

    for phase in ("beforeRollout", "beforeMachine"):
        assert f"✖ {old}" in lab.graph(fails(phase))
        assert lab.seen.grants == []
    fails("afterMachine")
    assert list(lab.seen.status["replacements"]) == [old]

    repeated, _ = calls(lab, fails("afterRollout"))
    assert (repeated["phase"], repeated["prepared"]) == ("afterMachine", f"{old} {AWKWARD}")
    assert "replacements" not in lab.seen.status

    idle = lab.submit("workers")
    lab.finish(idle)
    assert calls(lab, idle) == []


@pytest.mark.deep
def test_printed_command_drops_a_failed_hook_once_and_keeps_the_replacement_open(new_lab: NewLab) -> None:
    lab = new_lab({CP: 1, WEB: 1}, settings=hooks("afterMachine") | {"soak": "5s"})
    (old,) = lab.machines(WEB)
    direct(lab, afterMachine="fail")
    lab.commit(1, WEB)
    run = lab.submit("workers")
    lab.finish(run, 3, "hook")
    (command,) = re.findall(r"gate skip [^;]*? --since \S+Z", run.message)
    lab.cli(*command.split(), "--yes")
    record = lab.management.get("rolloutpermit", permit_name(CLUSTER), lab.namespace)["status"]["replacements"][old]
    assert record["pending"] == []
    assert "availableAt" not in record
    again = lab.management.workflows(*command.split(), "--yes", "--site", str(lab.site))
    assert again.returncode == 3
    assert "no pending afterMachine hooks" in again.stderr

    run = lab.submit("workers")
    lab.finish(run)
    assert calls(lab, run) == []
    assert "soaks for 5s" in lab.log(run)


@pytest.mark.deep
def test_run_completes_when_pods_are_killed_in_each_hook_phase(new_lab: NewLab) -> None:
    lab = new_lab({CP: 1, WEB: 1}, settings=hooks(retries=1))
    direct(lab, beforeRollout="hang")
    lab.commit(1, WEB)
    run = lab.submit("workers")
    phases = ["beforeRollout", "beforeMachine", "afterMachine", "afterRollout"]
    for phase, following in zip(phases, [*phases[1:], "none"], strict=True):
        told(lab, run, phase)
        if phase != "afterRollout":
            kill(lab, run, "workers")
        lab.kubectl("delete", "pod", run.pod("note"), "--grace-period=1")
        told(lab, run, phase, 2)
        assert len(lab.seen.departures) == phase.startswith("after")
        direct(lab, **{following: "hang"})
        if phase == "beforeMachine":
            lab.kubectl("delete", "pod", run.pod("stage"), "--grace-period=1")
    lab.finish(run)
    assert lab.seen.violations() == []
    assert [each["phase"] for each in calls(lab, run)] == [phase for phase in phases for _ in range(2)]


@pytest.mark.deep
def test_before_machine_hook_runs_again_when_the_predicted_worker_changes(new_lab: NewLab) -> None:
    lab = new_lab({CP: 1, WEB: 2}, settings=hooks("beforeMachine", "afterMachine"))
    with permits_unused(lab):
        lab.commit(1, WEB)
        run = lab.submit("workers")
        predicted = told(lab, run, "beforeMachine")["machine"]
        lab.until(run, "a permit", lambda: lab.seen.outstanding)
        direct(lab, beforeMachine="hang")
        (other,) = set(lab.machines(WEB)) - {predicted}
        lab.annotate("machines", other, "cluster.x-k8s.io/delete-machine", "true")
        assert told(lab, run, "beforeMachine", 2)["machine"] == other
        assert lab.seen.outstanding == []
    lab.assert_held(5)
    direct(lab)
    lab.finish(run)
    assert [each.machine for each in lab.seen.departures] == [other, predicted]
    assert [each["machine"] for each in calls(lab, run)] == [predicted, other, other, predicted, predicted]
    assert re.findall(r"([✔✖]) (\S+) +machine ", lab.graph(run)) == [("✖", predicted), ("✔", other), ("✔", predicted)]


@pytest.mark.deep
def test_after_rollout_hook_is_told_whether_the_run_was_stopped_or_failed(
    new_lab: NewLab,
) -> None:
    lab = new_lab({CP: 1, WEB: 2}, settings=hooks())
    direct(lab, beforeMachine="hang")
    lab.commit(1, WEB)
    run = lab.submit("workers")
    told(lab, run, "beforeMachine")
    lab.cli("stop")
    lab.until(run, "the end of the run", lambda: run.phase in ENDED)
    assert (run.phase, calls(lab, run)[-1]["outcome"], lab.seen.grants) == ("Failed", "stopped", [])

    direct(lab, afterMachine="hang")
    run = lab.submit("workers")
    first = told(lab, run, "afterMachine")["machine"]
    lab.argo("terminate", run)
    lab.until(run, "the end of the run", lambda: run.phase in ENDED)
    assert (run.phase, list(lab.seen.status["replacements"])) == ("Failed", [first])

    direct(lab, beforeMachine="fail")
    run = lab.submit("workers")
    lab.finish(run, 3, "hook")
    assert (calls(lab, run)[0]["phase"], calls(lab, run)[0]["prepared"]) == ("afterMachine", f"{first} {AWKWARD}")

    direct(lab)
    earlier = len(calls(lab, run))
    lab.argo("retry", run)  # repeats only the report
    lab.finish(run, 3, "hook")
    assert calls(lab, run)[earlier:] == []
    assert [each.machine for each in lab.seen.departures] == [first]
    assert lab.seen.violations() == []


@pytest.mark.deep
def test_after_rollout_hook_runs_once_if_it_is_stopped_or_follows_a_failed_step_of_the_user(new_lab: NewLab) -> None:
    lab = new_lab({CP: 1, WEB: 1}, settings=hooks("afterRollout"))
    direct(lab, afterRollout="hang")
    lab.commit(1, WEB)
    run = lab.submit("workers")
    told(lab, run, "afterRollout")
    lab.argo("terminate", run)
    assert run.ended().phase == "Failed"

    lab.commit(2, WEB)
    run = lab.submit("workers")
    told(lab, run, "afterRollout")
    lab.argo("stop", run)
    direct(lab)
    assert (run.ended().phase, [each["outcome"] for each in calls(lab, run)]) == ("Failed", ["succeeded"])
    assert read_run_result(run.workflow()).exit == 0

    spec = json.loads(lab.kubectl("get", "workflowtemplate", WORKFLOW_TEMPLATE, "-o", "json"))["spec"]
    (rollout,) = (each for each in spec["templates"] if each["name"] == spec["entrypoint"])
    rollout["steps"].insert(-1, [{"name": "own", "template": "own"}])
    fails = {"image": lab.management.image, "command": ["python", "-c", "raise SystemExit(7)"]}
    spec["templates"].append({"name": "own", "container": fails | {"securityContext": restricted_container_context()}})
    lab.management.patch("workflowtemplates", WORKFLOW_TEMPLATE, {"spec": spec}, lab.namespace)
    lab.commit(3, WEB)
    run = lab.submit("workers").ended()
    assert (run.phase, [each["outcome"] for each in calls(lab, run)]) == ("Failed", ["failed"])


@pytest.mark.deep
def test_container_hook_is_retried_and_its_result_reaches_a_template_ref_hook(new_lab: NewLab, management) -> None:
    """The first attempt of the container hangs, so its timeout must end it."""
    hang_once = "import os, time; time.sleep(0 if os.environ['ARGO_TEMPLATE_RETRY'] != '0' else 300)"
    code = f"{hang_once}; print('was', os.environ['ROLLOUT_MACHINE'])"
    container = {"image": management.image, "command": ["python", "-c", code]}
    container["env"] = [{"name": "ARGO_TEMPLATE_RETRY", "value": "{{retries}}"}]
    reference = {"name": "ops", "templateRef": {"name": "ops", "template": "echo"}, "inputs": ["prepared"]}
    before = {"name": "own", "container": container, "timeout": "20s", "retries": 1}
    lab = new_lab({CP: 1, WEB: 1}, settings={"hooks": {"beforeMachine": [before], "afterMachine": [reference]}})
    echo = {
        "name": "echo",
        "inputs": {"parameters": [{"name": "prepared"}]},
        "container": {
            "image": management.image,
            "command": ["python", "-c", "print('got {{inputs.parameters.prepared}}')"],
            "securityContext": restricted_container_context(),
        },
    }
    head = {"apiVersion": "argoproj.io/v1alpha1", "kind": "WorkflowTemplate", "spec": {"templates": [echo]}}
    management.apply(json.dumps(head | {"metadata": {"name": "ops", "namespace": lab.namespace}}))
    (old,) = (each["metadata"]["name"] for each in lab.seen.machines if pool_of(each) == WEB)
    lab.commit(1, WEB)
    run = lab.submit("workers")
    lab.finish(run)
    assert f"got was {old}" in lab.log(run)
    pods = management.list("pods", lab.namespace)
    own = [pod["spec"] for pod in pods if re.search("-(own|echo)-", pod["metadata"]["name"])]
    assert [spec["serviceAccountName"] for spec in own] == ["capi-rollout-hook"] * 3
    assert max(spec["activeDeadlineSeconds"] for spec in own) <= 600


@pytest.mark.deep
def test_log_is_shown_after_a_timeout_and_of_a_template_ref_and_is_in_the_message_on_request(
    new_lab: NewLab, management
) -> None:
    def container(code: str) -> Object:
        return {"image": management.image, "command": ["python", "-uc", f"print(6 * 7, 'disks'); {code}"]}

    def fails(hook: Object) -> Run:
        configure(lab, hooks={"beforeMachine": [hook]})
        run = lab.submit("workers")
        lab.finish(run, 3, "hook")
        print(run.message)
        return run

    lab = new_lab({CP: 1, WEB: 1})
    fail = {"name": "fail", "container": container("exit(1)") | {"securityContext": restricted_container_context()}}
    head = {"apiVersion": "argoproj.io/v1alpha1", "kind": "WorkflowTemplate", "spec": {"templates": [fail]}}
    management.apply(json.dumps(head | {"metadata": {"name": "ops", "namespace": lab.namespace}}))
    lab.commit(1, WEB)
    hangs = {"container": container("import time; time.sleep(300)"), "timeout": "20s"}
    for kind in (hangs, {"templateRef": {"name": "ops", "template": "fail"}}):
        assert "42 disks" not in fails({"name": "own", "retries": 0} | kind).message
        assert "The log of beforeMachine hook own ends with:\n  | 42 disks\n" in lab.cli("explain")

    direct(lab, beforeMachine="fail")
    (note,) = hooks("beforeMachine")["hooks"]["beforeMachine"]
    run = fails(note | {"logInMessage": True})
    assert f"{LOGGED} {AWKWARD.replace('{{', '{ {')}), so " in run.message
    assert LOGGED in " ".join(lab.cli("report").split())
    assert LOGGED in lab.kubectl("get", "events", "--field-selector", "reason=WorkflowNodeFailed", "-o", "json")
