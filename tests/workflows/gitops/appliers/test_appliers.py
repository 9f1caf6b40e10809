"""Tests of which objects `verify` finds applied by Argo CD, Flux and Helm charts, and how it treats files that none of
them applies.
"""

import re
from pathlib import Path

import pytest

from tests.support.verify.trees import (
    CLUSTER,
    KUSTOMIZED,
    REPOSITORY,
    application,
    flux,
    report,
    said,
    texts,
    written,
)

STRATEGY = "{op: add, path: /spec/rollout, value: {strategy: {rollingUpdate: {maxSurge: 1, maxUnavailable: 1}}}}"
PATCH = f"{{target: {{kind: MachineDeployment, name: homelab-workers}}, patch: '- {STRATEGY}'}}"
PATCHES = f"kustomize: {{patches: [{PATCH}]}}"


def set_of(generator: str, template: str = "path: '{{.path.path}}'", more: str = "") -> str:
    return (
        "apiVersion: argoproj.io/v1alpha1\nkind: ApplicationSet\nmetadata: {name: all, namespace: argocd}\nspec:\n"
        f"  goTemplate: true\n  generators:\n  - {generator}\n  template:\n    metadata: {{name: x}}\n    spec:\n"
        f"      source:\n        repoURL: {REPOSITORY}\n        {template}\n{more}"
    )


def sources(*each: str) -> str:
    entries = "".join(f"  - {one}\n" for one in each)
    return f"apiVersion: argoproj.io/v1alpha1\nkind: Application\nmetadata: {{name: lab}}\nspec:\n  sources:\n{entries}"


OURS = f"repoURL: {REPOSITORY}"
GIT = f"git: {{repoURL: {REPOSITORY}, directories: [{{path: '*'}}, {{path: argocd, exclude: true}}, {{path: apps, exclude: true}}]}}"


@pytest.mark.parametrize(
    ("app", "expected"),
    [
        (application(), set()),
        (application(source="path: lab", more=f"    {PATCHES}\n"), {("max-surge", "error")}),
        (application(more="    kustomize: {namespace: elsewhere}\n"), {("namespace", "error")}),
        (application(more="    plugin: {name: x}\n"), {("unread", "error")}),
        (sources(f"{{{OURS}, path: lab, {PATCHES}}}"), {("max-surge", "error")}),
        (set_of(GIT), set()),
        (set_of(GIT, more=f"        {PATCHES}\n"), {("max-surge", "error")}),
    ],
)
def test_verify_checks_manifests_after_applying_the_source_options_of_an_argo_cd_application(
    app: str, expected: set[tuple[str, str]], tmp_path: Path
) -> None:
    config = {"sites/config.yaml": "folder: lab\n"}
    assert said(written(tmp_path, KUSTOMIZED | config | {"apps/app.yaml": app})) == expected


@pytest.mark.thorough
def test_error_is_downgraded_to_a_warning_in_a_file_that_no_argo_cd_application_deploys(
    tmp_path: Path,
) -> None:
    sample = CLUSTER.replace("homelab", "sample").replace("replicas: 3\n  version", "replicas: 1\n  version")
    files = KUSTOMIZED | {"samples/cluster.yaml": sample}
    assert said(written(tmp_path, files)) == {("control-plane-size", "error")}
    written(tmp_path, {"apps/app.yaml": application()})
    assert said(tmp_path) == {("control-plane-size", "warning")}
    found = report(tmp_path)
    assert "nothing in this tree applies it" in found.findings[0].description
    assert found.undeployed_object_count > 0
    assert found.checked_object_count > 0


def test_clusterctl_template_with_unsubstituted_variables_gives_only_a_warning(tmp_path: Path) -> None:
    template = re.sub(r"homelab[\w-]*", r'"${CLUSTER_NAME}-\g<0>"', CLUSTER).replace(
        "replicas: 4", "replicas: ${WORKERS}"
    )
    assert said(written(tmp_path, KUSTOMIZED | {"templates/cluster-template.yaml": template})) == {
        ("malformed", "warning")
    }


@pytest.mark.parametrize(
    ("more", "rule"), [(f", patches: [{PATCH}]", "max-surge"), (", components: [../gone]", "build")]
)
def test_patches_and_components_of_flux_kustomization_are_validated(more: str, rule: str, tmp_path: Path) -> None:
    assert said(written(tmp_path, KUSTOMIZED | {"flux.yaml": flux("machines", "./lab", more)})) == {(rule, "error")}


def test_external_charts_are_reported_in_one_warning(tmp_path: Path) -> None:
    release = "---\napiVersion: helm.toolkit.fluxcd.io/v2\nkind: HelmRelease\nmetadata: {{name: r{0}}}\nspec: {{chart: {{spec: {{chart: c{0}}}}}}}\n"
    files = KUSTOMIZED | {"releases.yaml": "".join(release.format(number) for number in range(9))}
    (found,) = report(written(tmp_path, files)).findings
    assert found.rule == "unread"
    assert str(found.severity) == "warning"
    assert "and 6 more" in found.description


CHART = {"charts/lab/Chart.yaml": "name: lab\n", "charts/lab/templates/cluster.yaml": "{{ .Values.x }}\n"}
RELEASE = (
    "apiVersion: helm.toolkit.fluxcd.io/v2\nkind: HelmRelease\nmetadata: {name: lab}\nspec: {chart: {spec: {chart: "
    "./charts/lab, sourceRef: {kind: GitRepository, name: flux-system}}}}\n"
)


@pytest.mark.parametrize("by", [RELEASE, application(source="path: charts/lab"), ""])
def test_unrendered_chart_is_reported_once(by: str, tmp_path: Path) -> None:
    (found,) = report(written(tmp_path, KUSTOMIZED | CHART | ({"by.yaml": by} if by else {}))).findings
    assert (found.rule, str(found.severity)) == ("unread", "warning")
    assert found.place.path.endswith("by.yaml" if by else "Chart.yaml")


@pytest.mark.deep
def test_hundred_unrendered_charts_are_reported_in_one_finding(tmp_path: Path) -> None:
    charts = {f"charts/{i}/Chart.yaml": "apiVersion: v2\nname: x\nversion: 1.0.0\n" for i in range(100)}
    (found,) = texts(written(tmp_path, KUSTOMIZED | charts), "unread")
    assert "100 charts are not rendered" in found
    assert "and 97 more" in found
