"""While a fault lasts, only a person's run replaces healthy machines, and only those that the rollout has replaced."""

import re
from contextlib import contextmanager

import pytest

from tests.rollouts.replicated.terminal import Terminal
from tests.rollouts.workloads.stacks import HOUR, MINUTE, Stack, Unattended
from tests.support.simulator import permit_edits
from tests.support.workload_cluster import POOL, on_upgraded_nodes
from workflows.submission.preview import describe_new_run
from workflows.terminal.target import Target

pytestmark = pytest.mark.thorough

CONTROL_PLANE = ["cp-1", "cp-2", "cp-3"]


def add_app(lab, name="app", **fields):
    """Add an application on the pool `x`, which never has a commit."""
    return lab.apps.add("Deployment", name, selector={POOL: "x"}, **fields)


def held_after(machine, *pools, workers=2):
    """Return a cluster whose run holds, because its application broke when `machine` left."""
    lab = Stack(*pools, workers={"w": workers, "x": 1})
    app = add_app(lab)
    lab.on_removal(machine, app.crash)
    lab.run(until=lambda: machine in lab.removed)
    lab.rerun(3 * MINUTE)
    assert lab.removed[-1] == machine
    return lab, app


@contextmanager
def unattended(**options):
    site = Unattended(**{"workers": {"w": 2, "x": 1}, "stuckAfter": "4m"} | options)
    try:
        yield site, add_app(site)
    finally:
        site.end_processes()


def break_after_the_control_plane(site, app):
    site.on_removal("cp-3", app.crash)
    site.push("cp")
    site.live(10 * MINUTE)
    assert site.removed == CONTROL_PLANE


def preview(lab):
    target = Target(lab.runs[-1].parameters.model_copy(update={"workflow_uid": ""}), {}, "argo")
    return "".join(f"{line}\n" for line in describe_new_run(Terminal(lab).client, target))


def baseline(lab):
    return permit_edits.status(lab).get("workloads", {})


# A person's run


@pytest.mark.parametrize(
    "commit", ["revert", pytest.param("commit", marks=pytest.mark.deep)], ids=["revert", "correction"]
)
def test_person_replaces_a_whole_pool_again_although_its_old_machine_set_is_gone(commit):
    lab, app = held_after("w-2", "w")
    assert sum(each.deployment is lab.pool("w") for each in lab.records_of_kind("MachineSet")) == 1
    lab.on_removal("w-4", app.heal)
    lab.change(getattr(lab, commit), "w").succeeded()
    assert lab.removed == ["w-1", "w-2", "w-3", "w-4"]


def test_revert_finishes_if_the_last_successor_fails_for_a_pod_on_an_earlier_one():
    lab = Stack("w")
    store = lab.apps.add("Deployment", "store")
    store.pods[0].host = lab.apps.hosts["w-3"]
    store.crash(where=on_upgraded_nodes)
    lab.run(8 * MINUTE)
    lab.assert_held(["w-1", "w-2", "w-3"], "shop/store")
    lab.change(lab.revert, "w").succeeded()
    assert sorted(lab.removed[3:]) == ["w-4", "w-5", "w-6"]


def test_correction_takes_no_machine_that_the_rollout_has_not_replaced():
    lab, _ = held_after("w-1", "w")
    run = lab.change(lab.commit, "w", seconds=4 * MINUTE)
    lab.assert_held(["w-1"], "shop/app")
    assert run.exit is None  # the second check would have ended it


def test_machine_that_was_up_to_date_from_the_start_shows_no_revert():
    lab = Stack("cp", workers={"x": 1}, provider="kubeadm")
    lab.machine("cp-1").template = lab.control_plane.template
    lab.refresh_all()
    lab.advance(5)
    lab.on_removal("cp-2", add_app(lab).crash)
    lab.run(6 * MINUTE, controlPlaneProvider="kubeadm")
    assert lab.removed == ["cp-2"]


def test_higher_kubernetes_version_replaces_no_control_plane_machine_again():
    lab, _ = held_after("cp-3", "cp")
    lab.stop_run()
    lab.change_pool_spec("cp", version="v1.35.9")
    lab.advance(5)
    assert "shop/app" in preview(lab)
    assert "cp-4" not in preview(lab)
    lab.run(4 * MINUTE)
    assert lab.removed == CONTROL_PLANE


def test_commit_during_a_persons_run_needs_another_one():
    lab, _ = held_after("cp-3", "cp")
    lab.after(30, lab.commit, "cp")
    lab.rerun(4 * MINUTE)
    lab.assert_held(CONTROL_PLANE, "capi-rollout submit", "cp-4")


