"""The order in which objects are applied: Argo CD sync waves and Flux dependencies."""

import re
from pathlib import Path

import pytest

from tests.support.verify.trees import CLUSTER, SETTINGS, application, flux, line_of, part, ruled, texts, told, written
from workflows.gitops.rules.sync_order import check_apply_order as order

HEAD, _, CONTROL_PLANE = CLUSTER.rpartition("---\n")
WORKERS = "MachineDeployment default/homelab-workers"
LISTS = ("kustomization.yaml", "resources: [x.yaml]\n")


def waves(template: str, workers: str, control_plane: str) -> str:
    new = {'"-2"': template, '"-1"': workers, '"0"': control_plane}
    return re.sub(r'(?<=sync-wave: )"[-\d]+"', lambda wave: new[wave[0]], CLUSTER)


@pytest.mark.parametrize(
    ("template", "workers", "control_plane", "lines"),
    [
        ('"-2"', '"-1"', '"0"', []),
        ('"1"', '"2"', '"10"', []),
        ('"0"', '"0"', '"1"', ['"0"'] * 2),
        ('"0"', '"1"', '"1"', ['"1"'] * 2),
        ('"2"', '"1"', '"3"', ['"1"'] * 2),
        ('"a"', '"1"', '"3"', ['"a"']),
        ('"1"', '"2"', "3", ["3"]),
        ('"1"', '"2"', '"3.5"', ['"3.5"']),
    ],
)
def test_sync_waves_must_order_templates_then_workers_then_control_plane(
    template: str, workers: str, control_plane: str, lines: list[str], tmp_path: Path
) -> None:
    """Besides being in order, each sync-wave annotation must be an integer written as a string."""
    found = told(written(tmp_path, SETTINGS | {"x.yaml": waves(template, workers, control_plane)}), "waves")
    assert [(level, line.rpartition(": ")[2].rstrip("}")) for level, line in found] == [
        ("error", line) for line in lines
    ]


def test_missing_sync_wave_defaults_to_0(tmp_path: Path) -> None:
    text = CLUSTER.replace('    argocd.argoproj.io/sync-wave: "0"\n', "    a: b\n")
    assert texts(written(tmp_path, SETTINGS | {"x.yaml": text}), "waves") == []
    text = waves('"-2"', '"-1"', '"0"').replace('sync-wave: "-1"', 'other: ""', 1)
    (found,) = ruled(tmp_path, {"x.yaml": text}, order)
    assert (found.subject, line_of(found)) == (WORKERS, "  annotations:")
    assert ruled(tmp_path, {"x.yaml": text.replace('sync-wave: "0"', 'sync-wave: "1"')}, order) == []


def test_waves_that_are_suggested_for_manifests_without_any_are_in_order(tmp_path: Path) -> None:
    found = ruled(tmp_path, {"x.yaml": CLUSTER.replace("sync-wave", "other")}, order)
    advice = {each.subject.split()[0]: re.findall(r'"-?\d+"(?= or lower)', each.description)[0] for each in found}
    followed = waves(advice["TalosConfigTemplate"], advice["MachineDeployment"], '"0"')
    assert ruled(tmp_path, {"x.yaml": followed}, order) == []


def test_sync_wave_of_unrelated_object_is_not_validated(tmp_path: Path) -> None:
    other = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: x, annotations: {argocd.argoproj.io/sync-wave: 5}}\n"
    assert ruled(tmp_path, {"x.yaml": other}, order) == []


def test_sync_waves_are_ignored_under_flux(tmp_path: Path) -> None:
    files = {"lab/x.yaml": waves('"a"', "5", '"0"')}
    assert len(ruled(tmp_path, files, order)) > 0
    assert ruled(tmp_path, files | {"by.yaml": flux("x", "./lab")}, order) == []


def test_verify_allows_extra_workers_in_a_second_application_if_some_are_applied_with_the_control_plane(
    tmp_path: Path,
) -> None:
    """A worker pool in another Application is reported only if the control plane's own Application
    has no worker pool.
    """
    files = {"a/x.yaml": part("config", "workers", "control-plane"), "b/x.yaml": part("config", "storage")}
    files["by.yaml"] = application("a", "path: a") + application("b", "path: b")
    assert ruled(tmp_path, files, order) == []


def test_verify_checks_the_sync_wave_order_of_a_machine_deployment_that_omits_its_cluster_name(tmp_path: Path) -> None:
    text = waves('"-2"', '"1"', '"0"').replace("\n  clusterName: homelab\n", "\n")
    assert [each.subject for each in ruled(tmp_path, {"x.yaml": text}, order)] == [
        "TalosControlPlane default/homelab-cp"
    ] * 2


def test_verify_reports_a_sync_wave_problem_only_once_if_a_pools_template_goes_to_two_other_clusters(
    tmp_path: Path,
) -> None:
    """The pool's TalosConfigTemplate is deployed to two other clusters, but not to the cluster that gets the pool."""
    template, workers = part("config"), part("workers")
    files = {"a/t.yaml": template, "b/t.yaml": template, "c/w.yaml": workers}
    files["by.yaml"] = "".join(application(each, f"path: {each}", destination=f"name: {each}") for each in "abc")
    (found,) = ruled(tmp_path, files, order)
    assert (found.rule, found.subject) == ("waves", WORKERS)


