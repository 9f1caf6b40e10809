"""A lost Lease counts as a stop, and a machine that is already down may have a last copy."""

import json

import pytest

from guards.core.request_record import Origin, Submission
from guards.core.stops.lost_lease import LOST_RECORD
from guards.core.stops.runs import why_stop_refuses_run
from guards.kube.access import LEASE as LEASE_KIND
from guards.kube.lease.requests import read_request_record
from guards.simulator import faults
from tests.rollouts.unattended.installation import PASS
from tests.rollouts.unattended.news_judge import JudgedInstallation
from tests.rollouts.unattended.recipes import cli, follow, pages, remedy_with, settle, start, type_in
from tests.rollouts.unattended.test_machine_health_checks import checked
from tests.support.core.builders import NOON
from tests.support.rollouts.harness import CP, LEASE
from tests.support.rollouts.lab import DAY, HOUR
from tests.support.simulator import permit_edits

pytestmark = pytest.mark.thorough


def is_lost(site) -> bool:
    return read_request_record(site, site.runs[0].parameters).stop.is_lease_lost


def last_copies(site) -> list[str]:
    return json.loads(site.find("Lease", LEASE).annotations.get("capi-rollout/last-copies", "[]"))


def lose_both_records(site) -> None:
    """Leave the cluster as a move or a first installation does."""
    site.remove(site.find("Lease", LEASE))
    site.remove_mark()
    site.referee.forgot()


def stopped_and_lost(install, *arguments, **options):
    site = install(*arguments, **options)
    start(site, "cp")
    site.stop()
    site.live(PASS)
    site.lose_lease()
    return site


def create_blank_lease(site) -> None:
    body = {"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": {"name": LEASE}, "spec": {}}
    site.create(LEASE_KIND, "default", body)


RECREATIONS = {
    "nothing": lambda site: None,
    "the backstop": lambda site: site.live(2 * PASS),
    "a repeated event": lambda site: site.replay(),
    "a scaling": lambda site: site.push_replicas("cp", 5),
    "a repair": lambda site: site.submit(repair="true"),
    "a retry": lambda site: site.submit(repairMachines="w-2"),
    "a replacement": lambda site: site.submit(replaceMachine="w-1"),
    "stop": lambda site: site.stop(),
    "stop --after-machine": lambda site: site.stop("--after-machine"),
    "kubectl": create_blank_lease,
}


@pytest.mark.parametrize("creator", RECREATIONS)
def test_no_commit_rolls_out_whatever_creates_the_next_lease(install, creator):
    site = stopped_and_lost(install, "all")
    RECREATIONS[creator](site)
    site.live(5)
    site.live(until=lambda: not site.unfinished)
    site.push("cp")
    assert "Lease was lost" in settle(site).sentence
    site.live(3 * PASS)
    assert [name for name in site.removed if name.startswith("cp")] == ["cp-1"]
    assert is_lost(site)
    assert not site.automatic_runs


def test_the_backstop_makes_up_for_no_lost_event(install):
    site = install("all")
    site.lose_lease()
    site.push("cp", is_lost=True)
    site.live(HOUR)
    assert len(site.runs) == 1
    assert "Lease was lost" in pages(site)[0]


def test_a_removed_record_is_as_lost_as_its_lease(install):
    site = install()
    del site.find("Lease", LEASE).annotations["capi-rollout/request"]
    site.referee.lost_lease()
    site.push("cp")
    assert "[stopped]" in settle(site).sentence


@pytest.mark.parametrize("origin", [origin for origin in Origin if origin.is_automatic and origin != Origin.TRIGGER])
def test_preflight_refuses_every_run_of_the_backstop(origin):
    assert why_stop_refuses_run(LOST_RECORD, Submission(name="a", uid="a", origin=origin, created_at=NOON), None)


@pytest.mark.parametrize(
    ("source", "has_work"),
    [
        ("status", False),
        ("explain", True),
        ("notice", True),
        pytest.param("status", True, marks=pytest.mark.deep),
        pytest.param("explain", False, marks=pytest.mark.deep),
        pytest.param("notice", False, marks=pytest.mark.deep),
    ],
)
def test_the_loss_is_shown_with_a_command_that_ends_it(install, source, has_work):
    site = stopped_and_lost(install) if has_work else install()
    site.lose_lease()
    if source == "notice":
        site.live(2 * PASS)
        (notice,) = [notice for notice in site.notices if "Lease was lost" in notice.text]
        assert notice.urgent is has_work
        type_in(site, next(command for command in notice.commands if " submit " in command))
    else:
        shown = cli(site, source)
        assert "Lease was lost" in shown
        assert "capi-rollout submit --cluster homelab" in shown
        follow(site, remedy_with(site, "submit"))
    assert settle(site).exit == 0
    assert site.converged
    assert "Lease" not in cli(site, "status")
    site.push("cp")
    assert settle(site).exit == 0


@pytest.mark.parametrize(
    ("arguments", "rolled"), [({"scope": "control-plane"}, {"cp"}), ({"pools": "control-plane,w"}, {"cp", "w"})]
)
def test_a_run_for_some_pools_leaves_the_others_stopped(install, arguments, rolled):
    site = install("all", workers={"w": 2, "x": 2})
    site.lose_lease()
    site.push("cp", "w", "x", is_lost=True)
    site.submit(**arguments)
    site.live(2 * HOUR)
    assert {name.partition("-")[0] for name in site.removed} == rolled
    assert not is_lost(site)
    assert "counts as stopped" in cli(site, "status")


def test_a_run_that_was_queued_behind_a_lost_stop_does_not_end_it(install):
    site = install(None)
    active = start(site, "cp")
    queued = site.submit()
    site.live(10)
    active.terminate()
    site.lose_lease()
    site.live(PASS)
    assert "[stopped]" in queued.sentence
    assert site.removed == ["cp-1"]