def test_second_broken_workload_holds_until_a_person_asks_again():
    lab, app = held_after("w-3", "w", workers=3)
    other = add_app(lab, "other")
    lab.rerun(MINUTE)
    lab.on_removal("w-4", other.crash)
    lab.change(lab.commit, "w", seconds=5 * MINUTE)
    lab.assert_held(["w-1", "w-2", "w-3", "w-4"], "shop/other", "capi-rollout submit")

    lab.on_removal("w-6", app.heal)
    lab.on_removal("w-6", other.heal)
    lab.rerun().succeeded()


def test_correction_whose_successor_fails_costs_one_machine():
    lab, _ = held_after("w-3", "w", workers=3)
    agent = lab.apps.add("DaemonSet", "agent")
    agent.crash(where=lambda pod: pod.host.name == "w-7")
    lab.change(lab.commit, "w", seconds=6 * MINUTE)
    lab.assert_held(["w-1", "w-2", "w-3", "w-4"], "shop/agent")


def test_stop_in_the_middle_of_a_revert_forgets_nothing():
    lab, app = held_after("w-3", "w", workers=3)
    lab.on_removal("w-6", app.heal)
    lab.stop_run()
    lab.revert("w")
    lab.run(until=lambda: "w-4" in lab.removed)
    lab.rerun().succeeded()
    assert lab.removed[3:] == ["w-4", "w-5", "w-6"]


def test_reverted_worker_goes_before_a_control_plane_that_the_fault_holds():
    lab, app = held_after("w-1", "w")
    lab.on_removal("w-3", app.heal)
    lab.stop_run()
    lab.commit("cp")
    lab.change(lab.revert, "w").succeeded()
    assert lab.removed == ["w-1", "w-3", *CONTROL_PLANE]
    assert lab.removed_at("cp-1") >= lab.removed_at("w-3") + 3 * MINUTE


def test_commit_that_finds_nothing_broken_makes_the_replaced_machines_old_again():
    lab = Stack("cp", "w", workers={"w": 2, "x": 1})
    app = add_app(lab)
    lab.run(scope="all", until=lambda: "w-1" in lab.removed)
    lab.stop_run()
    lab.advance(3 * MINUTE)
    lab.on_removal("cp-4", app.crash)
    lab.change(lab.commit, "cp", seconds=4 * MINUTE)
    lab.rerun(3 * MINUTE)
    lab.assert_held([*CONTROL_PLANE, "w-1", "cp-4"], "shop/app", "revert it")


def test_baseline_of_an_earlier_format_counts_every_machine_as_old():
    lab, _ = held_after("w-2", "w")
    lab.stop_run()
    stored = baseline(lab)
    kept = {key: stored[key] for key in ("readAt", "begun", "owed")}
    permit_edits.patch(lab, workloads=kept | {"oldTemplates": ["w/0123"], "controlPlaneReplaced": True})
    lab.change(lab.revert, "w", seconds=3 * MINUTE)
    lab.assert_held(["w-1", "w-2"], "shop/app")
    lab.skip_as_advised()
    lab.rerun().succeeded()


# An automatic run


@pytest.mark.parametrize("config", [pytest.param("1", marks=pytest.mark.deep), "unrelated"], ids=["revert", "bot"])
def test_automatic_run_replaces_no_healthy_machine_and_makes_way_for_the_printed_command(config):
    with unattended() as (site, app):
        break_after_the_control_plane(site, app)
        told = len(site.urgent)
        site.push_config("cp", config)
        site.live(8 * MINUTE)
        assert site.removed == CONTROL_PLANE
        (page,) = site.urgent[told:]
        assert all(word in page.text for word in ("shop/app", "cp-4", "cp-5", "cp-6"))
        assert not any(words in page.text for words in ("revert it", "broke during"))

        site.on_removal("cp-6", app.heal)
        site.type_in(next(command for command in page.commands if " submit " in command))
        site.live(HOUR, until=lambda: site.converged)
        assert site.removed[3:] == ["cp-4", "cp-5", "cp-6"]
        assert site.urgent[told:] == [page]
        site.live(HOUR, until=lambda: not site.active)
        assert site.runs[-1].exit == 0


