"""Tests that `verify` evaluates shared Argo CD Applications and Flux Kustomizations once per target cluster, with that
cluster's patches and variables.
"""

from pathlib import Path

import pytest

from tests.support.verify.trees import (
    CLUSTER,
    KUSTOMIZED,
    SETTINGS,
    application,
    committed,
    flux,
    said,
    written,
)
from tests.workflows.gitops.appliers.test_appliers import PATCHES, set_of

CLUSTERS = ("north", "south")
OTHER = {
    "Kustomization": "{op: add, path: /spec/targetNamespace, value: other}",
    "Application": "{op: add, path: /spec/source/kustomize, value: {namespace: other}}",
}


def overlays(kind: str, patched: str) -> dict[str, str]:
    """Return kustomize overlays for two clusters that share one base.

    Only the cluster named `patched` patches the base.
    """
    patch = f"patches: [{{target: {{kind: {kind}}}, patch: '- {OTHER[kind]}'}}]\n"
    return {
        f"clusters/{each}/kustomization.yaml": f"resources: [../../base]\n{patch if each == patched else ''}"
        for each in CLUSTERS
    }


@pytest.mark.parametrize("patched", CLUSTERS)
@pytest.mark.parametrize("kind", OTHER)
@pytest.mark.parametrize("roots", [True, False])
def test_shared_base_is_validated_with_each_clusters_patches(
    kind: str, patched: str, roots: bool, tmp_path: Path
) -> None:
    machines = flux("machines", "./lab") if kind == "Kustomization" else application("machines")
    files = KUSTOMIZED | {"base/m.yaml": machines, "base/kustomization.yaml": "resources: [m.yaml]\n"}
    files |= overlays(kind, patched)
    if roots:
        files["roots.yaml"] = "".join(
            application(each, f"path: clusters/{each}", destination=f"name: {each}") for each in CLUSTERS
        )
    assert said(written(tmp_path, files)) == {("namespace", "error")}
    written(tmp_path, overlays(kind, ""))
    assert said(tmp_path) == set()


VARIABLES = (
    "apiVersion: v1\nkind: ConfigMap\nmetadata: {{name: vars, namespace: flux-system}}\ndata: {{SURGE: '{0}'}}\n"
)
FROM = ", postBuild: {substituteFrom: [{kind: ConfigMap, name: vars}]}"
OPEN = {"lab/all.yaml": CLUSTER.replace('maxSurge: "0%"', "maxSurge: ${SURGE}")}


@pytest.mark.parametrize(("value", "expected"), [("0", set()), ("1", {("max-surge", "error")})])
def test_flux_variables_are_read_from_patched_or_generated_config_maps(
    value: str, expected: set[tuple[str, str]], tmp_path: Path
) -> None:
    patch = VARIABLES.format(value).replace("\n", "\\n")
    patched = {"base/vars.yaml": VARIABLES.format(2), "base/kustomization.yaml": "resources: [vars.yaml]\n"}
    patched["a/kustomization.yaml"] = f'resources: [../base, m.yaml]\npatches: [{{patch: "{patch}"}}]\n'
    assert said(written(tmp_path / "1", OPEN | patched | {"a/m.yaml": flux("m", "./lab", FROM)})) == expected
    made = (
        f"namespace: flux-system\nconfigMapGenerator: [{{name: vars, literals: [SURGE={value}], options: "
        "{disableNameSuffixHash: true}}]\n"
    )
    made_ = {"vars/kustomization.yaml": made, "m.yaml": flux("v", "./vars") + flux("m", "./lab", FROM)}
    assert said(written(tmp_path / "2", OPEN | made_)) == expected


TWICE = {("twice", "error")}


