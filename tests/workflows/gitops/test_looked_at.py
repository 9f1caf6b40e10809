"""Tests of `verify` on patterns from real GitOps repositories, each added to a valid cluster.

A pattern must not pass unchecked, and must not cause a false error.
"""

from pathlib import Path

import pytest

from tests.support.verify.trees import CLUSTER, REPOSITORY, SETTINGS, application, committed, flux, git, report, written
from tests.workflows.gitops.appliers.test_appliers import set_of
from tests.workflows.gitops.appliers.test_flux import repository, source

RIGHT = SETTINGS | {"lab/all.yaml": CLUSTER, "by/lab.yaml": application()}
TWO = CLUSTER.replace("homelab", "two")
WRONG = TWO.replace("maxSurge: 0", "maxSurge: 1", 1)
ANYWHERE = TWO.replace("  namespace: default\n", "").replace(", namespace: default", "")
LISTED = {"lab/kustomization.yaml": "resources: [all.yaml]\n"}
WORKFLOW = "apiVersion: argoproj.io/v1alpha1\nkind: WorkflowTemplate\nmetadata: {name: build}\n"
SITES = f"git: {{repoURL: {REPOSITORY}, directories: [{{path: 'sites/*'}}]}}"
MOVED = application(more="    kustomize: {namespace: other}\n")


def sites(namespace: str, *names: str) -> dict[str, str]:
    by = set_of(SITES, more=f"      destination: {{namespace: '{{{{ {namespace} }}}}'}}\n")
    return {"by/set.yaml": by} | {f"sites/{name}/all.yaml": ANYWHERE for name in names}


def from_flux(name: str, ref: str) -> dict[str, str]:
    return {"by/flux.yaml": repository(name, REPOSITORY, ref) + flux("two", "./two", source=source(name))}


HABITS: dict[str, tuple[dict[str, str], str]] = {
    "only-a-workflow-has-an-application": ({"lab/all.yaml": WORKFLOW, "two/all.yaml": WRONG}, "max-surge error"),
    "overrides": (LISTED | {"lab/.argocd-source.yaml": "kustomize: {namespace: other}"}, "namespace error"),
    "overrides-of-another": (LISTED | {"lab/.argocd-source-x.yaml": "kustomize: {namespace: other}"}, ""),
    "overrides-of-images": (
        LISTED | {"by/lab.yaml": MOVED, "lab/.argocd-source-lab.yaml": "kustomize: {images: [a]}"},
        "namespace error",
    ),
    "overrides-take-back": (
        LISTED | {"by/lab.yaml": MOVED, "lab/.argocd-source-lab.yaml": "kustomize: {namespace: null}"},
        "",
    ),
    "jsonnet": ({"lab/pool.jsonnet": "local a = {b: c: 1"}, "unread warning"),
    "jsonnet-of-nobody": ({"lab/deep/pool.jsonnet": "{}", "x.jsonnet": "{}"}, ""),
    "plugin": (
        {"two/a.yaml": WORKFLOW.replace("build", "{{ a }}")}
        | {"by/two.yaml": application("two", "path: two", "    plugin: {name: helmfile}\n")},
        "not-yaml warning, unread warning",
    ),
    "template-that-is-applied": ({"lab/a.yaml": WORKFLOW.replace("build", "{{ a }}")}, "not-yaml error"),
    "template-of-a-kustomization": ({"lab/kustomization.yaml": "namePrefix: {{ a }}"}, "not-yaml error"),
    "template-of-a-patch": (
        {"lab/kustomization.yaml": "resources: [all.yaml]\npatches: [{path: p.yaml}]", "lab/p.yaml": "a: {{ a }}"},
        "build error, not-yaml warning",
    ),
    "no-api-version": ({"lab/a.yaml": WORKFLOW + "---\nkind: Cluster\nmetadata: {name: a}\n"}, "build error"),
    "no-kind": ({"lab/a.yaml": WORKFLOW + "---\napiVersion: v1\nmetadata: {name: a}\n"}, "build error"),
    "no-manifest": ({"lab/a.yaml": "metadata: {name: a}\n"}, ""),
    "folder-moved": ({"sites/two/all.yaml": TWO, "by/two.yaml": application("two", "path: two")}, "build error"),
    "folder-moved-from-flux": ({"sites/two/a.yaml": WORKFLOW} | from_flux("flux-system", "{branch: x}"), "build error"),
    "another-branch": (from_flux("other", "{branch: rendered}"), "unread warning"),
    "included": (from_flux("flux-system", "{}, include: [{toPath: two}]"), "unread warning"),
    "path-from-a-cluster": (
        {"sites/two/all.yaml": WRONG, "by/set.yaml": set_of("clusters: {}", "path: '{{.metadata.annotations.at}}'")},
        "max-surge error",
    ),
    "path-of-another-repository": (
        {"sites/two/all.yaml": WRONG, "by/set.yaml": set_of("clusters: {}").replace(REPOSITORY, "https://a.example/b")},
        "max-surge warning, unread warning",
    ),
    "template-patch": (
        {"two/deep/all.yaml": TWO, "by/set.yaml": set_of("clusters: {}", "path: two", "  templatePatch: x\n")},
        "unread warning",
    ),
    "function-in-a-path": (
        {"sites/a/all.yaml": TWO}
        | {"by/set.yaml": set_of("list: {elements: [{a: A}, {a: B}]}", "path: 'sites/{{.a | lower}}'")},
        "",
    ),
    "function-in-a-namespace": (sites(".path.basename | lower", "a", "b"), ""),
    "folder-and-namespace-from-a-cluster": (
        sites("", "a", "b")
        | {"by/set.yaml": set_of("clusters: {}", "path: sites/{{.name}}\n      destination: {namespace: '{{.name}}'}")},
        "",
    ),
    "normalized": (sites(".path.basenameNormalized", "a", "b"), ""),
    "normalized-to-one": (sites(".path.basenameNormalized", "a-b", "_A_b"), "twice error"),
}


