"""Tests on a real Talos provider that a stuck new worker gets one reboot, then one delete, and nothing more.

Actions are counted independently, by talos-lab and by the test's own watch of the Machines.
"""

import pytest

from tests.system.cluster.stuck_machines.played import Played, play, says
from tests.system.cluster.support.labs import ready
from tests.system.cluster.support.management import Management

pytestmark = [pytest.mark.cluster("capi"), pytest.mark.deep]


def heals(management: Management, lab: str) -> Played:
    return play(management, lab, node="hung")


@pytest.mark.plays.with_args(heals)
def test_a_worker_that_a_reboot_heals_is_rebooted_once(played: Played) -> None:
    assert (played.run.exit, played.run.phase) == (0, "Succeeded"), played.run.message
    assert played.reboots == {played.stuck: 1}
    assert "deletionTimestamp" not in played.machine["metadata"], "the machine that hung serves again"
    assert len(played.seen.seen) == 6 + 3, "three workers were replaced, no more"
    assert played.seen.worst("workers") == (1, 1)
    assert says(played.run.output("workers", "summary"), "reboot", played.stuck)


def breaks(management: Management, lab: str) -> Played:
    return play(management, lab, node="broken")


@pytest.mark.plays.with_args(breaks)
def test_a_worker_that_a_reboot_does_not_heal_is_deleted_once(played: Played) -> None:
    assert (played.run.exit, played.run.phase) == (0, "Succeeded"), played.run.message
    assert played.reboots == {played.stuck: 1}
    assert "deletionTimestamp" in played.machine["metadata"]
    assert len(played.seen.seen) == 6 + 4, "three workers were replaced, and one of the new ones once more"
    assert played.seen.worst("workers") == (1, 1)
    summary = played.run.output("workers", "summary")
    assert says(summary, "reboot", played.stuck)
    assert says(summary, "delete", played.stuck)


def breaks_twice(management: Management, lab: str) -> tuple[Played, Played]:
    """Use up the remediation budget on a worker that needs a reboot and a delete, then start a second rollout whose new
    worker hangs.
    """
    first = breaks(management, lab)
    return first, play(management, lab, node="hung")


@pytest.mark.plays.with_args(breaks_twice)
def test_24_hour_remediation_budget_also_applies_to_the_next_run(played: tuple[Played, Played]) -> None:
    first, second = played
    assert (second.run.exit, second.run.phase) == (3, "Failed"), second.run.message
    assert "[R-budget]" in second.run.message
    assert second.stuck in second.run.message
    assert first.stuck in second.run.message, "it says what the budget went for"
    assert second.reboots == {}
    assert "deletionTimestamp" not in second.machine["metadata"]


def spends(management: Management, lab: str) -> tuple[Played, Played]:
    """Run a reboot-only remediation, then a second run whose delete would exceed the remediation budget."""
    first = play(management, lab, "--remediate", "reboot", node="broken")
    management.kubectl("delete", "machine", first.stuck)  # what a person would do
    ready(management, ("talos", lab))
    second = play(management, lab, "--acknowledge", node="broken")
    return first, second


@pytest.mark.plays.with_args(spends)
def test_remediation_mode_reboot_never_deletes_a_stuck_machine(played: tuple[Played, Played]) -> None:
    first, _ = played
    assert (first.run.exit, first.run.phase) == (3, "Failed"), first.run.message
    assert "[R-ladder]" in first.run.message
    assert "remediate is reboot" in first.run.message
    assert first.reboots == {first.stuck: 1}
    assert "deletionTimestamp" not in first.machine["metadata"]


@pytest.mark.plays.with_args(spends)
def test_run_fails_instead_of_deleting_a_stuck_machine_once_max_remediations_is_used_up(
    played: tuple[Played, Played],
) -> None:
    _, second = played
    assert (second.run.exit, second.run.phase) == (3, "Failed"), second.run.message
    assert "[R-budget]" in second.run.message
    assert second.reboots == {second.stuck: 1}, "the second and last act of the budget"
    assert "deletionTimestamp" not in second.machine["metadata"], "the delete would have been the third"


def unarmed(management: Management, lab: str) -> Played:
    """Run the hung-worker scenario with credentials and permissions, but with `--max-remediations 0`."""
    return play(management, lab, "--max-remediations", "0", "--workers-timeout", "2m", node="hung")


@pytest.mark.plays.with_args(unarmed)
def test_run_with_zero_max_remediations_takes_no_action_and_times_out(played: Played) -> None:
    assert (played.run.exit, played.run.phase) == (4, "Failed"), played.run.message
    assert played.stuck in played.run.message
    assert played.reboots == {}
    assert "deletionTimestamp" not in played.machine["metadata"]
