"""What the manual promises of drills and trials, checked on the exported manifests alone.

- A drill writes no permit, Lease or Cluster API object, and takes no lock.
- A trial has the hook's real image, mounts, Secrets and account, but starts none of its code unless the hook opted in.
- A drill's storage steps lack the credential that can destroy.
- With `tryHooks`, which `init` writes, no rollout follows a failed trial.
- `export` rejects a hook that is certain to fail, and no other.
"""

import json
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.support.export.hooked import DRAIN, MINE, written
from workflows import SiteError, export, workflow_template

RUN, DRILL = "capi-rollout-orchestrator", "capi-rollout-drill"
CODE = """
from hera.workflows import models as m

def action(word):
    return m.ExecAction(command=["USERCODE-" + word])

def code(word):
    return dict(
        command=["USERCODE-" + word], args=["USERCODE-args"],
        lifecycle=m.Lifecycle(
            post_start=m.LifecycleHandler(exec=action("start")), pre_stop=m.LifecycleHandler(exec=action("stop"))
        ),
        liveness_probe=m.Probe(exec=action("live")), readiness_probe=m.Probe(exec=action("ready")),
        startup_probe=m.Probe(exec=action("startup")),
    )

def pod():
    return dict(
        name="a", image="own:1", env=[SecretEnv(name="TOKEN", secret_name="token", secret_key="k")],
        env_from=[SecretEnvFrom(name="many")], volumes=[SecretVolume(name="v", secret_name="keys", mount_path="/keys")],
    )

@script(**pod())
def source():
    print("USERCODE-source")

shell = Script(command=["sh"], source="USERCODE-shell", **pod())
options = Script(command=["python", "-c", "USERCODE-option"], source="pass", **pod())
container = Container(**code("command"), **pod())
entrypoint = Container(**pod())
first = UserContainer(name="i", image="extra:1", command=["USERCODE-init"])
init = Container(command=["true"], init_containers=[first], **pod())
sidecar = Container(command=["true"], sidecars=[UserContainer(name="s", image="extra:1", **code("sidecar"))], **pod())
bare = Container(command=["true"], sidecars=[UserContainer(name="s", image="extra:1")], **pod())
patch = Container(pod_spec_patch='{"containers":[{"name":"main","command":["USERCODE-patch"]}]}', **pod())
resource = Resource(name="a", action="create", manifest="{apiVersion: v1, kind: Pod, metadata: {name: USERCODE}}")

@script()
def willing(dry_run: str):
    print("OPTED-IN", dry_run)
"""
CARRIERS = ["source", "shell", "options", "container", "entrypoint", "init", "sidecar", "bare"]


@pytest.fixture(scope="module")
def objects(tmp_path_factory: pytest.TempPathFactory) -> list[dict[str, Any]]:
    folder = tmp_path_factory.mktemp("site")
    hooks = [{"name": name, "python": f"mine.py:{name}", "serviceAccountName": "own"} for name in CARRIERS]
    hooks += [DRAIN, *({"name": name, "python": f"mine.py:{name}"} for name in ("resource", "patch"))]
    hooks += [{"name": "willing", "python": "mine.py:willing", "drill": True}]
    storage = [{"kind": kind, "disks": "wiped"} for kind in ("rook", "longhorn", "cloudnativepg")]
    more = {"storage": storage, "maxConcurrentClusters": 1, "remediation": {"enabled": True}}
    export(written(folder, {"afterMachine": hooks}, CODE, tryHooks=True, **more), folder)
    texts = [path.read_text() for path in folder.glob("overlay/**/*.yaml")]
    return [each for text in texts for each in yaml.load_all(text, yaml.CSafeLoader) if each and "metadata" in each]


def spec(objects: list[Any], name: str) -> Any:
    return next(o["spec"] for o in objects if (o["kind"], o["metadata"]["name"]) == ("WorkflowTemplate", name))


