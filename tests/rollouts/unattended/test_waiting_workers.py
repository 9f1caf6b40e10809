"""A triggered run takes workers only if its change replaces control-plane machines, or continues such a rollout."""

import json
from dataclasses import replace
from datetime import timedelta

import pytest

from guards.kube.capi.control_planes import kubeadm
from tests.rollouts.unattended.recipes import add_check, cli, follow, pages, remedy_with
from tests.rollouts.unattended.test_cluster_class import Classy
from tests.support.rollouts.harness import LEASE
from tests.support.rollouts.lab import DAY, HOUR

pytestmark = pytest.mark.thorough


def workers_removed(site) -> int:
    return sum(name.startswith("w-") for name in site.removed)


def edit(site, **spec) -> None:
    """Edit the control plane in a way that the judges do not take for a new spec of its machines."""
    site.change_pool_spec("cp", **spec)
    site.referee.scaled("cp")
    site.send_event()


def as_earlier_lease(site) -> None:
    lease = site.find("Lease", LEASE)
    record = json.loads(lease.annotations["capi-rollout/request"])
    record.pop("handled_machine_spec")
    for key in ("changes_control_plane", "is_continuation"):
        (record.get("request") or {}).pop(key, None)
    lease.annotations["capi-rollout/request"] = json.dumps(record)
    site.touch(lease)


def as_current_lease(site) -> None:
    """Leave the Lease as it is."""


LEASES = pytest.mark.parametrize("store", [as_current_lease, as_earlier_lease], ids=["current", "earlier"])


@pytest.mark.parametrize(
    ("store", "provider"),
    [
        pytest.param(as_current_lease, "talos", id="current-talos"),
        pytest.param(as_earlier_lease, "kubeadm", id="earlier-kubeadm"),
        pytest.param(as_current_lease, "kubeadm", id="current-kubeadm", marks=pytest.mark.deep),
        pytest.param(as_earlier_lease, "talos", id="earlier-talos", marks=pytest.mark.deep),
    ],
)
def test_scaling_up_and_down_and_an_idle_edit_leave_a_worker_commit_waiting(install, provider, store):
    site = install(provider=provider)
    site.push("w")
    site.live()
    for replicas in (5, 3, 3):
        store(site)
        site.push_replicas("cp", replicas)
        site.live()
        assert (len(site.machines(site.control_plane)), workers_removed(site)) == (replicas, 0)
        assert site.runs[-1].exit == 0
    assert "still held: MachineDeployment w (2 outdated)" in site.runs[-1].sentence


@pytest.mark.parametrize(
    ("waits_for", "replicas"),
    [
        ("submit", 5),
        ("the next pool", 3),
        ("the end of a stop", 3),
        pytest.param("submit", 3, marks=pytest.mark.deep),
        pytest.param("the next pool", 5, marks=pytest.mark.deep),
        pytest.param("the end of a stop", 5, marks=pytest.mark.deep),
    ],
)
def test_a_harmless_edit_beside_a_waiting_commit_pages_nobody(install, waits_for, replicas):
    site = install(workers={"w": 2, "x": 1})
    site.push("w")
    if waits_for == "the next pool":
        site.submit(pools="x")
    elif waits_for == "the end of a stop":
        site.stop()
    site.live()
    since = site.seconds + 1
    site.live(2)
    site.push_replicas("cp", replicas)
    site.live(2 * HOUR)
    assert (pages(site, since), workers_removed(site)) == ([], 0)


def test_the_waiting_commit_is_announced_and_the_printed_command_rolls_it_out(install):
    site = install()
    site.push("w")
    site.push_replicas("cp", 5)
    site.live()
    assert site.advised("capi-rollout submit")
    assert "starts by itself" not in cli(site, "explain").replace("none starts by itself", "")

    follow(site, remedy_with(site, " submit "))
    site.live()
    assert (workers_removed(site), site.runs[-1].exit) == (2, 0)


def test_the_backstop_neither_ships_the_commit_for_a_lost_event_nor_promises_to(install):
    site = install()
    site.push("w")
    site.change_pool_spec("cp")
    site.referee.scaled("cp")
    assert "wait up to" not in cli(site, "explain")
    site.idle(2 * DAY)
    assert (len(site.automatic_runs), workers_removed(site)) == (1, 0)
    assert site.notices


