"""Tell a machine that has failed from one that is down for a normal reason, and check that a run has budget left.

A machine is expected to be down while it starts, is updated in place or is deleted. Any other machine that is down uses
the budget indefinitely. If such machines use all of it, no healthy machine could be replaced, so the run is refused.
"""

from collections.abc import Iterable, Iterator
from datetime import datetime

from guards.core.advice.remedies.suggest import suggest_remedies
from guards.core.gate.machines.health import ready_condition_age
from guards.core.gate.machines.order import exclude_deleting
from guards.core.model import Machine, Snapshot
from guards.core.poll import (
    Poll,
    is_recently_created,
    is_settling_after_update,
    max_unavailable_in,
    timestamp_age,
    update_end_time,
)
from guards.core.rollout.rules.counts import SHARED_BUDGET_LABEL, spare_worker_uids
from guards.core.rollout.rules.outlook import has_repairs
from guards.core.rollout.tracking.connectivity import counts_as_down
from guards.core.verdict import Finding
from guards.core.wording.commands import describe_machines
from guards.core.wording.phrases import join_machine_names, names_with_verb, with_causes
from guards.parameters import Scope
from guards.shared.messages.remedies import inspection_remedy


def check_budget_left(poll: Poll) -> Iterator[Finding]:
    """Refuse to start a run if the budget is already used up by machines that are down and not being replaced.

    This is checked only before a run. During a run, `check_budget` limits the number of machines that are not Ready.
    """
    if poll.is_repairing or has_repairs(poll):
        return

    for scope in poll.scopes:
        down = [machine for machine in poll.snapshot.machines_in_scope(scope) if is_down_unexpectedly(machine, poll)]
        limit = max_unavailable_in(poll, scope)
        if len(down) >= limit:
            text = f"{scope}: {join_machine_names(down)} down and not being replaced, budget {limit} is already used up"
            repair = inspection_remedy(f"repair {down[0].name} first", describe_machines(poll, down[0]))
            remedies = suggest_remedies(poll) or (repair,)
            yield Finding("budget-left", with_causes(text, down), remedies=remedies, gist=text, key=scope.value)


def down_machine_findings(machines: Iterable[Machine], budget_findings: Iterable[Finding] = ()) -> list[Finding]:
    """Return one finding for these unavailable machines, apart from those whose budget has a finding of its own.

    The key of such a finding is the label of its budget.
    """
    labels = {finding.key for finding in budget_findings}
    named = [machine for machine in machines if labels.isdisjoint((machine.scope, SHARED_BUDGET_LABEL))]
    if not named:
        return []
    text = f"{'Machine' if len(named) == 1 else 'Machines'} {names_with_verb(named)} unavailable"
    return [Finding(rule="", text=with_causes(text, named), gist=text)]


def is_down_unexpectedly(machine: Machine, poll: Poll) -> bool:
    """Return whether the machine is down for a reason other than deletion, an in-place update or starting up.

    The newest machine of a pool may be starting up even if it is outdated, because a commit can arrive while it boots.
    Other outdated machines never count as starting up.
    """
    if machine.deleting_since is not None or not counts_as_down(machine, poll):
        return False
    if machine.in_place_update_message or _may_be_rebooting(machine, poll) or may_recover(machine, poll):
        return False

    newest_creation_times = poll.snapshot.memoize(_newest_by_pool)
    if machine.outdated_reasons and machine.created_at != newest_creation_times[machine.scope, machine.pool]:
        return True
    return not is_recently_created(machine, poll)  # a young machine is still within its time to start up


def may_recover(machine: Machine, poll: Poll) -> bool:
    """Return whether a gated run should wait for this unavailable machine instead of failing.

    It waits if the machine failed only recently, or if the pool has more machines than replicas and can spare it.
    Waiting is safe because the gate blocks removals meanwhile.
    """
    if not poll.parameters.enforce:
        return False
    failed_recently = bool(machine.node_name) and ready_condition_age(machine, poll) < poll.parameters.repair_after
    return failed_recently or machine.uid in spare_worker_uids(poll)


def _may_be_rebooting(machine: Machine, poll: Poll) -> bool:
    """Return whether the machine may be rebooting after a recent in-place update."""
    update_ended_at = update_end_time(machine)
    if update_ended_at is None or not is_settling_after_update(machine, poll):
        return False
    return timestamp_age(update_ended_at, poll) < poll.progress_timeout(machine.scope)


def _newest_by_pool(snapshot: Snapshot) -> dict[tuple[Scope, str], datetime]:
    """Return the creation time of each pool's newest machine that is not deleting."""
    oldest_first = sorted(exclude_deleting(snapshot.machines), key=lambda machine: machine.created_at)
    # A later entry overwrites an earlier one, so each pool keeps its newest.
    return {(machine.scope, machine.pool): machine.created_at for machine in oldest_first}