BOTH = {
    "argo-and-flux": (application("a") + flux("b", "./lab"), TWICE),
    "flux": (flux("a", "./lab") + flux("b", "./lab"), TWICE),
    "suspended": (flux("a", "./lab", ", suspend: true") + flux("b", "./lab"), set()),
    "other-kubeconfig": (flux("a", "./lab", ", kubeConfig: {secretRef: {name: x}}") + flux("b", "./lab"), set()),
    "other-workload-identity": (
        flux("a", "./lab", ", kubeConfig: {configMapRef: {name: x}}")
        + flux("b", "./lab", ", kubeConfig: {configMapRef: {name: y}}"),
        set(),
    ),
    "same-name-in-another-namespace": (
        flux("a", "./lab", ", kubeConfig: {secretRef: {name: x}}")
        + flux("b", "./lab", ", kubeConfig: {secretRef: {name: x}}").replace("namespace: flux-system", "namespace: b"),
        set(),
    ),
    "itself-by-name": (application("a", destination="name: in-cluster") + application("b"), TWICE),
    "itself-by-address": (
        application("a", destination="name: in-cluster")
        + application("b", destination="server: https://kubernetes.default.svc"),
        TWICE,
    ),
    "other-destination": (application("a", destination="name: x") + application("b", destination="name: y"), set()),
}


@pytest.mark.parametrize("case", BOTH)
def test_objects_applied_twice_to_the_same_cluster_are_an_error(case: str, tmp_path: Path) -> None:
    by, expected = BOTH[case]
    assert said(written(tmp_path, KUSTOMIZED | {"by.yaml": by})) == expected


def test_application_not_listed_in_its_kustomization_is_ignored(tmp_path: Path) -> None:
    files = KUSTOMIZED | {"boot/lab.yaml": application(), "boot/old.yaml": application("old", more=f"    {PATCHES}\n")}
    files["boot/kustomization.yaml"] = "resources: [lab.yaml]  # old.yaml\n"
    assert said(written(tmp_path, files)) == set()


@pytest.mark.parametrize(
    ("kind", "group"),
    [("HelmChart", "helm.cattle.io"), ("GitRepo", "fleet.cattle.io"), ("ResourceSet", "fluxcd.controlplane.io")],
)
def test_objects_of_unsupported_deployment_tools_give_a_warning_that_they_were_not_verified(
    kind: str, group: str, tmp_path: Path
) -> None:
    item = f"apiVersion: {group}/v1\nkind: {kind}\nmetadata: {{name: x}}\nspec: {{chart: machines}}\n"
    assert said(written(tmp_path, KUSTOMIZED | {"x.yaml": item})) == {("unread", "warning")}


@pytest.mark.thorough
def test_verify_compares_each_cluster_with_its_own_earlier_version_even_if_they_share_a_kustomize_base(
    tmp_path: Path,
) -> None:
    """Two clusters patch one base differently, and neither build may be taken for the other's previous version."""
    files = {
        "lab/all.yaml": CLUSTER,
        "base/m.yaml": flux("machines", "./lab"),
        "base/kustomization.yaml": "resources: [m.yaml]\n",
    }
    for cluster in CLUSTERS:
        disk = f"[{{target: {{kind: TalosConfigTemplate}}, patch: '- {{op: add, path: /spec/template/spec/hostname, value: {cluster}}}'}}]"
        patch = f"  patch: |\n    - op: add\n      path: /spec/patches\n      value: {disk}\n"
        files[f"clusters/{cluster}/kustomization.yaml"] = (
            f"resources: [../../base]\npatches:\n- target: {{kind: Kustomization}}\n{patch}"
        )
    committed(written(tmp_path, files))
    written(tmp_path, {"README.md": "Notes\n"})
    assert said(tmp_path) == set()
    south = files["clusters/south/kustomization.yaml"].replace("value: south", "value: other")
    written(tmp_path, {"clusters/south/kustomization.yaml": south})
    assert said(tmp_path) == {("immutable", "error")}


@pytest.mark.thorough
def test_applicationset_with_a_templated_destination_deploys_each_folder_to_a_separate_cluster(tmp_path: Path) -> None:
    files = {f"clusters/{each}/all.yaml": CLUSTER for each in CLUSTERS} | SETTINGS
    by = set_of("clusters: {}", "path: 'clusters/{{.name}}'\n      destination: {name: '{{.name}}'}")
    assert said(written(tmp_path, files | {"by.yaml": by})) == set()
    assert said(written(tmp_path, {"by.yaml": by.replace("name: '{{.name}}'", "name: hub")})) == TWICE
