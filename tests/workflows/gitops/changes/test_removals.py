"""`plan` reports machines that are deleted instead of replaced, and never claims that no machine is replaced when it
could not evaluate a change.
"""

from pathlib import Path

import pytest

from guards.simulator.rehearsals.scenarios import CONTROL_PLANE, WORKERS
from tests.support.plan.enforced import GATED
from tests.support.plan.removals import (
    AUTOSCALED,
    NONE,
    Manifests,
    commit,
    compare,
    control_plane,
    deleted,
    outputs,
    without,
)
from tests.support.status.world import parameters, reader, world
from tests.support.verify import topology
from tests.support.verify.pruning import ARGO, FLUX, RENAMED
from tests.support.verify.trees import CLUSTER, newer
from workflows.gitops.range_analysis import RangeAnalysis
from workflows.plan.ahead import preview_run
from workflows.plan.document import build_live_plan, of_files
from workflows.plan.model import Commits, Plan
from workflows.plan.screen import format_replacement_order
from workflows.plan.summaries import format_headline

POOLS = {"homelab-cp": 3, "homelab-storage": 3, "homelab-workers": 4}
RKE2 = CLUSTER.replace("TalosControlPlane", "RKE2ControlPlane")


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("after", "expected", "code"),
    [
        (CLUSTER.replace("replicas: 4", "replicas: 3"), {"homelab-workers": 1}, 0),
        (CLUSTER.replace("replicas: 4", "replicas: 0"), {"homelab-workers": 4}, 0),
        (CLUSTER.replace("  replicas: 4\n", ""), {"homelab-workers": 3}, 0),
        (CLUSTER.replace("replicas: 4", "replicas: 5"), {}, 0),
        (control_plane(2), {"homelab-cp": 1}, 3),
        (control_plane(1), {"homelab-cp": 2}, 3),
        (RENAMED, {"homelab-workers": 4}, 3),
        (without("TalosControlPlane"), {"homelab-cp": 3}, 3),
        ("# nothing\n", POOLS, 3),
    ],
    ids=["fewer", "none", "default", "more", "two", "one", "renamed", "no-control-plane", "everything"],
)
def test_plan_counts_machines_that_commit_deletes_per_pool(
    after: str, expected: dict[str, int], code: int, tmp_path: Path
) -> None:
    found = of_files(commit(tmp_path, after))
    assert (deleted(found), found.exit, format_replacement_order(found).split()) == (expected, code, list(expected))


@pytest.mark.thorough
def test_plan_accepts_scaling_a_control_plane_down_from_five_machines_to_three(tmp_path: Path) -> None:
    found = of_files(commit(tmp_path, CLUSTER, control_plane(5)))
    assert (deleted(found), found.exit) == ({"homelab-cp": 2}, 0)


@pytest.mark.thorough
@pytest.mark.parametrize(("most", "expected"), [(9, {}), (3, {"homelab-workers": 1})])
def test_switch_to_autoscaler_deletes_only_machines_above_max_size(
    most: int, expected: dict[str, int], tmp_path: Path
) -> None:
    marks = "  annotations:" + AUTOSCALED.replace("9", str(most)) + "\n"
    after = CLUSTER.replace("  replicas: 4\n", "").replace("  annotations:\n", marks)
    found = of_files(commit(tmp_path, after))
    assert (deleted(found), found.exit) == (expected, 0)


@pytest.mark.thorough
@pytest.mark.parametrize(("by", "count"), [(ARGO, 0), (FLUX.replace("true", "false"), 0), ("", 4)])
def test_machines_of_a_renamed_pool_count_as_deleted_unless_gitops_pruning_is_known_to_be_off(
    by: str, count: int, tmp_path: Path
) -> None:
    assert deleted(of_files(commit(tmp_path, RENAMED, by=by))) == {"homelab-workers": count}


@pytest.mark.thorough
@pytest.mark.parametrize("by", [ARGO, FLUX])
def test_plan_lists_all_pools_as_deleted_if_a_commit_removes_their_cluster(by: str, tmp_path: Path) -> None:
    assert deleted(of_files(commit(tmp_path, without("Cluster"), by=by))) == POOLS


@pytest.mark.thorough
def test_removing_the_flux_kustomization_counts_as_deleting_all_pools_that_it_applied(tmp_path: Path) -> None:
    assert deleted(of_files(compare(tmp_path, {"lab/all.yaml": CLUSTER, "by.yaml": FLUX}, {"by.yaml": ""}))) == POOLS