@pytest.mark.parametrize("is_recreated", [False, True])
def test_a_run_whose_lease_is_lost_after_its_preflight_takes_no_machine(install, is_recreated):
    site = install(None)
    site.push("cp")
    run = site.runs[-1]
    top_level = run._top_level

    def lose_after_preflight(step):
        result = top_level(step)
        if step == "preflight":
            site.lose_lease()
            if is_recreated:
                create_blank_lease(site)
        return result

    run._top_level = lose_after_preflight
    assert settle(site).exit != 0
    assert not site.removed
    assert is_lost(site)


def test_a_loss_in_the_middle_of_a_rollout_ends_it_until_a_person_submits(install):
    site = install("all")
    start(site, "cp")
    site.lose_lease()
    site.live(HOUR)
    assert site.removed == ["cp-1"]
    follow(site, remedy_with(site, "submit"))
    site.live(HOUR)
    assert site.removed == CP


@pytest.mark.parametrize("first", ["pass", "run", "stop"])
def test_an_upgrade_invents_no_stop_and_gets_the_mark(install, first):
    site = install("continue" if first == "pass" else None)
    site.remove_mark()
    assert "stop" not in cli(site, "status")
    if first == "run":
        site.push("cp")
    elif first == "stop":
        site.stop()
    site.live(PASS)
    assert site.removed == (CP if first == "run" else [])
    site.lose_lease()
    assert is_lost(site)


def test_without_either_record_the_next_commit_rolls_out(install):
    site = install()
    lose_both_records(site)
    site.live(PASS)
    assert "stop" not in cli(site, "status")
    site.push("cp")
    site.live()
    assert site.removed == CP
    assert permit_edits.status(site)["hadLease"]


LOSSES = pytest.mark.parametrize("lose", [JudgedInstallation.lose_lease, lose_both_records])


def with_dead_worker(install, starts="continue"):
    site = install(starts, kind=JudgedInstallation, workers={"w": 3}, repairAfter="5m")
    site.fail("w-2")
    site.live(2 * PASS)
    return site


@pytest.mark.parametrize(
    ("starts", "lose"),
    [
        (None, lose_both_records),
        ("continue", JudgedInstallation.lose_lease),
        pytest.param(None, JudgedInstallation.lose_lease, marks=pytest.mark.deep),
        pytest.param("continue", lose_both_records, marks=pytest.mark.deep),
    ],
)
@pytest.mark.parametrize("arguments", [{}, {"repair": "true"}, {"replaceMachine": "w-2"}])
def test_a_machine_that_is_already_down_goes_only_if_it_is_named(install, lose, starts, arguments):
    site = with_dead_worker(install, starts)
    lose(site)
    site.push("w")
    site.live(PASS)
    site.submit(**arguments)
    assert "w-2 may hold the last copy" in settle(site).sentence
    assert not site.removed

    follow(site, remedy_with(site, "--replace w-2"))
    site.live(until=lambda: site.removed)
    assert site.removed[:1] == ["w-2"]


def test_no_health_check_deletes_a_worker_until_a_person_has_submitted(install):
    site = checked(install)
    site.lose_lease()
    site.live(PASS)
    faults.cut_power(site, "w-1")
    site.live(3 * PASS)
    assert (site.removed, site.automatic_runs) == ([], [])
    assert any("Lease was lost" in page for page in pages(site))
    follow(site, remedy_with(site, "--replace w-1"))
    site.live(PASS)
    assert site.removed == ["w-1"]

    site.submit()
    site.live(2 * PASS)
    faults.cut_power(site, "w-2")
    site.live(HOUR)
    assert site.removed == ["w-1", "w-2"]


def test_after_a_move_no_health_check_deletes_a_worker_that_is_already_down(install):
    site = checked(install)
    faults.cut_power(site, "w-1")
    lose_both_records(site)
    site.live(HOUR)
    assert not site.removed
    assert site.advised("--replace w-1")


def test_with_its_lease_the_same_machine_needs_no_name(install):
    site = with_dead_worker(install)
    site.push("w")
    site.submit(repair="true")
    settle(site)
    assert site.removed == ["w-2"]


@LOSSES
def test_a_machine_that_has_recovered_or_fails_later_is_no_last_copy(install, lose):
    site = with_dead_worker(install)
    lose(site)
    site.live(PASS)
    assert last_copies(site) == ["w-2"]
    site.recover("w-2")
    site.run_pass()
    assert last_copies(site) == ["w-2"]
    site.idle(DAY)
    site.fail("w-1")
    site.live(PASS)
    assert last_copies(site) == []


@pytest.mark.parametrize(
    ("pool", "lose"),
    [
        ("cp", JudgedInstallation.lose_lease),
        ("w", lose_both_records),
        pytest.param("cp", lose_both_records, marks=pytest.mark.deep),
        pytest.param("w", JudgedInstallation.lose_lease, marks=pytest.mark.deep),
    ],
)
def test_a_machine_that_never_had_a_node_has_no_copy(install, lose, pool):
    site = install()
    site.push(pool, boots=False)
    if pool == "w":
        site.submit()
    site.live(HOUR)
    assert any(machine.node is None for machine in site.machines())
    lose(site)
    site.live(PASS)
    assert last_copies(site) == []


@LOSSES
def test_a_machine_whose_state_is_unknown_may_have_a_last_copy(install, lose):
    site = install(kind=JudgedInstallation)
    faults.not_ready(site, "w-1")
    site.lose_sight()
    site.live(PASS)
    lose(site)
    site.live(PASS)
    site.regain_sight()
    site.live(2 * PASS)
    assert last_copies(site) == ["w-1"]
