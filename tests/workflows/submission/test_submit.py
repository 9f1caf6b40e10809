"""Tests of `submit`: the Workflow that it sends, the choice of cluster, and client-side and server-side errors."""

import json
import os
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.support.cli.fakeapi import TEMPLATE, WORKFLOWS, FakeApi, kubeconfig, not_found, status
from tests.support.cli.fixtures import Run
from workflows.terminal.person import whoami


@pytest.mark.thorough
def test_submitted_workflow_spec_contains_only_the_template_reference_and_the_arguments(on: Run, api: FakeApi) -> None:
    result = on("submit", "--scope", "workers", "--workers-timeout=90m", "--acknowledge", "--repair-after=20m")
    assert (result.exit_code, result.stdout) == (0, "workflow.argoproj.io/capi-homelab-x7k2p created\n")
    (body,) = api.posts()
    assert body == {
        "apiVersion": "argoproj.io/v1alpha1",
        "kind": "Workflow",
        "metadata": {
            "generateName": "capi-homelab-",
            "namespace": "argo",
            "labels": {
                "capi-rollout/cluster": "homelab",
                "capi-rollout/namespace": "default",
                "capi-rollout/scope": "workers",
            },
            "annotations": {
                "capi-rollout/submitted-by": whoami(),
                "workflows.argoproj.io/title": "default/homelab: workers",
                "workflows.argoproj.io/description": "Supervises a rollout within maxConcurrentUnavailable. "
                "The gate holds each machine until its turn; in watch mode, the run fails if too many are down.",
            },
        },
        "spec": {
            "workflowTemplateRef": {"name": "capi-rollout-orchestrator"},
            "arguments": {
                "parameters": [
                    {"name": "clusterName", "value": "homelab"},
                    {"name": "clusterNamespace", "value": "default"},
                    {"name": "scope", "value": "workers"},
                    {"name": "workersTimeout", "value": "90m"},
                    {"name": "acknowledge", "value": "true"},
                    {"name": "repairAfter", "value": "20m"},
                ]
            },
        },
    }


@pytest.mark.thorough
def test_submit_command_first_prints_the_kubeconfig_context_and_the_target_cluster(on: Run, api: FakeApi) -> None:
    said = on("submit").stderr.splitlines()
    assert said[0] == f"context mgmt  {api.url}"
    assert said[1] == "cluster default/homelab  scope all  Workflow namespace argo"


@pytest.mark.parametrize("output", ["json", "yaml"])
def test_client_dry_run_prints_the_workflow_without_contacting_a_server(run: Run, output: str) -> None:
    result = run("submit", "--dry-run=client", "-o", output, "--cluster", "lab", "--cluster-namespace", "x", "-n", "y")
    assert (result.exit_code, result.stderr) == (0, "warning: lab is not in the config file, did you mean homelab?\n")
    body = yaml.safe_load(result.stdout) if output == "yaml" else json.loads(result.stdout)
    assert set(body) == {"apiVersion", "kind", "metadata", "spec"}
    assert set(body["spec"]) == {"workflowTemplateRef", "arguments"}
    assert set(body["metadata"]) == {"generateName", "namespace", "labels", "annotations"}
    assert body["metadata"]["namespace"] == "y"
    assert [row["value"] for row in body["spec"]["arguments"]["parameters"]] == ["lab", "x"]


@pytest.mark.thorough
def test_a_server_dry_run_stores_nothing(on: Run, api: FakeApi) -> None:
    result = on("submit", "--dry-run=server", "-o", "name")
    assert (result.exit_code, result.stdout) == (0, "workflow.argoproj.io/capi-homelab-x7k2p\n")
    (path,) = (path for method, path, _ in api.requests if method == "POST")
    assert "dryRun=All" in path
    assert "fieldValidation=Strict" in path


def test_generated_workflow_name_is_truncated_to_the_argo_limit(run: Run) -> None:
    result = run("submit", "--dry-run=client", "-o", "name", "--cluster", "a" * 39 + "-" + "b" * 23)
    assert result.stdout == f"workflow.argoproj.io/capi-{'a' * 39}-\n"