def test_with_backstop_all_the_scaling_takes_the_workers(install):
    site = install("all")
    site.push("w")
    site.push_replicas("cp", 5)
    site.live()
    assert (workers_removed(site), site.automatic_runs) == (2, [])


@pytest.mark.parametrize(
    ("store", "provider"),
    [
        pytest.param(as_current_lease, "kubeadm", id="current-kubeadm"),
        pytest.param(as_earlier_lease, "talos", id="earlier-talos"),
        pytest.param(as_current_lease, "talos", id="current-talos", marks=pytest.mark.deep),
        pytest.param(as_earlier_lease, "kubeadm", id="earlier-kubeadm", marks=pytest.mark.deep),
    ],
)
def test_a_commit_whose_control_plane_is_applied_last_takes_the_workers(install, provider, store):
    site = install(provider=provider)
    site.push("w")
    edit(site)
    site.live(120)
    store(site)
    site.push("cp")
    site.live()
    assert (len(site.removed), site.runs[-1].exit) == (5, 0)


@LEASES
def test_an_exempt_control_plane_may_have_finished_before_the_run_looks(install, store):
    site = install(exempt="control-plane")
    site.admission.exempt_pool_names.add("cp")
    site.judge_ignores("cp")
    store(site)
    site.argo_is_up = False
    site.push("w", "cp")
    site.live()
    assert (len(site.removed), workers_removed(site)) == (3, 0)
    site.argo_is_up = True
    site.live()
    assert workers_removed(site) == 2


def test_a_combined_commit_whose_control_plane_an_earlier_run_has_followed_takes_the_workers(install):
    site = install()
    site.push("cp")
    site.until_removed()
    site.push("w", "cp")
    site.live()
    assert (workers_removed(site), site.converged) == (2, True)


@pytest.mark.parametrize(
    ("has_later_commit", "removals"),
    [
        (False, 4),
        (True, 1),
        pytest.param(False, 1, marks=pytest.mark.deep),
        pytest.param(True, 4, marks=pytest.mark.deep),
    ],
)
def test_an_edit_continues_an_interrupted_rollout_only_at_the_same_worker_specs(install, removals, has_later_commit):
    site = install(None)
    site.push("w", "cp")
    site.until_removed(removals).crash()
    if has_later_commit:
        site.push("w")
    site.live()
    before = workers_removed(site)
    edit(site)
    site.live()
    assert all(machine.up_to_date for machine in site.machines(site.control_plane))
    assert workers_removed(site) == (before if has_later_commit else 2)


def test_a_continuation_leaves_a_worker_commit_that_follows_its_preflight(install):
    site = install(None)
    site.push("w", "cp")
    site.until_removed(1).crash()
    site.live()
    edit(site)
    run = site.runs[-1]
    step = run.step
    run.step = lambda verb: (site.push("w") if verb == "control-plane" else None) or step(verb)
    site.live()
    assert (workers_removed(site), run.exit) == (0, 3)


def test_an_interrupted_scaling_is_continued_without_the_workers(install):
    site = install()
    site.push_replicas("cp", 5)
    site.live()
    site.push("w")
    site.push_replicas("cp", 3)
    site.until_removed().lose_pod()
    site.live(2 * HOUR)
    assert (len(site.machines(site.control_plane)), workers_removed(site)) == (3, 0)


def test_a_worker_commit_during_a_scaling_waits_also_under_a_cluster_class(install):
    site = install(kind=Classy, provider="kubeadm")
    site.push_replicas("cp", 5)
    site.live()
    site.push_replicas("cp", 3)
    site.until_removed()
    site.push("w")
    site.live()
    assert (len(site.machines(site.control_plane)), workers_removed(site)) == (3, 0)


def test_expiring_certificates_do_not_make_an_edit_take_the_workers(install):
    site = install(provider="kubeadm")
    site.push("w")
    site.rotate_certificates()
    edit(site)
    site.live()
    assert (len(site.removed), workers_removed(site)) == (3, 0)


def test_a_new_rollout_time_of_the_control_plane_takes_the_workers(install, monkeypatch):
    site = install(provider="kubeadm")
    site.push("w")
    site.live()
    read, after = kubeadm.KubeadmAdapter.read, site.now() - timedelta(minutes=1)
    monkeypatch.setattr(kubeadm.KubeadmAdapter, "read", lambda *both: replace(read(*both), rollout_after=after))
    site.rotate_certificates()  # outdates the machines, as the provider does at that time
    site.referee.committed(["cp"])
    edit(site)
    site.live()
    assert len(site.removed) == 5


