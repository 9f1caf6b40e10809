"""Tests of a workload API outage during a rollout, long enough for Cluster API to mark the machines Unknown."""

from dataclasses import dataclass

import pytest

from tests.system.cluster.stuck_machines.disturbed import kill_step
from tests.system.cluster.stuck_machines.remediating import wait_for_word
from tests.system.cluster.stuck_machines.test_remediation_refusals import out_of_sight
from tests.system.cluster.support.labs import roll_and_submit
from tests.system.cluster.support.management import Management, Object, Run, wait_for, wait_for_lab
from tests.system.cluster.support.recording import Recording, recording

pytestmark = [pytest.mark.cluster("capi"), pytest.mark.deep]


@dataclass(frozen=True)
class Outage:
    """A run that went through a workload API outage, with the recorded Machine changes."""

    run: Run
    seen: Recording
    word: str
    """The log line in which the second pod reported the outage."""


def is_lost(machine: Object) -> bool:
    rows = machine.get("status", {}).get("conditions", [])
    return any(row["status"] == "Unknown" and row["reason"] == "ConnectionDown" for row in rows)


def api_lost(management: Management, lab: str) -> Outage:
    """Block the workload API during a rollout until more machines are Unknown than the budget allows (five
    minutes), then kill the step.

    The next attempt has only the state stored in the Lease.
    """
    with recording(management, lab) as seen:
        run = roll_and_submit(management, lab, "--scope", "workers", "--poll-interval", "10s", control_plane=False)
        wait_for_lab("a worker to be deleted", lambda: (1, 1) in seen.pairs["workers"])
        with out_of_sight(management, lab, ""):
            wait_for_lab("two machines to be Unknown", lambda: sum(map(is_lost, seen.machines.values())) > 1, 480, 2)
            first = run.pod("workers")
            kill_step(management, first)
            wait_for("the next pod", lambda: (pod := run.pod("workers")) != first and pod, 120)
            word = wait_for_word(management, run, "workers", "the workload API is unreachable", "[G4]")
        return Outage(run.ended(900), seen, word)


@pytest.mark.plays.with_args(api_lost)
def test_rollout_completes_although_the_step_pod_was_killed_during_a_workload_api_outage(played: Outage) -> None:
    assert (played.run.exit, played.run.phase) == (0, "Succeeded"), played.run.message
    assert len(played.seen.seen) == 6 + 3, "three workers were replaced"
    assert played.seen.pairs["workers"][-1] == (0, 0)
