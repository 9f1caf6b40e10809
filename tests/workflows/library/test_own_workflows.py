"""Rollouts as steps of a user's Workflow: `rollout`, `mutex`, their ServiceAccounts and `trigger: false`."""

import json
import re
import runpy
import subprocess
import sys
from collections.abc import Callable
from contextlib import closing
from functools import partial
from pathlib import Path
from typing import Any

import pytest
import yaml
from hera.workflows import DAG, CronWorkflow, Parameter, Steps, Workflow, WorkflowTemplate, script

import workflows
from guards.exits import Exit
from guards.flags import BadInput, read_submit_parameters
from guards.runner.submitter import submitted_run_name
from tests.guards.library.test_recorded import Recording
from tests.guards.runner.test_submitter import INPUTS
from tests.support.cli.fakeapi import FakeApi, kubeconfig
from tests.support.cli.simulated import DONE
from tests.workflows.manifests.reading import part
from tests.workflows.manifests.test_filter import control_plane, passes
from tests.workflows.manifests.test_rbac import granted
from workflows import RunError, Site, SiteError, hera_backstop, mutex, rollout, trigger, workflow_template

METAL = {"infrastructure": {"version": "v1alpha3", "machines": "MetalMachine", "templates": "MetalMachineTemplate"}}
EDGE = METAL | {"namespace": "edge", "controlPlaneProvider": "kubeadm"}
CLUSTERS = [
    METAL | {"name": "staging", "trigger": False},
    METAL | {"name": "production", "trigger": False},
    METAL | {"name": "homelab"},
    METAL | {"name": "lab", "enforce": False},
    EDGE | {"name": "shop", "trigger": False},
    EDGE | {"name": "lab"},
]
CONFIG = {"image": {"tag": "0.3.0"}, "enforce": True, "serviceAccounts": ["submitter", "guards"], "clusters": CLUSTERS}
FLEET = Site.model_validate(CONFIG)


def workflow(**more: Any) -> Workflow:
    return Workflow(**{"generate_name": "own-", "namespace": "argo", "entrypoint": "all"} | more)


def arguments(call: dict[str, Any]) -> dict[str, str]:
    return {each["name"]: each["value"] for each in call["arguments"]["parameters"]}


@script(image="python:3.11")
def show(findings: str) -> None:
    print(findings)


def in_steps() -> Workflow:
    with workflow(arguments=[Parameter(name="scope", value="all")]) as built, Steps(name="all") as steps:
        staging = rollout(FLEET, "staging", {"acknowledge": True, "maxConcurrentUnavailable": 2})
        with steps.parallel():
            rollout(FLEET, "production", {"scope": "{{workflow.parameters.scope}}"})
            rollout(FLEET, "edge/shop", name="far")
        rollout(FLEET, "{{item}}", with_items=["staging", "shop"])
        show(arguments=[staging.get_parameter("findings")])
    return built


def in_a_dag() -> Workflow:
    with workflow(synchronization=mutex(FLEET, "homelab")) as built, DAG(name="all"):
        staging = rollout(FLEET, "staging")
        staging >> rollout(FLEET, "production")
        show(arguments=[staging.get_parameter("findings")], depends="staging.Failed")
    return built


def test_steps_get_their_names_clusters_and_parameters() -> None:
    groups = part(in_steps().to_dict(), "all")["steps"]
    (staging,), (production, far), (each,), (shown,) = groups
    assert [call["name"] for call in (staging, production, far, each)] == ["staging", "production", "far", "rollout"]
    assert arguments(staging).items() >= {"acknowledge": "true", "maxConcurrentUnavailable": "2"}.items()
    assert arguments(production)["scope"] == "{{workflow.parameters.scope}}"
    assert [arguments(call)["cluster"] for call in (staging, far, each)] == ["default/staging", "edge/shop", "{{item}}"]
    assert arguments(shown) == {"findings": "{{steps.staging.outputs.parameters.findings}}"}


