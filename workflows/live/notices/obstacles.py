"""The *obstacles*: what ends the active run, or makes preflight refuse the next. The rules of a run find them."""

from dataclasses import replace
from typing import NamedTuple

from guards.core.advice.diagnoses.new_machines import is_starting
from guards.core.advice.remedies.pause_commands import pause_commands
from guards.core.gate.plan import plan
from guards.core.poll import find_unavailable_machines
from guards.core.rollout.rules.budget import find_budget_violations
from guards.core.rollout.rules.outlook import has_work_left
from guards.core.rollout.rules.requirements import check_configuration
from guards.core.verdict import Finding, Level
from guards.core.wording.commands import describe_machines
from guards.shared.messages.remedies import Remedy, inspection_remedy, pause_remedy
from guards.shared.messages.rules import BUDGET_RULES
from workflows.live.gate import are_all_pools_gated
from workflows.live.next_run import predict_refusals
from workflows.live.situation import Situation

DO_NOT_SUBMIT_YET = "Do not submit an ordinary run before the cause is fixed: it would be refused."
_DO_NOT_DELETE = "Do not delete a machine that may hold the last copy of some data."
_UNAVAILABILITY_RULES = {*BUDGET_RULES, "budget-left"}


class Obstacles(NamedTuple):
    violations: list[Finding]  # of the budget
    refusals: list[Finding]  # for any other cause
    rules: set[str]  # all that stand in a run's way, also those for which the gate has the finding
    machine_names: set[str]  # of the unavailable machines, if those are an obstacle


def find_obstacles(situation: Situation, previewed: list[Finding] | None = None) -> Obstacles:
    """`previewed` are the refusals of the run that `plan` previews. They take precedence over the gate's holds."""
    poll = situation.poll
    violations = list(find_budget_violations(poll))
    refusals = _find_refusals(situation) if previewed is None else previewed
    rules: set[str] = {finding.rule for finding in (*violations, *refusals)}

    # Preflight refuses a run for these causes too. Their own rules say more.
    stated_rules = _rules_of_final_holds(situation) if previewed is None else set()
    if situation.unintended_gate_gaps:
        stated_rules.add("provider")
    if violations:
        stated_rules |= _UNAVAILABILITY_RULES
    unavailable = find_unavailable_machines(poll.snapshot) if rules & _UNAVAILABILITY_RULES else ()
    return Obstacles(
        violations=[_as_violation(situation, finding) for finding in violations],
        refusals=[_as_refusal(situation, finding) for finding in refusals if finding.rule not in stated_rules],
        rules=rules,
        machine_names={machine.name for machine in unavailable},
    )


def _find_refusals(situation: Situation) -> list[Finding]:
    poll = situation.poll
    if not has_work_left(poll):
        return []
    if situation.active_run:
        return list(check_configuration(poll))
    # With an unsupported control plane, the advised run covers only the workers.
    configuration = () if poll.snapshot.control_plane_kind_error else check_configuration(poll)
    return list(dict.fromkeys((*configuration, *predict_refusals(situation))))


def _rules_of_final_holds(situation: Situation) -> set[str]:
    """Return the rules of the holds that end a run."""
    if not are_all_pools_gated(situation.poll.snapshot):
        return set()
    blockers = (pool_plan.blocking_finding for pool_plan in plan(situation.poll) if pool_plan.ends_run)
    return {blocker.rule for blocker in blockers if blocker}


def _as_violation(situation: Situation, violation: Finding) -> Finding:
    """Return the violation as an error, with the commands to pause and to repair. The machines show the conditions."""
    poll = situation.poll
    # A machine that is still starting needs no repair.
    down = [machine for machine in find_unavailable_machines(poll.snapshot) if not is_starting(poll, machine)]
    inspection = inspection_remedy("repair the unavailable machines", describe_machines(poll, *down) if down else "")
    remedies = situation.machine_remedies or (inspection,)
    avoid = (_DO_NOT_DELETE, *_warn_against_new_run(situation, remedies))

    impact = "No run permits removing an available machine." if are_all_pools_gated(poll.snapshot) else ""
    if commands := pause_commands(poll.snapshot):
        remedies = (pause_remedy(commands), *remedies)
        impact = ""
    return replace(violation.brief, level=Level.ERROR, impact=impact, remedies=remedies, avoid=avoid)


def _as_refusal(situation: Situation, refusal: Finding) -> Finding:
    avoid = _warn_against_new_run(situation, refusal.remedies)
    impact = "Preflight will refuse a run."
    return replace(refusal.brief, level=Level.WARNING, impact=impact, remedies=refusal.remedies, avoid=avoid)


def _warn_against_new_run(situation: Situation, remedies: tuple[Remedy, ...]) -> tuple[str, ...]:
    """Return the advice not to submit a run yet. Empty if a run is active, or if a remedy is simply to start one."""
    offers_a_run = any(remedy.ends_with_a_run and not remedy.first for remedy in remedies)
    return () if situation.active_run or offers_a_run else (DO_NOT_SUBMIT_YET,)
