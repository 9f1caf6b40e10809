"""Tests of how `verify` infers that one repository serves two management clusters, so that equal objects in both are
not reported as duplicates.
"""

from pathlib import Path

import pytest

from tests.support.verify.trees import (
    CLUSTER,
    KUSTOMIZED,
    application,
    compared,
    flux,
    loaded,
    said,
    written,
)
from tests.workflows.gitops.appliers.test_generators import THING

SIDES = ("north", "south")
POOL = CLUSTER.split("---\n")[5]
SETTINGS = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: argocd-cm}\n"
TEMPLATE = "apiVersion: argoproj.io/v1alpha1\nkind: WorkflowTemplate\nmetadata: {name: capi-rollout}\nspec: {}\n"


def twice(folder: Path) -> bool:
    return "twice" in {rule for rule, _ in said(folder)}


def roots(kind: str, path: str = "clusters/{0}", name: str = "{0}") -> dict[str, str]:
    """Return files with one top-level Application or Flux Kustomization per cluster, all in the folder `roots`."""
    make = {"argo": lambda name, path: application(name, f"path: {path}"), "flux": lambda name, path: flux(name, path)}
    return {f"roots/{each}.yaml": make[kind](name.format(each), path.format(each)) for each in SIDES}


@pytest.mark.parametrize("kind", ["argo", "flux"])
@pytest.mark.parametrize(
    ("each", "more", "expected"),
    [
        (CLUSTER, {}, False),
        (f"{THING}---\n{POOL}", {}, True),
        (f"{SETTINGS}---\n{POOL}", {}, False),
        (f"{SETTINGS.replace('argocd-cm', 'other')}---\n{POOL}", {}, True),
        (f"{TEMPLATE}---\n{POOL}", {}, False),
        (application("machines"), KUSTOMIZED, False),
        (flux("machines", "./lab"), KUSTOMIZED, False),
    ],
    ids=["cluster", "a-pool-that-kept-its-name", "argo-cd", "other-settings", "orchestrator", "application", "flux"],
)
def test_verify_infers_two_management_clusters_if_two_gitops_trees_each_deploy_the_same_cluster(
    kind: str, each: str, more: dict[str, str], expected: bool, tmp_path: Path
) -> None:
    files = {f"clusters/{side}/all.yaml": each for side in SIDES}
    assert twice(written(tmp_path, roots(kind) | files | more)) is expected


@pytest.mark.parametrize("kind", ["argo", "flux"])
def test_two_root_applications_with_the_same_name_are_assumed_to_be_in_different_management_clusters(
    kind: str, tmp_path: Path
) -> None:
    files = {f"clusters/{side}/all.yaml": POOL for side in SIDES}
    assert not twice(written(tmp_path, roots(kind, name="root") | files))


@pytest.mark.thorough
def test_folder_deployed_by_two_top_level_applications_is_reported_as_a_duplicate(tmp_path: Path) -> None:
    """A folder deployed by two top-level Applications is a duplicate, even if they are defined in different folders."""
    assert twice(written(tmp_path, KUSTOMIZED | roots("argo", "lab")))
    files = {"clusters/north/all.yaml": CLUSTER} | roots("argo", "clusters/north")
    assert twice(written(tmp_path / "part", files))
    aside = {"a/x.yaml": application("x"), "b/y.yaml": application("y")}
    assert twice(written(tmp_path / "aside", KUSTOMIZED | aside))


def test_two_overlays_of_one_base_imply_two_clusters_and_are_not_reported_as_duplicates(tmp_path: Path) -> None:
    base = {"base/all.yaml": CLUSTER, "base/kustomization.yaml": "resources: [all.yaml]\n"}
    overlays = {f"clusters/{side}/kustomization.yaml": "resources: [../../base]\n" for side in SIDES}
    assert not twice(written(tmp_path, base | overlays | roots("argo")))


def test_top_level_applications_in_one_file_are_assumed_to_target_the_same_cluster(tmp_path: Path) -> None:
    """Top-level Applications listed in one kustomization also target one cluster, because it is applied as a whole."""
    both = "".join(roots("argo").values())
    files = {f"clusters/{side}/all.yaml": CLUSTER for side in SIDES}
    assert twice(written(tmp_path, files | {"roots.yaml": both}))
    listed = {"roots/kustomization.yaml": "resources: [north.yaml, south.yaml]\n"}
    assert twice(written(tmp_path / "listed", files | roots("argo") | listed))


