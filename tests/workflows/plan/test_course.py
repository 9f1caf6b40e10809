"""A preview names the versions, what starts the run and what is left for a person, on one screen."""

from dataclasses import replace
from pathlib import Path

import pytest

from guards.core.request_record import Stop
from guards.parameters import SCOPES, Scope
from guards.shared.preconditions import PER_MACHINE_RULES
from tests.support.plan.enforced import GATED, change, gated_commit, planned
from tests.support.plan.removals import outputs
from tests.support.status.world import Person, parameters, reader
from tests.support.verify.talos_versions import CONFIG, pools
from tests.support.verify.trees import CLUSTER, newer
from workflows.gitops.range_analysis import PoolReduction
from workflows.live.mode import DetectedMode
from workflows.plan.ahead import preview_run
from workflows.plan.document import build_live_plan, of_files
from workflows.plan.model import Commits
from workflows.plan.screen import format_replacement_order, render_plan

pytestmark = pytest.mark.thorough

SUBMIT = "capi-rollout submit --cluster homelab --cluster-namespace default"
NO_EVENTS = {"events": {"enabled": False}}
OWN_CNI = ", cluster: {network: {cni: {name: none}}, proxy: {disabled: true}}"
BUSY_SITE = {
    "storage": [{"kind": "rook", "disks": "wiped"}, {"kind": "cloudnativepg", "disks": "wiped"}],
    "windows": ["sat 22:00 6h"],
    "approval": {"beforeWorkers": True},
    "soak": "10m",
}


@pytest.mark.parametrize(
    ("pool", "cluster", "settings", "by", "command"),
    [
        ("cp", {}, {}, "trigger", ""),
        pytest.param("cp", {}, {"backstop": False}, "trigger", "", marks=pytest.mark.deep),
        pytest.param("cp", {}, NO_EVENTS | {"backstop": "continue"}, "trigger", "", marks=pytest.mark.deep),
        ("cp", {}, NO_EVENTS, "person", f"{SUBMIT} --watch"),
        ("cp", {"trigger": False}, {}, "person", f"{SUBMIT} --watch"),
        ("workers", {}, {}, "person", f"{SUBMIT} --scope workers --watch"),
        ("workers", {}, {"backstop": "all"}, "backstop", ""),
        pytest.param(
            "workers",
            {"trigger": False},
            {"backstop": "all"},
            "person",
            f"{SUBMIT} --scope workers --watch",
            marks=pytest.mark.deep,
        ),
        ("cp", {}, {"enforce": False}, "sync", ""),
    ],
)
def test_start_follows_the_trigger_and_the_backstop(
    tmp_path: Path, pool: str, cluster: dict, settings: dict, by: str, command: str
) -> None:
    found = planned(tmp_path, cluster, pool, **settings)
    start = found.clusters[0].course.start
    assert (start.by, start.command, found.clusters[0].decision) == (by, command, "roll")
    assert [text.count(" submit --") for text in outputs(found)] == [int(bool(command))] * 3


@pytest.mark.deep
@pytest.mark.parametrize(("backstop", "by"), [("continue", "person"), ("all", "trigger")])
def test_smaller_control_plane_releases_workers_only_if_they_need_no_person(
    tmp_path: Path, backstop: str, by: str
) -> None:
    analysis = gated_commit(tmp_path, backstop=backstop)
    (key,) = analysis.rollouts_by_cluster
    smaller = PoolReduction("TalosControlPlane", "homelab-cp", Scope.CONTROL_PLANE, 5, 3, "replicas 5 → 3")
    (plan,) = of_files(replace(analysis, reductions_by_cluster={key: [smaller]})).clusters
    assert (plan.course.start.by, "--scope" in plan.course.start.command) == (by, False)


@pytest.mark.deep
@pytest.mark.parametrize(("text", "by"), [(GATED, "unknown"), (CLUSTER, "sync")])
def test_no_run_is_promised_without_a_workflow_template(tmp_path: Path, text: str, by: str) -> None:
    assert of_files(change(tmp_path, text, newer("cp", text=text))).clusters[0].course.start.by == by


def talos(kubernetes: str, release: str, patch: str = "") -> str:
    installer = f"machine: {{install: {{disk: /dev/sda, image: ghcr.io/siderolabs/installer:{release}}}}}"
    text = pools("v1alpha3").replace(CONFIG, f"{CONFIG}, strategicPatches: ['{{{installer}{patch}}}']")
    return text.replace("v1.35.1", kubernetes)


def upgrade(folder: Path, before: str, after: str) -> Commits:
    return of_files(change(folder, before, {"lab/all.yaml": after}))