@pytest.mark.parametrize(
    ("argv", "message"),
    [
        (["--scope", "wokers"], r"scope (--scope): must be one of all, control-plane, workers, not 'wokers'"),
        (["--poll-interval", "30"], "'30' is not a duration with a unit: write 30s, 30m or 30h"),
        (["--max-concurrent-unavailable", "0"], "maxConcurrentUnavailable"),
        (["--cluster", "Lab"], "'Lab' is not a Kubernetes name"),
        (["--cluster", "lab\n"], "is not a Kubernetes name"),
        (["--cluster-namespace", "a,b=c"], "'a,b=c' is not a Kubernetes name"),
        (["-n", "../x"], "workflowNamespace"),
        (["--timeout", "3h"], "--timeout needs --wait or --watch"),
        (["--wait", "--timeout", "3"], "'3' is not a duration"),
        (["--wait", "--dry-run=server"], "--dry-run starts no run to wait for"),
        (["--site", "no.yaml"], "no.yaml: cannot be read"),
        (["--kubeconfig", "no"], "--kubeconfig no: no such file"),
        (["--context", "mgnt"], "no context 'mgnt'; did you mean 'mgmt'?\nNext:\n      kubectl config get-contexts"),
    ],
)
def test_invalid_input_is_rejected_before_any_api_request(on: Run, api: FakeApi, argv: list[str], message: str) -> None:
    result = on("submit", *argv)
    assert result.exit_code == 2, result.stderr
    assert message in result.stderr
    assert result.stderr.startswith("error: ")
    assert "Traceback" not in result.stderr
    assert (result.stdout, api.requests) == ("", [])


def test_submit_exits_2_if_there_is_no_kubeconfig(run: Run) -> None:
    result = run("submit")
    assert result.exit_code == 2
    assert result.stderr == (
        "error: no cluster configured: there is no ~/.kube/config\nNext: pass --kubeconfig FILE, or set KUBECONFIG\n"
    )


@pytest.mark.thorough
def test_submit_asks_for_the_cluster_option_if_it_cannot_tell_which_cluster_is_meant(on: Run, folder: Path) -> None:
    site = yaml.safe_load((folder / "rollout.yaml").read_text())
    lab = site["clusters"][0] | {"name": "lab", "namespace": "labs"}
    twin = lab | {"namespace": "others"}
    for cluster in (lab, twin):
        cluster.pop("overlay", None)
        site["clusters"].append(cluster)
    (folder / "rollout.yaml").write_text(yaml.safe_dump(site))
    result = on("submit")
    assert result.exit_code == 2
    assert "homelab, lab, lab\nNext: add --cluster homelab" in result.stderr
    result = on("submit", "--cluster", "lab")
    assert result.exit_code == 2
    assert "labs, others\nNext: add --cluster labs/" in result.stderr
    (folder / "rollout.yaml").unlink()
    result = on("submit")
    assert result.exit_code == 2
    assert "no rollout.yaml found\nNext: add --cluster NAME or --site FILE, or create" in result.stderr
    assert on("submit", "--cluster", "lab").exit_code == 0, "a site file is a convenience, not a condition"


