"""Tests that `verify` treats no manifest as an unused sample while an unrendered chart or ResourceSet may deploy it."""

from pathlib import Path

import pytest

from tests.support.verify.trees import CLUSTER, REPOSITORY, application, flux, said, told, written

ON_DELETE = CLUSTER.replace("type: RollingUpdate", "type: OnDelete")
CHART = {
    "apps/Chart.yaml": "apiVersion: v2\nname: apps\nversion: 0.1.0\n",
    "apps/templates/prod.yaml": "kind: {0}\nspec: {{source: {{path: {{{{ .Values.path }}}}}}}}\n",
    "by.yaml": application() + application("apps", "path: apps"),
}
SITES = (
    "---\napiVersion: fluxcd.controlplane.io/v1\nkind: ResourceSet\nmetadata: {name: sites, namespace: flux-system}\n"
    "spec:\n  resources:\n  - kind: KIND\n    spec: {path: ./<< inputs.site >>}\n"
)


def charted(kind: str) -> dict[str, str]:
    return {path: text.format(kind) if "templates" in path else text for path, text in CHART.items()}


@pytest.mark.parametrize(
    ("files", "level"),
    [
        (charted("Application"), "error"),
        (charted("ConfigMap"), "warning"),
        ({"by.yaml": flux("lab", "./lab") + SITES.replace("KIND", "Kustomization")}, "error"),
        ({"by.yaml": flux("lab", "./lab") + SITES.replace("KIND", "ConfigMap")}, "warning"),
    ],
    ids=["chart", "chart of other things", "ResourceSet", "ResourceSet of other things"],
)
@pytest.mark.thorough
def test_invalid_manifest_is_an_error_if_an_application_generated_by_a_helm_chart_might_deploy_it(
    files: dict[str, str], level: str, tmp_path: Path
) -> None:
    found = told(written(tmp_path, files | {"lab/all.yaml": CLUSTER, "prod/all.yaml": ON_DELETE}), "strategy")
    assert {each for each, _ in found} == {level}


@pytest.mark.thorough
def test_verify_only_warns_about_an_invalid_manifest_that_no_helm_chart_turns_out_to_deploy(
    tmp_path: Path,
) -> None:
    (helm := tmp_path / "helm").write_text("#!/bin/sh\n")
    helm.chmod(0o755)
    files = charted("Application") | {"lab/all.yaml": CLUSTER, "prod/all.yaml": ON_DELETE}
    assert ("strategy", "warning") in said(written(tmp_path / "tree", files), helm_path=str(helm))


@pytest.mark.thorough
def test_two_applicationsets_may_deploy_the_same_folder_if_they_select_different_clusters(tmp_path: Path) -> None:
    """Two ApplicationSets deploy the same folder, one to the staging clusters and one to production."""
    files = {f"{env}.yaml": SET.replace("ENV", env) for env in ("staging", "prod")}
    assert ("twice", "error") not in said(written(tmp_path, files | {"machines/all.yaml": CLUSTER}))


SET = f"""\
apiVersion: argoproj.io/v1alpha1
kind: ApplicationSet
metadata: {{name: machines-ENV, namespace: argocd}}
spec:
  goTemplate: true
  generators: [{{clusters: {{selector: {{matchLabels: {{env: ENV}}}}}}}}]
  template:
    metadata: {{name: 'machines-{{{{.name}}}}'}}
    spec:
      source: {{repoURL: {REPOSITORY}, path: machines}}
      destination: {{server: '{{{{.server}}}}', namespace: default}}
"""
