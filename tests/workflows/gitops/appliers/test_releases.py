"""The arguments and values that helm gets for a local chart, from an Argo CD Application or a Flux HelmRelease."""

from pathlib import Path

import pytest

from tests.support.verify.trees import REPOSITORY, line_at, loaded, unfolded
from tests.workflows.gitops.appliers.test_applications import tree_of
from tests.workflows.gitops.appliers.test_flux import repository
from tests.workflows.gitops.appliers.test_generators import made
from workflows.gitops.tree import Tree

HELM = """#!/bin/sh
for word; do
  if test -f "$word"; then cat "$word"; echo; else echo "$word"; fi
done > "$0.told"
printf 'apiVersion: v1\\nkind: ConfigMap\\nmetadata: {name: made}\\n'
"""
CHART = {
    "charts/lab/Chart.yaml": "name: lab\n",
    "charts/lab/live.yaml": "of: chart",
    "values/live.yaml": "of: repository",
}


@pytest.fixture
def helm(tmp_path: Path) -> Path:
    """Return a fake helm that records its arguments and the contents of the files passed to it."""
    program = tmp_path / "helm"
    program.write_text(HELM)
    program.chmod(0o755)
    return program


def told(helm: Path) -> list[str]:
    """Return the fake helm's recorded arguments, without those that never vary."""
    words = Path(f"{helm}.told").read_text().splitlines()
    assert (*words[:2], words[-1]) == ("template", "--skip-schema-validation", f"{helm.parent}/tree/charts/lab")
    return [each for each in words[2:-1] if each not in ("--", "--namespace", "--values", "--set")]


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ("", ["there", "lab"]),
        ("releaseName: r, namespace: n", ["n", "r"]),
        ("valueFiles: [live.yaml, gone.yaml, /values/live.yaml]", ["there", "of: chart", "of: repository", "lab"]),
        ("valueFiles: [$v/values/live.yaml, $w/values/live.yaml]", ["there", "of: repository", "lab"]),
        ("valueFiles: [$x/values/live.yaml, $v/gone/live.yaml]", ["there", "lab"]),
        ("values: 'a: 1', valueFiles: [live.yaml]", ["there", "of: chart", "a: 1", "lab"]),
        ("values: 'a: 1', valuesObject: {b: 2}", ["there", '{"b": 2}', "lab"]),
        ("parameters: [{name: a, value: '1'}, {name: b, value: c}]", ["there", "a=1", "b=c", "lab"]),
    ],
)
def test_application_passes_name_namespace_values_and_parameters_to_helm(
    options: str, expected: list[str], helm: Path, tmp_path: Path
) -> None:
    url = f"repoURL: '{REPOSITORY}'"
    refs = f"{{{url}, ref: v}}, {{repoURL: 'https://example.org/x', ref: w}}"
    spec = f"destination: {{namespace: there}}, sources: [{{{url}, path: charts/lab, helm: {{{options}}}}}, {refs}]"
    tree = tree_of(tmp_path / "tree", spec, CHART, (REPOSITORY,), helm)
    assert told(helm) == expected
    assert [[item.name for item in each.objects] for each in made(tree)] == [["made"]]


VALUES = "apiVersion: v1\nkind: {0}\nmetadata: {{name: v}}\ndata: {{values.yaml: 'a: 1', other: 'a: 2'}}\n"
OWN = "chart: {spec: {chart: ./charts/lab, sourceRef: {kind: GitRepository, name: flux-system}"


def released(folder: Path, spec: str, helm: Path, more: str = "", namespace: str = "flux-system") -> Tree:
    head = "apiVersion: helm.toolkit.fluxcd.io/v2\nkind: HelmRelease\n"
    by = f"{head}metadata: {{name: lab, namespace: {namespace}}}\nspec: {{{spec}}}\n---\n{more}"
    return loaded(folder / "tree", CHART | {"by.yaml": by}, (REPOSITORY,), helm)


