"""Config file settings that apply to every run: its parameters and its pod template."""

from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest
import yaml

from guards.flags import read_parameters
from workflows import template
from workflows.manifests import backstop
from workflows.site import SiteError, load
from workflows.terminal.options import load_target

RUNS = """
parameters:
  workersTimeout: 3h
  maxRemediations: 1
  allowTwoControlPlanes: true
podTemplate:
  nodeSelector: {node-role.kubernetes.io/infra: ""}
  tolerations: [{key: infra, operator: Exists}]
  imagePullSecrets: [{name: registry}]
  priorityClassName: system-cluster-critical
  resources: {requests: {cpu: 100m}, limits: {cpu: "1"}}
"""
MISTAKES = {
    "a parameter": (
        "parameters: {workersTimeot: 3h}",
        "workersTimeot: not a configurable run parameter, did you mean ",
    ),
    "its value": ("parameters: {workersTimeout: 3}", "workersTimeout (--workers-timeout): '3' is not a duration"),
    "one of a single run": (
        "parameters: {clusterName: lab}",
        "clusterName: not a configurable run parameter, expected",
    ),
    "no parameters": ("parameters: 3", "seen 3, expected a mapping"),
    "the pods": ("podTemplate: {tolerations: [{operator: exists}]}", "seen 'exists', expected Exists or Equal"),
}


@pytest.fixture
def written(repository: Path, tmp_path: Path) -> Any:
    def write(more: str) -> Path:
        path = tmp_path / "rollout.yaml"
        path.write_text((repository / "tests/support/defaults/rollout.yaml").read_text() + more)
        return path

    return write


def test_configured_parameters_become_workflow_template_defaults(written: Any) -> None:
    """Configured parameters must become WorkflowTemplate defaults, because the Argo Events trigger sends only three
    arguments.
    """
    arguments = template.build(load(written(RUNS)))["spec"]["arguments"]["parameters"]

    values = {each["name"]: each.get("value") for each in arguments}
    assert (values["workersTimeout"], values["maxRemediations"], values["allowTwoControlPlanes"]) == ("3h", "1", "true")
    assert values["controlPlaneTimeout"] == "45m"


def test_cli_does_not_copy_run_parameters_from_the_config_file_into_the_workflow_arguments(
    written: Any,
) -> None:
    path = written(RUNS)

    planned, asked = load_target(path, None, {}), load_target(path, None, {"workersTimeout": "2h"})

    assert (planned.parameters.workers_timeout, asked.parameters.workers_timeout) == (
        timedelta(hours=3),
        timedelta(hours=2),
    )
    assert planned.arguments.keys() == {"clusterName", "clusterNamespace"}


@pytest.mark.thorough
def test_cluster_can_override_run_parameters(written: Any, repository: Path) -> None:
    """Each step applies its cluster's parameter override itself, so triggered runs get it too.

    Other clusters keep the top-level value.
    """
    path = written(RUNS)
    path.write_text(
        path.read_text().replace("- name: homelab\n", "- name: homelab\n    parameters: {workersTimeout: 4h}\n")
    )
    site = load(path)

    spec = template.build(site)["spec"]
    (argument,) = (each for each in spec["arguments"]["parameters"] if each["name"] == "workersTimeout")
    assert (argument["value"], argument["description"][-42:]) == ("", "Empty: as the site has it for the cluster.")
    for step in (each for each in spec["templates"] if "script" in each and each["name"] not in ("next", "stage")):
        told = {each["name"]: each["value"] for each in step["inputs"]["parameters"]}
        given = {**told, "clusterNamespace": "default", "workersTimeout": ""}
        hours = [read_parameters(_filled(given, name)).workers_timeout for name in ("homelab", "another")]
        assert hours == [timedelta(hours=4), timedelta(hours=3)], step["name"]
    hours = [
        load_target(path, None, {"clusterName": name}).parameters.workers_timeout for name in ("homelab", "another")
    ]
    assert hours == [timedelta(hours=4), timedelta(hours=3)]


def _filled(given: dict[str, str], cluster: str) -> dict[str, str]:
    """Return the step inputs of a run that was submitted with only a cluster name, dropping those with Argo tags."""
    return {name: value for name, value in given.items() if "{{" not in value} | {"clusterName": cluster}


@pytest.mark.parametrize("build", [template.build, backstop.workflow_template])
def test_pod_template_scheduling_and_resources_apply_to_workflow_pods(build: Any, written: Any) -> None:
    spec = build(load(written(RUNS)))["spec"]

    wanted = yaml.safe_load(RUNS)["podTemplate"]
    assert (spec["nodeSelector"], spec["imagePullSecrets"]) == (wanted["nodeSelector"], wanted["imagePullSecrets"])
    assert spec["podPriorityClassName"] == wanted["priorityClassName"]
    assert [each["key"] for each in spec["tolerations"]] == [
        "node.kubernetes.io/not-ready",
        "node.kubernetes.io/unreachable",
        "infra",
    ]
    resources = {"requests": {"cpu": "100m", "memory": "96Mi"}, "limits": {"cpu": "1", "memory": "256Mi"}}
    assert all(each["script"]["resources"] == resources for each in spec["templates"] if "script" in each)


@pytest.mark.parametrize("case", MISTAKES)
def test_config_file_with_invalid_run_parameters_or_an_invalid_pod_template_fails_to_load(
    case: str, written: Any
) -> None:
    text, expected = MISTAKES[case]
    with pytest.raises(SiteError) as caught:
        load(written(text))
    assert expected in str(caught.value)
