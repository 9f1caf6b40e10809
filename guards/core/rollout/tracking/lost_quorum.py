"""Estimate from the Machines whether etcd has lost quorum, and say so before anything else.

While it has, the disks of the control plane are all that is left of the cluster. So every message names the loss, and
keeps no other remedy than those that stop removals. `heed_lost_quorum` is that rule.

etcd needs a majority of its members. Each control-plane Machine that has joined counts as a member, and its conditions
tell whether it is down. Losing quorum also takes down the API server from which those conditions come. So an
unreachable cluster counts as a sign too, if a member was already missing and no other could be spared.

For example, one of three members is being replaced, and the other two were last seen healthy. If the API now goes away,
one of those two has probably failed, although no condition can show it.
"""

from collections.abc import Iterable
from dataclasses import dataclass, replace
from datetime import timedelta

from guards.core.gate.machines.accounting import gate_of
from guards.core.gate.machines.etcd_evidence import MIN_CONTROL_PLANE_REPLICAS
from guards.core.gate.machines.health import ready_condition_age, spec_applied_at
from guards.core.gate.machines.quorum import quorum_size
from guards.core.gate.machines.roster import is_departing
from guards.core.model import Machine
from guards.core.poll import Poll, is_state_unknown, may_be_starting
from guards.core.rollout.tracking.connectivity import counts_as_down, is_cluster_unreachable
from guards.core.verdict import Finding, Level, Result
from guards.core.wording.commands import describe_machines
from guards.core.wording.phrases import join_machine_names
from guards.exits import Exit
from guards.parameters import Scope
from guards.shared.messages.remedies import Purpose, Remedy, inspection_remedy, safe_remedy
from guards.shared.messages.sentences import format_failure
from guards.shared.values import Ready

_UNKNOWN_HEALTH_GRACE = timedelta(seconds=60)
"""How long a member's health may be unknown before the member counts as down.

After one failed connection to etcd, the kubeadm provider reports the health of every member as unknown.
"""
_OUTAGE_DETECTION_TIME = timedelta(minutes=3)
"""How much earlier than Cluster API the provider may notice one and the same outage."""

ENDPOINT_CAUSE = "the new control-plane machines may not serve the API's endpoint or VIP"
ENDPOINT_REMEDY = safe_remedy(
    "try the API server at a control-plane machine's own address; if it answers, repair the VIP or load balancer"
)
_KEY = "lost"
_AVOID = (
    "Do not delete, reset or reinstall a control-plane machine: its disk holds etcd's data.",
    "Do not open the gate, scale the control plane or start a run.",
)


@dataclass(frozen=True, slots=True)
class LostQuorum:
    """What an operator is told about a loss of the quorum."""

    cause: str
    action: str
    reason: str
    remedies: tuple[Remedy, ...]

    @property
    def headline(self) -> str:
        return f"{self.cause}: {self.action}, and delete nothing"

    @property
    def finding(self) -> Finding:
        """Unlike other causes, this one has its instruction, because a short message leaves out the remedies."""
        text = f"{self.headline}; {self.reason}"
        return Finding("quorum", text, remedies=self.remedies, key=_KEY, level=Level.ERROR, avoid=_AVOID)


def heed_lost_quorum(poll: Poll, findings: Iterable[Finding]) -> tuple[Finding, ...]:
    """Return the findings of a message as they are, unless etcd has lost its quorum."""
    loss = find_lost_quorum(poll)
    if loss is None:
        return tuple(findings)
    others = [each for each in findings if (each.rule, each.key) != ("quorum", _KEY)]
    others = [replace(each, remedies=brakes_among(each.remedies)) for each in others]
    # The first cause tells later runs that a person has stopped this one, or that a hook has failed.
    position = int(bool(others) and others[0].rule in ("stopped", "hook"))
    return (*others[:position], loss.finding, *others[position:])


def result_heeding_quorum(poll: Poll, result: Result) -> Result:
    if result.exit is Exit.DONE or not find_lost_quorum(poll):
        return result
    causes = heed_lost_quorum(poll, result.findings)
    return replace(result, sentence=format_failure(causes, result.label), causes=causes)


def brakes_among(remedies: Iterable[Remedy]) -> tuple[Remedy, ...]:
    return tuple(remedy for remedy in remedies if remedy.purpose is Purpose.BRAKE)


def find_lost_quorum(poll: Poll) -> LostQuorum | None:
    """Return the loss if most etcd members are down, or if the API went away while etcd could not spare a member."""
    members = _probable_members(poll)
    if not members:
        return None
    if any(machine.has_only_legacy_conditions for machine in poll.snapshot.machines):
        return None  # conditions in Cluster API's old format are not read, so the machines' health is unknown

    down_members = [machine for machine in members if _is_member_down(machine, poll)]
    alive_count = len(members) - (len(down_members) or int(_was_unhealthy_before_the_outage(poll)))
    voting_count = alive_count + _count_still_voting(down_members, poll)
    spare_votes = voting_count - quorum_size(len(members))

    if spare_votes < 0:
        names = join_machine_names(down_members)
        reason = f"{len(down_members)} of {len(members)} etcd members are down or unknown ({names})"
        return _describe_loss(poll, suspects=down_members, reason=reason)
    if spare_votes == 0 and is_cluster_unreachable(poll.snapshot) and alive_count < _desired_replicas(poll):
        reason = "the workload cluster's API went away while etcd could not spare another member"
        return _describe_loss(poll, suspects=members, reason=reason)
    return None


