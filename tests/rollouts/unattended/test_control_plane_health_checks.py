"""Sidero Labs' 0.6 remediates a control-plane machine only under a permit, on the word of each other member."""

from functools import partial

import pytest

from guards.core.evidence import NoAnswerReason
from guards.simulator import etcd_faults, faults
from guards.simulator.controllers.health_checks import add_health_check
from guards.simulator.state import ClusterState
from guards.simulator.timing import NEVER
from guards.talos.ports import NoCredential
from tests.rollouts.unattended.installation import PASS
from tests.rollouts.unattended.recipes import cli, follow, pages, remedy_with, settle, start, type_in
from tests.support.rollouts.lab import APPROVAL, HOUR
from tests.support.simulator import permit_edits
from tests.support.simulator.extra_faults import recover

pytestmark = pytest.mark.thorough
CONTROL_PLANE = {"cluster.x-k8s.io/control-plane": ""}


def checked(install, startup_seconds=0, **options):
    """Return a cluster whose control plane, cp-1 to cp-3, has a MachineHealthCheck. The backstop has seen it."""
    site = install(**options)
    site.upgrade_provider("talos", "0.6")
    site.requeue = partial(ClusterState.requeue, site)  # the real pace of its attempts
    add_health_check(site, "cp", CONTROL_PLANE, 120, startup_seconds)
    site.live(PASS)
    return site


def members(site) -> list[str]:
    return sorted(member.machine.name for member in site.etcd.members)


def held_pages(site) -> list[str]:
    return [page for page in pages(site) if "[held-worker]" in page]


def advised(site, words: str) -> str:
    return next(command for message in site.messages for command in message.commands if words in command)


def assert_replaced(site) -> None:
    site.live(HOUR)
    assert site.removed == ["cp-2"]
    assert members(site) == ["cp-1", "cp-3", "cp-4"]
    assert not site.etcd_quorum_lost


def block_the_provider(site) -> None:
    """Keep the provider from using a permit, as if its next attempt were a minute away."""
    site.admission.admits_leaving = lambda _: False


def is_permitted(site) -> bool:
    return any("revokedAt" not in each for each in permit_edits.status(site).get("permits", ()))


@pytest.mark.parametrize("fault", [faults.cut_power, faults.not_ready], ids=["etcd is down", "etcd runs"])
def test_a_failed_member_is_replaced_unattended(install, fault):
    site = checked(install)
    fault(site, "cp-2")
    assert_replaced(site)
    assert site.judge.removals["cp-2"].permitted
    assert [run.exit for run in site.automatic_runs] == [0]
    assert not pages(site)
    assert "unused permit" not in site.runs[-1].log
    assert "replacements" not in permit_edits.status(site)


def test_a_member_that_only_reboots_gets_no_run(install):
    site = checked(install)
    faults.cut_power(site, "cp-2")
    site.live(210)
    recover(site, "cp-2")
    site.live(HOUR)
    assert (site.removed, site.automatic_runs, pages(site)) == ([], [], [])


OBJECTIONS = {
    "a member does not answer": lambda site: faults.fail_talos_api(site, "cp-3", NoAnswerReason.UNREACHABLE),
    "an alarm": lambda site: etcd_faults.raise_alarm(site, "cp-1"),
    "no leader": lambda site: etcd_faults.report_no_leader(site, "cp-1"),
}


@pytest.mark.parametrize("fault", [faults.cut_power, faults.not_ready], ids=["etcd is down", "etcd runs"])
@pytest.mark.parametrize(
    "objection",
    [
        "a member does not answer",
        pytest.param("an alarm", marks=pytest.mark.deep),
        pytest.param("no leader", marks=pytest.mark.deep),
    ],
)
def test_it_stays_and_pages_unless_each_other_member_answers_as_healthy(install, fault, objection):
    site = checked(install)
    OBJECTIONS[objection](site)
    fault(site, "cp-2")
    site.live(HOUR)
    assert site.grants == []
    assert any("etcd on cp-" in page for page in pages(site))


def test_it_goes_once_the_silent_member_answers(install):
    site = checked(install)
    OBJECTIONS["a member does not answer"](site)
    faults.cut_power(site, "cp-2")
    site.live(HOUR, until=lambda: site.active is not None)
    site.live(45)
    assert site.grants == []
    faults.fail_talos_api(site, "cp-3", None)
    assert_replaced(site)


def test_without_the_credential_it_pages_and_the_printed_command_replaces_it(install):
    site = checked(install)
    site.talos.credential_error = NoCredential("no talosconfig")
    faults.cut_power(site, "cp-2")
    site.live(2 * PASS)
    assert any("no talosconfig" in page for page in held_pages(site))
    site.live(3 * HOUR)
    assert site.grants == []
    assert len(site.automatic_runs) == 1
    site.talos.credential_error = None
    type_in(site, advised(site, "--replace cp-2"))
    assert_replaced(site)


def test_if_no_run_can_start_it_pages_and_the_printed_override_releases_it(install):
    site = checked(install, starts="nothing", automaticRuns="trigger")
    faults.cut_power(site, "cp-2")
    site.live(HOUR)
    assert site.removed == []
    assert held_pages(site)
    type_in(site, advised(site, "gate open") + " --yes")
    assert_replaced(site)


@pytest.mark.parametrize(
    "fault", [faults.not_ready, etcd_faults.stop_etcd, pytest.param(faults.cut_power, marks=pytest.mark.deep)]
)
def test_the_permit_is_revoked_if_a_second_member_fails(install, fault):
    site = checked(install)
    block_the_provider(site)
    faults.cut_power(site, "cp-2")
    site.live(HOUR, until=lambda: is_permitted(site))
    fault(site, "cp-3")
    site.live(120)
    assert site.grants
    assert not is_permitted(site)
    del site.admission.admits_leaving
    site.live(2 * HOUR)
    assert site.removed == []
    assert pages(site)