def test_tasks_share_one_template_with_the_documented_account_and_outputs() -> None:
    built = in_a_dag().to_dict()
    staging, production, _ = part(built, "all")["dag"]["tasks"]
    assert (production["depends"], production["template"]) == ("staging", staging["template"])
    template = part(built, staging["template"])
    assert template["serviceAccountName"] == "capi-rollout-submitter"
    assert [each["name"] for each in template["outputs"]["parameters"]] == ["run", "exit-code", "findings"]
    assert all("default" in each["valueFrom"] for each in template["outputs"]["parameters"]), "also after a failure"


@pytest.mark.thorough
def test_argo_retries_a_killed_step_and_only_its_attempts_share_a_run() -> None:
    built = in_steps().to_dict()
    (call,), *_ = part(built, "all")["steps"]
    template = part(built, call["template"])
    declared = {each["name"]: each.get("value", "") for each in template["inputs"]["parameters"]}

    def run_of(node: str, uid: str = "u-1") -> str:
        tags = {"{{node.name}}": node, "{{workflow.uid}}": uid}
        tags |= {"{{workflow.name}}": "own", "{{workflow.namespace}}": "argo"}
        inputs = {name: tags.get(value, value) for name, value in (declared | arguments(call)).items()}
        return submitted_run_name(read_submit_parameters(inputs))

    first = run_of("own[0].staging(0)")
    assert run_of("own[0].staging(1)") == first
    assert first not in (run_of("own[1].staging(0)"), run_of("own[0].staging(0)", uid="resubmitted"))

    retry = template["retryStrategy"]
    codes = json.loads(retry["expression"].partition(" in ")[2])
    assert (retry["retryPolicy"], int(retry["limit"]) > 0) == ("Always", True)
    assert (137 in codes, Exit.REFUSED in codes) == (True, False)


INVALID: dict[str, Callable[[], object]] = {
    "unknown cluster": lambda: rollout(FLEET, "stagign"),
    "ambiguous cluster": lambda: rollout(FLEET, "lab"),
    "other namespace": lambda: rollout(FLEET, "edge/staging"),
    "no cluster": lambda: rollout(FLEET, ""),
    "unknown parameter": lambda: rollout(FLEET, "staging", {"scoop": "all"}),
    "unknown parameter with an expression": lambda: rollout(FLEET, "{{item}}", {"scoop": "{{item}}"}),
    "invalid value": lambda: rollout(FLEET, "staging", {"scope": "some"}),
    "invalid value beside an expression": lambda: rollout(FLEET, "{{item}}", {"workersTimeout": "soon"}),
    "parameter for another cluster": lambda: rollout(FLEET, "staging", {"clusterName": "production"}),
    "invalid name": lambda: rollout(FLEET, "staging", name="roll back"),
    "no submitter": lambda: rollout(Site.model_validate(CONFIG | {"serviceAccounts": ["guards"]}), "staging"),
    "mutex in a namespace without clusters": lambda: mutex(FLEET, "argo/{{workflow.parameters.name}}"),
    "mutex of an unknown cluster": lambda: mutex(FLEET, "default/stagign"),
    "mutex of an ambiguous cluster": lambda: mutex(FLEET, "lab"),
    "mutex in watch mode": lambda: mutex(FLEET, "default/lab"),
    "mutex of an expression without a namespace": lambda: mutex(FLEET, "{{item}}"),
}


@pytest.mark.parametrize("case", INVALID)
def test_invalid_argument_is_a_usage_error(case: str) -> None:
    with workflow(), Steps(name="all"), pytest.raises(RunError) as raised:
        INVALID[case]()
    assert raised.value.exit_code == 2


@pytest.mark.parametrize("kind", [Steps, DAG])
@pytest.mark.parametrize(
    ("outer", "inner"),
    [
        ({"namespace": "mine"}, {}),
        ({"synchronization": mutex(FLEET, "staging")}, {}),
        ({}, {"synchronization": mutex(FLEET, "staging")}),
    ],
    ids=["other namespace", "mutex of the Workflow", "mutex of the template"],
)
def test_step_that_could_never_run_is_refused(kind: Any, outer: Any, inner: Any) -> None:
    with workflow(**outer), kind(name="all", **inner), pytest.raises(RunError):
        rollout(FLEET, "staging")