@pytest.mark.deep
@pytest.mark.parametrize(
    ("kubernetes", "release", "patch", "versions", "addons"),
    [
        ("v1.35.2", "v1.13.1", "", ["Kubernetes v1.35.1 → v1.35.2", "Talos v1.13.1"], "kube-proxy"),
        ("v1.35.1", "v1.13.10", "", ["Kubernetes v1.35.1", "Talos v1.13.1 → v1.13.10"], "CoreDNS, Flannel"),
        ("v1.35.2", "v1.13.10", OWN_CNI, ["Kubernetes v1.35.1 → v1.35.2", "Talos v1.13.1 → v1.13.10"], "CoreDNS"),
        ("v1.35.2", "v1.13.1", OWN_CNI, ["Kubernetes v1.35.1 → v1.35.2", "Talos v1.13.1"], ""),
    ],
)
def test_talos_upgrade_names_both_versions_and_the_addons_that_stay_old(
    tmp_path: Path, kubernetes: str, release: str, patch: str, versions: list[str], addons: str
) -> None:
    found = upgrade(tmp_path, talos("v1.35.1", "v1.13.1", patch), talos(kubernetes, release, patch))
    text, markdown, _ = outputs(found)
    assert text.splitlines()[0].split("   ")[1:] == versions
    assert "; ".join(versions) in markdown.splitlines()
    for form in (text, markdown):
        assert (f"Talos does not update {addons}." in form) is bool(addons)
        assert (f"upgrade-k8s --to {kubernetes[1:]} --upgrade-kubelet=false" in form) is bool(addons)


@pytest.mark.deep
def test_rejected_commit_has_no_start_and_no_later_steps(tmp_path: Path) -> None:
    (plan,) = upgrade(tmp_path, talos("v1.35.1", "v1.13.1"), talos("v1.37.0", "v1.13.1")).clusters
    assert (plan.decision, plan.course.start, plan.course.afterwards) == ("refused", None, ())


@pytest.mark.deep
def test_commit_that_only_adds_machines_is_scaling(tmp_path: Path) -> None:
    (plan,) = upgrade(tmp_path, GATED, GATED.replace("replicas: 4", "replicas: 5")).clusters
    assert (plan.decision, plan.course.start) == ("scaling", None)


@pytest.mark.deep
def test_bump_of_a_site_with_many_settings_fits_on_one_screen(tmp_path: Path) -> None:
    found = planned(tmp_path, pool="", **BUSY_SITE)
    lines = [line for line, _ in render_plan(found, 100)]
    assert len(found.clusters[0].pools) == 3
    assert len(lines) <= 25, "\n".join(lines)
    for form in outputs(found):
        for fact in ("sat 22:00 6h", "capi-rollout approve", "copies are discarded after 5m", "upgrade-k8s"):
            assert fact in form


def live_plan(folder: Path, *, is_stopped: bool = False, **given: str):
    world = Person(cluster="homelab", workers={"homelab-workers": 60, "homelab-storage": 3}, enforce=True)
    world.nodes = []
    live = replace(reader(world), mode=DetectedMode(is_enforcing=True))
    asked = live.poller.observer.parameters = parameters(enforce="true", **given)
    preview = preview_run(live, asked, gated_commit(folder, pool="", version="v1.35.0"))
    if is_stopped:
        record = replace(preview.present.request_record, stop=Stop(scopes=SCOPES))
        situation, present = (replace(each, request_record=record) for each in (preview.situation, preview.present))
        preview = replace(preview, situation=situation, present=present)
    return build_live_plan(preview)


@pytest.mark.deep
def test_bump_of_a_large_live_cluster_fits_on_one_screen_and_names_its_first_machines(tmp_path: Path) -> None:
    plan = live_plan(tmp_path, automaticRuns="continue", windows="sat 22:00 6h", preconditions="references,images")
    lines = [line for line, _ in render_plan(plan, 100)]
    assert len(lines) <= 30, "\n".join(lines)
    assert "  in this order: homelab-cp-1, homelab-cp-2, homelab-cp-3" in lines
    assert len(format_replacement_order(plan).split()) == 66
    assert (plan.course.start.by, [each.cause for each in plan.insights if each.is_problem]) == ("trigger", [])


def test_live_preview_reads_the_volumes_of_the_machines_that_the_commit_replaces(tmp_path: Path) -> None:
    plan = live_plan(tmp_path, preconditions="localVolumes")
    causes = [each.cause for each in plan.insights if each.rule in PER_MACHINE_RULES]
    assert causes
    assert all("no applied WorkflowTemplate names Secret" in cause for cause in causes), causes


def test_no_run_is_promised_to_a_stopped_cluster(tmp_path: Path) -> None:
    plan = live_plan(tmp_path, is_stopped=True, automaticRuns="continue")
    assert plan.course.start.by == "person"
    assert [(each.rule, len(each.commands)) for each in plan.insights if each.commands] == [("stopped", 1)]
