"""An upgrade of this tool starts no rollout: what waited before the backstop or the gate is left to a person."""

import pytest

from tests.rollouts.unattended.installation import PASS, Installation
from tests.support.rollouts.lab import DAY, HOUR

pytestmark = pytest.mark.thorough
PATCH = "patch configmap argocd-cm"


def add_backstop(site, starts="continue"):
    """Apply the CronWorkflow a minute from now. Its first pass comes ten minutes after that."""
    site.live(60)
    site.add_cron_workflow()
    site.starts, site.next_pass = starts, site.seconds + PASS
    site.settings["automaticRuns"] = "none" if starts == "nothing" else starts
    site.live(5)


def relabel(site):
    """Move the control plane's managedFields timestamp without a change of its spec."""
    site.control_plane.spec_changed_at = site.wall_clock()
    site.touch(site.control_plane)


def is_left_to_a_person(site):
    removed, runs, since = list(site.removed), list(site.runs), site.seconds
    site.live()
    assert list(site.removed) == removed
    assert site.runs == runs
    assert any("submit" in command for notice in site.notices if notice.at >= since for command in notice.commands)


def finishes(site):
    site.live(3 * HOUR, until=lambda: site.converged)
    assert site.converged


def with_held_commit(install, **options):
    site = install(None, **options)
    site.push("cp", "w", is_lost=True)
    return site


@pytest.mark.parametrize("starts", ["lost-events", pytest.param("continue", marks=pytest.mark.deep), "all"])
def test_commit_without_a_run_waits_for_a_person(install, starts):
    site = with_held_commit(install)
    add_backstop(site, starts)
    is_left_to_a_person(site)
    site.submit()
    finishes(site)


def test_first_pass_announces_a_commit_that_is_only_minutes_old(install):
    site = with_held_commit(install)
    add_backstop(site)
    site.run_pass()
    assert site.advised("submit")


def test_all_does_not_take_an_old_commit_for_a_new_change_when_the_backstop_returns(install):
    site = install("all")
    site.live(3 * PASS)
    site.starts = None
    site.remove(site.cron_workflow)
    site.push("cp", is_lost=True)
    add_backstop(site, "all")
    is_left_to_a_person(site)


@pytest.mark.parametrize(
    ("passes_before", "provider"),
    [
        (0, "talos"),
        (1, "kubeadm"),
        pytest.param(0, "kubeadm", marks=pytest.mark.deep),
        pytest.param(1, "talos", marks=pytest.mark.deep),
    ],
)
def test_label_does_not_make_an_old_commit_new(install, provider, passes_before):
    site = with_held_commit(install, provider=provider)
    add_backstop(site)
    site.live(passes_before * PASS)
    relabel(site)
    site.live()
    assert not site.automatic_runs
    assert site.advised("submit")
    site.replay()
    site.live()
    assert not site.removed


@pytest.mark.parametrize("provider", ["talos", "kubeadm"])
def test_label_and_restart_of_the_event_source_before_the_first_pass_start_no_rollout(install, provider):
    site = with_held_commit(install, provider=provider)
    add_backstop(site)
    relabel(site)
    site.replay()
    site.live()
    assert not site.removed
    assert "[not-requested]" in site.runs[-1].sentence
    assert site.advised("submit")


@pytest.mark.parametrize("starts", [pytest.param("continue", marks=pytest.mark.deep), "all"])
def test_label_does_not_make_an_old_commit_new_if_the_first_pass_saw_a_queued_run(install, starts):
    site = with_held_commit(install)
    add_backstop(site, starts)
    site.send_event()
    run = site.runs[-1]
    site.run_pass()
    run.terminate()
    site.live(60)
    relabel(site)
    run.delete()
    site.live()
    assert not site.removed


def test_commit_whose_run_was_terminated_in_the_queue_stays_held_after_that_workflow_is_gone(install):
    site = install(None)
    site.push("cp", "w")
    run = site.runs[-1]
    run.terminate()
    add_backstop(site)
    site.live(PASS)
    relabel(site)
    run.delete()
    site.live()
    assert not site.automatic_runs


def test_restart_of_the_event_source_starts_no_rollout(install):
    site = with_held_commit(install)
    add_backstop(site)
    site.replay()
    site.live(60)
    assert "[not-requested]" in site.runs[-1].sentence
    site.live()
    assert not site.removed


