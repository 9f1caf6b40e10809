"""Tests on a real cluster that a crash just before or after a remediation reboot or delete never causes it to be sent
twice.

Actions are counted at the receiver: reboots by the fake Talos provider, deletes by a proxy in front of the API server.
"""

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial

import pytest

from ci.cluster import argo, processes
from tests.system.cluster.stuck_machines.disturbed import (
    impostor,
    kill_step,
    lone_machine,
    proxied,
    second_installation,
    twin,
    wait_for_pod,
)
from tests.system.cluster.stuck_machines.played import Played, play
from tests.system.cluster.stuck_machines.remediating import annotate, begin, reboots, roll_into_a_fault, wait_for_word
from tests.system.cluster.stuck_machines.write_proxy import Hold, Request, WriteProxy
from tests.system.cluster.support.labs import newer, ready, roll
from tests.system.cluster.support.management import Management, Run, wait_for
from tests.system.cluster.support.recording import recording

pytestmark = [pytest.mark.cluster("capi"), pytest.mark.deep]

Matches = Callable[[Request], bool]


@dataclass
class Disturbed(Played):
    """The result of a run that was interrupted at one of its API writes."""

    deletes: list[int]
    """The API server's status codes for the deletes of the stuck Machine."""


def intent_of(action: str) -> Callable[[str, str], Matches]:
    """Return a factory of request matchers for the Lease write that records that `action` (reboot or delete) is about
    to be sent.
    """
    return lambda lab, _: (
        lambda request: (
            request.is_lease_write(lab) and "intended" in request.body and rf"\"action\":\"{action}\"" in request.body
        )
    )


def after_the_reboot(lab: str, _: str) -> Matches:
    """Return a matcher for the Lease write that records the reboot as sent."""
    return lambda request: request.is_lease_write(lab) and r"\"sent\"" in request.body


def the_delete(_: str, stuck: str) -> Matches:
    return lambda request: request.is_delete_of(stuck)


Disturbance = Callable[[Management, Run, WriteProxy, Hold, str], None]


def disturbed(
    management: Management,
    lab: str,
    where: Callable[[str, str], Matches],
    what: Disturbance,
    *flags: str,
    after: bool = False,
    node: str = "hung",
) -> Disturbed:
    """Roll out the workers with one stuck machine, and call `what`, such as killing the pod, at the first API write
    that `where` matches.
    """
    with proxied(management, lab) as (proxy, template), recording(management, lab) as seen:
        run = begin(management, lab, "--scope", "workers", *flags, template=template)
        stuck = roll_into_a_fault(management, lab, "workers", node=node)
        with proxy.hold(where(lab, stuck), after=after) as hold:
            hold.wait()
            what(management, run, proxy, hold, stuck)
        run.ended(720)
        return Disturbed(run, stuck, seen, proxy.deletes(stuck))


def kill(management: Management, run: Run, _proxy: WriteProxy, hold: Hold, _stuck: str) -> None:
    """Kill the step's process and drop its in-flight request."""
    kill_step(management, run.pod("workers"))
    hold.drop()


def kill_and_arrive_late(management: Management, run: Run, _proxy: WriteProxy, hold: Hold, _stuck: str) -> None:
    """Kill the step's process, and deliver its in-flight request only after the next attempt has started."""
    first = run.pod("workers")
    kill_step(management, first)
    wait_for("the next pod", lambda: (pod := run.pod("workers")) != first and pod, 120, 1)
    wait_for_word(management, run, "workers", "waiting for confirmation")
    hold.release()


def evict(management: Management, run: Run, _proxy: WriteProxy, hold: Hold, _stuck: str) -> None:
    """Delete the step's pod, which sends SIGTERM and causes a retry, and drop its in-flight request."""
    management.kubectl("-n", "argo", "delete", "pod", run.pod("workers"), "--wait=false")
    hold.drop()


def restart_controller(_management: Management, _run: Run, _proxy: WriteProxy, hold: Hold, _stuck: str) -> None:
    """Restart Argo's controller, which keeps its locks in memory, then release the held request."""
    known = next(record for record in processes.records() if record.name == "workflow-controller")
    processes.stop(known)
    processes.run(argo.controller())
    hold.release()


# -- around a reboot


def killed_before_the_intent(management: Management, lab: str) -> Disturbed:
    return disturbed(management, lab, intent_of("reboot"), kill)


@pytest.mark.plays.with_args(killed_before_the_intent)
def test_pod_killed_before_recording_its_planned_reboot_is_retried_and_reboots_the_machine_once(
    played: Disturbed,
) -> None:
    assert (played.run.exit, played.run.phase) == (0, "Succeeded"), played.run.message
    assert played.reboots == {played.stuck: 1}


