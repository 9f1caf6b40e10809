"""Decide when the run's own drain of a Node begins, ends and fails, and which of its cordons may stay.

A drain begins when its machine waits for nothing else. Its record, a `Drain`, is a part of the machine's `Preparation`,
which also keeps the Node's baseline from before the first eviction.

One rule covers a stop, a revert, an in-place update and a second failure: a Node stays cordoned only while its machine
is about to go, or is going. If the machine's turn comes again, so does its drain.
"""

from collections.abc import Iterator
from dataclasses import dataclass, replace

from guards.core.drains import DRAIN_TIME_LIMIT, Drain, DrainReading
from guards.core.gate.conditions.drains import find_drain, machines_to_drain, waiver_remedy
from guards.core.gate.machines.roster import is_departing
from guards.core.gate.plan import PoolGatePlan, is_in_step, plan, waits_of_removal
from guards.core.gate.preconditions.blocking import is_precondition_wait
from guards.core.gate.replacements.baselines import find_baseline
from guards.core.gate.replacements.checks import is_failing_check, is_routine_wait
from guards.core.model import Machine, Pool
from guards.core.poll import Poll, is_in_update
from guards.core.rollout.tracking.preparations import has_departed
from guards.core.rounds import Preparation
from guards.core.verdict import Finding, Wait
from guards.core.wording import commands
from guards.parameters import Scope
from guards.shared.drain import DRAIN_LABEL, DRAIN_RULE
from guards.shared.durations import format_duration
from guards.shared.messages.remedies import Step, new_run_remedy
from guards.shared.messages.rules import look_up_rule

_MAX_RECORDED_WORKLOADS = 110  # a kubelet's default number of pods; the record is stored in the Lease
_NO_ROUND = 0


@dataclass(frozen=True, slots=True)
class DrainTarget:
    """A machine that is next, and whose Node the run drains."""

    pool: Pool
    machine: Machine
    waits: tuple[Wait, ...]
    is_held: bool  # by a rule that will not end within moments
    is_allowed: bool

    @property
    def awaits_only_drain(self) -> bool:
        return {wait.rule for wait in self.waits} == {DRAIN_RULE}

    @property
    def awaits_drain(self) -> bool:
        return any(wait.rule == DRAIN_RULE for wait in self.waits)


def drain_targets(poll: Poll, step: Scope) -> Iterator[DrainTarget]:
    for pool_plan in plan(poll):
        for removal in pool_plan.removals:
            machines = machines_to_drain(poll, pool_plan.pool, removal)
            if not machines or not is_in_step(poll, step, pool_plan.pool, removal):
                continue
            waits = tuple(waits_of_removal(pool_plan, removal))
            is_allowed = removal in pool_plan.allowed_removals
            is_held = not waits and not is_allowed and not _awaits_controllers(pool_plan)
            for machine in machines:
                yield DrainTarget(pool_plan.pool, machine, waits, is_held=is_held, is_allowed=is_allowed)


def _awaits_controllers(pool_plan: PoolGatePlan) -> bool:
    return pool_plan.blocking_finding is not None and look_up_rule(pool_plan.blocking_finding.rule).awaits_controllers


def is_overdue(poll: Poll, drain: Drain) -> bool:
    return poll.snapshot.server_time - drain.started_at >= DRAIN_TIME_LIMIT


def is_about_to_go(poll: Poll, target: DrainTarget, drain: Drain) -> bool:
    """Return whether a drained machine will get its permit soon enough for its Node to stay cordoned."""
    if target.is_allowed:
        return True
    if target.is_held or any(wait.suspends or wait.rule == "suspended" for wait in target.waits):
        return False
    return not is_overdue(poll, drain) or (bool(target.waits) and all(map(is_routine_wait, target.waits)))


def find_failing_check(target: DrainTarget) -> Wait | None:
    """Return a failing check or precondition. If the drain is its cause, waiting would only repeat that drain."""
    for wait in target.waits:
        if is_failing_check(wait) or (is_precondition_wait(wait) and not is_routine_wait(wait)):
            return wait
    return None


def has_failed(poll: Poll, target: DrainTarget, drain: Drain) -> bool:
    """Return whether the time is up, and a pod has not left or a check does not pass."""
    is_unfinished = target.awaits_drain and drain.ended_at is None
    return is_overdue(poll, drain) and (is_unfinished or find_failing_check(target) is not None)


def failure_finding(poll: Poll, target: DrainTarget, pods: str) -> Finding:
    """Return why the run gives up. `pods` describes those that have not left, or have not started again."""
    node = f"Node {target.machine.node_name}"
    drain = find_drain(poll, target.machine.name)
    check = find_failing_check(target)
    if check and drain and drain.ended_at:
        text = f"after the drain of {node}, {check.text}; {pods}"
    else:
        text = f"{node} is not drained after {format_duration(DRAIN_TIME_LIMIT)}: {pods}"

    fix = Step(
        f"let those pods run on another Node, or put the label {DRAIN_LABEL}=skip in their pod template, "
        "so that they stop with the Node"
    )
    reading = (poll.snapshot.drain_readings or {}).get(target.machine.node_name)
    if reading and reading.primaries:  # with the label, a primary would be wiped without a switchover
        promote = f"kubectl cnpg promote -n {reading.primaries[0].namespace} CLUSTER INSTANCE"
        fix = Step(f"in the workload cluster, make an instance on another Node the primary with `{promote}`")
    remedies = new_run_remedy(commands.submit(poll), fix), waiver_remedy(poll, target.pool)
    return Finding("undrained-node", text, remedies=remedies, key=target.machine.name)


def begin_drain(poll: Poll, reading: DrainReading) -> Drain:
    pods = sorted(reading.pods, key=lambda pod: not pod.is_application)
    workloads = tuple(dict.fromkeys(pod.workload for pod in pods))
    return Drain(started_at=poll.snapshot.server_time, workloads=workloads[:_MAX_RECORDED_WORKLOADS])


def with_drains(poll: Poll, drains: dict[str, Drain]) -> Poll:
    """Return the poll with exactly these drains, by Machine name."""
    preparations = {}
    for name, preparation in poll.run_state.hooks.preparations.items():
        if preparation.hooks_description or not has_departed(poll, name, preparation):
            was_drained = preparation.was_drained or name in drains
            preparations[name] = replace(preparation, drain=drains.get(name), was_drained=was_drained)

    now = poll.snapshot.server_time
    for name in drains.keys() - preparations.keys():
        baseline = find_baseline(poll, name)
        preparations[name] = Preparation(
            _NO_ROUND,
            "",
            now,
            hold_measured_since=now,
            workload_baseline=baseline,
            drain=drains[name],
            was_drained=True,
        )
    hooks = replace(poll.run_state.hooks, preparations=preparations)
    return poll if hooks == poll.run_state.hooks else poll.with_run_state(hooks=hooks)


def staying_nodes(poll: Poll) -> set[str]:
    """Return the Nodes that must not have a run's cordon.

    A user's hook may set one too, with the same annotation. A Node that has outlived its Machine is listed once a
    successor has taken its name.
    """
    names = set()
    for machine in poll.snapshot.machines:
        preparation = poll.run_state.hooks.preparations.get(machine.name)
        is_prepared = preparation is not None and bool(preparation.drain or not preparation.was_drained)
        if machine.node_name and not (is_prepared or is_departing(machine) or is_in_update(machine, poll)):
            names.add(machine.node_name)
    return names