NO_EVENTS = {"events": {"enabled": False}}
OTHER = METAL | {"name": "rke", "controlPlaneProvider": "other"}


@pytest.mark.parametrize(
    ("config", "cluster", "options", "cause"),
    [
        ({}, "homelab", {}, "default/homelab has a trigger"),
        (NO_EVENTS | {"backstop": True}, "homelab", {}, "default/homelab has a trigger"),
        ({"backstop": "all", "clusters": [OTHER]}, "rke", {}, "default/rke has a trigger"),
        ({}, "{{item}}", {"with_items": ["staging", "homelab"]}, "default/homelab has a trigger"),
        ({}, "edge/{{ item }}", {"with_items": ["shop", "lab"]}, "edge/lab has a trigger"),
        ({"clusters": CLUSTERS[2:3]}, "{{workflow.parameters.name}}", {}, "default/homelab has a trigger"),
        (NO_EVENTS, "default/lab", {}, "default/lab is in watch mode"),
    ],
)
def test_cluster_that_would_overtake_the_workflow_is_refused(config, cluster, options, cause):
    with workflow(), Steps(name="all") as steps, pytest.raises(RunError, match=f"{cause}.*trigger: false") as raised:
        rollout(Site.model_validate(CONFIG | config), cluster, **options)
    assert (raised.value.exit_code, steps.sub_steps) == (2, [])


def test_pod_refuses_such_a_cluster_if_only_argo_knows_its_name():
    with workflow() as built, Steps(name="all"):
        rollout(FLEET, "{{workflow.parameters.name}}")
    ((call,),) = part(built.to_dict(), "all")["steps"]
    declared = {each["name"]: each for each in part(built.to_dict(), call["template"])["inputs"]["parameters"]}
    inputs = INPUTS | arguments(call) | {"unorderedClusters": declared["unorderedClusters"]["value"]}

    assert read_submit_parameters(inputs | {"cluster": "shop"}).arguments["clusterNamespace"] == "edge"
    for name in ("homelab", "default/lab", "edge/lab"):
        with pytest.raises(BadInput, match=f"{name} .*trigger: false"):
            read_submit_parameters(inputs | {"cluster": name})


@pytest.mark.parametrize(
    ("config", "cluster"),
    [
        ({}, "staging"),
        ({}, "{{workflow.parameters.name}}"),
        (NO_EVENTS, "homelab"),
        ({"clusters": [OTHER]}, "rke"),
    ],
)
def test_cluster_without_a_known_trigger_is_accepted(config, cluster, recwarn):
    with workflow(), Steps(name="all"):
        rollout(Site.model_validate(CONFIG | config), cluster)
    assert recwarn.list == []


BLUE = Site.model_validate(CONFIG | {"argo": {"instanceID": "blue"}})
INSTANCE = "workflows.argoproj.io/controller-instanceid"


@pytest.mark.parametrize("kind", [Workflow, WorkflowTemplate, partial(CronWorkflow, schedules=["0 3 * * *"])])
def test_step_addresses_its_workflow_to_the_controller_of_the_runs(kind):
    with kind(name="own", entrypoint="all", labels={"team": "ops"}) as built, Steps(name="all"):
        rollout(BLUE, "staging")
    assert built.to_dict()["metadata"]["labels"] == {"team": "ops", INSTANCE: "blue"}


def test_label_of_another_controller_is_kept_with_a_warning():
    with workflow(labels={INSTANCE: "green"}) as built, Steps(name="all"), pytest.warns(UserWarning, match="green"):
        rollout(BLUE, "staging")
    assert built.labels == {INSTANCE: "green"}


def test_step_needs_enclosing_steps_or_a_dag() -> None:
    with pytest.raises(RunError):
        rollout(FLEET, "staging")
    with workflow(), pytest.raises(RunError):
        rollout(FLEET, "staging")


