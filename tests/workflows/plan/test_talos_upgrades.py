"""Upgrades of Talos and their reverts, in `plan` and in simulated runs."""

from dataclasses import replace
from pathlib import Path

import pytest
import yaml

from guards.kube.access import TALOS_CONFIG, TALOS_CONTROL_PLANE, Kind
from guards.kube.errors import Forbidden
from guards.kube.ports import Object
from guards.simulator.timing import NEVER
from guards.simulator.wire import machines
from guards.simulator.wire import pools as wire_pools
from tests.rollouts.replicated.terminal import Terminal
from tests.support.plan.live import Live
from tests.support.status.world import parameters, reader
from tests.support.verify.trees import committed, written
from workflows.gitops.range_analysis import RangeAnalysis, analyze_git_range
from workflows.live.mode import DetectedMode
from workflows.plan.ahead import preview_run
from workflows.plan.document import build_live_plan

pytestmark = pytest.mark.thorough
OLD, NEW = "v1.13.9", "v1.14.0"
INSTALLER = f"factory.talos.dev/metal-installer/{'3' * 64}"


def release_of(revision: str) -> str:
    return revision.partition("+")[0] if revision.startswith("v") else OLD


def talos_spec(pool, revision: str) -> Object:
    """Return the configuration of a revision that is named `TALOS`, or `TALOS+ETCD` with a pinned image."""
    patch: Object = {"machine": {"install": {"image": f"{INSTALLER}:{release_of(revision)}"}}}
    if tag := revision.partition("+")[2]:
        patch["cluster"] = {"etcd": {"image": f"registry.k8s.io/etcd:{tag}"}}
    role = "controlplane" if pool.scope == "control-plane" else "worker"
    return {"generateType": role, "talosVersion": "v1.12", "strategicPatches": [yaml.safe_dump(patch)]}


@pytest.fixture
def lab(monkeypatch: pytest.MonkeyPatch) -> Live:
    """Return a cluster on `OLD`, whose Nodes report the Talos that their configuration installs."""
    node_status = machines._node_status

    def with_release(record, capi: str) -> Object:
        status = node_status(record, capi)
        if status:
            status["nodeInfo"]["osImage"] = f"Talos ({release_of(record.template.config)})"
        return status

    monkeypatch.setattr(machines, "_node_status", with_release)
    monkeypatch.setattr(machines, "talos_spec", talos_spec)
    monkeypatch.setattr(wire_pools, "talos_spec", talos_spec)
    monkeypatch.setenv("CAPI_ROLLOUT_TALOSCTL", "off")
    return Live(workers={"w": 1})


def commit(lab: Live, revision: str, pools: str = "cp w") -> None:
    for pool in pools.split():
        if revision == OLD:
            lab.revert(pool)
        else:
            lab.change_pool_spec(pool, config=revision)
    lab.advance(10)


def upgrade_until(lab: Live, successor: str, revision: str = NEW) -> None:
    """Upgrade until the Node of `successor` is Ready, and stop the run."""
    commit(lab, revision)
    lab.on_ready(successor, lab.lose_pod)
    lab.run()
    lab.stop_run()


def errors(plan) -> list[str]:
    return [each.rule for each in plan.insights if each.level == "error"]


def test_a_revert_after_the_control_plane_is_refused_and_that_of_the_workers_finishes(lab: Live) -> None:
    upgrade_until(lab, "w-2")
    commit(lab, OLD)
    removed = list(lab.removed)
    assert errors(lab.planned()) == ["downgrade"]
    run = lab.run(acknowledge="true")
    run.refused("downgrade")
    assert "revert only the workers" in run.sentence
    assert "correct the spec" not in run.sentence
    assert lab.removed == removed

    commit(lab, NEW, "cp")
    lab.run(acknowledge="true").succeeded()
    assert lab.removed == [*removed, "w-2"]