def killed_after_the_intent(management: Management, lab: str) -> Disturbed:
    return disturbed(management, lab, intent_of("reboot"), kill, after=True)


@pytest.mark.plays.with_args(killed_after_the_intent)
def test_a_reboot_that_may_have_been_sent_is_not_sent_again(played: Disturbed) -> None:
    """The reboot was never sent; after five minutes without confirmation the run fails rather than repeat it."""
    assert (played.run.exit, played.run.phase) == (3, "Failed"), played.run.message
    assert "it is not repeated" in played.run.message
    assert "unproven" in played.run.message
    assert played.reboots == {}
    assert played.deletes == []


def evicted_after_the_reboot(management: Management, lab: str) -> Disturbed:
    return disturbed(management, lab, after_the_reboot, evict)


@pytest.mark.plays.with_args(evicted_after_the_reboot)
def test_next_pod_confirms_a_reboot_sent_by_the_evicted_pod(played: Disturbed) -> None:
    assert (played.run.exit, played.run.phase) == (0, "Succeeded"), played.run.message
    assert played.reboots == {played.stuck: 1}
    assert len(played.run.nodes("workers")) >= 3, "the retry node and two attempts"


# -- around a delete


def killed_before_the_delete(management: Management, lab: str) -> Disturbed:
    return disturbed(management, lab, the_delete, kill, node="broken")


@pytest.mark.plays.with_args(killed_before_the_delete)
def test_a_delete_that_may_have_been_sent_is_not_sent_again(played: Disturbed) -> None:
    assert (played.run.exit, played.run.phase) == (3, "Failed"), played.run.message
    assert "it is not repeated" in played.run.message
    assert played.deletes == []
    assert played.reboots == {played.stuck: 1}


def killed_and_the_delete_arrives_late(management: Management, lab: str) -> Disturbed:
    return disturbed(management, lab, the_delete, kill_and_arrive_late, node="broken")


@pytest.mark.plays.with_args(killed_and_the_delete_arrives_late)
def test_machine_delete_is_not_repeated_if_the_request_arrives_after_the_sending_pod_was_killed(
    played: Disturbed,
) -> None:
    assert (played.run.exit, played.run.phase) == (0, "Succeeded"), played.run.message
    assert played.deletes == [200]
    assert played.seen.worst("workers") == (1, 1)


def evicted_after_the_delete(management: Management, lab: str) -> Disturbed:
    return disturbed(management, lab, the_delete, evict, after=True, node="broken")


@pytest.mark.plays.with_args(evicted_after_the_delete)
def test_delete_with_a_lost_response_is_confirmed_from_the_machine_state(played: Disturbed) -> None:
    assert (played.run.exit, played.run.phase) == (0, "Succeeded"), played.run.message
    assert played.deletes == [200]
    assert played.seen.worst("workers") == (1, 1)


def controller_restarted_before_the_delete(management: Management, lab: str) -> Disturbed:
    return disturbed(management, lab, the_delete, restart_controller, node="broken")


@pytest.mark.plays.with_args(controller_restarted_before_the_delete)
def test_argo_controller_restart_does_not_repeat_a_remediation_action(played: Disturbed) -> None:
    assert (played.run.exit, played.run.phase) == (0, "Succeeded"), played.run.message
    assert played.deletes == [200]
    assert played.reboots == {played.stuck: 1}


def recreate(management: Management, _run: Run, _proxy: WriteProxy, hold: Hold, stuck: str) -> None:
    """Replace the Machine with another of the same name while the delete is in flight, and assert that it survives."""
    management.kubectl("delete", "machine", stuck, "--timeout=60s")
    lone_machine(management, stuck, "another-cluster")
    hold.release()
    hold.answered.wait(30)
    still = management.get("machine", stuck)
    assert "deletionTimestamp" not in still["metadata"]
    management.patch("machine", stuck, {"metadata": {"annotations": None}})
    management.kubectl("delete", "machine", stuck, "--wait=false")


def recreated_before_the_delete(management: Management, lab: str) -> Disturbed:
    return disturbed(management, lab, the_delete, recreate, node="broken")


@pytest.mark.plays.with_args(recreated_before_the_delete)
def test_delayed_delete_request_does_not_delete_a_new_machine_with_the_same_name(played: Disturbed) -> None:
    assert played.deletes[0] == 409, "the API server compared the UID"
    assert (played.run.exit, played.run.phase) == (0, "Succeeded"), played.run.message


# -- the Lease