@pytest.mark.thorough
@pytest.mark.parametrize("cluster", ["shop", "edge/lab", "edge/{{workflow.parameters.name}}"])
def test_mutex_is_the_one_that_runs_of_the_cluster_take(cluster: str) -> None:
    of_runs = json.dumps(workflow_template(FLEET)["spec"]["synchronization"])
    for parameter, value in (("clusterNamespace", "edge"), ("clusterName", cluster.removeprefix("edge/"))):
        of_runs = of_runs.replace(f"{{{{workflow.parameters.{parameter}}}}}", value)
    assert workflow(synchronization=mutex(FLEET, cluster)).to_dict()["spec"]["synchronization"] == json.loads(of_runs)


@pytest.mark.thorough
@pytest.mark.parametrize("requested", [[], ["submitter"], ["guards"]], ids=str)
def test_service_accounts_exist_only_on_request(requested: list[str], parsed: Any) -> None:
    files = parsed(Site.model_validate(CONFIG | {"serviceAccounts": requested}))
    accounts = [each["metadata"] for each in files["capi-rollout/rbac.yaml"] if each["kind"] == "ServiceAccount"]
    for name in ("submitter", "guards"):
        found = [each["namespace"] for each in accounts if each["name"] == f"capi-rollout-{name}"]
        assert (found, f"capi-rollout-{name}" in str(files)) == ((["argo"], True) if name in requested else ([], False))


@pytest.mark.thorough
@pytest.mark.parametrize("more", [{}, {"remediation": {"enabled": True}, "backstop": True}], ids=["plain", "rich"])
def test_service_accounts_have_exactly_the_documented_rights(more: Any, parsed: Any) -> None:
    rights = granted(parsed(Site.model_validate(CONFIG | more))["capi-rollout/rbac.yaml"])
    submitter, guards = (
        {namespace: {each[1:] for each in found} for (account, namespace), found in rights.items() if account == name}
        for name in ("capi-rollout-submitter", "capi-rollout-guards")
    )
    both = {("workflows", "get", ""), ("workflowtemplates", "get", "capi-rollout-orchestrator")}
    both |= {("workflowtaskresults", verb, "") for verb in ("create", "patch")}
    assert submitter == {"argo": both | {("workflows", "create", "")}}
    assert (guards.keys(), guards["argo"]) == ({"argo", "default", "edge"}, both)

    edge = rights["capi-rollout-guards", "edge"]
    of_capi = {each for each in edge if each[0].endswith("cluster.x-k8s.io")}
    assert {verb for _, _, verb, _ in of_capi} == {"get", "list", "watch"}
    assert {kind for _, kind, _, _ in of_capi} >= {"clusters", "machines", "kubeadmcontrolplanes", "metalmachines"}
    assert {each[1:] for each in edge - of_capi} == {
        (kind, "get", f"capi-rollout-{name}") for kind in ("leases", "rolloutpermits") for name in ("shop", "lab")
    }


@pytest.mark.parametrize(
    ("namespace", "name", "starts"),
    [
        ("default", "staging", False),
        ("default", "production", False),
        ("default", "homelab", True),
        ("default", "staging-2", True),
        ("default", "shop", True),
        ("edge", "shop", False),
        ("edge", "lab", True),
        ("edge", "staging", True),
    ],
)
def test_sensor_ignores_only_the_clusters_without_a_trigger(namespace: str, name: str, starts: bool) -> None:
    (sensor,) = (each for each in trigger(FLEET) if each["kind"] == "Sensor")
    (lua,) = (each["filters"]["script"] for each in sensor["spec"]["dependencies"] if each["name"].endswith(namespace))
    owner: Any = {"labels": {"cluster.x-k8s.io/cluster-name": name}}
    if namespace == "edge":
        owner = {"labels": None, "ownerReferences": [{"kind": "Cluster", "name": name}]}
    for old in (None, control_plane(7, **owner), control_plane(8, labels=None)):
        assert passes(lua, control_plane(8, **owner), old) is starts
    assert passes(lua, control_plane(labels=None), None) is False