def test_run_that_a_person_submitted_before_the_commit_replaces_nothing_again():
    with unattended(controlPlaneTimeout="20m") as (site, app):
        site.on_removal("cp-2", site.submit)
        break_after_the_control_plane(site, app)
        site.push("cp")
        site.live(40 * MINUTE)
        assert site.removed == CONTROL_PLANE

        run = site.submit()
        site.live(10 * MINUTE, until=lambda: "cp-4" in site.removed)
        assert "cp-4" in site.removed
        assert site.active is run


def test_automatic_run_continues_by_itself_once_the_fault_is_over():
    with unattended() as (site, app):
        break_after_the_control_plane(site, app)
        site.push("cp")
        site.live(5 * MINUTE)
        app.heal()
        site.live(HOUR, until=lambda: site.converged)
        assert site.converged


def test_automatic_run_keeps_a_successor_that_does_not_fail():
    with unattended() as (site, app):
        site.on_removal("cp-1", app.crash)
        site.push("cp")
        site.live(until=lambda: site.removed)
        site.push_revert("cp")
        site.live(15 * MINUTE)
        assert site.removed == ["cp-1"]


# Messages


def test_submit_names_the_broken_workload_and_the_machines_that_go_again():
    lab, _ = held_after("w-2", "w", workers=3)
    lab.stop_run()
    assert "shop/app" in preview(lab)
    assert "again:" not in preview(lab)
    lab.revert("w")
    lab.advance(5)
    assert re.search(r"shop/app\n.* again: w-4, w-5\n", preview(lab))


def test_no_revert_is_advised_once_the_pool_has_a_further_commit():
    lab, _ = held_after("w-2", "w")
    assert "revert it" in lab.advice()
    lab.stop_run()
    lab.revert("w")
    lab.advance(5)
    assert "revert it" not in lab.advice()
    assert "a run, which replaces w-3, w-4" in " ".join(lab.advice().split())
    lab.run(6 * MINUTE)
    lab.assert_held(["w-1", "w-2", "w-3", "w-4"], "shop/app")
    assert "revert" not in lab.advice()


@pytest.mark.deep
def test_commit_to_another_pool_leaves_the_advice_to_revert():
    lab, _ = held_after("w-1", "cp", "w")
    lab.stop_run()
    lab.commit("cp")
    lab.advance(5)
    assert re.search("MachineDeployment w has broken the workload, revert it", " ".join(lab.advice().split()))


# What is watched


def broken_at_the_second_machine(lab, app):
    lab.plan("w-4", boot=6 * MINUTE)
    lab.on_removal("w-2", app.crash)
    lab.run(11 * MINUTE)
    lab.assert_held(["w-1", "w-2"], "shop/app")


def test_workload_that_is_starting_at_the_first_survey_is_watched_once_it_works():
    lab = Stack("w", workers={"w": 3, "x": 1})
    app = add_app(lab, startup=MINUTE, recreates=True)
    app.deploy()
    broken_at_the_second_machine(lab, app)


def test_workload_without_pods_at_the_first_survey_is_watched_once_it_works():
    lab = Stack("w", workers={"w": 3, "x": 1})
    app = add_app(lab, replicas=0)
    lab.on_removal("w-1", app.scale, 1)
    broken_at_the_second_machine(lab, app)


@pytest.mark.parametrize(("replicas", "is_held"), [(1, True), (0, False)])
def test_new_workload_is_watched_only_once_a_survey_has_seen_it_work(replicas, is_held):
    lab = Stack("w", workers={"w": 3, "x": 1})

    def install():
        app = add_app(lab, is_new=True, replicas=replicas)
        lab.on_removal("w-2", app.crash)
        lab.on_removal("w-2", app.scale, 1)

    lab.on_removal("w-1", lab.after, 5, install)
    lab.run(6 * MINUTE)
    assert ("w-3" not in lab.removed) is is_held


def test_repair_run_that_leaves_nothing_to_do_ends_the_baseline():
    with unattended() as (site, _):
        site.push("w", boots=False)
        site.submit(workersTimeout="5m")
        site.live(10 * MINUTE)
        assert baseline(site)
        site.push_config("w", "w-1")
        site.live(MINUTE)
        site.submit(repair="true")
        site.live(HOUR, until=lambda: site.converged and not site.active)
        assert (site.runs[-1].exit, baseline(site)) == (0, {})


def test_stop_after_the_last_machine_ends_the_baseline():
    with unattended() as (site, _):
        site.push("w")
        site.submit()
        site.until_removed(2)
        site.stop("--after-machine")
        site.live(HOUR, until=lambda: not site.active)
        assert (site.converged, baseline(site)) == (True, {})
