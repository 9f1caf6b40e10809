"""Decide whether a run's failure is still worth showing.

Suppose that a run was refused because a machine was down. Once the machine is back, `status` should stop showing the
refusal. So the CLI evaluates the rules again, and drops a failure whose cause is gone. It cannot do so for hooks and
most preconditions, which only a run's pods evaluate. Such a failure normally stands until a pool's spec changes.
"""

from guards.core.gate.conditions.preconditions import RULES_BY_PROBE
from guards.core.gate.replacements.records import open_replacements
from guards.core.model import Pool
from guards.core.poll import Poll
from guards.core.rollout.rules.outlook import has_work_left
from guards.exits import Exit
from guards.parameters import Scope
from guards.shared.hooks import Phase
from guards.shared.preconditions import is_waived, parse_probes
from workflows.live.next_run import predict_refusals
from workflows.live.run_failure import RunFailure
from workflows.live.situation import Situation

_INSTALLATION_ERRORS = (Exit.BUG, Exit.USAGE, Exit.FORBIDDEN, Exit.CONTRACT)


def still_applies(failure: RunFailure, situation: Situation) -> bool:
    """Return whether the cause of the failure may still exist. A change to any pool's spec supersedes the failure.

    Otherwise, the first case that matches decides how long the failure stands:

    1. The run was stopped, and no hook failed: while there is something left to roll out.
    2. It had a bug, or a problem with its input, permissions or installation: indefinitely.
    3. A hook failed: until that is seen to be resolved.
    4. It was a repair run: until a machine changes.
    5. It failed without a refusal, for example by a timeout: while there is something left to roll out.
    6. A rule refused it: while that rule may refuse a new run.
    """
    poll = situation.poll
    rules = set(failure.refusal_rule_ids)
    if any(_has_spec_changed(pool, failure) for pool in poll.snapshot.pools):
        return False

    if failure.result.is_stop and "hook" not in rules:
        return has_work_left(poll)
    if failure.exit in _INSTALLATION_ERRORS:
        return True
    if "hook" in rules:
        return _has_unresolved_hook(failure, poll)

    # A repair run has its own preflight rules, which are not evaluated here. Its failure stands until a machine
    # changes.
    if failure.is_repair_run:
        return not failure.predates_machine_change(poll)
    if failure.exit != Exit.REFUSED:
        return has_work_left(poll)

    return _would_be_refused_again(failure, situation)


def _has_unresolved_hook(failure: RunFailure, poll: Poll) -> bool:
    """Return whether a hook's failure stands.

    Only an `afterMachine` hook can be seen to be resolved: no replacement has hooks pending, as after `gate skip`.
    """
    if any(finding.key == Phase.AFTER_MACHINE for finding in failure.refusals):
        return any(record.departures_awaiting_hooks for record in open_replacements(poll))
    return True


def _would_be_refused_again(failure: RunFailure, situation: Situation) -> bool:
    """Return whether a rule that refused the last run may refuse a new run too."""
    poll = situation.poll
    if has_work_left(poll) and _has_unresolved_precondition(failure, poll, has_template=situation.mode.has_template):
        return True
    current_rules = {finding.rule for finding in predict_refusals(situation)}
    if not failure.refusal_rule_ids:  # the run recorded no rule, so any current refusal may be the same one
        return bool(current_rules)
    return not current_rules.isdisjoint(failure.refusal_rule_ids)


def _has_spec_changed(pool: Pool, failure: RunFailure) -> bool:
    """Return whether the pool's spec may have changed since the failure.

    A new label or annotation also updates `spec_changed_at`, so a recorded generation is compared first.
    """
    if pool.scope is Scope.CONTROL_PLANE and failure.trigger_generation == str(pool.generation):
        return False
    failed_at = failure.failed_at.replace(microsecond=0)  # Kubernetes stores whole seconds
    return pool.spec_changed_at is not None and pool.spec_changed_at >= failed_at


def _has_unresolved_precondition(failure: RunFailure, poll: Poll, *, has_template: bool) -> bool:
    """Return whether a precondition probe refused the run, and it has not been disabled, waived or seen to pass.

    `has_template` is whether the poll's parameters come from the WorkflowTemplate. If not, any probe may be enabled.
    """
    failed_rules = set()
    for finding in failure.refusals:
        _, _, name = finding.key.partition("/")  # a precondition's key is RULE/NAME
        if not is_waived(poll.parameters.waive, finding.rule, name):
            failed_rules.add(finding.rule)

    for probe, rules in RULES_BY_PROBE.items():
        if failed_rules.isdisjoint(rules):
            continue
        outcomes = poll.snapshot.probe_results.outcomes_by_probe.get(probe)
        has_passed = outcomes is not None and not outcomes  # a probe lists only what has not passed
        may_be_enabled = probe in parse_probes(poll.parameters.preconditions) or not has_template
        if may_be_enabled and not has_passed:
            return True
    return False