@pytest.mark.parametrize(
    ("ending", "starts"),
    [
        ("overflow", "continue"),
        ("lose_pod", "all"),
        ("crash", "all"),
        pytest.param("overflow", "all", marks=pytest.mark.deep),
        pytest.param("lose_pod", "continue", marks=pytest.mark.deep),
        pytest.param("crash", "continue", marks=pytest.mark.deep),
    ],
)
def test_run_that_ended_early_is_not_continued(install, starts, ending):
    site = install(None)
    site.push("cp", "w")
    getattr(site.until_removed(), ending)()
    add_backstop(site, starts)
    site.live(60)
    removed = list(site.removed)
    site.live(DAY + HOUR)
    assert (list(site.removed), site.automatic_runs) == (removed, [])
    assert site.notices


def test_advice_promises_no_run_for_an_old_interruption(install):
    site = install(None)
    site.push("cp", "w")
    site.until_removed().overflow()
    add_backstop(site)
    is_left_to_a_person(site)


@pytest.mark.parametrize("starts", [None, "continue"])
def test_new_gate_starts_nothing_for_an_older_commit(install, starts):
    site = install(None)
    if starts:
        add_backstop(site, starts)
    site.push("cp", "w", is_lost=True)
    site.live(60)
    site.drop_status()  # the RolloutPermit is created now
    site.live(60)
    site.replay()
    site.live()
    assert not site.removed


@pytest.mark.parametrize(("is_lost", "passes_before"), [(False, 1), (True, 1)])
def test_new_commit_on_top_of_an_old_one_gets_its_run(install, is_lost, passes_before):
    site = with_held_commit(install)
    add_backstop(site)
    site.live(passes_before * PASS)
    site.push("cp", is_lost=is_lost)
    finishes(site)


def test_edit_of_a_pending_rollout_gets_its_run_after_the_event_of_the_installation(install):
    site = with_held_commit(install)
    add_backstop(site)
    site.replay()
    site.live(60)
    site.push("cp")
    finishes(site)


@pytest.mark.parametrize(
    ("is_lost", "provider"),
    [
        (False, "talos"),
        (True, "kubeadm"),
        pytest.param(False, "kubeadm", marks=pytest.mark.deep),
        pytest.param(True, "talos", marks=pytest.mark.deep),
    ],
)
def test_commit_between_the_upgrade_and_the_first_pass_gets_its_run(install, provider, is_lost):
    site = install(None, provider=provider)
    add_backstop(site)
    site.push("cp", "w", is_lost=is_lost)
    finishes(site)


def test_backstop_that_was_there_before_starts_and_continues_runs(install):
    """The Lease has no baseline yet, as after an upgrade of an installation with a backstop."""
    site = install(None)
    add_backstop(site)
    site.starts = None
    site.push("cp", "w")
    site.until_removed().overflow()
    site.starts = "continue"
    finishes(site)
    assert len(site.automatic_runs) == 1


def test_backstop_that_only_notifies_starts_and_continues_nothing(install):
    site = install(None)
    add_backstop(site, "nothing")
    site.push("cp", "w", is_lost=True)
    is_left_to_a_person(site)
    site.submit()
    site.until_removed().overflow()
    site.live(60)
    is_left_to_a_person(site)


class UnderArgoCd(Installation):
    def _render(self, record):
        item = super()._render(record)
        for entry in item["metadata"].get("managedFields", ()):
            entry["manager"] = "argocd-controller"
        return item


@pytest.mark.parametrize(
    ("kind", "pools", "names_patch"),
    [
        (UnderArgoCd, ["w"], True),
        pytest.param(UnderArgoCd, ["cp", "w"], False, marks=pytest.mark.deep),
        pytest.param(Installation, ["w"], False, marks=pytest.mark.deep),
    ],
)
def test_notice_names_the_health_patch_if_argo_cd_may_wait_for_the_workers(install, kind, pools, names_patch):
    site = install("nothing", kind=kind, automaticRuns="none")
    site.push(*pools, is_lost=True)
    site.live()
    (notice,) = site.notices
    assert any("submit" in command for command in notice.commands)
    assert (PATCH in notice.commands[0]) is names_patch