@pytest.mark.parametrize("habit", HABITS)
@pytest.mark.thorough
def test_verify_gives_the_expected_findings_for_each_pattern_from_real_gitops_repositories(
    habit: str, tmp_path: Path
) -> None:
    files, expected = HABITS[habit]
    git(written(tmp_path, RIGHT | files), "init", "-q")
    git(tmp_path, "remote", "add", "origin", REPOSITORY)
    found = report(tmp_path).findings
    assert ", ".join(sorted({f"{each.rule} {each.severity}" for each in found})) == expected
    assert not [each for each in found if each.rule == "unread" and "EDITOR" in each.next_command], "a command shows it"


def test_ssh_and_https_urls_identify_the_same_repository(tmp_path: Path) -> None:
    own = {"by/own.yaml": repository("flux-system", "ssh://git@git.example.org/lab"), "two/a.yaml": WORKFLOW}
    assert report(written(tmp_path, RIGHT | own | from_flux("other", "{}"))).findings == ()


RELEASE = (
    "apiVersion: helm.toolkit.fluxcd.io/v2\nkind: HelmRelease\nmetadata: {name: x}\n"
    "spec: {chart: {spec: {chart: chart, sourceRef: {kind: GitRepository}, valuesFiles: [FILE], "
    "ignoreMissingValuesFiles: MAY}}}\n"
)
CHARTED = application(source="path: chart", more="    helm: {valueFiles: [FILE], ignoreMissingValueFiles: MAY}\n")


@pytest.mark.parametrize("by", [CHARTED, RELEASE], ids=["Argo CD", "Flux"])
@pytest.mark.parametrize(
    ("file", "may_lack", "told"),
    [("/chart/empty.yaml", False, 0), ("gone.yaml", False, 1), ("gone.yaml", True, 0), ("$other/a.yaml", True, 1)],
)
def test_missing_or_external_helm_values_file_is_reported(
    by: str, file: str, may_lack: bool, told: int, tmp_path: Path
) -> None:
    """A values file that cannot be read is reported, because the rendered chart would differ from the deployed one."""
    by = by.replace("FILE", file).replace("MAY", str(may_lack))
    found = report(written(tmp_path, {"chart/Chart.yaml": "name: x\n", "chart/empty.yaml": "", "by.yaml": by})).findings
    assert sum(f"values of {file}" in each.description and "manifest" in each.next_command for each in found) == told


def test_comma_in_helm_parameter_value_is_escaped(tmp_path: Path) -> None:
    more = "    helm: {parameters: [{name: a, value: '1,2\\,3'}, {name: b, value: '{1,2}'}]}\n"
    files = {"chart/Chart.yaml": "name: x\n", "by.yaml": application(source="path: chart", more=more)}
    helm = written(tmp_path, files | {"helm": '#!/bin/sh\nprintf "%s " "$@" > "$0.given"\n'}) / "helm"
    helm.chmod(0o755)
    report(tmp_path, helm_path=str(helm))
    assert r"--set a=1\,2\,3 --set b={1,2} " in (tmp_path / "helm.given").read_text()


@pytest.mark.thorough
def test_verify_detects_an_immutable_field_changed_in_a_helm_chart_template_since_the_last_commit(
    tmp_path: Path,
) -> None:
    files = {"chart/Chart.yaml": "name: x\n", "chart/templates/all.yaml": CLUSTER}
    helm = written(tmp_path, files | {"helm": '#!/bin/sh\ncat "$5/templates/all.yaml"\n'}) / "helm"
    helm.chmod(0o755)
    written(committed(tmp_path), {"chart/templates/all.yaml": CLUSTER.replace("/dev/sda", "/dev/sdb")})
    assert "immutable" in {each.rule for each in report(tmp_path, helm_path=str(helm)).findings}