@pytest.mark.thorough
def test_submit_uses_current_context_of_the_first_file_listed_in_kubeconfig_variable(
    run: Run, api: FakeApi, folder: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """With several files in KUBECONFIG, the first must win, as in kubectl.

    The official Python client would use the last.
    """
    first = kubeconfig(folder / "first", api.url, "mgmt")
    last = kubeconfig(folder / "last", "http://127.0.0.1:1", "work")
    monkeypatch.setenv("KUBECONFIG", f"{first}{os.pathsep}{last}")
    result = run("submit")
    assert (result.exit_code, len(api.posts())) == (0, 1)


@pytest.mark.thorough
def test_submit_exits_78_if_the_workflow_template_is_not_installed(on: Run, api: FakeApi) -> None:
    api.replies["GET", TEMPLATE] = not_found("capi-rollout-orchestrator")
    result = on("submit")
    assert (result.exit_code, api.posts()) == (78, [])
    assert "there is no WorkflowTemplate capi-rollout-orchestrator in namespace argo" in result.stderr
    assert "install it:\n      kubectl apply -k overlay/management/argo-workflows" in result.stderr


@pytest.mark.thorough
def test_submit_exits_78_if_given_a_parameter_that_the_installed_workflow_template_lacks(on: Run, api: FakeApi) -> None:
    """`submit` must reject a parameter that the WorkflowTemplate lacks, because Argo would silently ignore it."""
    api.template["spec"] = {"arguments": {"parameters": [{"name": "clusterName"}, {"name": "clusterNamespace"}]}}
    result = on("submit", "--scope", "workers")
    assert (result.exit_code, api.posts()) == (78, [])
    assert "has no parameter scope" in result.stderr
    assert on("submit").exit_code == 0


@pytest.mark.thorough
def test_submit_exits_78_if_argo_workflows_is_not_installed(on: Run, api: FakeApi) -> None:
    api.replies["GET", "/apis/argoproj.io"] = not_found("argoproj.io")
    result = on("submit")
    assert result.exit_code == 78
    assert "does not run Argo Workflows" in result.stderr


DENIED = 'workflows.argoproj.io is forbidden: User "jane" cannot create resource "workflows"'


@pytest.mark.parametrize(
    ("request_", "rule"),
    [
        (("POST", WORKFLOWS), "create workflows.argoproj.io"),
        (("GET", TEMPLATE), "get workflowtemplates.argoproj.io"),
    ],
)
@pytest.mark.thorough
def test_forbidden_request_names_the_missing_rbac_permission(on: Run, api: FakeApi, request_: Any, rule: str) -> None:
    api.replies[request_] = status(403, DENIED)
    result = on("submit")
    assert result.exit_code == 77
    assert f"not permitted: {rule} in namespace argo" in result.stderr
    assert DENIED in result.stderr
    assert f"Next:\n      kubectl auth can-i {rule} -n argo" in result.stderr


@pytest.mark.thorough
def test_workflow_rejected_by_the_api_server_exits_with_code_2(on: Run, api: FakeApi) -> None:
    api.replies["POST", WORKFLOWS] = status(422, "spec.arguments: Invalid value")
    result = on("submit")
    assert (result.exit_code, len(api.posts())) == (2, 1)
    assert "spec.arguments: Invalid value" in result.stderr


@pytest.mark.thorough
def test_unreachable_api_server_exits_with_code_69(run: Run, folder: Path) -> None:
    file = kubeconfig(folder / "config", "http://127.0.0.1:1")
    result = run("submit", "--kubeconfig", str(file))
    assert result.exit_code == 69
    assert "http://127.0.0.1:1" in result.stderr
    assert "refused" in result.stderr
    assert "Next:\n      kubectl --context mgmt version" in result.stderr


@pytest.mark.thorough
def test_workflow_creation_is_not_retried_after_a_503_that_leaves_its_outcome_unknown(on: Run, api: FakeApi) -> None:
    api.replies["POST", WORKFLOWS] = status(503, "etcdserver: leader changed")
    result = on("submit")
    assert (result.exit_code, len(api.posts())) == (69, 1)
    assert "whether it was done is unknown" in result.stderr
    assert "kubectl -n argo get workflows.argoproj.io -l capi-rollout/cluster=homelab" in result.stderr


@pytest.mark.parametrize(("cluster", "warned"), [("homelab", False), ("homelb", True)])
def test_a_cluster_that_the_config_file_does_not_list_gets_a_warning(run: Run, cluster: str, warned: bool) -> None:
    example = Path(__file__).parents[3] / "tests/support/defaults/rollout.yaml"
    result = run("submit", "--dry-run=client", "--site", str(example), "--cluster", cluster)
    assert result.exit_code == 0
    assert ("did you mean homelab?" in result.stderr) == warned


@pytest.mark.thorough
def test_a_cluster_may_be_given_with_its_namespace(on: Run, api: FakeApi) -> None:
    assert on("submit", "--cluster", "lab/homelab").exit_code == 0
    arguments = {each["name"]: each["value"] for each in api.posts()[0]["spec"]["arguments"]["parameters"]}
    assert arguments == {"clusterName": "homelab", "clusterNamespace": "lab"}


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("names", "pools", "scope"),
    [
        (["a", "b"], "a,b", "workers"),
        (["control-plane"], "control-plane", "control-plane"),
        (["control-plane", "a"], "control-plane,a", "all"),
    ],
)
def test_named_pools_set_the_scope(on: Run, names: list[str], pools: str, scope: str) -> None:
    result = on("submit", *(f"--pool={name}" for name in names), "--dry-run", "client", "-o", "json")
    arguments = {each["name"]: each["value"] for each in json.loads(result.stdout)["spec"]["arguments"]["parameters"]}
    assert (arguments["pools"], arguments.get("scope", "all")) == (pools, scope)


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("flags", "named"),
    [
        (["--pool="], "is empty"),
        (["--pool=gpu", "--scope=control-plane"], "gpu"),
        (["--pool=control-plane", "--scope=workers"], "the pool control-plane"),
    ],
)
def test_pool_without_a_name_or_outside_the_scope_submits_nothing(
    on: Run, api: FakeApi, flags: list[str], named: str
) -> None:
    result = on("submit", *flags)
    assert (result.exit_code, api.posts()) == (2, [])
    assert named in result.output
