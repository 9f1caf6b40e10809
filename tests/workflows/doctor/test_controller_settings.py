"""`doctor`, `init` and `submit` with a workflow controller that has a namespace, an instance ID or defaults."""

import copy
import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml

from guards.exits import Exit
from tests.support.cli.fakeapi import FakeApi, kubeconfig, status
from tests.support.cli.fixtures import ROOT, Run
from tests.support.cli.installation import Document, Installation
from workflows.manifests import backstop
from workflows.site import load

LABEL = "workflows.argoproj.io/controller-instanceid"
CONFIG_MAP = "workflow-controller-configmap"


@pytest.fixture
def cluster() -> Iterator[Installation]:
    installed = Installation(load(ROOT / "tests/support/defaults/rollout.yaml"))
    yield installed
    installed.close()


def configure(cluster: Installation, config: Document, name: str = CONFIG_MAP, **container: Any) -> None:
    """Configure the controller, which runs in the namespace `programs`, as the Helm chart does."""
    cluster.the("Deployment", "workflow")["spec"]["template"]["spec"]["containers"][0].update(container)
    data = config.get("data") or {"config": yaml.safe_dump(config)}
    metadata = {"name": name, "namespace": "programs"}
    cluster.objects.append({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": data})


def set_instance_id(folder: Path, instance_id: str, **more: object) -> None:
    site = yaml.safe_load((folder / "rollout.yaml").read_text())
    (folder / "rollout.yaml").write_text(yaml.safe_dump(site | {"argo": {"instanceID": instance_id}} | more))


def check(run: Run, cluster: Installation, folder: Path, name: str) -> list[tuple[str, str]]:
    done = run("doctor", "--kubeconfig", str(kubeconfig(folder / "config", cluster.url)), "-o", "json")
    rows = json.loads(done.stdout)["checks"]
    assert done.exit_code == (Exit.REFUSED if any(row["result"] == "bad" for row in rows) else 0)
    return [(row["result"], row["seen"]) for row in rows if row["check"] == name]


OWN_NAMESPACE = {"name": "NS", "valueFrom": {"fieldRef": {"fieldPath": "metadata.namespace"}}}
FROM_SECRET = {"name": "ARGO_NAMESPACED", "valueFrom": {"secretKeyRef": {"name": "a", "key": "b"}}}
FURTHER_CONTROLLERS = [
    ({}, {"args": ["--namespaced", "--managed-namespace", "elsewhere"]}, "bad", "elsewhere"),
    ({}, {"args": ["--namespaced", "--managed-namespace=$(NS)"], "env": [OWN_NAMESPACE]}, "bad", "programs"),
    ({}, {"args": ["--managed-namespace", "elsewhere"]}, "good", ""),
    ({}, {"args": ["--namespaced=false"]}, "good", ""),
    ({}, {"env": [{"name": "ARGO_NAMESPACED", "value": "true"}]}, "bad", "programs"),
    ({}, {"env": [FROM_SECRET]}, "unknown", "ARGO_NAMESPACED"),
    ({"namespace": "elsewhere"}, {}, "bad", "elsewhere"),
    ({"instanceID": "platform"}, {}, "bad", "platform"),
    ({"data": {"instanceID": "platform"}}, {}, "bad", "platform"),
    ({"instanceID": "platform"}, {"name": "helm", "args": ["--configmap", "helm"]}, "bad", "platform"),
    ({"data": {"config": "a: ["}}, {}, "unknown", CONFIG_MAP),
]


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("config", "container", "result", "named"),
    [
        ({}, {"args": ["--namespaced"]}, "bad", "programs"),
        ({}, {"command": ["workflow-controller", "--namespaced=true", "--managed-namespace=argo"]}, "good", ""),
        *(pytest.param(*case, marks=pytest.mark.deep) for case in FURTHER_CONTROLLERS),
    ],
)
def test_doctor_fails_if_no_argo_controller_matches_the_namespace_and_instance_id_of_runs(
    run: Run, cluster: Installation, folder: Path, config: Document, container: Document, result: str, named: str
) -> None:
    configure(cluster, config, **container)
    ((found, seen),) = check(run, cluster, folder, "argo-workflows")
    assert found == result, seen
    assert named in seen, seen


@pytest.mark.deep
def test_doctor_fails_if_no_controller_has_the_configured_instance_id(
    run: Run, cluster: Installation, folder: Path
) -> None:
    set_instance_id(folder, "platform")
    assert [result for result, _ in check(run, cluster, folder, "argo-workflows")] == ["bad"]


@pytest.mark.deep
def test_doctor_checks_only_the_controller_with_matching_instance_id(
    run: Run, cluster: Installation, folder: Path
) -> None:
    """A second Argo controller with another instance ID must not satisfy the check, although it is
    ready and supported.
    """
    other = copy.deepcopy(cluster.the("Deployment", "workflow"))
    other["metadata"] |= {"name": "other", "namespace": "team"}
    cluster.objects.insert(0, other)
    configure(cluster, {"instanceID": "platform"})
    set_instance_id(folder, "platform")
    assert [result for result, _ in check(run, cluster, folder, "argo-workflows")] == ["good"]
    cluster.the("Deployment", "workflow")["status"] = {}
    assert [result for result, _ in check(run, cluster, folder, "argo-workflows")] == ["bad"]


@pytest.mark.deep
def test_doctor_reports_unknown_if_controller_config_is_unreadable(
    run: Run, cluster: Installation, folder: Path
) -> None:
    cluster.replies[f"/api/v1/namespaces/programs/configmaps/{CONFIG_MAP}"] = status(403, "forbidden")
    for name in ("argo-workflows", "argo-defaults"):
        assert [result for result, _ in check(run, cluster, folder, name)] == ["unknown"]


@pytest.mark.thorough
def test_doctor_reports_applied_argo_objects_that_lack_the_configured_controller_instance_id(
    run: Run, cluster: Installation, folder: Path
) -> None:
    cluster.objects.append(backstop.cron_workflow(load(folder / "rollout.yaml")))
    set_instance_id(folder, "platform", backstop=True)
    rows = [(result, seen.split()[0]) for result, seen in check(run, cluster, folder, "argo-instance")]
    assert rows == [("bad", "WorkflowTemplate"), ("bad", "Sensor"), ("bad", "CronWorkflow")]


def defaults(**spec: object) -> Document:
    return {"workflowDefaults": {"spec": spec}}


PINNED = defaults(
    onExit="notify",
    hooks={"exit": {"template": "notify"}},
    ttlStrategy={"secondsAfterSuccess": 5},
    podGC={"strategy": "OnPodSuccess"},
    retryStrategy={"limit": 2},
    templateDefaults={"timeout": "30s"},
    templates=[{"name": "notify"}],
)
FURTHER_SETTINGS = [
    ({"retentionPolicy": {"completed": 10, "failed": 3, "errored": 3}}, "unknown", "retentionPolicy"),
    ({"namespaceParallelism": 1}, "unknown", "namespaceParallelism"),
    ({"artifactRepository": {"archiveLogs": True}}, "unknown", "archiveLogs"),
    ({"workflowRestrictions": {"templateReferencing": "Secure"}}, "unknown", "templateReferencing is Secure"),
    ({"workflowRestrictions": {"TemplateReferencing": "Secure"}}, "unknown", "templateReferencing is Secure"),
    ({"workflowRestrictions": {"templateReferencing": "Strict"}}, "good", CONFIG_MAP),
    (defaults(shutdown="Stop"), "bad", "shutdown"),
    (defaults(parallelism=0), "bad", "parallelism"),
    (defaults(parallelism=1), "bad", "no round or hook"),
    (defaults(templateDefaults={"parallelism": 1}), "bad", "no round or hook"),
    (defaults(parallelism=2), "good", CONFIG_MAP),
    (defaults(templates=[{"name": "report"}]), "bad", "templates[report]"),
    (defaults(arguments={"parameters": [{"name": "workflowName"}]}), "bad", "workflowName"),
    (defaults(hooks={"done": {"template": "notify"}}), "unknown", "hooks.done"),
    (defaults(metrics={"prometheus": [{"when": "{{workflow.status}} == Failed"}]}), "unknown", "metrics"),
    (defaults(synchronization={"semaphores": [{}]}), "unknown", "synchronization"),
    (defaults(podDisruptionBudget={"minAvailable": 1}), "unknown", "podDisruptionBudget"),
    (defaults(podSpecPatch="{}"), "unknown", "podSpecPatch"),
    (defaults(templateDefaults={"memoize": {"key": "a"}}), "bad", "memoize"),
    (defaults(templateDefaults={"pendingTimeout": "1m"}), "unknown", "pendingTimeout"),
    (defaults(templateDefaults={"retryStrategy": {"affinity": {}}}), "unknown", "affinity"),
    ({"workflowDefaults": ["spec"]}, "unknown", "workflowDefaults"),
]


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("config", "result", "named"),
    [
        (PINNED, "good", CONFIG_MAP),
        ({"retentionPolicy": {"completed": 10}}, "bad", "retentionPolicy"),
        *(pytest.param(*case, marks=pytest.mark.deep) for case in FURTHER_SETTINGS),
    ],
)
def test_doctor_reports_argo_controller_settings_that_the_workflow_template_cannot_override(
    run: Run, cluster: Installation, folder: Path, config: Document, result: str, named: str
) -> None:
    configure(cluster, config)
    ((found, seen),) = check(run, cluster, folder, "argo-defaults")
    assert found == result, seen
    assert named in seen, seen


