"""The default backstop rotates a control plane's certificates, and ships nothing else with them."""

import json
from dataclasses import replace
from datetime import timedelta

import pytest

from guards.kube.capi.control_planes import kubeadm
from tests.rollouts.unattended.installation import PASS
from tests.rollouts.unattended.news_judge import JudgedInstallation
from tests.rollouts.unattended.recipes import add_check, cli, follow, pages, remedy_with
from tests.rollouts.unattended.test_promises import DENIAL, PROMISE
from tests.support.rollouts.harness import LEASE
from tests.support.rollouts.lab import HOUR

pytestmark = pytest.mark.thorough
CP = ["cp-1", "cp-2", "cp-3"]


@pytest.fixture
def kubeadm_site(install):
    def create(*arguments, **options):
        site = install(*arguments, provider="kubeadm", **options)
        site.live(2 * PASS)
        return site

    return create


def is_held(site) -> None:
    """Check that nothing starts, and that somebody is told."""
    removed, runs = list(site.removed), list(site.runs)
    assert PROMISE not in cli(site, "explain")
    site.live()
    assert (list(site.removed), site.runs) == (removed, runs)
    assert site.advised("capi-rollout", since=site.grants[-1].at if site.grants else 0)


def test_it_is_promised_starts_and_pages_nobody(kubeadm_site):
    site = kubeadm_site()
    site.rotate_certificates()
    site.live(30)
    assert PROMISE in cli(site, "explain")
    site.live()
    assert (site.removed, [run.exit for run in site.automatic_runs], pages(site)) == (CP, [0], [])


def test_it_leaves_a_worker_commit_waiting(kubeadm_site):
    site = kubeadm_site()
    site.push("w")
    site.live()
    site.rotate_certificates()
    site.live(30)
    assert PROMISE not in cli(site, "explain")
    site.live(2 * HOUR)
    assert site.removed == CP


def test_explain_offers_to_rotate_without_the_worker_commit(kubeadm_site):
    site = kubeadm_site()
    site.push("w")
    site.live()
    site.rotate_certificates()
    site.live(30)
    follow(site, remedy_with(site, "--scope control-plane"))
    site.live(2 * HOUR)
    assert site.removed == CP


def test_under_all_it_does_not_release_a_worker_commit_from_before_the_backstop(kubeadm_site):
    site = kubeadm_site("all")
    site.push("w")
    site.run_pass()
    site.live(5)
    site.remove(site.cron_workflow)
    site.add_cron_workflow()
    site.live(2 * PASS)
    site.rotate_certificates()
    site.live(2 * HOUR)
    assert site.removed == CP


@pytest.mark.parametrize("replicas", [3, 5], ids=["a new spec", "a scale-down"])
def test_a_waiting_commit_to_the_control_plane_holds_it(kubeadm_site, replicas):
    site = kubeadm_site()
    site.push_replicas("cp", replicas)
    site.live()
    site.revoked_permissions.add(("list", "machinesets"))
    site.push("cp") if replicas == 3 else site.push_replicas("cp", 3)
    site.live(300)
    site.revoked_permissions.clear()
    site.rotate_certificates()
    is_held(site)


def test_a_commit_in_its_middle_gets_no_permit_from_it_and_pages_nobody(kubeadm_site):
    site = kubeadm_site()
    site.rotate_certificates()
    rotation = site.until_removed()
    site.live(20)
    site.push("cp")
    site.live(2 * HOUR)
    assert {name for grant in site.grants if grant.run == rotation.name for name in grant.machines} == {"cp-1"}
    assert (site.converged, pages(site)) == (True, [])


def pass_rollout_time(site, monkeypatch) -> None:
    """Let `rollout.after` come, which outdates the machines without a new generation."""
    read, after = kubeadm.KubeadmAdapter.read, site.now() - timedelta(seconds=1)
    monkeypatch.setattr(kubeadm.KubeadmAdapter, "read", lambda *both: replace(read(*both), rollout_after=after))
    site.touch(site.control_plane)


