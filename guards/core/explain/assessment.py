"""Assess a stuck rollout: which machines have failed, and which runs could still work.

When too many machines are down for an ordinary run, two other kinds may still get a permit: a repair run, which
removes only unavailable machines, and a run of the control plane alone.
"""

from dataclasses import dataclass

from guards.core.explain.failed_machines import FailedMachine, find_failed_machines
from guards.core.explain.other_runs import simulate_next_run
from guards.core.explain.over_budget import is_over_budget, suggest_control_plane_run
from guards.core.explain.repair_runs import suggest_repair_runs
from guards.core.gate.machines.damage import recorded_last_copies
from guards.core.gate.machines.data_holders import down_machines_with_data
from guards.core.gate.machines.health import is_down
from guards.core.gate.machines.order import pools_in_order
from guards.core.gate.machines.removals import holds_no_data
from guards.core.poll import Poll, find_unavailable_machines
from guards.parameters import Scope
from guards.shared.check_specs import decode_checks
from guards.shared.remedies import Remedy

MAX_ADVISED_MACHINES = 2
"""The number of unavailable machines that get their own remedies, which keeps a message within Argo's limit."""


@dataclass(frozen=True, slots=True)
class Assessment:
    """Which machines have failed, and which runs could still work on the cluster."""

    repair_poll: Poll
    """The poll as a repair run would see it. It is used to tell which machines have no data."""
    failures: list[FailedMachine]
    """The failed machines, starting with those that have no data."""
    needs_repair_run: bool
    """Whether so many machines are down that only a repair run can make progress."""
    repair_runs: list[Remedy]
    control_plane_runs: list[Remedy]


def assess_failures(poll: Poll, *, active: bool) -> Assessment:
    """Find the failed machines, and simulate the other kinds of run to see which would get a permit."""
    over_budget = is_over_budget(poll)
    repair_poll = simulate_next_run(poll, repair=True)
    several_down = len(down_machines_with_data(repair_poll)) > 1
    repair_runs = offered_repair_runs(poll)

    is_outage = over_budget or several_down or bool(repair_runs)
    failures = _failures_without_data_first(poll, repair_poll, is_outage=is_outage)

    control_plane_runs: list[Remedy] = []
    is_control_plane_run = active and poll.parameters.scope is Scope.CONTROL_PLANE
    if over_budget and not is_control_plane_run:
        control_plane_runs += suggest_control_plane_run(poll)

    is_repairable_outage = several_down and bool(repair_runs)
    needs_repair_run = over_budget or is_repairable_outage
    return Assessment(
        repair_poll=repair_poll,
        failures=failures,
        needs_repair_run=needs_repair_run,
        repair_runs=repair_runs,
        control_plane_runs=control_plane_runs,
    )


def _failures_without_data_first(poll: Poll, repair_poll: Poll, *, is_outage: bool) -> list[FailedMachine]:
    failures: list[FailedMachine] = []
    for pool in pools_in_order(poll):
        failures += find_failed_machines(repair_poll, pool, is_outage=is_outage)
    failures.sort(key=lambda failure: not holds_no_data(repair_poll, failure.machine))
    return failures


def offered_repair_runs(poll: Poll) -> list[Remedy]:
    """Return the repair runs, if an ordinary run cannot do the same. They include their `delete-machine` steps."""
    down_count = sum(is_down(machine, poll) for machine in find_unavailable_machines(poll.snapshot))
    too_many_down = down_count > 1 or is_over_budget(poll)
    if too_many_down or poll.parameters.repair or recorded_last_copies(poll):
        return list(suggest_repair_runs(poll))
    return []


def checks_pass(poll: Poll) -> bool:
    """Return whether every health check passes. One without a reading does not."""
    for check in decode_checks(poll.parameters.checks):
        reading = poll.snapshot.check_readings.get(check)
        if reading is None or not reading.passing_since:
            return False
    return True