def test_a_bad_patch_on_a_settled_cluster_gets_the_advice_to_revert_which_cures_it(lab: Live) -> None:
    commit(lab, NEW)
    lab.run().succeeded()
    lab.plan("cp-7", ready=NEVER)
    commit(lab, "v1.14.0-patched", "cp")
    assert lab.run().exit == 4
    lab.installed = lambda: {"enforce": "true"}
    advice = " ".join(Terminal(lab).run("capi-rollout explain --cluster homelab").text.split())
    assert "revert or correct the last change to TalosControlPlane cp" in advice
    assert "on Kubernetes v1.35 or newer, and on Talos v1.14 or newer" in advice
    assert "only the workers" not in advice

    commit(lab, NEW, "cp")
    lab.run(acknowledge="true").succeeded()
    assert lab.removed[-2:] == ["cp-4", "cp-7"]


def test_the_printed_waiver_lifts_the_refusal_and_that_of_a_kubernetes_downgrade_does_not(lab: Live) -> None:
    upgrade_until(lab, "cp-6")
    commit(lab, OLD)
    assert errors(lab.planned(waive="downgrade/cp")) == ["downgrade"]
    assert "add downgrade/cp/etcd to" in lab.run(acknowledge="true").sentence
    lab.run(acknowledge="true", waive="downgrade/cp/etcd").succeeded()


@pytest.mark.parametrize("successor", [pytest.param("cp-4", marks=pytest.mark.deep), "cp-5"])
def test_an_exact_revert_finishes_while_an_old_member_stays(lab: Live, successor: str) -> None:
    upgrade_until(lab, successor)
    commit(lab, OLD)
    assert errors(lab.planned()) == []
    lab.run(acknowledge="true").succeeded()
    assert "cp-3" not in lab.removed


def test_another_old_release_is_refused_if_the_last_old_member_would_go_first(lab: Live) -> None:
    upgrade_until(lab, "cp-5")
    commit(lab, "v1.13.10")
    lab.run(acknowledge="true").refused("downgrade")
    assert lab.removed == ["cp-1", "cp-2"]


def test_another_old_release_finishes_if_an_old_member_remains_at_each_step(lab: Live) -> None:
    upgrade_until(lab, "cp-4")
    commit(lab, "v1.13.10")
    lab.run(acknowledge="true").succeeded()


def test_a_revert_during_the_run_takes_no_further_machine(lab: Live) -> None:
    commit(lab, NEW)
    lab.on_ready("cp-6", commit, lab, OLD)
    assert "[downgrade]" in lab.run().sentence
    assert lab.removed == ["cp-1", "cp-2", "cp-3"]


def test_an_image_that_was_pinned_for_the_upgrade_keeps_the_revert_possible(lab: Live) -> None:
    upgrade_until(lab, "w-2", f"{NEW}+v3.6.12")
    commit(lab, OLD)
    lab.run(acknowledge="true").succeeded()


def test_an_unknown_etcd_holds_nothing_and_is_reported(lab: Live) -> None:
    commit(lab, f"{NEW}+latest", "cp")
    plan = lab.planned()
    assert errors(plan) == []
    assert ["not checked" in each.cause for each in plan.insights if each.rule == "downgrade"] == [True]
    assert "not checked" in lab.run(40, until=lambda: lab.grants).logged("downgrade")
    assert lab.grants


def test_a_member_whose_configuration_cannot_be_read_holds_the_run(lab: Live, monkeypatch: pytest.MonkeyPatch) -> None:
    def get(kind: Kind, namespace: str, name: str) -> Object:
        if kind.name == TALOS_CONFIG.name:
            raise Forbidden("talosconfigs is forbidden")
        return Live.get(lab, kind, namespace, name)

    commit(lab, NEW)
    monkeypatch.setattr(lab, "get", get)
    lab.run(600)
    assert lab.removed == []


@pytest.mark.parametrize(("failing", "is_limited"), [("cp-4", False), ("cp-6", True), ("w-2", True)])
def test_a_failed_run_limits_its_advice_to_revert_once_the_last_old_member_has_left(
    lab: Live, failing: str, is_limited: bool
) -> None:
    lab.plan(failing, ready=NEVER)
    commit(lab, NEW)
    run = lab.run(controlPlaneTimeout="10m", workersTimeout="10m")
    assert "revert or correct" in run.sentence
    assert ("on Talos v1.14 or newer" in run.sentence) == is_limited


