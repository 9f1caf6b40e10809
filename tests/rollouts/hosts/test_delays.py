"""What delays the reboot of a freed host, and what does not."""

from dataclasses import replace

import pytest

from guards.core.evidence import NoAnswerReason
from guards.shared.naming import HOLD_ANNOTATION
from guards.simulator import etcd_faults, faults
from tests.rollouts.hosts.scenes import SOON, Scene
from tests.support.rollouts.harness import LEASE
from tests.support.simulator import extra_faults

pytestmark = [pytest.mark.thorough, pytest.mark.usefixtures("quick_hosts"), pytest.mark.poll_lag(10)]

DELAY = 90


def lift_hold(lab: Scene) -> None:
    del lab.cluster.annotations[HOLD_ANNOTATION]
    lab.touch(lab.cluster)


def delete_cluster(lab: Scene) -> None:
    lab.cluster.deleted = lab.wall_clock()
    lab.touch(lab.cluster)


def take_lease(lab: Scene) -> None:
    lab.put_workflow("other", "other")
    faults.edit_lease(lab, LEASE, holderIdentity="argo/other/other")


def start_etcd(lab: Scene, name: str) -> None:
    lab.machine(name).etcd_stopped = False
    lab.schedule_reconcile(lab.control_plane)


def keep_member(lab: Scene) -> None:
    """Let the departing machine stay a voting member of etcd."""
    machine, lab.etcd.removes_stale_members = lab.machine(lab.name), False
    lab.when_released(lambda: lab.etcd.add_initial_voter(machine))


BRAKES = {
    "paused": (
        lambda lab: faults.pause(lab, "Cluster", "homelab"),
        lambda lab: faults.resume(lab, "Cluster", "homelab"),
    ),
    "on hold": (Scene.hold, lift_hold),
    "suspended": (lambda lab: lab.set_suspend(True), lambda lab: lab.set_suspend(False)),
}
ENDINGS = {"Cluster deleted": delete_cluster, "stopping": lambda lab: lab.runs[-1].stop(), "Lease taken": take_lease}


@pytest.mark.parametrize("brake", BRAKES)
def test_brake_delays_the_reboot_until_it_is_released(brake):
    lab, (pull, release) = Scene(), BRAKES[brake]
    lab.when_released(lambda: pull(lab))
    lab.when_released(lambda: release(lab), delay=DELAY)

    run = lab.run()
    if run.exit:  # a pause ends the run
        assert lab.reboot_requests == {}
        lab.advance(DELAY)
        run = lab.rerun()

    run.succeeded()
    (requested_at,) = lab.requested_at
    assert requested_at >= lab.released_at + DELAY


@pytest.mark.parametrize("moment", [Scene.when_released, Scene.when_connected])
@pytest.mark.parametrize("ending", ENDINGS)
def test_run_that_must_end_sends_no_request(ending, moment):
    lab = Scene()
    moment(lab, lambda: ENDINGS[ending](lab))
    lab.run(DELAY)
    assert lab.freed.machine is None
    assert lab.reboot_requests == {}


@pytest.mark.parametrize("brake", BRAKES)
def test_brake_that_is_pulled_while_the_run_connects_still_stops_the_request(brake):
    lab = Scene()
    lab.when_connected(lambda: BRAKES[brake][0](lab))
    lab.run(DELAY)
    assert lab.freed.machine is None
    assert lab.reboot_requests == {}


def test_no_request_follows_checks_that_a_slow_api_server_has_made_stale():
    lab, resumed_at = Scene(), []
    lab.when_recorded(lambda: (lab.hold(), lab.advance(30), resumed_at.append(lab.seconds)))
    lab.run(DELAY)
    assert resumed_at
    assert lab.reboot_requests == {}


def test_credential_that_may_no_longer_reboot_uses_up_no_request():
    lab = Scene()
    lab.when_released(lambda: setattr(lab.host_client, "roles", ("os:reader",)))
    lab.run(DELAY)
    assert lab.reboot_requests == {}


def test_closed_maintenance_window_does_not_delay_the_reboot():
    lab = Scene()
    lab.when_released(lab.release_and_stop_sidero)
    lab.at(620, lab.start_sidero)
    lab.run(windows="mon 00:00 10m", until=lambda: lab.freed.requests)
    assert lab.requested_at[0] - 620 < SOON


def test_failing_health_check_does_not_delay_the_reboot():
    lab = Scene()
    lab.check_fails_after_a_removal()
    lab.plan("w-1", drain=30)
    lab.run(until=lambda: lab.freed.wipes)
    assert lab.requested_at[0] - lab.released_at < SOON


