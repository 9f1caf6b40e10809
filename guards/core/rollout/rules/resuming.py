"""Decide whether a run in the `wait` step has a reason to continue the rollout, and whether it can.

While one of these reasons holds, the supervising step must not start the same wait again, or the run would loop between
the two steps forever.
"""

from guards.core.gate.conditions.heartbeats import final_heartbeat_waits
from guards.core.gate.machines.health import is_stable, ready_condition_age
from guards.core.gate.plan import permits_to_grant
from guards.core.model import Machine
from guards.core.poll import Poll
from guards.core.rollout.rules.budget import find_budget_violations
from guards.core.rollout.rules.down_machines import check_budget_left
from guards.core.rollout.rules.hooks import machines_with_due_hooks
from guards.core.rollout.rules.step_end import replacements_to_await
from guards.core.rollout.rules.waiting import sole_pending_waits
from guards.core.rollout.tracking.connectivity import is_cluster_unreachable
from guards.core.rollout.tracking.work_left import describe_work_left
from guards.core.verdict import Approval
from guards.core.wording import join_truncated
from guards.parameters import Scope


def find_reason_to_resume(poll: Poll, step: Scope, approval: Approval | None) -> str | None:
    """Return the first reason to continue the rollout, or None. `approval` is the one that the run has requested."""
    if approval and approval.is_granted:
        return "the approval was given"
    if approval and approval.is_void:
        return "the approval node has ended without an approval, for example by a Resume that lifted Argo's Suspend"
    if permits := permits_to_grant(poll, step):
        return f"{join_truncated(map(str, permits))} can get a permit"
    for machine in machines_with_due_hooks(poll, step):
        return f"the hooks of {machine} are due"
    if approval_change := _describe_changed_approval(poll, step, approval):
        return approval_change

    remaining_work = describe_work_left(poll, poll.scopes_up_to(step)) or replacements_to_await(poll, step)
    if remaining_work or final_heartbeat_waits(poll):
        return None
    return "no machine is left to replace"


def _describe_changed_approval(poll: Poll, step: Scope, approval: Approval | None) -> str | None:
    """Return a reason to stop waiting if the run now needs another approval than it has requested, or none.

    Return None while a machine flaps between Ready and not Ready. Each flap changes which pool rolls out next, and
    would restart the `wait` step.
    """
    waits = sole_pending_waits(poll, step)
    if not waits or any(_may_be_flapping(machine, poll) for machine in poll.snapshot.machines):
        return None

    requested_key = approval.key if approval else ""
    first_wait = waits[0]
    needs_approval = any(wait.rule == "approval" for wait in waits)
    if requested_key and not needs_approval and first_wait.rule == "window":
        return "the approval is no longer needed"
    # An approval is requested only once it is the first wait, which is after the soak time and the checks.
    if first_wait.rule == "approval" and first_wait.key != requested_key:
        return f"another approval is needed ({first_wait.detail})"
    return None


def _may_be_flapping(machine: Machine, poll: Poll) -> bool:
    has_changed_recently = ready_condition_age(machine, poll) < poll.parameters.repair_after
    return has_changed_recently and bool(machine.node_name) and not is_stable(machine, poll)


def is_temporarily_blocked(poll: Poll) -> bool:
    """Return whether the run must keep waiting for a problem that may be temporary, such as a pause or an outage.

    If the run continued now, it would repeat its preflight checks and fail.
    """
    if any(find_budget_violations(poll)) or any(check_budget_left(poll)):
        return True
    return bool(poll.blocking_pauses) or is_cluster_unreachable(poll.snapshot)