def _was_unhealthy_before_the_outage(poll: Poll) -> bool:
    """Return whether etcd was unhealthy while the API still answered. A Ready machine had then lost its member."""
    cluster = poll.snapshot.cluster
    lost_at = cluster.remote_connection_since
    if cluster.remote_connection_status is not Ready.FALSE or lost_at is None:
        return False
    times = (pool.etcd_unhealthy_since for pool in poll.snapshot.pools if pool.replicas >= MIN_CONTROL_PLANE_REPLICAS)
    return any(since + _OUTAGE_DETECTION_TIME < lost_at for since in times if since)


def _count_still_voting(down_members: list[Machine], poll: Poll) -> int:
    """Count the machines that are down for Kubernetes, but whose etcd member is known to be running.

    A kubelet that reports NotReady is itself running. If the provider also finds etcd healthy, so is the member.
    """
    is_etcd_healthy = any(pool.etcd_healthy for pool in poll.snapshot.pools)
    if not is_etcd_healthy or is_cluster_unreachable(poll.snapshot):
        return 0
    with_running_kubelet = [machine for machine in down_members if machine.node_ready_status is Ready.FALSE]
    return sum(not _reports_etcd_problem(machine) for machine in with_running_kubelet)


def _describe_loss(poll: Poll, suspects: list[Machine], reason: str) -> LostQuorum:
    instruction = f"check the power, console and network of {join_machine_names(suspects)}"
    cause = "etcd has probably lost quorum"
    action = "bring a control-plane node back"
    remedies = [
        inspection_remedy(instruction, describe_machines(poll, *suspects)),
        safe_remedy("power on or restart a node that is down, and keep its disk"),
    ]
    if may_have_lost_endpoint(poll):
        cause = "the API's endpoint or VIP is gone, or etcd has lost quorum"
        action = "check both"
        reason = f"{ENDPOINT_CAUSE}, and no old one is left"
        remedies.insert(0, ENDPOINT_REMEDY)
    return LostQuorum(cause, action, reason, tuple(remedies))


def may_have_lost_endpoint(poll: Poll) -> bool:
    """Return whether the workload API went away when the last old control-plane machine did.

    A VIP or a load balancer needs only one machine. So if a commit keeps the new ones from serving it, as by renaming
    their network interface, nothing shows until then.
    """
    snapshot = poll.snapshot
    if not is_cluster_unreachable(snapshot) or any(machine.has_only_legacy_conditions for machine in snapshot.machines):
        return False
    machines = snapshot.machines_in_scope(Scope.CONTROL_PLANE)
    staying = [machine for machine in machines if not is_departing(machine)]
    if not staying or any(machine.outdated_reasons for machine in staying):
        return False
    replicas = sum(pool.replicas for pool in snapshot.pools_in_scope(Scope.CONTROL_PLANE))
    if len(staying) < max(len(machines), replicas):
        return True
    if any(record.scope is Scope.CONTROL_PLANE for record in gate_of(snapshot).records.replacements):
        return True

    cluster = snapshot.cluster
    lost_at = cluster.remote_connection_since if cluster.remote_connection_status is Ready.FALSE else None
    since_last_machine = (lost_at or snapshot.server_time) - max(map(spec_applied_at, staying))
    return since_last_machine <= poll.progress_timeout(Scope.CONTROL_PLANE)


def _probable_members(poll: Poll) -> list[Machine]:
    """Return the machines that are probably in etcd: not one that is leaving, nor the newest while it starts."""
    if not poll.snapshot.cluster.control_plane_initialized:
        return []

    machines = poll.snapshot.machines_in_scope(Scope.CONTROL_PLANE)
    newest = max(machines, key=lambda machine: machine.created_at, default=None)
    members = []
    for machine in machines:
        has_joined = bool(machine.node_name)
        is_leaving = machine.deleting_since is not None or machine.is_leaving_etcd
        belongs_to_no_pool = bool(machine.orphan_reason)
        if not has_joined or is_leaving or belongs_to_no_pool:
            continue
        if machine is newest and may_be_starting(machine, poll) and counts_as_down(machine, poll):
            continue
        members.append(machine)
    return members


def _is_member_down(machine: Machine, poll: Poll) -> bool:
    """Return whether the machine's etcd member may be down.

    A machine can be down for a reason that does not stop etcd, such as disk pressure or a readiness gate. So a further
    sign is needed: a state that stays unknown, a failing etcd condition, or a Node that is not Ready. While the cluster
    is unreachable, an in-place update is such a sign too.
    """
    if not counts_as_down(machine, poll):
        return False
    if is_state_unknown(machine):
        return is_cluster_unreachable(poll.snapshot) or ready_condition_age(machine, poll) >= _UNKNOWN_HEALTH_GRACE
    if _reports_etcd_problem(machine):
        return True

    is_node_ready = machine.node_ready_status is Ready.TRUE
    if is_cluster_unreachable(poll.snapshot):
        return not is_node_ready or bool(machine.in_place_update_message)
    if may_be_starting(machine, poll) and machine.node_ready_status is Ready.FALSE:
        return False  # etcd starts before the Node's network
    return not is_node_ready


def _reports_etcd_problem(machine: Machine) -> bool:
    """Return whether an etcd condition, such as EtcdMemberHealthy, is a reason why the machine is not Ready."""
    return "Etcd" in machine.not_ready_message


def _desired_replicas(poll: Poll) -> int:
    """Return the control plane's size according to its pool, or else its Cluster, or else its Machines."""
    snapshot = poll.snapshot
    replicas = sum(pool.replicas for pool in snapshot.pools_in_scope(Scope.CONTROL_PLANE))
    if replicas:
        return replicas
    return snapshot.cluster.control_plane_replicas or len(snapshot.machines_in_scope(Scope.CONTROL_PLANE))