def test_workers_and_control_plane_in_separate_applications_give_a_warning(tmp_path: Path) -> None:
    files = SETTINGS | {"a/x.yaml": HEAD, "b/x.yaml": CONTROL_PLANE}
    written(tmp_path, files | {"by.yaml": application("a", "path: a") + application("b", "path: b")})
    assert {level for level, _ in told(tmp_path, "waves")} == {"warning"}


def test_workers_and_control_plane_in_separate_kustomizations_are_reported_as_unordered(tmp_path: Path) -> None:
    """The two kustomizations are standalone: no Argo CD Application or Flux Kustomization applies them."""
    files = {
        f"{at}/{name}": text
        for at, file in (("a", HEAD), ("b", CONTROL_PLANE))
        for name, text in (("x.yaml", file), LISTS)
    }
    found = ruled(tmp_path, files, order)
    assert [line_of(each) for each in found] == ['    argocd.argoproj.io/sync-wave: "0"'] * 2
    assert all(f"{tmp_path}/{at}" in found[0].description for at in "ab")


def test_verify_warns_about_apply_order_if_flux_deploys_the_workers_and_argo_cd_the_control_plane(
    tmp_path: Path,
) -> None:
    files = {"a/x.yaml": HEAD, "b/x.yaml": CONTROL_PLANE, "by.yaml": flux("a", "./a") + application("b", "path: b")}
    found = ruled(tmp_path, files, order)
    assert {str(each.severity) for each in found} == {"warning"}
    assert all("Application b" in each.description and "Kustomization a" in each.description for each in found)


def test_sync_waves_of_another_clusters_pools_are_not_compared_with_the_control_planes(tmp_path: Path) -> None:
    """A control plane's cluster is identified by its label, or by the Cluster that refers to it."""
    other = part("workers").replace("homelab", "other").replace('sync-wave: "-1"', 'sync-wave: "5"')
    for text in (CLUSTER, CLUSTER.replace("  labels: {cluster.x-k8s.io/cluster-name: homelab}\n", "")):
        assert texts(written(tmp_path, SETTINGS | {"x.yaml": text + other}), "waves") == []
    alone = part("config", "workers", "control-plane")
    assert ruled(tmp_path, {"x.yaml": alone + other}, order) == [], "the label is enough"
    unknown = text.replace("kind: TalosControlPlane, name: homelab-cp", "kind: TalosControlPlane, name: x")
    assert len(texts(written(tmp_path, {"x.yaml": unknown + other}), "waves")) == 1, "whose it is, is not known"


@pytest.mark.parametrize(
    ("others", "waits", "late"),
    [
        (flux("m", "./m", ", dependsOn: [{name: a}]") + flux("n", "./n"), "{name: m}, {name: n}", False),
        (flux("n", "./n") + flux("m", "./m", ", dependsOn: [{name: a}]"), "{name: m}, {name: n}", False),
        (flux("m", "./m", ", dependsOn: [{name: a}]") + flux("n", "./n"), "{name: n}", True),
        (flux("m", "./m", ", dependsOn: [{name: b}]"), "{name: gone}, {name: m}", True),
    ],
    ids=["first", "last", "somebody-else", "circle"],
)
def test_flux_depends_on_is_followed_transitively(others: str, waits: str, late: bool, tmp_path: Path) -> None:
    steps = flux("a", "./a") + others + flux("b", "./b", f", dependsOn: [{waits}]")
    files = {"a/x.yaml": HEAD, "b/x.yaml": CONTROL_PLANE, "by.yaml": steps}
    assert bool(ruled(tmp_path, files, order)) is late


STEP = """---
apiVersion: kustomize.toolkit.fluxcd.io/v1
kind: Kustomization
metadata: {{name: {0}}}
spec:
  path: ./{0}
  {1}
"""


@pytest.mark.parametrize(
    ("workers", "control_plane", "of", "line"),
    [
        ("prune: true", "prune: true", "b", "spec:"),
        ("prune: true", "dependsOn: [{name: x}]", "b", "  dependsOn: [{name: x}]"),
        ("dependsOn: [{name: b}]", "dependsOn: [{name: a}]", "a", "  dependsOn: [{name: b}]"),
    ],
)
def test_verify_reports_a_missing_or_reversed_flux_depends_on_at_the_line_to_fix(
    workers: str, control_plane: str, of: str, line: str, tmp_path: Path
) -> None:
    steps = STEP.format("a", workers) + STEP.format("b", control_plane)
    found = ruled(tmp_path, {"a/x.yaml": HEAD, "b/x.yaml": CONTROL_PLANE, "by.yaml": steps}, order)
    assert {(each.subject, line_of(each)) for each in found} == {(f"Kustomization {of}", line)}
