"""The manual and `doctor` give each setting of Argo's controller also as a value of Argo's Helm chart."""

import re

import pytest
import yaml

from tests.support.cli.fixtures import ROOT
from workflows.doctor.controllers import ArgoController

DEPLOYMENT = {"metadata": {"name": "workflow-controller", "namespace": "argo"}}


def test_helm_values_of_the_manual_equal_its_config_map_snippets() -> None:
    page = (ROOT / "docs/compatibility.md").read_text(encoding="utf-8")
    *snippets, values = map(yaml.safe_load, re.findall(r"```yaml\n(.*?)```", page, re.DOTALL))
    settings = {}
    for snippet in snippets:
        if "data" in snippet:
            settings |= {key: yaml.safe_load(text) for key, text in snippet["data"].items()}
        else:
            settings["persistence"] = snippet
    assert values == {"executor": settings.pop("executor"), "controller": settings}


@pytest.mark.parametrize(
    ("path", "value"),
    [
        ("retentionPolicy", "controller.retentionPolicy"),
        ("workflowDefaults.spec.shutdown", "controller.workflowDefaults.spec.shutdown"),
        ("artifactRepository.archiveLogs", "artifactRepository.archiveLogs"),
        ("executor.securityContext", "executor.securityContext"),
    ],
)
def test_advice_names_the_value_and_warns_of_a_second_key_only_in_the_charts_config_map(path: str, value: str) -> None:
    plain = ArgoController(DEPLOYMENT, {"data": {}}).format_edit_command(path)
    chart = ArgoController(DEPLOYMENT, {"data": {"config": "{}"}}).format_edit_command(path)
    assert plain.split()[-1] == chart.split()[-1] == value
    assert ("key config" in plain, "key config" in chart) == (False, True)