@pytest.mark.parametrize(
    ("replaces", "store"),
    [
        pytest.param(False, as_current_lease, id="False-current"),
        pytest.param(True, as_earlier_lease, id="True-earlier"),
        pytest.param(False, as_earlier_lease, id="False-earlier", marks=pytest.mark.deep),
        pytest.param(True, as_current_lease, id="True-current", marks=pytest.mark.deep),
    ],
)
def test_a_run_waits_for_a_provider_that_has_not_seen_the_change(install, monkeypatch, store, replaces):
    site = install(provider="kubeadm")
    store(site)
    site.push("w")
    with monkeypatch.context() as patch:
        patch.setattr(kubeadm, "_why_outdated", lambda *_: ())
        patch.setattr(kubeadm, "_reasons_for_uncertainty", lambda _: ["not compared yet"])
        site.push("cp") if replaces else edit(site)
        site.live(90)
    site.live()
    assert len(site.removed) == (5 if replaces else 0)


@pytest.mark.parametrize(
    ("removals", "store"),
    [
        pytest.param(1, as_current_lease, id="1-current"),
        pytest.param(4, as_earlier_lease, id="4-earlier"),
        pytest.param(1, as_earlier_lease, id="1-earlier", marks=pytest.mark.deep),
        pytest.param(4, as_current_lease, id="4-current", marks=pytest.mark.deep),
    ],
)
def test_the_revert_of_a_combined_commit_finishes(install, store, removals):
    site = install(None)
    configs = {pool: site.pool(pool).template.config for pool in ("w", "cp")}
    site.push("w", "cp")
    site.until_removed(removals)
    store(site)
    for pool, config in configs.items():
        site.push_config(pool, config)
    site.live(2 * HOUR)
    assert (site.converged, site.runs[-1].exit) == (True, 0)


@LEASES
def test_a_revert_that_outdates_only_a_healthy_worker_finishes_by_the_printed_command(install, store):
    site = install(None, workers={"w": 2})
    configs = {pool: site.pool(pool).template.config for pool in ("w", "cp")}
    site.hold()
    site.push("w", "cp")
    site.live()
    site.push_replicas("w", 3)  # the new worker gets the commit without a permit
    site.live()
    site.lift_hold()
    store(site)
    for pool, config in configs.items():
        site.push_config(pool, config)
    site.live()
    assert not site.removed

    follow(site, remedy_with(site, " submit "))
    site.live()
    assert (site.removed, site.converged) == (["w-3"], True)


def test_the_revert_of_a_worker_commit_still_waits_after_a_scaling(install):
    site = install(None)
    config = site.pool("w").template.config
    site.push("w")
    site.submit()
    site.until_removed().crash()
    site.live()
    site.push_config("w", config)
    site.push_replicas("cp", 5)
    site.live()
    assert workers_removed(site) == 1


@pytest.mark.parametrize(
    "delay",
    ["hold", "window", pytest.param("check", marks=pytest.mark.deep), "check, and no event", "check after a lost pod"],
)
def test_a_commit_that_is_reverted_before_its_first_machine_leaves_a_worker_commit_waiting(install, delay):
    site = install(windows="03:00 3h" if delay == "window" else "")
    original = site.pool("cp").template.config
    if delay == "hold":
        site.hold()
    elif delay != "window":
        add_check(site, lambda: site.pool("cp").template.config == original)
    site.push("w")
    site.push("cp")
    site.live(100)
    if "lost pod" in delay:
        site.active.lose_pod()
        site.live(until=lambda: site.automatic_runs)
        site.live(100)
    site.lift_hold()
    site.has_trigger = "no event" not in delay
    site.push_config("cp", original)
    site.live(4 * HOUR)
    assert not site.removed
    assert site.runs[-1].exit == 0

    follow(site, remedy_with(site, " submit "))
    site.live()
    assert site.removed == ["w-1", "w-2"]


def test_a_persons_run_takes_the_workers_although_the_control_plane_is_reverted(install):
    site = install(has_trigger=False)
    original = site.pool("cp").template.config
    add_check(site, lambda: site.pool("cp").template.config == original)
    site.push("w", "cp")
    site.submit()
    site.live(100)
    site.push_config("cp", original)
    site.live()
    assert site.removed == ["w-1", "w-2"]
