"""Tests that a stuck new control-plane machine is remediated only if etcd provably survives it.

The provider waits meanwhile, because the stuck machine makes its EtcdClusterHealthyCondition False.
"""

from collections.abc import Callable
from contextlib import AbstractContextManager
from dataclasses import dataclass

import pytest

from guards.shared.naming import HOLD_ANNOTATION
from tests.system.cluster.stuck_machines.played import Played, says
from tests.system.cluster.stuck_machines.remediating import (
    annotate,
    begin,
    fault,
    machines,
    note,
    reboots,
    roll_into_a_fault,
    wait_for_word,
)
from tests.system.cluster.support.management import Management, Object, wait_for, wait_for_lab
from tests.system.cluster.support.recording import Recording, recording

pytestmark = [pytest.mark.cluster("capi"), pytest.mark.deep]

STEP = "control-plane"


@dataclass
class Etcd(Played):
    """The result of a control-plane scenario, with the provider's etcd condition while the machine was stuck."""

    condition: Object


def etcd_condition(management: Management, lab: str) -> Object:
    rows = management.get("taloscontrolplanes", f"{lab}-cp")["status"]["conditions"]
    return next(row for row in rows if row["type"] == "EtcdClusterHealthyCondition")


def unhealthy_etcd(management: Management, lab: str) -> Object:
    """Wait until the provider reports etcd as unhealthy, and return that condition."""

    def condition() -> Object | None:
        row = etcd_condition(management, lab)
        return row if row["status"] == "False" else None

    found: Object = wait_for_lab(f"the etcd of {lab} to be called unhealthy", condition, 90, 1)
    return found


def worst(seen: Recording) -> tuple[int, int]:
    return seen.worst(STEP)


def member_present(management: Management, lab: str) -> Etcd:
    """Run a scenario in which the new machine is a listed but unhealthy etcd member, and a reboot fixes it."""
    with recording(management, lab) as seen:
        run = begin(management, lab, "--scope", STEP)
        stuck = roll_into_a_fault(management, lab, STEP, node="hung", etcd="unhealthy")
        condition = unhealthy_etcd(management, lab)
        wait_for("the reboot", lambda: reboots(management, stuck), 300, 2)
        still = etcd_condition(management, lab)
        annotate(management, stuck, etcd=None)
        run.ended(600)
    assert (condition["status"], still["status"]) == ("False", "False")
    return Etcd(run, stuck, seen, still)


@pytest.mark.plays.with_args(member_present)
def test_stuck_etcd_member_is_rebooted_although_the_provider_reports_etcd_unhealthy(played: Etcd) -> None:
    assert (played.run.exit, played.run.phase) == (0, "Succeeded"), played.run.message
    assert played.condition["status"] == "False"
    assert played.reboots == {played.stuck: 1}
    assert len(played.seen.seen) == 6 + 3, "three control-plane machines were replaced, no more"
    assert worst(played.seen) == (1, 1)


def member_gone(management: Management, lab: str) -> Etcd:
    """Run a scenario in which the new machine is not an etcd member, and only replacing it helps."""
    with recording(management, lab) as seen:
        run = begin(management, lab, "--scope", STEP)
        stuck = roll_into_a_fault(management, lab, STEP, node="broken", etcd="absent")
        condition = unhealthy_etcd(management, lab)
        run.ended(720)
    return Etcd(run, stuck, seen, condition)


@pytest.mark.plays.with_args(member_gone)
def test_stuck_machine_that_is_not_an_etcd_member_is_rebooted_and_then_deleted(played: Etcd) -> None:
    assert (played.run.exit, played.run.phase) == (0, "Succeeded"), played.run.message
    assert played.condition["status"] == "False"
    assert played.reboots == {played.stuck: 1}
    assert "deletionTimestamp" in played.machine["metadata"]
    assert len(played.seen.seen) == 6 + 4, "three were replaced, and one of the new ones once more"
    assert worst(played.seen) == (1, 1)
    summary = played.run.output(STEP, "summary")
    assert says(summary, "reboot", played.stuck)
    assert says(summary, "delete", played.stuck)


# -- quorum unsafe, or not provable

Doubt = Callable[[Management, str], AbstractContextManager[None]]
"""A function that takes the management cluster and a peer Machine's name, and returns a context manager that injects an
etcd or Talos API fault.

While the fault lasts, a run cannot prove that etcd would survive a remediation.
"""


