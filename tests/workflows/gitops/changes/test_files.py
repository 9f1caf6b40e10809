"""Planning from Git alone: which pools a commit would replace, because of which fields, and any problems."""

from pathlib import Path

import pytest

from guards.core.verdict import Level
from tests.support.verify import topology
from tests.support.verify.trees import CLUSTER, KUSTOMIZED, SETTINGS, committed, git, newer, written
from workflows.gitops.range_analysis import NoPoolsError, RangeAnalysis, analyze_git_range

PATCH = "machine: {install: {disk: /dev/sda}}"
OTHER_PATCH = "machine: {install: {disk: /dev/hidden}}"
TALOS = "controlplane: {generateType: controlplane, talosVersion: v1.13}"


def edited(*edits: tuple[str, str], text: str = CLUSTER) -> dict[str, str]:
    for old, new in edits:
        assert old in text, old
        text = text.replace(old, new)
    return {"lab/all.yaml": text}


def change(folder: Path, files: dict[str, str]) -> RangeAnalysis:
    """Commit a complete cluster, write these files on top without committing, and return the changes."""
    committed(written(folder, KUSTOMIZED))
    return analyze_git_range(str(written(folder, files)), "HEAD")


def why(found: RangeAnalysis) -> dict[str, tuple[str, ...]]:
    return {each.pool.name: each.reasons for changes in found.rollouts_by_cluster.values() for each in changes}


def errors(found: RangeAnalysis) -> set[str]:
    return {each.rule for each in found.notices if each.level is Level.ERROR}


@pytest.mark.thorough
def test_version_change_shows_old_and_new_version(tmp_path: Path) -> None:
    found = change(tmp_path, newer("workers"))
    assert why(found) == {"homelab-workers": ("version v1.36.1 → v1.36.2",)}
    assert found.notices == ()
    ((place, _),) = found.rollouts_by_cluster.items()
    assert (place.namespace, place.cluster_name) == ("default", "homelab")


@pytest.mark.thorough
def test_changed_patch_is_reported_by_location_without_content(tmp_path: Path) -> None:
    """Check that changed Talos patches are reported without their content, both in a newly referenced template and in
    the control plane itself.
    """
    template = CLUSTER.split("---\n")[4].replace("homelab-v1", "homelab-v2").replace(PATCH, OTHER_PATCH)
    refers = CLUSTER.replace("name: homelab-v1}}\n", "name: homelab-v2}}\n", 1)
    secret = TALOS.replace("}", ", configPatches: [{op: add, path: /a, value: {hidden: hidden}}]}")
    found = change(tmp_path, edited((TALOS, secret), text=f"{refers}---\n{template}"))
    assert why(found) == {
        "homelab-workers": (
            "bootstrap.configRef.name homelab-v1 → homelab-v2",
            "TalosConfigTemplate strategicPatches[0]",
        ),
        "homelab-cp": ("controlPlaneConfig.controlplane.configPatches",),
    }
    assert "hidden" not in str(found)


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("field", "patches"),
    [
        ("strategicPatches", "['a: 1', 'a: 2']"),
        ("configPatches", "[{op: remove, path: /b}, {op: add, path: /a, value: {a: 2}}]"),
    ],
)
def test_plan_shows_the_index_of_a_changed_talos_patch_but_not_its_content(
    field: str, patches: str, tmp_path: Path
) -> None:
    """Check that a changed Talos patch is identified only by its list index, without even the keys inside it."""
    two = TALOS.replace("}", f", {field}: {patches}}}")
    committed(written(tmp_path, KUSTOMIZED | edited((TALOS, two))))
    found = analyze_git_range(str(written(tmp_path, edited((TALOS, two.replace("a: 2", "a: 3"))))), "HEAD")
    assert why(found) == {"homelab-cp": (f"controlPlaneConfig.controlplane.{field}[1]",)}