def test_two_of_five_members_both_stay_although_the_provider_would_remove_one(install):
    site = checked(install)
    site.push_replicas("cp", 5)
    site.live(HOUR)
    faults.cut_power(site, "cp-2")
    faults.cut_power(site, "cp-3")
    site.live(2 * HOUR)
    assert "cp-2" in str(site.control_plane.annotations)
    assert site.grants == []
    assert held_pages(site)


def test_a_member_that_died_with_a_worker_stays(install):
    site = checked(install)
    faults.cut_power(site, "cp-2")
    faults.cut_power(site, "w-1")
    site.live(2 * HOUR)
    assert site.grants == []
    assert held_pages(site)


def test_it_stays_if_the_template_of_its_successor_is_missing(install):
    site = checked(install, preconditions="references")
    site.remove(site.find("MetalMachineTemplate", site.control_plane.template.infrastructure))
    faults.cut_power(site, "cp-2")
    site.live(HOUR)
    assert site.grants == []
    assert any("MetalMachineTemplate" in page for page in pages(site))


def test_a_waiting_commit_to_the_control_plane_is_not_shipped_but_a_submit_finishes_it(install):
    site = checked(install, has_trigger=False)
    site.push("cp")
    faults.cut_power(site, "cp-2")
    site.live(2 * HOUR)
    assert (site.grants, site.automatic_runs) == ([], [])
    assert any("has not been rolled out" in page for page in held_pages(site))
    site.submit()
    assert settle(site).exit == 0
    assert site.removed == ["cp-2", "cp-1", "cp-3"]


def test_the_permit_is_revoked_if_a_commit_arrives_before_it_is_used(install):
    site = checked(install, has_trigger=False)
    block_the_provider(site)
    faults.cut_power(site, "cp-2")
    site.live(HOUR, until=lambda: is_permitted(site))
    site.push("cp")
    site.live(60)
    del site.admission.admits_leaving
    site.live(2 * HOUR)
    assert site.removed == []


def test_a_stopped_rollout_of_the_control_plane_loses_not_even_its_new_member(install):
    site = checked(install)
    start(site, "cp")
    site.stop("--after-machine")
    settle(site)
    faults.cut_power(site, "cp-4")
    site.live(2 * HOUR)
    assert site.removed == ["cp-1"]
    assert held_pages(site)


def test_a_stopped_rollout_of_the_workers_stays_stopped_while_a_member_is_replaced(install):
    site = checked(install)
    start(site, "w")
    site.stop("--after-machine")
    settle(site)
    site.live(PASS)
    faults.cut_power(site, "cp-2")
    site.live(2 * HOUR)
    assert site.removed == ["w-1", "cp-2"]
    assert "stopped" in cli(site, "status")


def test_a_stop_of_its_run_keeps_the_member(install):
    site = checked(install)
    block_the_provider(site)
    faults.cut_power(site, "cp-2")
    site.live(HOUR, until=lambda: is_permitted(site))
    site.stop()
    site.live(60)
    del site.admission.admits_leaving
    site.live(3 * HOUR)
    assert site.removed == []
    follow(site, remedy_with(site, "--replace cp-2"))
    assert_replaced(site)


def test_a_run_of_the_workers_replaces_a_member_itself(install):
    site = checked(install)
    site.push("w")
    run = site.submit(scope="workers")
    faults.cut_power(site, "cp-2")
    site.live(3 * HOUR, until=lambda: not site.unfinished)
    assert (run.exit, site.automatic_runs) == (0, [])
    assert site.removed == ["cp-2", "w-1", "w-2"]


def test_a_run_that_waits_for_an_approval_replaces_a_member_and_waits_on(install):
    site = checked(install, **APPROVAL)
    site.push("w")
    run = site.submit()
    site.live(HOUR)
    before = site.removed
    faults.cut_power(site, "cp-2")
    site.live(HOUR)
    assert site.removed == [*before, "cp-2"]
    assert (site.active, site.automatic_runs) == (run, [])


def test_two_failed_successors_in_a_row_end_it(install):
    site = checked(install, startup_seconds=300)
    for name in ("cp-4", "cp-5", "cp-6"):
        site.plan(name, boot=NEVER)
    faults.cut_power(site, "cp-2")
    site.live(3 * HOUR)
    assert site.removed == ["cp-2", "cp-4"]
    assert any("2 successors in a row" in page for page in held_pages(site))


def test_a_bad_commit_still_costs_one_machine_and_its_revert_finishes(install):
    site = checked(install, startup_seconds=300)
    site.push("cp", boots=False)
    site.live(3 * HOUR)
    assert site.removed == ["cp-1"]
    site.push_revert("cp")
    site.live(3 * HOUR)
    assert site.removed == ["cp-1", "cp-4"]
    assert site.converged


@pytest.mark.parametrize(("line", "selector", "is_mounted"), [
    ("0.6", CONTROL_PLANE, "1"),
    ("0.6", {"cluster.x-k8s.io/deployment-name": "w"}, "0"),
    ("0.5", CONTROL_PLANE, "0"),
])  # fmt: skip
def test_a_run_gets_the_credential_only_if_a_health_check_can_need_it(install, line, selector, is_mounted):
    site = install()
    if line == "0.6":
        site.upgrade_provider("talos", line)
    add_health_check(site, "check", selector, 120)
    assert start(site, "w").step_outputs["asksEtcd"] == is_mounted
