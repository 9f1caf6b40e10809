"""The templates of trials and of the drill: what they may run, and what they may not."""

import json
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
import yaml

from guards.kube.access import READ_VERBS
from guards.shared.argo.trials import TrialMethod, parse_trials
from tests.support.export.hooked import DRAIN, MINE, NOTIFY
from tests.support.export.trials import OWN, drill_of, site_with
from tests.workflows.manifests.reading import names
from workflows.manifests import rbac
from workflows.manifests.metadata import DRILL_ACCOUNT
from workflows.template import build

METHODS = {
    "mine": TrialMethod.IMPORTS,
    "drain": TrialMethod.REFERENCE,
    **dict.fromkeys(("box", "shell", "group"), TrialMethod.STARTED),
    **dict.fromkeys(("patched", "resource", "status"), TrialMethod.OPAQUE),
}
EVERY = [MINE, DRAIN | {"inputs": []}, *({"name": name, "python": f"mine.py:{name}"} for name in list(METHODS)[2:])]


def by_name(template: Any) -> dict[str, Any]:
    return {each["name"]: each for each in template["spec"]["templates"]}


def methods(template: Any) -> dict[str, TrialMethod]:
    inputs = {each["name"]: each.get("value") for each in by_name(template)["verdict"]["inputs"]["parameters"]}
    return {trial.title.split()[-1]: trial.method for trial in parse_trials(inputs["trials"])}


@pytest.mark.thorough
def test_drill_has_no_code_of_a_hook_that_has_not_opted_in(tmp_path: Path) -> None:
    template = drill_of(site_with(tmp_path, {"afterRollout": EVERY}))
    assert methods(template) == METHODS
    assert OWN not in json.dumps(template)
    assert "templateRef" not in json.dumps(template)


@pytest.mark.thorough
def test_trial_gets_only_the_values_that_its_pod_can_use(tmp_path: Path) -> None:
    def trial(*env: Any) -> tuple[list[str], list[str]]:
        hook = NOTIFY | {"container": NOTIFY["container"] | {"env": list(env)}}
        found = by_name(drill_of(site_with(tmp_path, {"afterMachine": [hook]})))["try-after-machine-notify"]
        return names(found.get("inputs", {}).get("parameters", [])), names(found["container"].get("env", []))

    secret = {"name": "ROLLOUT_TOKEN", "valueFrom": {"secretKeyRef": {"name": "tickets", "key": "token"}}}
    assert trial() == ([], [])
    own = {"name": "NODE", "value": "{{inputs.parameters.node}}"}
    assert trial(secret, own) == (["node"], ["ROLLOUT_TOKEN", "NODE"])
    assert "node" in trial({"name": "NODE", "value": "{{=inputs.parameters['node']}}"})[0]
    assert "ROLLOUT_NODE" in trial({"name": "NODE", "value": "$(ROLLOUT_NODE)"})[1]


@pytest.mark.thorough
def test_only_a_drill_calls_a_hook_that_has_opted_in(tmp_path: Path) -> None:
    site = site_with(tmp_path, {"afterMachine": [MINE | {"drill": True}]}, tryHooks=True)
    in_drill, in_run = (by_name(each)["try-after-machine-mine"] for each in (drill_of(site), build(site)))
    assert OWN in json.dumps(in_drill)
    assert OWN not in json.dumps(in_run)
    assert in_drill["serviceAccountName"] == in_run["serviceAccountName"] == "capi-rollout-hook"
    assert not {"retryStrategy"} & {*in_drill, *in_run}  # Argo would not end a pod that is never scheduled


@pytest.mark.thorough
def test_no_step_that_grants_permits_follows_failed_trials(tmp_path: Path) -> None:
    given = {"afterMachine": [NOTIFY]}
    assert "trials" not in by_name(build(site_with(tmp_path, given)))
    site = site_with(tmp_path, given, tryHooks=True, preconditions={"talosctl": {"tag": "v1.12.6"}})
    steps = [step for (step,) in by_name(build(site))["rollout"]["steps"]]
    assert [step["name"] for step in steps[:5]] == ["talosctl", "preflight", "trials", "control-plane", "workers"]
    assert all("continueOn" in step for step in steps[:5])  # or the run's message would be "child failed"
    for later, trials in ((steps[1], "talosctl"), (steps[3], "trials"), (steps[4], "trials")):
        assert f"'{{{{steps.{trials}.status}}}}' in ('Succeeded', 'Skipped')" in later["when"].split(" && ")
    assert [step["name"] for step in by_name(build(site))["trials"]["steps"][0] if "continueOn" in step] == ["try"]