def reachable(workflow: Any, start: str) -> dict[str, Any]:
    """Return the templates that can run below `start`, whatever their conditions."""
    templates = {each["name"]: each for each in workflow["templates"]}
    found, names = {}, [start]
    for name in names:
        each = found[name] = templates[name]
        calls = [step for group in each.get("steps", []) for step in group] + each.get("dag", {}).get("tasks", [])
        names += {call["template"] for call in calls if "template" in call} - set(names)
    return found


def tried(objects: list[Any], name: str) -> dict[str, Any]:
    workflow = spec(objects, name)
    return reachable(workflow, workflow["entrypoint"] if name == DRILL else "trials")


def main(template: Any) -> Any:
    return template.get("script") or template["container"]


@pytest.mark.thorough
def test_no_account_of_a_drill_writes_more_than_its_result(objects: list[Any]) -> None:
    accounts = {spec(objects, DRILL)["serviceAccountName"]}
    accounts |= {each.get("serviceAccountName") for each in tried(objects, DRILL).values()}
    roles = {
        (each["roleRef"]["kind"], each["roleRef"]["name"])
        for each in objects
        if any(subject["name"] in accounts or subject["kind"] == "Group" for subject in each.get("subjects", []))
    }
    rules = [rule for o in objects if (o["kind"], o["metadata"]["name"]) in roles for rule in o["rules"]]
    writes = {name for rule in rules if set(rule["verbs"]) - {"get", "list", "watch"} for name in rule["resources"]}
    assert writes == {"workflowtaskresults"}


@pytest.mark.thorough
def test_drill_takes_no_lock(objects: list[Any]) -> None:
    assert "synchronization" in spec(objects, RUN)
    assert '"synchronization"' not in json.dumps(spec(objects, DRILL))


@pytest.mark.parametrize("workflow", [DRILL, RUN])
@pytest.mark.parametrize("hook", CARRIERS)
def test_trial_is_the_real_pod_without_its_code(objects: list[Any], workflow: str, hook: str) -> None:
    real = reachable(spec(objects, RUN), "after-machine")[f"hook-after-machine-{hook}"]
    trial = tried(objects, workflow)[f"try-after-machine-{hook}"]
    assert "USERCODE" not in json.dumps(trial)
    others = trial.get("initContainers", []) + trial.get("sidecars", [])
    assert all(each.get("command") for each in [main(trial), *others]), "the image's entrypoint would run"
    assert (main(trial)["image"], trial["serviceAccountName"]) == ("own:1", "own")
    assert {each["image"] for each in real.get("initContainers", []) + real.get("sidecars", [])} <= {
        each["image"] for each in others
    }
    assert all(each in trial["volumes"] for each in real["volumes"])
    for key in ("volumeMounts", "envFrom"):
        assert all(each in main(trial)[key] for each in main(real)[key])
    assert {"name": "TOKEN", "valueFrom": {"secretKeyRef": {"name": "token", "key": "k"}}} in main(trial)["env"]


@pytest.mark.parametrize("workflow", [DRILL, RUN])
def test_no_reference_resource_or_patched_command_is_started(objects: list[Any], workflow: str) -> None:
    templates = tried(objects, workflow)
    assert '"templateRef":' not in json.dumps(templates)
    assert "USERCODE" not in json.dumps(templates)
    assert not [name for name, each in templates.items() if "resource" in each]


@pytest.mark.parametrize(("workflow", "called"), [(DRILL, True), (RUN, False)])
def test_only_a_drill_calls_a_hook_that_opted_in(objects: list[Any], workflow: str, called: bool) -> None:
    assert ("OPTED-IN" in json.dumps(tried(objects, workflow))) == called


def test_drill_mounts_no_credential_that_destroys(objects: list[Any]) -> None:
    def secrets(templates: Any) -> set[str]:
        steps = [each for name, each in templates.items() if "storage" in name]
        return {volume["secret"]["secretName"] for each in steps for volume in each["volumes"] if "secret" in volume}

    assert secrets(tried(objects, DRILL)) == {"capi-rollout-kubeconfigs"}
    assert secrets(reachable(spec(objects, RUN), "after-machine")) > {"capi-rollout-kubeconfigs"}


