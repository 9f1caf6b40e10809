"""`plan` in enforce mode: previews of a commit, and the duration estimate."""

from dataclasses import replace
from datetime import timedelta
from pathlib import Path

import pytest
import yaml

from guards.core.lease_state import ReplacementDurations
from guards.core.permits import Gate
from tests.support.plan.enforced import GATED, SITE, change
from tests.support.status.world import Person, parameters, reader
from tests.support.verify.talos_versions import pools
from tests.support.verify.trees import CLUSTER, newer
from workflows import template
from workflows.live.mode import DetectedMode
from workflows.live.progress import PoolTimings, Source, estimate_time_left
from workflows.manifests.admission.objects import POLICY_FILE, build_gate_files
from workflows.plan.ahead import preview_run
from workflows.plan.document import build_live_plan, of_files
from workflows.plan.markdown import render_markdown
from workflows.plan.summaries import format_headline
from workflows.site import load

WATCHED = f"{CLUSTER}---\n{yaml.safe_dump(template.build(SITE.model_copy(update={'enforce': False})))}"
TRIGGERED = SITE.model_copy(update={"backstop": "continue"})


@pytest.mark.thorough
@pytest.mark.parametrize(("before", "after"), [(True, True), (False, True), (True, False)])
def test_plan_assumes_enforce_mode_only_if_the_gate_exists_both_before_and_after_the_commit(
    tmp_path: Path, before: bool, after: bool
) -> None:
    found = of_files(change(tmp_path, GATED if before else CLUSTER, newer("workers", text=GATED if after else CLUSTER)))
    assert found.clusters[0].enforced == (before and after)
    assert ("--scope workers --watch" in "\n".join(render_markdown(found))) == (before and after)


@pytest.mark.thorough
def test_plan_lists_pools_in_the_rollout_order_that_the_workflow_template_configures(tmp_path: Path) -> None:
    workers, *_ = (each for each in CLUSTER.split("---\n") if "\nkind: MachineDeployment\n" in each)
    text = "---\n".join([workers.replace("homelab-workers", "apps"), GATED, yaml.safe_dump(template.build(SITE))])
    found = of_files(change(tmp_path, text, {"lab/all.yaml": text.replace("v1.36.1", "v1.36.2")}))
    assert [p.name for p in found.clusters[0].pools] == ["homelab-cp", "homelab-workers", "apps", "homelab-storage"]
    assert found.insights == ()


@pytest.mark.deep
def test_plan_suggests_submitting_a_run_for_a_commit_that_changes_only_the_workers(tmp_path: Path) -> None:
    live = replace(reader(Person(cluster="homelab", enforce=True)), mode=DetectedMode(is_enforcing=True))
    live.poller.observer.parameters = parameters(enforce="true")
    plan = build_live_plan(preview_run(live, parameters(), change(tmp_path, GATED, newer("workers", "v1.35.0", GATED))))
    assert [(each.pool, each.rule) for each in plan.gate.pending] == [("homelab-workers", "")]
    assert "--scope workers" in plan.course.start.command


@pytest.mark.deep
@pytest.mark.parametrize("is_applied", [False, True], ids=["in git", "applied"])
def test_plan_of_one_pool_suggests_a_run_of_that_pool_only(tmp_path: Path, is_applied: bool) -> None:
    world = Person(cluster="homelab", workers={"homelab-workers": 2, "other": 1}, enforce=True)
    for pool in ("other", "homelab-workers") if is_applied else ("other",):
        world.change_pool_spec(pool, config="2")
    world.advance(60)
    live = replace(reader(world), mode=DetectedMode(is_enforcing=True))
    live.poller.observer.parameters = parameters(enforce="true")
    commits = None if is_applied else change(tmp_path, GATED, newer("workers", "v1.35.0", GATED))
    plan = build_live_plan(preview_run(live, parameters(pools="homelab-workers"), commits))
    submits = [command for each in plan.insights for command in each.commands if " submit " in command]
    submits += [plan.course.start.command] if plan.course.start else []
    assert len(submits) == 1
    assert all("--pool homelab-workers" in command and "other" not in command for command in submits), submits