# etcd

ETCD_FAULTS = {
    "stopped": (lambda lab: etcd_faults.stop_etcd(lab, "cp-2"), lambda lab: start_etcd(lab, "cp-2")),
    "unknown": (
        lambda lab: faults.fail_talos_api(lab, "cp-2", NoAnswerReason.UNREACHABLE),
        lambda lab: faults.fail_talos_api(lab, "cp-2", None),
    ),
    "reports errors": (
        lambda lab: extra_faults.report_errors(lab, "cp-2", "NOSPACE"),
        lambda lab: extra_faults.report_errors(lab, "cp-2"),
    ),
    "leaderless": (
        lambda lab: etcd_faults.report_no_leader(lab, "cp-2"),
        lambda lab: etcd_faults.report_no_leader(lab, "cp-2", value=False),
    ),
}


@pytest.mark.parametrize(("fault", "is_member"), [*((fault, False) for fault in ETCD_FAULTS), ("stopped", True)])
def test_control_plane_host_is_not_rebooted_until_the_others_have_a_healthy_majority(fault, is_member):
    lab, (cause, heal) = Scene("cp-1"), ETCD_FAULTS[fault]
    if is_member:
        keep_member(lab)
    lab.when_released(lambda: cause(lab))
    lab.when_released(lambda: heal(lab), delay=DELAY)
    lab.run(until=lambda: lab.freed.requests)
    assert DELAY <= lab.requested_at[0] - lab.released_at < DELAY + SOON


def test_majority_is_that_of_the_voting_members_and_not_of_the_machines():
    lab = Scene("cp-1")
    keep_member(lab)
    lab.when_released(lambda: etcd_faults.add_stale_member(lab, "cp-2"))
    lab.run(DELAY)
    assert len(lab.etcd.voters) == 4
    assert lab.reboot_requests == {}


def test_control_plane_host_is_not_rebooted_if_no_other_machine_answers():
    lab = Scene("cp-1")
    lab.when_released(
        lambda: [faults.fail_talos_api(lab, name, NoAnswerReason.UNREACHABLE) for name in ("cp-2", "cp-3")]
    )
    lab.run(DELAY)
    assert lab.reboot_requests == {}


def test_learner_does_not_count_toward_the_majority():
    lab = Scene("cp-1")
    view = lab.host_client._etcd_view

    def as_learner(address, machine):
        return replace(view(address, machine), is_learner=machine.name == "cp-2")

    lab.host_client._etcd_view = as_learner
    lab.run(DELAY)
    assert lab.freed.machine is None
    assert lab.reboot_requests == {}


def test_one_stopped_member_of_four_does_not_delay_the_reboot():
    lab = Scene("cp-1", control_planes=5)
    lab.when_released(lambda: etcd_faults.stop_etcd(lab, "cp-2"))
    lab.run(DELAY, until=lambda: lab.freed.requests)
    assert lab.reboot_requests == {"cp-1": 1}


def test_etcd_does_not_delay_the_reboot_of_a_worker():
    lab = Scene(control_planes=3)
    lab.when_released(
        lambda: [faults.fail_talos_api(lab, name, NoAnswerReason.UNREACHABLE) for name in ("cp-1", "cp-2")]
    )
    lab.run(DELAY, until=lambda: lab.freed.requests)
    assert lab.reboot_requests == {"w-1": 1}


# A cluster that manages itself


@pytest.mark.poll_lag(0)
def test_pod_does_not_reboot_the_host_on_which_it_runs():
    lab = Scene()
    lab.run(until=lambda: lab.freed.machine is None)
    lab.rerun(DELAY, nodeName="w-1")
    assert lab.reboot_requests == {}
    lab.rerun().succeeded()


def test_reboot_waits_until_sidero_is_ready():
    lab = Scene()
    lab.when_released(lab.release_and_stop_sidero)
    lab.when_released(lab.start_sidero, delay=DELAY)
    lab.run().succeeded()
    assert lab.requested_at[0] >= lab.released_at + DELAY
    assert lab.urgent == []


def test_reboot_waits_until_sidero_has_left_the_host():
    lab = Scene()
    lab.sidero_node = "w-1"
    lab.when_released(lambda: setattr(lab, "sidero_node", "cp-1"), delay=DELAY)
    lab.run().succeeded()
    assert lab.requested_at[0] >= lab.released_at + DELAY


def test_readiness_of_sidero_is_not_checked_without_its_service():
    lab = Scene()
    lab.sidero_node = None
    lab.run().succeeded()
