"""The hold that protects etcd's quorum. It applies whatever the budget is, and also in a repair run."""

from collections.abc import Iterator

from guards.core.gate.holds.request import PermitRequest
from guards.core.gate.machines.accounting import find_other_member_permit
from guards.core.gate.machines.etcd_evidence import are_peers_running, objections_of_members, runs_talos
from guards.core.gate.machines.health import is_named, is_stable
from guards.core.poll import is_in_update, is_ready
from guards.core.verdict import Finding
from guards.core.wording.phrases import join_truncated, waiting_for
from guards.parameters import Scope


def quorum_holds(request: PermitRequest) -> Iterator[Finding]:
    """Let a control-plane machine go only while every other member exists, is healthy, and has no permit."""
    poll = request.poll
    pool = request.pool
    removal = request.removal
    if pool.scope is not Scope.CONTROL_PLANE:
        return
    (target,) = removal.machines  # the permit names this Machine, so no other one can go with it
    machines = poll.snapshot.machines_in_scope(Scope.CONTROL_PLANE)

    unstable = [machine for machine in machines if machine is not target and not is_stable(machine, poll)]
    if unstable:
        yield Finding("quorum", waiting_for(unstable))

    # A machine that its update has broken never settles, and must be able to go. For the named one, see `reboot_holds`.
    is_target_awaited = not (removal.takes_only_unavailable or is_named(target, poll))
    if is_in_update(target, poll) and is_target_awaited:
        yield Finding("quorum", f"waiting for the in-place update of {target.name} to finish and settle")
    if len(machines) < pool.replicas:
        yield Finding("quorum", f"waiting for a replacement ({len(machines)} of {pool.replicas} machines exist)")

    # While the target is down, etcd as a whole is unhealthy. Some providers report each member, and so can tell
    # that all the others are healthy. Talos machines must say so themselves.
    is_expendable = target.name in (pool.etcd_safe_to_remove_names or ())
    may_be_the_cause = removal.takes_only_unavailable and not is_ready(target)
    if _needs_answers(request):
        objections = list(objections_of_members(poll, target))
        yield from objections
        is_expendable = not objections
        # A Talos Node stays Ready without its etcd. If all others are sound, the provider complains of this one.
        may_be_the_cause |= bool(removal.permit.go_ahead_of) and are_peers_running(poll, target)
    etcd_can_spare_it = is_expendable and may_be_the_cause
    if not target.node_name and not etcd_can_spare_it:
        yield Finding("quorum", f"{target.name} has no Node")
    if not is_ready(target) and is_target_awaited:
        yield Finding("quorum", f"waiting for {target.name} to come back, or to count as broken")

    # A target that is down is itself a reason for the provider's complaints, so they count only if it is Ready.
    provider_objects = not pool.etcd_healthy or (bool(pool.health_problems) and is_ready(target))
    if provider_objects and not etcd_can_spare_it:
        yield Finding("quorum", join_truncated(pool.health_problems) or "the provider does not report etcd as healthy")

    if permit := find_other_member_permit(poll, removal.permit):
        yield Finding("quorum", f"the permit for {permit} may still be used")


def _needs_answers(request: PermitRequest) -> bool:
    """Return whether the permit depends on what the other members say.

    A go-ahead on Talos and a health check's permit always do. A run also asks them about the machine of `--replace`,
    and about an outdated one that the provider tries to remediate. If it cannot, that machine gets its permit like
    any other: only while the provider reports etcd as healthy.
    """
    poll = request.poll
    (target,) = request.removal.machines
    if request.removal.permit.go_ahead_of:
        return runs_talos(request.pool)
    if request.removal.is_for_health_check:
        return True
    can_ask = poll.snapshot.etcd_answers is not None and not poll.snapshot.talos_access_problem
    is_remediated = target.is_remediation_due and bool(target.outdated_reasons)
    return can_ask and (is_remediated or is_named(target, poll))
