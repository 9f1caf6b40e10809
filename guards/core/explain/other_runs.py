"""Predict whether another run would get a permit, so that a remedy suggests only a run that can make progress.

For example, if two workers are down, an ordinary run is refused, but a run of the control plane alone may work.
`simulate_next_run` builds the poll that such a run would see, and `would_get_permit` evaluates the real holds on it,
so the advice always agrees with the gate.
"""

from collections.abc import Iterable
from dataclasses import replace

from guards.core.gate import commands
from guards.core.gate.conditions.records import open_replacements
from guards.core.gate.machines.removals import Removal
from guards.core.gate.plan import all_holds, plan
from guards.core.model import Pool
from guards.core.observations import Stop
from guards.core.poll import (
    Poll,
    is_available,
)
from guards.core.verdict import Finding
from guards.parameters import AutomaticRuns, Scope
from guards.shared.remedies import Remedy, Start, Step
from guards.shared.rules import look_up_rule


def simulate_next_run(poll: Poll, **parameters: object) -> Poll:
    """Return the poll as a new run with these parameters would see it. It has no waits."""
    scope = Scope.WORKERS if poll.snapshot.control_plane_kind_error else Scope.ALL
    defaults = {"scope": scope, "repair": False, "repair_machines": (), "acknowledge": False}

    workflow = replace(poll.run_state.workflow, is_stopping=False, earlier_stop=Stop())
    # Forget what belongs to the current run. In a read-only state, the gate computes no waits of its own.
    run_state = replace(
        poll.run_state,
        workflow=workflow,
        pinned_pools={},
        backup_restore_evidence="",
        repair_target_uids=None,
        is_read_only=True,
        waits=(),
    )
    next_parameters = poll.parameters.model_copy(update=defaults | parameters)
    return Poll(poll.snapshot, run_state, next_parameters)


def would_get_permit(poll: Poll, pool: Pool, machine_names: set[str]) -> bool:
    """Return whether one of the named machines would get a permit once the temporary holds have ended."""
    for pool_plan in plan(poll):
        if pool_plan.pool.uid != pool.uid:
            continue
        for removal in pool_plan.removals:
            is_wanted = any(machine.name in machine_names for machine in removal.machines)
            if is_wanted and not _has_lasting_hold(poll, pool, removal):
                return True
    return False


def _has_lasting_hold(poll: Poll, pool: Pool, removal: Removal) -> bool:
    """Return whether the removal is held by a rule that waiting will not satisfy."""
    rules = {hold.rule for hold in all_holds(poll, pool, removal) if not look_up_rule(hold.rule).is_transient}
    if rules == {"replacement"}:  # an open replacement is expected to close once its successor is available
        return not _are_successors_available(poll)
    return bool(rules)


def _are_successors_available(poll: Poll) -> bool:
    available = {machine.name for machine in poll.snapshot.machines if is_available(machine)}
    return all(record.available_at or record.successor_name in available for record in open_replacements(poll))


def stop_run_step(poll: Poll) -> Step:
    """Return the step without which a new run would queue behind the active one."""
    return Step("stop the active run", commands.cli(poll, "stop"))


def remedies_with_start(poll: Poll, start: Start, rule: str, remedies: Iterable[Remedy]) -> tuple[Remedy, ...]:
    """Return the remedies for a finding of this rule, with each ordinary run saying whether it starts by itself.

    `start` comes from `predict_start`, and holds for the present specs. It is unknown while a run is active.
    """
    worded = []
    for remedy in remedies:
        # A stop, a failure or a refusal is never continued, so only a commit can lead to a run after such a fix.
        follows_a_fix = bool(remedy.first) or look_up_rule(rule).needs_spec_change
        if remedy.start is None or not remedy.command or poll.parameters.automatic_runs is AutomaticRuns.UNKNOWN:
            worded.append(remedy)
        elif not follows_a_fix:
            worded.append(replace(remedy, start=start))
        elif start is Start.AUTOMATIC:  # the fix may change the specs
            worded.append(replace(remedy, start=Start.UNKNOWN))
        else:
            worded.append(replace(remedy, start=Start.BY_COMMIT if poll.has_trigger else Start.MANUAL))
    return tuple(worded)


def findings_with_start(poll: Poll, start: Start, findings: Iterable[Finding]) -> tuple[Finding, ...]:
    return tuple(
        replace(finding, remedies=remedies_with_start(poll, start, finding.rule, finding.remedies))
        for finding in findings
    )