@pytest.mark.parametrize(("gate", "budget", "turns"), [(None, "1", 4), (Gate(), "1", 3 + 2 + 4), (Gate(), "2", 3 + 4)])
@pytest.mark.deep
def test_time_estimate_adds_up_the_durations_of_pools_that_must_roll_out_one_after_another(
    gate: Gate | None, budget: str, turns: int
) -> None:
    world, turn = Person(cluster="homelab", workers={"a": 2, "b": 4}, enforce=True), timedelta(minutes=10)
    for pool in ("homelab-cp", "a", "b"):
        world.change_pool_spec(pool, config="2")
    world.advance(60)
    poll = reader(world).poll().poll
    poll = replace(
        poll, snapshot=replace(poll.snapshot, gate=gate), parameters=parameters(maxConcurrentUnavailable=budget)
    )
    usual = PoolTimings(
        ReplacementDurations(replacement_duration=turn, startup_duration=turn, sample_size=3), Source.LAST_ROLL
    )
    assert estimate_time_left(poll, {(pool.scope, pool.name): usual for pool in poll.pools}).remaining == turns * turn


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("text", "levels"),
    [(GATED, {"warning"}), (WATCHED, {"error"}), (CLUSTER, set())],
    ids=["gated", "watched", "no runs"],
)
def test_missing_sync_waves_are_a_warning_in_enforce_mode_an_error_in_watch_mode_and_nothing_without_runs(
    tmp_path: Path, text: str, levels: set[str]
) -> None:
    text = text.replace("argocd.argoproj.io/sync-wave", "example.org/note")
    found = change(tmp_path, text, newer("workers", text=text))
    assert {each.level for each in found.notices if each.rule == "waves"} == levels


@pytest.mark.thorough
@pytest.mark.parametrize(("surge", "feasible"), [(0, True), (1, False)])
def test_plan_suggests_submit_only_if_it_is_feasible(tmp_path: Path, surge: int, feasible: bool) -> None:
    text = GATED.replace("maxSurge: 0", f"maxSurge: {surge}")
    found = of_files(change(tmp_path, GATED, newer("cp", text=text)))
    suggested = "capi-rollout submit" in found.model_dump_json()
    assert (found.exit == 0) == feasible
    assert suggested == feasible


@pytest.mark.deep
@pytest.mark.parametrize(("replicas", "replaces"), [(5, False), (3, False), (3, True)])
def test_plan_promises_a_run_for_the_workers_only_if_control_plane_machines_are_replaced(
    tmp_path: Path, replicas: int, replaces: bool
) -> None:
    def sized(count: int) -> str:
        before, kind, after = f"{GATED}---\n{yaml.safe_dump(template.build(TRIGGERED))}".partition(
            "\nkind: TalosControlPlane\n"
        )
        assert "replicas: 3" in after
        return before + kind + after.replace("replicas: 3", f"replicas: {count}", 1)

    (text,) = newer("workers", "v1.35.0", sized(replicas)).values()
    edited = newer("cp", text=text) if replaces else {"lab/all.yaml": text}
    found = of_files(change(tmp_path, sized(8 - replicas), edited))
    assert found.clusters[0].course.start.by == ("trigger" if replaces else "person")


def test_unread_control_plane_gives_a_lower_bound_and_no_run_of_the_workers_alone(tmp_path: Path) -> None:
    unread = GATED.replace("/v1alpha3\nkind: TalosControlPlane\n", "/v1\nkind: TalosControlPlane\n")
    found = of_files(change(tmp_path, GATED, newer("workers", "v1.35.0", unread)))
    assert format_headline(found.clusters[0]).startswith("feasible: at least ")
    assert found.clusters[0].course.start.command.endswith("--cluster-namespace default --watch")


@pytest.mark.parametrize(
    ("provider", "version", "is_promised"),
    [("", "v1alpha3", True), ("", "v1beta1", False), ("", "v1beta2", False), ("talos-community", "v1beta2", True)],
)
def test_plan_promises_a_run_only_if_the_trigger_watches_a_served_api_version(
    tmp_path: Path, provider: str, version: str, is_promised: bool
) -> None:
    settings = {"controlPlaneProvider": provider} if provider else {}
    document = {"image": {"tag": "1"}, "enforce": True, "clusters": [{"name": "lab"}]} | settings
    (tmp_path / "rollout.yaml").write_text(yaml.safe_dump(document))
    site = load(tmp_path / "rollout.yaml")
    text = f"{pools(version)}---\n{yaml.safe_dump_all([*build_gate_files(site)[POLICY_FILE], template.build(site)])}"
    found = of_files(change(tmp_path / "tree", text, {"lab/all.yaml": text.replace("v1.35.1", "v1.35.2")}))
    assert found.clusters[0].course.start.by == ("trigger" if is_promised else "unknown")
