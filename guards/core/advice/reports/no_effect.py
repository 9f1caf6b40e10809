"""Report the machines, pools and waivers that a run's parameters name, but that match nothing.

Such a name may be a typo. It may also belong to a machine that an earlier run has already replaced. These findings are
therefore only informational, so that an operator can repeat the same command.
"""

from collections.abc import Iterator

from guards.core.gate.machines.damage import damaged_uids
from guards.core.gate.machines.roster import pool_key_of
from guards.core.gate.preconditions.probe_rules import RULES_BY_PROBE
from guards.core.gate.preconditions.unmet import pools_to_replace, precondition_outcomes
from guards.core.poll import Poll
from guards.core.verdict import Finding
from guards.parameters import Scope
from guards.shared.argo.hooks import pool_name
from guards.shared.canary import pool_key
from guards.shared.messages.text import did_you_mean
from guards.shared.preconditions import is_waived
from guards.shared.runs import RunKind


def unused_name_findings(poll: Poll) -> Iterator[Finding]:
    """Yield a finding for each machine in `repairMachines` that the run will not replace.

    Call it only for a repair run, which replaces unavailable machines, or for a run with nothing to roll out.
    """
    for name in poll.parameters.repair_machines:
        if reason := _why_not_replaced(poll, name):
            yield Finding("no-effect", f"naming {name} has no effect: {reason}")


def _why_not_replaced(poll: Poll, name: str) -> str:
    """Return why the run does not replace the named machine. Empty if it may."""
    if not poll.parameters.enforce:
        return "a run in watch mode replaces no machine"
    machine = poll.snapshot.find_machine(name)
    if machine is None:
        return "no gated pool of this Cluster has such a Machine"
    if machine not in poll.machines:
        return "it is not in this run's scope"

    if poll.parameters.kind is RunKind.REPAIR:
        if machine.uid in damaged_uids(poll):
            return ""
        return "it is available, and a repair run removes no such machine"
    if not machine.outdated_reasons:
        return "it is up to date, so Cluster API does not ask to replace it"
    return "this run rolls nothing out"


def unknown_pool_findings(poll: Poll) -> Iterator[Finding]:
    """Yield a finding for each setting that names a MachineDeployment that does not exist.

    Settings name a pool by its key, such as `workers/gpu`. Hooks are left out: there, an unknown pool fails the run.
    """
    parameters = poll.parameters
    if not parameters.enforce:
        return

    known_keys: set[str] = {"", Scope.CONTROL_PLANE}  # the empty key stands for all pools
    known_keys.update(pool_key_of(pool) for pool in poll.snapshot.pools)
    known_keys.update(parameters.exempt)  # the snapshot omits exempt pools

    worker_order_keys = [pool_key(Scope.WORKERS, name) for name in parameters.worker_order]
    keys_by_consequence = {
        "its place in the worker order has no effect": worker_order_keys,
        "its soak time and approval have no effect": list(parameters.canary),
        "its checks apply to all pools": [check.pool for check in parameters.checks],
    }

    worker_pool_names = [pool.name for pool in poll.snapshot.pools_in_scope(Scope.WORKERS)]
    for consequence, keys in keys_by_consequence.items():
        for key in sorted(set(keys) - known_keys):
            name = pool_name(key)
            hint = did_you_mean(name, worker_pool_names)
            yield Finding("no-effect", f"MachineDeployment {name} does not exist, so {consequence}{hint}")


def unused_waiver_findings(poll: Poll) -> Iterator[Finding]:
    """Yield a finding for each waiver `RULE/NAME` whose name matches no outcome of that rule.

    Rules that were not evaluated at this poll are skipped.
    """
    if not poll.parameters.waive or not pools_to_replace(poll.snapshot):
        return

    outcomes = precondition_outcomes(poll)
    evaluated_rules = {outcome.rule for outcome in outcomes}
    for probe in poll.snapshot.probe_results.outcomes_by_probe:
        evaluated_rules.update(RULES_BY_PROBE[probe])

    for waiver in poll.parameters.waive:
        rule, _, name = waiver.partition("/")
        if not name or rule not in evaluated_rules:  # without a name, it waives the whole rule
            continue

        object_names = [outcome.object_name for outcome in outcomes if outcome.rule == rule]
        typo_hint = did_you_mean(name, object_names)
        # A wildcard may match nothing for now, because it covers temporary objects, such as the PodDisruptionBudgets of
        # a storage system.
        if "*" in name and not typo_hint:
            continue
        if not any(is_waived([waiver], rule, object_name) for object_name in object_names):
            yield Finding("no-effect", f"the waiver {waiver} matches no unmet precondition now{typo_hint}")
