"""`doctor` gives each setting of Argo's controller also as a value of Argo's Helm chart."""

import pytest

from workflows.doctor.controllers import ArgoController

DEPLOYMENT = {"metadata": {"name": "workflow-controller", "namespace": "argo"}}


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