def analysis(lab: Live, folder: Path, after: Object) -> RangeAnalysis:
    """Analyze a commit that gives the live control plane this configuration."""
    live = lab.get(TALOS_CONTROL_PLANE, "default", "cp")
    metadata = {"name": "cp", "namespace": "default", "labels": {"cluster.x-k8s.io/cluster-name": "homelab"}}
    manifest = {"apiVersion": live["apiVersion"], "kind": live["kind"], "metadata": metadata, "spec": live["spec"]}
    committed(written(folder, {"cp.yaml": yaml.safe_dump(manifest)}))
    manifest["spec"] = live["spec"] | {"controlPlaneConfig": {"controlplane": after}}
    written(folder, {"cp.yaml": yaml.safe_dump(manifest)})
    return analyze_git_range(str(folder), "HEAD")


@pytest.mark.parametrize(
    ("successor", "revision", "waive", "levels"),
    [
        ("cp-6", OLD, "", ["error"]),
        pytest.param("cp-6", OLD, "downgrade/cp/etcd", ["info"], marks=pytest.mark.deep),
        ("cp-5", OLD, "", []),
        ("cp-5", "v1.13.10", "", ["error"]),
    ],
)
def test_plan_of_a_commit_warns_offline_and_decides_with_the_cluster(
    lab: Live, tmp_path: Path, successor: str, revision: str, waive: str, levels: list[str]
) -> None:
    upgrade_until(lab, successor)
    commits = analysis(lab, tmp_path, talos_spec(lab.pool("cp"), revision))
    (warning,) = (each for each in commits.notices if each.rule == "downgrade")
    assert (warning.level, "revert only the workers" in warning.cause) == ("warning", True)

    live = replace(reader(lab), mode=DetectedMode(is_enforcing=True))
    asked = live.poller.observer.parameters = parameters(enforce="true", preconditions="references", waive=waive)
    plan = build_live_plan(preview_run(live, asked, commits))
    assert [each.level for each in plan.insights if each.rule == "downgrade"] == levels


def test_plan_of_a_commit_warns_of_an_edit_to_kube_proxy_at_its_patch(lab: Live, tmp_path: Path) -> None:
    spec = talos_spec(lab.pool("cp"), OLD)
    spec["strategicPatches"].append("cluster: {proxy: {mode: ipvs}}")
    (warning,) = (each for each in analysis(lab, tmp_path, spec).notices if each.rule == "no-effect")
    line = int(warning.cause.split()[0].rpartition(":")[2])
    assert (warning.level, "talosctl upgrade-k8s" in warning.cause) == ("warning", True)
    assert "ipvs" in (tmp_path / "cp.yaml").read_text().splitlines()[line - 1]


def test_plan_of_a_commit_that_drops_the_patch_for_another_cni_warns_of_flannel(lab: Live, tmp_path: Path) -> None:
    plain, patched = talos_spec(lab.pool("cp"), OLD), talos_spec(lab.pool("cp"), OLD)
    patched["strategicPatches"].append("cluster: {network: {cni: {name: none}}}")
    analysis(lab, tmp_path, patched)
    committed(tmp_path)
    manifest = yaml.safe_load((tmp_path / "cp.yaml").read_text())
    manifest["spec"]["controlPlaneConfig"]["controlplane"] = plain
    commits = analyze_git_range(str(written(tmp_path, {"cp.yaml": yaml.safe_dump(manifest)})), "HEAD")

    live = replace(reader(lab), mode=DetectedMode(is_enforcing=True))
    asked = live.poller.observer.parameters = parameters(enforce="true", preconditions="references")
    for insights in (commits.notices, build_live_plan(preview_run(live, asked, commits)).insights):
        assert [(each.rule, each.level) for each in insights if "Flannel" in each.cause] == [("talos-patch", "warning")]