def etcd_is(state: str) -> Doubt:
    return lambda management, other: fault(management, other, etcd=state)


def out_of_reach(management: Management, other: str) -> AbstractContextManager[None]:
    return fault(management, other, apid="down")


DOUBTS: dict[str, tuple[str, Doubt]] = {
    "learner": ("Q-learner", etcd_is("learner")),
    "alarm": ("Q-alarm", etcd_is("alarm")),
    "unreachable member": ("Q-silent", etcd_is("unreachable")),
    "differing lists": ("Q-lists", etcd_is("differing")),
    "unreachable machine": ("R-silence", out_of_reach),
    "stale member under its name": ("Q-unmatched", etcd_is("namesake")),
}
"""The faults to inject on another etcd member, by name, each as (rule id that must be logged, function that injects the
fault).
"""


def doubtful(management: Management, lab: str) -> tuple[dict[str, str], int, Played]:
    """Inject each etcd fault in turn while the hold annotation blocks remediation, then remove the annotation and let
    the run remediate.
    """
    with recording(management, lab) as seen:
        run = begin(management, lab, "--scope", STEP, "--control-plane-timeout", "40m")
        stuck = roll_into_a_fault(management, lab, STEP, node="hung", boot="stuck")
        neighbour = next(one for one in machines(management, lab, STEP) if one["metadata"]["name"] != stuck)
        other, host = neighbour["metadata"]["name"], neighbour["status"]["nodeRef"]["name"]
        told = {}
        wait_for_word(management, run, STEP, f"waits for {STEP}")  # an earlier hold would refuse the run
        with note(management, "cluster", lab, **{HOLD_ANNOTATION: "not tonight"}):
            wait_for_word(management, run, STEP, stuck, "[R-hold]")
            for what, (rule, doubt) in DOUBTS.items():
                with doubt(management, other):
                    name = host if rule == "Q-unmatched" else other  # this rule names etcd members by hostname
                    told[what] = wait_for_word(management, run, STEP, stuck, f"[{rule}]", name)
            done = reboots(management, stuck)
        wait_for("the reboot", lambda: reboots(management, stuck), 300, 2)
        annotate(management, stuck, boot=None)
        run.ended(600)
    return told, done, Played(run, stuck, seen)


@pytest.mark.plays.with_args(doubtful)
def test_each_risk_to_etcd_prevents_the_reboot_and_is_logged_with_its_rule_id(
    played: tuple[dict[str, str], int, Played],
) -> None:
    told, done, _ = played
    assert done == 0
    assert set(told) == set(DOUBTS)


@pytest.mark.plays.with_args(doubtful)
def test_stuck_control_plane_machine_is_rebooted_once_nothing_blocks_its_remediation(
    played: tuple[dict[str, str], int, Played],
) -> None:
    *_, after = played
    assert (after.run.exit, after.run.phase) == (0, "Succeeded"), after.run.message
    assert after.reboots == {after.stuck: 1}


def two_voters(management: Management, lab: str) -> tuple[str, int, Played]:
    """Run a scenario with two control-plane machines, where etcd quorum needs the stuck one.

    The test clears the fault at the end.
    """
    management.patch("taloscontrolplanes", f"{lab}-cp", {"spec": {"replicas": 2}})
    wait_for_lab("two machines", lambda: len(machines(management, lab, STEP)) == 2, 180, 2)
    wait_for("a quiet control plane", lambda: "converged" in _preflight(management, lab), 180, 3)
    run = begin(management, lab, "--scope", STEP, "--allow-two-control-planes")
    stuck = roll_into_a_fault(management, lab, STEP, node="hung", boot="stuck")
    word = wait_for_word(management, run, STEP, stuck, "[Q-voters]")
    done = reboots(management, stuck)
    annotate(management, stuck, node=None, boot=None)
    run.ended(600)
    return word, done, Played(run, stuck, Recording())


def _preflight(management: Management, lab: str) -> str:
    flags = ("--cluster-name", lab, "--scope", STEP, "--allow-two-control-planes", "true")
    return management.guards("preflight", *flags).stdout


@pytest.mark.plays.with_args(two_voters)
def test_stuck_machine_is_not_rebooted_when_etcd_has_only_two_voters(played: tuple[str, int, Played]) -> None:
    word, done, after = played
    assert "2 voting members" in word
    assert done == 0
    assert (after.run.exit, after.run.phase) == (0, "Succeeded"), after.run.message