@pytest.mark.thorough
def test_drill_has_no_lock_no_label_of_a_run_and_no_credential_that_can_destroy(tmp_path: Path) -> None:
    storage = [{"kind": kind, "disks": "wiped"} for kind in ("rook", "longhorn", "cloudnativepg")]
    site = site_with(tmp_path, {}, storage=storage, remediation={"enabled": True})
    template, runs = drill_of(site), json.dumps(build(site))
    for word in ('"synchronization"', "capi-rollout/cluster", "capi-rollout-storage-", site.remediation.talos_secret):
        assert word in runs, word
        assert word not in json.dumps(template), word
    accounts = {each.get("serviceAccountName", DRILL_ACCOUNT) for each in template["spec"]["templates"]}
    assert accounts == {DRILL_ACCOUNT, "capi-rollout-hook"}
    rules = [rule for _, _, rules, holders in rbac.list_bound_roles(site) if DRILL_ACCOUNT in holders for rule in rules]
    assert {rule.resources for rule in rules if set(rule.verbs) - set(READ_VERBS)} == {("workflowtaskresults",)}


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("body", "missing"),
    [
        ("import os.path, json; from xml.dom import minidom; from six.moves import queue", ""),
        ("import absent, json; from other.part import name", "absent, other.part.name"),
        ("if dry_run:\n        import absent", "absent"),
        ("try:\n        import absent\n    except ImportError:\n        pass", ""),
        ("import space.there, space.absent, package.made_by_its_code", "space.absent"),
    ],
)
def test_trial_finds_imports_without_running_them(body: str, missing: str, tmp_path: Path) -> None:
    for file in ("space/there.py", "package/__init__.py", "six.py"):
        (tmp_path / file).parent.mkdir(exist_ok=True)
        (tmp_path / file).write_text("raise SystemExit(9)")
    code = f"@script(image='own:1')\ndef hook(dry_run=''):\n    {body}\n"
    trial = by_name(drill_of(site_with(tmp_path, {"afterMachine": [MINE]}, code)))["try-after-machine-mine"]
    source = trial["script"]["source"].replace("/dev/termination-log", "log")
    env = {each["name"]: each["value"] for each in trial["script"]["env"]}
    done = subprocess.run([sys.executable, "-S", "-c", source], cwd=tmp_path, env=env, capture_output=True, text=True)
    assert (done.returncode, done.stderr.strip().partition("module ")[2]) == (bool(missing), missing)


@pytest.mark.deep
def test_argo_lint_accepts_the_trials_of_every_kind_of_hook(tool: Callable[[str], str], tmp_path: Path) -> None:
    called = [MINE | {"drill": True}, NOTIFY | {"drill": True}]
    given = {"beforeMachine": called, "afterMachine": called, "afterRollout": EVERY[2:]}
    more = {"preconditions": {"talosctl": {"tag": "v1.12.6"}}, "storage": [{"kind": "rook", "disks": "kept"}]}
    site, plain = site_with(tmp_path, given, tryHooks=True, **more), site_with(tmp_path, {})
    for number, document in enumerate((build(site), drill_of(site), drill_of(plain))):
        (file := tmp_path / f"{number}.yaml").write_text(yaml.safe_dump(document))
        done = subprocess.run([tool("argo"), "lint", "--offline", "--strict", file], capture_output=True, text=True)
        assert done.returncode == 0, done.stdout + done.stderr


def test_trial_lists_the_secret_keys_that_its_pod_names(tmp_path: Path) -> None:
    code = """
    from hera.workflows import SecretEnv, SecretVolume, models
    box = Container(
        name="box", command=["a"],
        env=[
            SecretEnv(name="A", secret_name="ticket", secret_key="token"),
            SecretEnv(name="B", secret_name="ticket", secret_key="{{workflow.name}}"),
        ],
        volumes=[
            SecretVolume(name="v", secret_name="tls", mount_path="/v", items=[models.KeyToPath(key="ca", path="a")])
        ],
    )
    """
    template = drill_of(site_with(tmp_path, {"afterMachine": [{"name": "box", "python": "mine.py:box"}]}, code))
    inputs = {each["name"]: each.get("value") for each in by_name(template)["verdict"]["inputs"]["parameters"]}
    assert [set(each.secret_keys) for each in parse_trials(inputs["trials"])] == [{("ticket", "token"), ("tls", "ca")}]