@pytest.mark.deep
def test_plan_predicts_no_machine_deletion_when_a_commit_only_moves_manifests_to_another_file(tmp_path: Path) -> None:
    before = {"lab/all.yaml": CLUSTER, "by.yaml": FLUX}
    found = of_files(compare(tmp_path, before, {"lab/all.yaml": "", "lab/new.yaml": CLUSTER}))
    assert found.clusters == ()
    assert found.unread == ()
    assert NONE in outputs(found)[0]


@pytest.mark.thorough
def test_topology_scale_down_and_removed_deployment_are_reported_as_deletions(tmp_path: Path) -> None:
    before = topology.changed("lab.yaml", "name: one", "name: one\n        replicas: 5")
    after = before["lab.yaml"].replace("replicas: 5", "replicas: 2").partition("      - name: two")[0]
    found = of_files(compare(tmp_path, topology.TREE | before, {"lab.yaml": after}))
    assert deleted(found) == {"lab-one": 3, "lab-two": None}


@pytest.mark.deep
@pytest.mark.parametrize(("after", "held"), [(control_plane(3, GATED), True), (GATED.replace(": 4\n", ": 2\n"), False)])
def test_plan_suggests_the_submit_command_for_scaling_down_the_control_plane_but_not_the_workers(
    after: str, held: bool, tmp_path: Path
) -> None:
    found = of_files(commit(tmp_path, after, control_plane(5, GATED) if held else GATED))
    assert ("capi-rollout submit" in found.model_dump_json()) is held


RELEASE = (
    "apiVersion: helm.toolkit.fluxcd.io/v2\nkind: HelmRelease\nmetadata: {name: edge}\n"
    "spec: {chart: {spec: {chart: cluster, sourceRef: {kind: HelmRepository, name: x}}}, values: {version: 1}}\n"
)
BASE = {"lab/all.yaml": CLUSTER, "by.yaml": FLUX}
CHART = {"chart/Chart.yaml": "name: edge\n", "chart/templates/pool.yaml": "version: {{ 1 }}\n"}
UNREAD: dict[str, tuple[Manifests, Manifests, str]] = {
    "rke2": ({"lab/all.yaml": RKE2}, newer("cp", text=RKE2), "RKE2ControlPlane default/homelab-cp"),
    "not-yaml": (BASE, {"lab/all.yaml": f"a: [\n{CLUSTER}"}, "lab/all.yaml"),
    "release": (BASE | {"edge.yaml": RELEASE}, {"edge.yaml": RELEASE.replace(": 1}", ": 2}")}, "HelmRelease edge"),
    "chart": (CHART | {"all.yaml": CLUSTER}, {"chart/templates/pool.yaml": "version: {{ 2 }}\n"}, "charts"),
    "class-template": (topology.TREE, topology.changed("cp.yaml", "v1.13", "v1.14"), "Cluster default/lab"),
    "no-class": ({"lab.yaml": topology.CLUSTER}, topology.changed("lab.yaml", "36.1", "36.2"), "Cluster default/lab"),
    "variables": (
        topology.TREE,
        topology.changed("lab.yaml", "    version:", "    variables: [{name: disk, value: sdb}]\n    version:"),
        "Cluster default/lab",
    ),
    "pool-version": (
        topology.TREE,
        topology.changed("lab.yaml", "- name: two", "- version: v1.36.0\n        name: two"),
        "Cluster default/lab",
    ),
    "inline-template": (topology.TREE | topology.inline("v1.13"), topology.inline("v1.14"), "Cluster default/lab"),
}


@pytest.mark.thorough
@pytest.mark.parametrize("case", UNREAD)
def test_plan_lists_a_change_that_it_cannot_evaluate(case: str, tmp_path: Path) -> None:
    before, after, name = UNREAD[case]
    found = of_files(compare(tmp_path, before, after))
    assert ([each.removeprefix(f"{tmp_path}/") for each in found.unread], found.clusters) == ([name], ())
    assert [text for text in outputs(found) if NONE in text] == []


@pytest.mark.deep
@pytest.mark.parametrize("case", sorted(UNREAD.keys() - {"not-yaml"}))
def test_plan_does_not_warn_about_unsupported_manifests_that_the_commit_leaves_unchanged(
    case: str, tmp_path: Path
) -> None:
    assert compare(tmp_path, UNREAD[case][0], {"README.md": "Notes\n"}).unevaluated_by_cluster == {}