@pytest.mark.parametrize(
    ("options", "expected", "elsewhere"),
    [
        ("}}", ["flux-system", "lab"], []),
        ("}}, targetNamespace: n", ["n", "n-lab"], []),
        ("}}, targetNamespace: n, releaseName: r", ["n", "r"], []),
        (", valuesFiles: [./values/live.yaml, charts/lab/live.yaml, live.yaml]}}", ["flux-system", "of: repository", "of: chart", "lab"], ["values of live.yaml"]),
        ("}}, values: {b: 2}, valuesFrom: [{kind: ConfigMap, name: v}]", ["flux-system", "a: 1", '{"b": 2}', "lab"], []),
        ("}}, valuesFrom: [{kind: ConfigMap, name: v, valuesKey: other}]", ["flux-system", "a: 2", "lab"], []),
        ("}}, valuesFrom: [{kind: ConfigMap, name: v, targetPath: a}]", ["flux-system", "lab"], ["values of ConfigMap v"]),
        ("}}, valuesFrom: [{kind: ConfigMap, name: w}]", ["flux-system", "lab"], ["values of ConfigMap w"]),
        ("}}, valuesFrom: [{kind: Secret, name: v}]", ["flux-system", "lab"], ["values of Secret v"]),
    ],
)  # fmt: skip
def test_helm_release_passes_name_namespace_and_values_to_helm(
    options: str, expected: list[str], elsewhere: list[str], helm: Path, tmp_path: Path
) -> None:
    more = VALUES.format("ConfigMap") + "---\n" + VALUES.format("Secret")
    tree = released(tmp_path, OWN + options, helm, more)
    assert told(helm) == expected
    assert [each.description for each in tree.external_sources] == elsewhere
    assert all("helm -n flux-system get manifest lab >" in each.next_command for each in tree.external_sources)


def test_verify_applies_the_post_renderers_target_namespace_and_kubeconfig_of_a_helm_release(
    helm: Path, tmp_path: Path
) -> None:
    renderers = "postRenderers: [{kustomize: {namePrefix: a-}}, {}, {kustomize: {nameSuffix: -b}}]"
    more = f"}}}}, {renderers}, targetNamespace: n, kubeConfig: {{secretRef: {{name: north}}}}"
    (found,) = made(released(tmp_path, OWN + more, helm))
    assert [each.name for each in found.objects] == ["a-made-b"]
    assert (found.display_name, found.gitops_engine, found.default_namespace, found.destination_cluster_id.strip()) == (
        *("HelmRelease lab", "Flux, with Helm", "n", "flux-system/north"),
    )


@pytest.mark.parametrize(
    ("spec", "what"),
    [
        ("chart: {spec: {chart: cilium, sourceRef: {kind: HelmRepository, name: x}}}", "chart cilium"),
        ("chart: {spec: {chart: charts/lab, sourceRef: {kind: GitRepository, name: other}}}", "chart charts/lab"),
        (
            "chart: {spec: {chart: charts/gone, sourceRef: {kind: GitRepository, name: flux-system}}}",
            "chart charts/gone",
        ),
        ("chart: {spec: {chart: values, sourceRef: {kind: GitRepository, name: flux-system}}}", "chart values"),
        ("chartRef: {kind: OCIRepository, name: podinfo}", "chart podinfo"),
    ],
)
def test_helm_chart_from_outside_the_repository_is_recorded_as_external_and_not_rendered(
    spec: str, what: str, helm: Path, tmp_path: Path
) -> None:
    sources = repository("other", "https://example.org/x") + repository("flux-system", REPOSITORY)
    tree = released(tmp_path, spec, helm, sources, "''")
    assert [(each.builds, str(each.manifest)) for each in made(tree)] == [([], "HelmRelease lab")]
    assert [each.description for each in tree.external_sources] == [what]
    assert "helm -n NAMESPACE get manifest lab >" in tree.external_sources[0].next_command
    assert not tree.charts.used_folders


@pytest.mark.parametrize(
    ("spec", "line"),
    [
        ("chartRef: {kind: OCIRepository, name: podinfo}", "chartRef:"),
        ("chart: {spec: {chart: x}}", "spec:"),
        (f"{OWN}}}}}, valuesFrom: [{{kind: Secret, name: v}}]", "- kind: Secret"),
    ],
)
def test_helm_chart_or_values_from_outside_the_repository_are_reported_at_the_line_that_refers_to_them(
    spec: str, line: str, helm: Path, tmp_path: Path
) -> None:
    head = "apiVersion: helm.toolkit.fluxcd.io/v2\nkind: HelmRelease\nmetadata: {name: --x}\n"
    (found,) = loaded(
        tmp_path / "tree", CHART | {"by.yaml": unfolded(f"{head}spec: {{{spec}}}\n")}, helm=helm
    ).external_sources
    assert line_at(found.node.place) == line
    assert "helm -n NAMESPACE get manifest RELEASE >" in found.next_command