@pytest.mark.deep
@pytest.mark.parametrize(
    ("name", "value", "result"),
    [("WORKFLOW_COMPRESSION_ALGORITHM", "zstd", "unknown"), ("ALWAYS_OFFLOAD_NODE_STATUS", "true", "bad")],
)
def test_doctor_reports_an_argo_controller_that_uses_zstd_compression_or_node_status_offloading(
    run: Run, cluster: Installation, folder: Path, name: str, value: str, result: str
) -> None:
    configure(cluster, {}, env=[{"name": name, "value": value}])
    assert [(found, name in seen) for found, seen in check(run, cluster, folder, "argo-defaults")] == [(result, True)]


@pytest.mark.deep
def test_doctor_fails_if_argo_workflow_defaults_add_an_exit_handler_to_a_template_that_has_none(
    run: Run, cluster: Installation, folder: Path
) -> None:
    configure(cluster, defaults(onExit="notify"))
    del cluster.the("WorkflowTemplate", "capi-rollout-orchestrator")["spec"]["onExit"]
    assert [result for result, _ in check(run, cluster, folder, "argo-defaults")] == ["bad"]


@pytest.mark.thorough
def test_init_detects_the_argo_controllers_namespace_and_instance_id(
    run: Run, cluster: Installation, folder: Path
) -> None:
    configure(cluster, {"instanceID": "010a"}, args=["--namespaced"])
    done = run("init", "--kubeconfig", str(kubeconfig(folder / "config", cluster.url)), "--site", "new.yaml")
    assert done.exit_code == 0, done.output
    argo = load(folder / "new.yaml").argo
    assert (argo.namespace, argo.instance_id) == ("programs", "010a")


def test_submit_takes_the_instance_id_from_the_applied_template(on: Run, api: FakeApi, folder: Path) -> None:
    (folder / "rollout.yaml").unlink()
    api.template["metadata"]["labels"] = {LABEL: "platform"}
    assert on("submit", "--cluster", "homelab").exit_code == 0
    assert [body["metadata"]["labels"][LABEL] for body in api.posts()] == ["platform"]


@pytest.mark.parametrize(("flags", "expected"), [((), "platform"), (("-n", "other"), None)])
def test_client_dry_run_takes_instance_id_from_config_file(
    run: Run, folder: Path, flags: tuple[str, ...], expected: str | None
) -> None:
    set_instance_id(folder, "platform")
    body = json.loads(run("submit", "--dry-run=client", "-o", "json", *flags).stdout)
    assert body["metadata"]["labels"].get(LABEL) == expected


@pytest.mark.thorough
def test_submit_fails_if_instance_id_in_config_differs_from_that_of_the_applied_template(
    on: Run, api: FakeApi, folder: Path
) -> None:
    set_instance_id(folder, "platform")
    api.template["metadata"]["labels"] = {LABEL: "team"}
    assert (on("submit").exit_code, api.posts()) == (Exit.CONTRACT, [])