@pytest.mark.thorough
def test_plan_fails_if_a_commit_scales_a_control_plane_of_an_unsupported_kind_down_to_one_machine(
    tmp_path: Path,
) -> None:
    found = of_files(commit(tmp_path, control_plane(1, RKE2), RKE2))
    assert (deleted(found), found.exit, found.unread) == ({"homelab-cp": 2}, 3, ())


@pytest.mark.deep
def test_plan_predicts_no_rollout_if_a_commit_only_moves_the_control_plane_to_a_new_api_version(tmp_path: Path) -> None:
    def manifest(version: str, template: str) -> str:
        return topology.item(f"controlplane.cluster.x-k8s.io/{version}", "TalosControlPlane", "cp", template)

    old = manifest("v1alpha3", "{infrastructureTemplate: {kind: M, name: a}}")
    new = manifest("v1beta1", "{machineTemplate: {spec: {infrastructureRef: {kind: M, name: a}}}}")
    assert commit(tmp_path / "same", new, old).rollouts_by_cluster == {}
    assert commit(tmp_path / "name", new.replace("name: a", "name: b"), old).rollouts_by_cluster
    assert commit(tmp_path / "kind", new.replace("kind: M", "kind: N"), old).rollouts_by_cluster


def skips(found: Plan | Commits) -> bool:
    errors = [each for each in found.insights if each.level == "error" and "minor" in each.cause]
    assert not errors or found.exit == 3
    return bool(errors)


@pytest.mark.thorough
@pytest.mark.parametrize("text", [CLUSTER, RKE2], ids=["talos", "rke2"])
@pytest.mark.parametrize(("old", "expected"), [("v1.34.9", True), ("v1.35.0", False), ("v1.38.0", True)])
def test_plan_reports_a_commit_that_skips_a_kubernetes_minor_version(
    text: str, old: str, expected: bool, tmp_path: Path
) -> None:
    assert skips(of_files(commit(tmp_path, text, newer("cp", old, text)["lab/all.yaml"]))) is expected


@pytest.mark.thorough
@pytest.mark.parametrize("chained", [False, True])
def test_plan_rejects_skipping_a_minor_version_unless_the_cluster_class_chains_upgrades(
    chained: bool, tmp_path: Path
) -> None:
    versions = topology.changed("class.yaml", "  workers:", "  kubernetesVersions: [v1.37.0, v1.38.0]\n  workers:")
    before = topology.TREE | (versions if chained else {})
    assert skips(of_files(compare(tmp_path, before, topology.changed("lab.yaml", "36.1", "38.0")))) is not chained


@pytest.mark.parametrize(("version", "expected"), [("v1.36.0", False), ("v1.37.0", True)])
def test_live_control_plane_must_not_skip_minor_version(version: str, expected: bool) -> None:
    simulation = world("converged")
    simulation.change_pool_spec(CONTROL_PLANE, version=version)
    assert skips(build_live_plan(preview_run(reader(simulation), parameters()))) is expected


def test_plan_of_a_live_cluster_reports_the_machines_that_a_scale_down_deletes() -> None:
    simulation = world("converged")
    simulation.change_pool_spec(WORKERS, replicas=1)
    assert deleted(build_live_plan(preview_run(reader(simulation), parameters()))) == {"homelab-workers": 2}


def live(files: RangeAnalysis) -> Plan:
    """Return the plan of these changes for a live cluster with three workers, where the manifests have four."""
    return build_live_plan(preview_run(reader(world("converged")), parameters(), files))


@pytest.mark.thorough
@pytest.mark.parametrize(("replicas", "expected"), [(1, {"homelab-workers": 2}), (3, {})])
def test_plan_uses_the_live_replica_count_to_report_how_many_machines_a_commit_deletes(
    replicas: int, expected: dict[str, int], tmp_path: Path
) -> None:
    assert deleted(live(commit(tmp_path, CLUSTER.replace("replicas: 4", f"replicas: {replicas}")))) == expected


@pytest.mark.deep
def test_machine_that_a_commit_deletes_is_not_also_counted_as_replaced(tmp_path: Path) -> None:
    after = newer("workers", "v1.35.0")["lab/all.yaml"].replace("replicas: 4", "replicas: 1")
    assert ": 1 machine to replace, 2 machines to delete" in format_headline(live(commit(tmp_path, after)))


@pytest.mark.thorough
def test_live_plan_lists_changes_that_could_not_be_evaluated(tmp_path: Path) -> None:
    found = live(compare(tmp_path, *UNREAD["release"][:2]))
    assert (found.unread, [text for text in outputs(found) if "nothing to do" in text]) == (("HelmRelease edge",), [])