@pytest.mark.thorough
@pytest.mark.parametrize(
    "edit",
    [
        ("replicas: 4", "replicas: 5"),
        ("maxUnavailable: 1\n", "maxUnavailable: '1'\n"),
        (TALOS, "controlplane: {talosVersion: v1.13, generateType: controlplane, hostname: {}}"),
        (
            "  template:\n    spec:\n      clusterName",
            "  template:\n    metadata: {labels: {a: b}}\n    spec:\n      clusterName",
        ),
    ],
    ids=["size", "written-otherwise", "written-otherwise-for-talos", "labels"],
)
def test_replica_label_and_formatting_changes_replace_no_machine(edit: tuple[str, str], tmp_path: Path) -> None:
    assert why(change(tmp_path, edited(edit))) == {}


@pytest.mark.thorough
def test_revision_ranges_follow_git_semantics(tmp_path: Path) -> None:
    """Check that a branch's revision range excludes uncommitted changes and later commits on the base branch, as in
    Git.
    """
    committed(written(tmp_path, KUSTOMIZED))
    git(tmp_path, "checkout", "-qb", "feature")
    committed(written(tmp_path, newer("workers")))
    git(tmp_path, "checkout", "-q", "main")
    committed(written(tmp_path, newer("storage")))
    git(tmp_path, "checkout", "-q", "feature")
    written(tmp_path, newer("cp"))
    pools = {
        commits: sorted(why(analyze_git_range(str(tmp_path), commits)))
        for commits in ("main..", "main..feature", "HEAD")
    }
    assert pools == {
        "main..": ["homelab-workers"],
        "main..feature": ["homelab-workers"],
        "HEAD": ["homelab-cp", "homelab-workers"],  # back to the version before, and the edit
    }
    assert sorted(why(analyze_git_range(str(tmp_path), "feature..main"))) == ["homelab-storage"]
    assert why(analyze_git_range(str(tmp_path), "HEAD..")) == {}


@pytest.mark.thorough
def test_range_that_ends_at_an_ancestor_does_not_pass_for_harmless(tmp_path: Path) -> None:
    committed(written(tmp_path, KUSTOMIZED))
    git(tmp_path, "tag", "old")
    committed(written(tmp_path, newer("workers")))
    git(tmp_path, "checkout", "-q", "old")
    ranges = ("main..old", "main..", "main", "old..", "old", "old..main")
    in_doubt = [commits for commits in ranges if analyze_git_range(str(tmp_path), commits).unevaluated_by_cluster]
    assert in_doubt == ["main..old", "main..", "main"]


@pytest.mark.thorough
def test_folder_without_pools_raises_no_pools(tmp_path: Path) -> None:
    committed(written(tmp_path, SETTINGS))
    with pytest.raises(NoPoolsError):
        analyze_git_range(str(tmp_path), "HEAD")


@pytest.mark.thorough
def test_commit_is_infeasible_if_it_rolls_out_several_machine_deployments_or_max_surge_is_not_zero(
    tmp_path: Path,
) -> None:
    assert errors(change(tmp_path, edited(("v1.36.1", "v1.36.2")))) == {"parallel-deployments"}
    assert errors(change(tmp_path / "other", newer("workers", text=CLUSTER.replace('"0%"', "1")))) == {"max-surge"}


@pytest.mark.deep
def test_plan_accepts_an_old_nonzero_max_surge_in_a_pool_that_the_commit_does_not_roll_out(tmp_path: Path) -> None:
    surging = CLUSTER.replace('"0%"', "1")
    committed(written(tmp_path, KUSTOMIZED | {"lab/all.yaml": surging}))
    assert errors(analyze_git_range(str(written(tmp_path, newer("storage", text=surging))), "HEAD")) == set()