def test_backstop_skips_the_clusters_without_a_trigger() -> None:
    inputs = part(hera_backstop(FLEET)[0].to_dict(), "backstop")["inputs"]["parameters"]
    (skipped,) = (each["value"] for each in inputs if each["name"] == "skipClusters")
    assert set(skipped.split(",")) == {"default/staging", "default/production", "edge/shop"}


def test_cluster_in_watch_mode_cannot_turn_its_trigger_off(tmp_path: Path) -> None:
    (tmp_path / "rollout.yaml").write_text(yaml.safe_dump(CONFIG | {"enforce": False}))
    with pytest.raises(SiteError, match="trigger"):
        Site.load(tmp_path / "rollout.yaml")


@pytest.fixture
def manual(repository: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Return the Python blocks of the manual as one program, in a working directory with a config file for them."""
    blocks = re.findall(r"```python\n(.*?)```", (repository / "docs/python.md").read_text(encoding="utf-8"), re.DOTALL)
    monkeypatch.chdir(tmp_path)
    Path("manual.py").write_text("\n".join(blocks))
    Path("customize.py").write_text(next(each for each in blocks if "def customize" in each))
    config = CONFIG | {"clusters": CLUSTERS[:3], "customize": "customize.py:customize"}
    Path("rollout.yaml").write_text(yaml.safe_dump(config))
    return tmp_path / "manual.py"


@pytest.mark.thorough
def test_python_blocks_of_the_manual_run_as_written(manual: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with closing(FakeApi()) as api:
        api.course = [DONE]
        own_server = partial(workflows.submit, kubeconfig=kubeconfig(Path("config"), api.url))
        monkeypatch.setattr(workflows, "submit", own_server)
        names = runpy.run_path(str(manual))
    assert len(api.posts()) == 3
    assert names["firmware"].to_dict()["spec"]["synchronization"]["mutexes"][0]["name"] == "default/homelab"
    assert part(workflow_template("rollout.yaml"), "workers")["nodeSelector"] == {"role": "management"}
    assert part(workflow_template("rollout.yaml"), "workers")["script"]["resources"]["limits"] == {"memory": "512Mi"}
    assert part(workflow_template("rollout.yaml"), "report")["script"]["resources"]["limits"] == {"memory": "256Mi"}
    assert any("ceph-metrics" in path.read_text() for path in Path("fleet/overlay").rglob("*.yaml"))

    recording = Recording("talos", "v1beta2")
    recording.down(recording.workers[:2])
    Path("recorded.json").write_text(json.dumps({"kind": "List", "items": recording.objects}))
    names["test_two_workers_down"](monkeypatch)


@pytest.fixture
def with_added_step(repository: Path, tmp_path: Path, request: pytest.FixtureRequest) -> Path:
    """Export a config file with the function and the keys of the manual's "Add a step". Return the template's file."""
    section = (repository / "docs/python.md").read_text(encoding="utf-8").partition("### Add a step\n")[2]
    prose, code, _ = re.split(r"```\w*\n", section, maxsplit=2)
    keys = yaml.safe_load("\n".join(re.findall(r"`(\w+: [^`]+)`", prose)))
    (tmp_path / "customize.py").write_text(code)
    config = yaml.safe_load((repository / request.param).read_text()) | keys
    (tmp_path / "rollout.yaml").write_text(yaml.safe_dump(config))
    workflows.export(tmp_path / "rollout.yaml", tmp_path)
    return tmp_path / "overlay/management/argo-workflows/capi-rollout-workflowtemplate.yaml"


WITH_AND_WITHOUT_SAFEGUARDS = pytest.mark.parametrize(
    "with_added_step",
    ["rollout.yaml", pytest.param("tests/support/defaults/rollout.yaml", marks=pytest.mark.deep)],
    indirect=True,
)


@pytest.mark.deep
@WITH_AND_WITHOUT_SAFEGUARDS
def test_step_that_the_manual_adds_is_exported_between_the_two_scopes(with_added_step: Path) -> None:
    exported = yaml.safe_load(with_added_step.read_text())
    calls = [call for (call,) in part(exported, "rollout")["steps"]]
    assert [call["name"] for call in calls[-4:]] == ["control-plane", "smoke-test", "workers", "not-terminated"]
    assert calls[-3]["when"] == "{{steps.control-plane.status}} == Succeeded"
    assert "continueOn" not in calls[-3]  # so Argo starts no later step if it fails

    files = with_added_step.parents[1].rglob("*.yaml")
    objects = [each for file in files for each in yaml.safe_load_all(file.read_text())]
    accounts = [each["metadata"]["name"] for each in objects if each.get("kind") == "ServiceAccount"]
    assert part(exported, calls[-3]["template"])["serviceAccountName"] in accounts


@pytest.mark.deep
@WITH_AND_WITHOUT_SAFEGUARDS
def test_argo_lint_accepts_the_step_that_the_manual_adds(with_added_step: Path, tool: Any) -> None:
    lint = [tool("argo"), "lint", "--offline", "--strict", "--no-color", str(with_added_step)]
    done = subprocess.run(lint, capture_output=True, text=True)
    assert "no linting errors found" in done.stdout, done.stdout + done.stderr


@pytest.mark.deep
def test_mypy_accepts_the_manual_and_finds_every_planted_mistake(manual: Path, repository: Path) -> None:
    programs = [manual, *(Path(__file__).with_name(name) for name in ("typed_program.py", "typed_site.py"))]
    command = [sys.executable, "-m", "mypy", "--strict", "--follow-imports=silent", *map(str, programs)]
    done = subprocess.run(command, cwd=repository, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.deep
@pytest.mark.usefixtures("manual")
@pytest.mark.parametrize("build", [in_steps, in_a_dag, "examples/staged_upgrade.py"])
def test_argo_lint_accepts_workflows_with_rollout_steps(build: Any, repository: Path, tool: Any) -> None:
    built = build() if callable(build) else runpy.run_path(str(repository / build))["template"]
    Path("own.yaml").write_text(built.to_yaml())
    lint = [tool("argo"), "lint", "--offline", "--strict", "--no-color", "own.yaml"]
    done = subprocess.run(lint, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr
    assert "no linting errors found" in done.stdout, done.stdout + done.stderr


def test_step_passes_its_pools_to_the_run() -> None:
    with workflow() as built, Steps(name="all"):
        rollout(FLEET, "staging", {"pools": "control-plane,gpu"})
    ((call,),) = part(built.to_dict(), "all")["steps"]
    inputs = {each["name"] for each in part(built.to_dict(), call["template"])["inputs"]["parameters"]}
    assert "pools" in inputs
    step = read_submit_parameters(INPUTS | {"pools": arguments(call)["pools"]})
    assert step.arguments["pools"] == "control-plane,gpu"


@pytest.mark.parametrize("pools", ["", ",", " "])
def test_pools_without_a_name_do_not_stand_for_every_pool(pools: str) -> None:
    with workflow(), Steps(name="all"), pytest.raises(RunError, match="pools has no name"):
        rollout(FLEET, "staging", {"pools": pools})


def test_expression_that_gives_no_pool_fails_the_step() -> None:
    with workflow() as built, Steps(name="all"):
        rollout(FLEET, "staging", {"pools": "{{item}}"}, with_items=["gpu", ""])
    ((call,),) = part(built.to_dict(), "all")["steps"]
    named, empty = (INPUTS | {"pools": arguments(call)["pools"].replace("{{item}}", item)} for item in ("gpu", ""))
    assert read_submit_parameters(named).arguments["pools"] == "gpu"
    assert "pools" not in read_submit_parameters(INPUTS | {"pools": ""}).arguments  # the input's default
    with pytest.raises(BadInput, match="pools has no name"):
        read_submit_parameters(empty)