def lose_lease(management: Management, run: Run, _proxy: WriteProxy, hold: Hold, _stuck: str) -> None:
    cluster = run.workflow()["metadata"]["labels"]["capi-rollout/cluster"]
    management.kubectl("-n", "default", "delete", "lease", f"capi-rollout-{cluster}")
    hold.release()


def steal_lease(management: Management, run: Run, _proxy: WriteProxy, hold: Hold, _stuck: str) -> None:
    cluster = run.workflow()["metadata"]["labels"]["capi-rollout/cluster"]
    thief = {"spec": {"holderIdentity": f"elsewhere/{run.name}/11111111-2222-3333-4444-555555555555"}}
    management.patch("lease", f"capi-rollout-{cluster}", thief)
    hold.release()


SHORT = ("--workers-timeout", "3m")


def lease_deleted(management: Management, lab: str) -> Disturbed:
    return disturbed(management, lab, intent_of("reboot"), lose_lease, *SHORT)


def lease_stolen(management: Management, lab: str) -> Disturbed:
    return disturbed(management, lab, intent_of("reboot"), steal_lease, *SHORT)


@pytest.mark.plays.with_args(lease_deleted)
def test_run_stops_remediating_when_its_lease_is_deleted(played: Disturbed) -> None:
    assert (played.run.exit, played.run.phase) == (4, "Failed"), played.run.message
    assert "was deleted" in played.run.message
    assert played.reboots == {}


@pytest.mark.plays.with_args(lease_stolen)
def test_run_stops_remediating_when_its_lease_is_stolen(played: Disturbed) -> None:
    assert (played.run.exit, played.run.phase) == (4, "Failed"), played.run.message
    assert "was taken by elsewhere/" in played.run.message
    assert played.reboots == {}


# -- other pods with the same permissions


def two_installations(management: Management, lab: str) -> tuple[Played, str]:
    """Run two installations of capi-rollout that supervise the same rollout and see the same stuck machine."""
    with second_installation(management) as namespace, recording(management, lab) as seen:
        run = begin(management, lab, "--scope", "workers")
        stuck = roll_into_a_fault(management, lab, "workers", node="hung")
        run.pod("workers")
        other = impostor(management, "second", twin(management, run.workflow(), namespace), account=namespace)
        word = wait_for_pod(management, other, "another installation", namespace=namespace)
        run.ended(600)
        return Played(run, stuck, seen), word


@pytest.mark.plays.with_args(two_installations)
def test_second_installation_does_not_take_over_the_lease_or_remediate(played: tuple[Played, str]) -> None:
    first, word = played
    assert "it is never taken over" in word
    assert (first.run.exit, first.run.phase) == (0, "Succeeded"), first.run.message
    assert first.reboots == {first.stuck: 1}


def zombie(management: Management, lab: str, *, forgotten: bool = False) -> tuple[str, int, Played]:
    """Start a leftover pod of a finished Workflow during the next rollout.

    If `forgotten`, delete the cluster's Lease first.
    """
    finished = begin(management, lab, "--scope", "workers")
    roll(management, lab, newer(management, lab), control_plane=False)
    finished.ended(300)
    ready(management, ("talos", lab))
    if forgotten:
        management.kubectl("-n", "default", "delete", "lease", f"capi-rollout-{lab}")
    pod = impostor(management, f"zombie-{lab}", finished.workflow(), account="capi-rollout-remediator")
    wait_for_pod(management, pod, "waits for workers")
    stuck = roll_into_a_fault(management, lab, "workers", node="hung")
    word = wait_for_pod(management, pod, stuck, "[R-withheld]")
    done = reboots(management, stuck)
    management.kubectl("-n", "argo", "delete", "pod", pod, "--grace-period=5")
    annotate(management, stuck, node=None)
    ready(management, ("talos", lab))
    return word, done, play(management, lab, node="hung")


@pytest.mark.parametrize(
    "reason",
    [
        pytest.param("is no longer held by this run", marks=pytest.mark.plays.with_args(zombie), id="remembered"),
        pytest.param(
            "is Succeeded, must be Running",
            marks=pytest.mark.plays.with_args(partial(zombie, forgotten=True)),
            id="forgotten",
        ),
    ],
)
def test_leftover_pod_of_a_finished_workflow_does_not_remediate(reason: str, played: tuple[str, int, Played]) -> None:
    word, done, after = played
    assert reason in word
    assert done == 0
    assert (after.run.exit, after.run.phase) == (0, "Succeeded"), after.run.message
    assert after.reboots == {after.stuck: 1}, "the next run takes the Lease over and acts"