@pytest.mark.thorough
def test_invalid_talos_patch_makes_commit_infeasible(tmp_path: Path) -> None:
    template = CLUSTER.split("---\n")[4].replace("homelab-v1", "homelab-v2").replace(PATCH, "machine: [")
    refers = CLUSTER.replace("name: homelab-v1}}\n", "name: homelab-v2}}\n", 1)
    assert errors(change(tmp_path, {"lab/all.yaml": f"{refers}---\n{template}"})) == {"talos-patch"}


@pytest.mark.deep
def test_plan_does_not_validate_a_cluster_that_the_commit_leaves_unchanged(tmp_path: Path) -> None:
    """Check that `plan` ignores the rollout strategy of an unchanged cluster, which is left to `verify`."""
    other = {"south/all.yaml": CLUSTER.replace("homelab", "south").replace('"0%"', "1")}
    other["south/kustomization.yaml"] = KUSTOMIZED["lab/kustomization.yaml"]
    committed(written(tmp_path, KUSTOMIZED | other))
    found = analyze_git_range(str(written(tmp_path, newer("workers"))), "HEAD")
    assert (list(why(found)), found.notices) == (["homelab-workers"], ())


@pytest.mark.thorough
def test_plan_reports_a_failed_kustomize_build_as_an_error(tmp_path: Path) -> None:
    found = change(tmp_path, {"lab/kustomization.yaml": "resources: [all.yaml, gone.yaml]\n"})
    assert errors(found) == {"build"}


@pytest.mark.thorough
def test_plan_command_rejects_a_minor_upgrade_that_would_deadlock_the_argo_cd_sync(
    tmp_path: Path,
) -> None:
    both = edited(("v1.36.1", "v1.37.0"), text=newer("storage", "v1.36.0")["lab/all.yaml"])
    committed(written(tmp_path, KUSTOMIZED | newer("storage", "v1.36.0") | {"argocd/cm.yaml": "a: 1\n"}))
    found = analyze_git_range(str(written(tmp_path, both)), "HEAD")
    assert {each.rule for each in found.notices} >= {"health-override", "parallel-deployments"}
    (waits,) = (each.cause for each in found.notices if "a deleted worker" in each.cause)
    assert "MachineDeployment homelab-workers:" in waits


@pytest.mark.thorough
def test_plan_reports_an_error_if_the_workers_would_run_a_newer_version_than_their_control_plane(
    tmp_path: Path,
) -> None:
    """Check that workers may not be newer than their control plane, unless an annotation skips Cluster API's preflight
    checks.
    """
    (found,) = change(tmp_path, newer("workers", "v1.37.0")).notices[:1]
    assert "version is v1.37.0, must not be newer than v1.36.1 of TalosControlPlane homelab-cp" in found.cause
    skips = 'sync-wave: "-1"\n    machineset.cluster.x-k8s.io/skip-preflight-checks: All'
    text = newer("workers", "v1.37.0")["lab/all.yaml"].replace('sync-wave: "-1"', skips)
    assert errors(change(tmp_path / "other", {"lab/all.yaml": text})) == set()


@pytest.mark.thorough
def test_cluster_class_pools_are_replaced_on_version_or_template_change(tmp_path: Path) -> None:
    committed(written(tmp_path, topology.TREE))
    newer = topology.changed("lab.yaml", "v1.36.1", "v1.36.2")
    version = ("topology.version v1.36.1 → v1.36.2",)
    found = why(analyze_git_range(str(written(tmp_path, newer)), "HEAD"))
    assert found == dict.fromkeys(("lab-control-plane", "lab-one", "lab-two"), version)
    committed(tmp_path)
    other = topology.changed("class.yaml", "name: config", "name: config-2")
    written(tmp_path, other | {"config-2.yaml": topology.config("config-2", "v1.12")})
    found = why(analyze_git_range(str(tmp_path), "HEAD"))
    reason = (f"ClusterClass or topology change in {tmp_path}/class.yaml:16",)
    assert found == dict.fromkeys(("lab-one", "lab-two"), reason)
