"""The safety model's exceptions, which allow removing a machine although a
health check fails.
"""

from tests.rollouts.replicated.model.facts import CHECK_INTERVAL, EVIDENCE_AGE, ROUNDING, History, Machine, State
from tests.rollouts.replicated.model.replacements import Replacement

NEVER_HAD_NODE = "never had a Node"
NEVER_READY = "outdated or named successor that was never Ready"
EMPTY = "a repair run or `--replace` removes an empty worker"
SKIP_FOR_REPAIR = "skipForRepair"
RETRY = "the operator has named an outdated successor"
WORD = "the operator has declared that its data exists elsewhere"


def exception_for(
    machine: Machine, state: State, at: float, history: History, replacements: list[Replacement]
) -> str | None:
    """Return the exception that allows removing this machine despite a failing health check, or
    None if none applies.
    """
    if not machine.had_node and not state.pools[machine.pool].control_plane:
        return NEVER_HAD_NODE
    run = history.run_at(at)
    is_wanted = machine.outdated or run.replaces == machine.name
    if is_wanted and not machine.was_ready and is_successor(machine, replacements):
        return NEVER_READY
    if state.is_empty(machine.name) and (run.repair or run.replaces == machine.name):
        return EMPTY
    if run.replaces == machine.name and machine.name in run.named:
        return WORD
    if (
        history.settings.skip_for_repair
        and is_broken(machine, at, history)
        and _passed_until_it_failed(machine, history)
        and _all_others_available(machine, state)
    ):
        return SKIP_FOR_REPAIR
    return None


def is_named_retry(
    machine: Machine, state: State, at: float, history: History, replacements: list[Replacement]
) -> bool:
    """Return whether an ordinary run may replace this machine although a check fails. That excuses nothing else."""
    run = history.run_at(at)
    named = machine.name in run.named and not run.repair
    return named and machine.outdated and is_successor(machine, replacements) and _all_others_available(machine, state)


def is_successor(machine: Machine, replacements: list[Replacement]) -> bool:
    return any(machine.name in replacement.candidates for replacement in replacements)


def is_broken(machine: Machine, at: float, history: History) -> bool:
    """Return whether it has been down for `repairAfter`, or a connected `--replace` found it down when it asked."""
    since, run = machine.not_ready_since, history.run_at(max(at, history.runs[0].started))
    if since is not None and run.replaces == machine.name and history.connected and since <= run.asked + ROUNDING:
        return True
    return since is not None and at - since >= history.settings.repair_after - ROUNDING


def _passed_until_it_failed(machine: Machine, history: History) -> bool:
    """Return whether the check passed until the machine failed.

    No other copy was missing at that time, and none had been offline for long enough for the check to report it.
    """
    if (failed := machine.down_since) is None:
        return False
    states = history.between(failed - history.settings.source_lag - CHECK_INTERVAL - EVIDENCE_AGE, failed)
    copies = (copy for volume in states[-1].volumes for copy in volume)
    complete = all(copy.lost_with in (None, machine.name) for copy in copies)
    return complete and any(state.storage_healthy and not state.source_broken for state in states)


def _all_others_available(machine: Machine, state: State) -> bool:
    """A surplus Machine that has never had a host stands for nothing."""
    real = [each for each in state.machines.values() if each.had_node or each.has_host]
    complete = all(sum(each.pool == name for each in real) >= pool.replicas for name, pool in state.pools.items())
    return complete and all(each.available for each in real if each.name != machine.name)