def test_a_rollout_time_that_passes_before_its_preflight_supersedes_it(kubeadm_site, monkeypatch):
    site = kubeadm_site()
    site.rotate_certificates()
    site.live(until=lambda: site.automatic_runs)
    pass_rollout_time(site, monkeypatch)
    site.live()
    assert (site.removed, [run.exit for run in site.automatic_runs]) == ([], [0])


def test_a_rollout_time_that_passes_in_its_middle_ends_it(kubeadm_site, monkeypatch):
    site = kubeadm_site()
    site.rotate_certificates()
    site.until_removed()
    pass_rollout_time(site, monkeypatch)
    site.live()
    assert (site.removed, [run.exit for run in site.automatic_runs]) == (["cp-1"], [3])
    assert "[new-run]" in pages(site)[0]


def test_it_is_continued_after_a_lost_pod(kubeadm_site):
    site = kubeadm_site()
    site.push("w")
    site.rotate_certificates()
    site.until_removed().lose_pod()
    site.live(2 * HOUR)
    assert site.removed == CP


def test_machines_that_become_due_one_by_one_each_get_a_run(kubeadm_site):
    site = kubeadm_site()
    for name in CP:
        site.rotate_certificates(name)
        site.live(3 * PASS)
    assert (site.removed, len(site.automatic_runs)) == (CP, 3)


@pytest.mark.parametrize("is_midway", [False, True])
def test_a_stop_holds_it_until_the_printed_command(kubeadm_site, is_midway):
    site = kubeadm_site()
    site.rotate_certificates()
    if is_midway:
        site.until_removed()
    site.stop()
    site.live(60)
    is_held(site)
    follow(site, remedy_with(site, " submit "))
    site.live()
    assert site.removed == CP


def test_a_failed_rotation_is_not_repeated_even_after_a_repair_run(kubeadm_site):
    site = kubeadm_site()
    site.rotate_certificates()
    site.until_removed().crash()
    site.live(60)
    is_held(site)
    site.submit(repair="true")
    site.live(PASS)
    is_held(site)


def test_a_failed_rollout_of_the_workers_holds_it(kubeadm_site):
    site = kubeadm_site()
    add_check(site, lambda: True)
    site.push("w")
    site.submit(scope="workers")
    site.until_removed().crash()
    site.live()
    site.rotate_certificates()
    site.live()
    assert site.removed == ["w-1"]


def test_a_hold_delays_it(kubeadm_site):
    site = kubeadm_site()
    site.hold()
    site.rotate_certificates()
    site.live()
    assert not site.automatic_runs
    site.lift_hold()
    site.live()
    assert site.removed == CP


def test_a_dead_member_delays_it(kubeadm_site):
    site = kubeadm_site(kind=JudgedInstallation)
    site.fail("cp-3")
    site.rotate_certificates()
    site.live(60)
    is_held(site)
    site.recover("cp-3")
    site.live()
    assert site.removed == CP


@pytest.mark.parametrize(("starts", "has_trigger"), [("continue", False), ("lost-events", True)])
def test_it_needs_the_trigger_and_a_backstop_that_continues(kubeadm_site, starts, has_trigger):
    site = kubeadm_site(starts, has_trigger=has_trigger)
    site.rotate_certificates()
    is_held(site)


def test_one_that_is_due_at_the_upgrade_pages_instead(kubeadm_site):
    site = kubeadm_site()
    site.rotate_certificates()
    lease = site.find("Lease", LEASE)
    record = json.loads(lease.annotations["capi-rollout/request"])
    del record["rotation_baseline_at"]  # the earlier format has no such key
    lease.annotations["capi-rollout/request"] = json.dumps(record)
    site.touch(lease)
    site.live(30)
    is_held(site)
    assert DENIAL in pages(site)[0]
    assert "the certificates of cp-1 expire" in pages(site)[0]


def test_certificates_that_are_due_from_their_first_day_start_no_endless_rotation(kubeadm_site):
    site = kubeadm_site()
    site.certificate_age = timedelta(0)
    site.rotate_certificates()
    is_held(site)