def test_no_rollout_follows_a_failed_trial(objects: list[Any]) -> None:
    run = spec(objects, RUN)
    templates = reachable(run, run["entrypoint"])
    first, (trials,), *later = templates[run["entrypoint"]]["steps"]
    assert [step["template"] for step in [*first, trials]] == ["preflight", "trials"]
    *rolling, (last,) = later
    assert ([step["name"] for (step,) in rolling], last["name"]) == (["control-plane", "workers"], "not-terminated")
    for (step,) in rolling:
        assert "'{{steps.trials.status}}' in ('Succeeded', 'Skipped')" in step["when"].split(" && ")
        assert "||" not in step["when"]
    verdict = next(step for group in templates["trials"]["steps"] for step in group if step["name"] == "verdict")
    assert "continueOn" not in verdict
    assert "when" not in verdict


@pytest.mark.thorough
def test_file_without_the_key_tries_nothing(tmp_path: Path) -> None:
    run = workflow_template(written(tmp_path, {"afterMachine": [MINE]}, "@script()\ndef hook():\n    pass"))["spec"]
    assert not [each["name"] for each in run["templates"] if each["name"].startswith(("try", "trials"))]


def hook(body: str, signature: str = "", options: str = "") -> str:
    return f"@script({options})\ndef hook({signature}):\n    " + body.replace("\n", "\n    ")


@pytest.mark.parametrize(
    ("phase", "code", "keys", "cause"),
    [
        ("afterMachine", hook("import os, paramiko.client"), {}, "paramiko"),
        ("afterMachine", hook("with open('/tmp/x'):\n    from psycopg import connect"), {}, "psycopg"),
        ("afterMachine", hook("import mine"), {}, "mine"),
        ("afterMachine", "LIMIT = 3\n" + hook("print(LIMIT)"), {}, "LIMIT"),
        ("afterMachine", hook("print(rack)", "rack: str"), {}, "rack"),
        ("beforeMachine", hook("print(successor)", "successor: str"), {}, "successor"),
        ("afterMachine", hook("print(outcome)", "outcome: str"), {}, "outcome"),
        ("afterRollout", hook("print(addresses)", "addresses: str"), {}, "addresses"),
        ("afterMachine", hook("print(node)", "node: str"), {"drill": True}, "dry_run"),
    ],
)
def test_export_rejects_a_certain_failure(tmp_path: Path, phase: str, code: str, keys: Any, cause: str) -> None:
    with pytest.raises(SiteError, match=cause):
        export(written(tmp_path, {phase: [MINE | keys]}, code), tmp_path)
    assert not (tmp_path / "overlay").exists()


HEALTHY = {
    "libraries": hook("import requests, kubernetes.client, xml.etree.ElementTree\nfrom os import path"),
    "optional": hook("try:\n    import orjson\nexcept ImportError:\n    orjson = None"),
    "suppressed": hook("import contextlib\nwith contextlib.suppress(ModuleNotFoundError):\n    import orjson"),
    "lazy": hook("if node == 'gpu':\n    import pynvml", "node: str"),
    "typing": hook("from typing import TYPE_CHECKING\nif TYPE_CHECKING:\n    import pandas"),
    "own-image": hook("import paramiko", options="image='tools:3'"),
    "extended-image": hook("import paramiko", options="image='registry.example.org/capi-rollout/guards:0.3.0-ssh'"),
    "mounted-library": hook("import sys\nsys.path.insert(0, '/opt/lib')\nimport inventory"),
    "default": hook("print(rack, successor)", "rack: str = 'a', successor: str = ''"),
    "returns-false": hook("return False"),
}
MAIN_HEALTHY = ("libraries", "optional", "own-image", "default")


@pytest.mark.thorough
@pytest.mark.parametrize(
    "name",
    [*MAIN_HEALTHY, *(pytest.param(each, marks=pytest.mark.deep) for each in HEALTHY if each not in MAIN_HEALTHY)],
)
def test_export_accepts_a_hook_that_can_work(tmp_path: Path, name: str) -> None:
    assert export(
        written(tmp_path, {"beforeMachine": [MINE]}, HEALTHY[name], tryHooks=True), tmp_path, check=True
    ).files