def test_verify_reports_duplicate_objects_if_two_applications_with_the_same_parent_both_apply_them(
    tmp_path: Path,
) -> None:
    files = {f"clusters/{side}/all.yaml": CLUSTER for side in SIDES} | {"root.yaml": application("root", "path: roots")}
    assert twice(written(tmp_path, files | roots("argo")))


def test_same_cluster_name_is_not_a_duplicate_under_top_level_applications_in_separate_folders(tmp_path: Path) -> None:
    files = {f"clusters/{side}/all.yaml": CLUSTER for side in SIDES}
    files |= {f"{side}/root.yaml": application(side, f"path: clusters/{side}") for side in SIDES}
    assert not twice(written(tmp_path, files))


SHARED = {"shared/all.yaml": TEMPLATE}


@pytest.mark.thorough
def test_folder_shared_by_two_clusters_is_applied_once_to_each(tmp_path: Path) -> None:
    """Each top-level Application file is assigned to the first management cluster that has none of its objects yet."""
    files = {f"clusters/{side}/all.yaml": CLUSTER for side in SIDES} | SHARED | roots("argo")
    files |= {f"roots/{side}-more.yaml": application(f"{side}-more", "path: shared") for side in SIDES}
    assert not twice(written(tmp_path, files))
    realms = {
        each.display_name.removeprefix("Application "): each.destination_cluster_id
        for each in loaded(tmp_path, {}).appliers
        if each.manifest
    }
    assert realms["north"] == realms["north-more"] == " "
    assert realms["south"] == realms["south-more"] == f"{tmp_path}/roots/south-more.yaml "
    written(tmp_path, {"roots/third.yaml": application("third", "path: shared")})
    assert not twice(tmp_path), "it may be a third cluster"


def test_suspended_flux_kustomization_is_not_mistaken_for_a_second_management_cluster(
    tmp_path: Path,
) -> None:
    """A suspended Flux Kustomization is assumed to be superseded by the one beside it, in the same cluster."""
    files = {f"clusters/{side}/all.yaml": CLUSTER for side in SIDES}
    by = {
        "roots/a.yaml": flux("a", "./clusters/north", ", suspend: true"),
        "roots/b.yaml": flux("b", "./clusters/south"),
    }
    tree = loaded(tmp_path, files | by)
    assert {each.destination_cluster_id for each in tree.appliers if each.manifest} == {" "}


def test_adding_a_second_cluster_causes_no_immutable_field_findings_for_the_first(tmp_path: Path) -> None:
    """Each cluster's objects are compared with their own previous versions."""
    machines = "apiVersion: infrastructure.cluster.x-k8s.io/v1alpha3\nkind: MetalMachineTemplate\nmetadata: {{name: x}}\nspec: {{a: {0}}}\n"
    base = {"base/x.yaml": machines.format(1) + f"---\n{SETTINGS}", "base/kustomization.yaml": "resources: [x.yaml]\n"}

    def overlay(side: str, value: int) -> dict[str, str]:
        patch = f"{{target: {{kind: MetalMachineTemplate}}, patch: '- {{op: replace, path: /spec/a, value: {value}}}'}}"
        return {f"clusters/{side}/kustomization.yaml": f"resources: [../../base]\npatches: [{patch}]\n"}

    by = roots("argo", name="root")
    first = base | overlay("north", 2) | {"roots/north.yaml": by["roots/north.yaml"]}
    second = overlay("south", 3) | {"roots/south.yaml": by["roots/south.yaml"]}
    assert compared(tmp_path, first, second) == []
    assert compared(tmp_path, first | second, {"more.yaml": "a: 1\n"}) == []
    (found,) = compared(tmp_path, first | second, overlay("south", 4))
    assert (found.rule, found.place.path) == ("immutable", f"{tmp_path}/clusters/south/kustomization.yaml")


def test_same_cluster_is_no_duplicate_if_two_top_level_applications_each_include_their_own_copy(
    tmp_path: Path,
) -> None:
    files = {f"clusters/{side}.yaml": CLUSTER for side in SIDES}
    only = "    directory: {{include: {0}.yaml}}\n"
    files |= {f"roots/{side}.yaml": application(side, "path: clusters", only.format(side)) for side in SIDES}
    assert not twice(written(tmp_path, files))


def test_objects_of_an_application_that_is_defined_twice_are_not_reported_as_duplicates(
    tmp_path: Path,
) -> None:
    files = {"roots/a.yaml": application("lab"), "roots/b.yaml": application("b", "path: apps")}
    assert not twice(written(tmp_path, KUSTOMIZED | files | {"apps/x.yaml": application("lab")}))
    assert twice(written(tmp_path, {"apps/x.yaml": application("other")}))
