"""Decide whether a run may reboot a freed host. Sidero then wipes all of its disks.

The reboot cannot be undone, so the run must be sure what it reboots. Before the permit, it records the ID of the Talos
installation on the host, and it later sends the request only if that same installation answers.

A host is *freed* when its Machine is gone. Sidero, which represents it as a Server, wipes it at its next network boot.
But Sidero cannot power-cycle a host without a BMC, so that host keeps running its old installation.

Each `*_reason` function tests one requirement. It returns the reason against the reboot, or "" if there is none.
"""

from collections.abc import Collection, Iterable
from datetime import timedelta

from guards.core.evidence import EtcdView, FailedQuery, TalosAnswers, TalosTarget
from guards.core.freed import FreedHost, HostStage, ServerState
from guards.core.gate.machines.order import exclude_deleting
from guards.core.hosts.tracking import is_needed_for_successor, vacated_hosts
from guards.core.model import ClusterFacts
from guards.core.poll import Poll, timestamp_age
from guards.parameters import Scope
from guards.shared.values import TalosInstallation

REBOOT_RESEND_DELAY = timedelta(minutes=2)
"""How long to wait before repeating a reboot request. Talos acknowledges a request first, and may then drop it."""
_MAX_REBOOT_REQUESTS = 3


def manual_reboot_reason(poll: Poll, host: FreedHost) -> str:
    """Return why no run reboots this host, or "" if one does."""
    if not poll.parameters.reboot_freed:
        return "hosts.rebootFreed is not set"
    if not is_needed_for_successor(poll, host):
        return f"no new Machine is to replace {host.machine_name}"
    if not host.left_with_permit:
        return f"{host.machine_name} left without a permit"
    if host.is_under_maintenance:
        return f"{host.machine_name} was marked for maintenance"
    if not host.installation_id:
        return "no run identified it before the permit"
    if poll.run_state.cluster.backup_restore_evidence or poll.snapshot.backup_restore_evidence:
        return "the management cluster was restored, so Sidero's records may be out of date"
    return ""


def hosts_to_contact(poll: Poll) -> list[FreedHost]:
    """Return the hosts to contact now: for a first reboot, or to see what has come of the last one."""
    due = []
    for host in vacated_hosts(poll):
        needs_first_reboot = host.stage is HostStage.RELEASED and not manual_reboot_reason(poll, host)
        # Follow up even if the successor got another host: this one may have booted its old installation again.
        time_since_request = timestamp_age(host.reboot_requested_at or host.stage_since, poll)
        needs_follow_up = host.stage is HostStage.REBOOTED and time_since_request >= REBOOT_RESEND_DELAY
        if needs_first_reboot or needs_follow_up:
            due.append(host)
    return due


def find_old_installation(
    host: FreedHost, answers: Iterable[TalosInstallation | FailedQuery]
) -> TalosInstallation | str:
    """Return the answer from the Talos installation that was recorded before the permit.

    If it has not answered, return a message that says what answered at each address. The host's UUID alone is not
    enough, because the successor runs on the same host.
    """
    mismatches = []
    for answer in answers:
        if isinstance(answer, FailedQuery):
            mismatches.append(answer.message)
        elif not answer.runs_on(host.server_name):
            mismatches.append(f"{answer.address}: another host answers")
        elif answer.node_identity != host.installation_id:
            mismatches.append(f"{answer.address}: another installation answers")
        else:
            return answer
    return "; ".join(mismatches) or "it has no IP address"


def has_booted_again(host: FreedHost, answer: TalosInstallation) -> bool:
    """Return whether the old installation has started again since a run asked it to reboot."""
    return host.reboot_count > 0 and not answer.is_same_boot(host.boot_time)


def reboots_exhausted_reason(host: FreedHost) -> str:
    """Return why no further reboot request is sent, or "" if the limit has not been reached."""
    if host.reboot_count >= _MAX_REBOOT_REQUESTS:
        return f"it has not acted on {_MAX_REBOOT_REQUESTS} reboot requests"
    return ""


def not_released_reason(server: ServerState | None) -> str:
    """Return why the Server is not one that Sidero has released and is yet to wipe, or "" if it is."""
    if server is None or not server.accepted:
        return "its Server is no longer accepted"
    if server.has_power_management:
        return "Sidero manages its power"
    if server.has_server_binding or server.in_use:
        return "its Server is in use"
    if server.is_clean or server.is_wiping:
        return "Sidero's agent has already started on it"
    if server.referring_metal_machines:
        return f"{server.referring_metal_machines[0]} names it in serverRef, so Sidero may bind it at any time"
    return ""


def cluster_frozen_reason(cluster: ClusterFacts) -> str:
    """Return how an operator has frozen all changes to the Cluster, or "" if nobody has."""
    if cluster.hold_annotation is not None:
        return f"Cluster {cluster.name} is on hold"
    if cluster.paused:
        return f"Cluster {cluster.name} is paused"
    if cluster.deleting:
        return f"Cluster {cluster.name} is being deleted"
    return ""


def host_must_stay_up_reason(poll: Poll, host: FreedHost, sidero_nodes: Collection[str] | None) -> str:
    """Return why the host's network boot would fail, or would end this pod, or "" if neither.

    `sidero_nodes` are the Nodes on which Sidero serves network boots, or None if it has no Service in this cluster.
    """
    if host.node_name and host.node_name == poll.parameters.node_name:
        return "this run's pod is on it"
    if sidero_nodes is None:
        return ""  # Sidero cannot be checked, but it was running when it released the Server

    other_sidero_nodes = set(sidero_nodes) - {host.node_name}
    if not other_sidero_nodes:
        return "Sidero's controller is not ready on another Node, so the host would start its old installation"
    return ""


def etcd_peers(poll: Poll, host: FreedHost) -> list[TalosTarget]:
    """Return the machines to ask about etcd before this host is rebooted. There are none for a worker."""
    if host.scope is not Scope.CONTROL_PLANE:
        return []
    peers = exclude_deleting(poll.snapshot.machines_in_scope(Scope.CONTROL_PLANE))
    return [
        TalosTarget(
            uid=peer.uid, name=peer.name, node_name=peer.node_name, addresses=peer.addresses, is_control_plane=True
        )
        for peer in peers
        if peer.node_name
    ]


def etcd_needs_host_reason(answers: TalosAnswers) -> str:
    """Return why etcd may lose quorum without the host, or "" if the other machines have it among themselves.

    The provider deletes a Machine even if its member could not leave, so the host may still vote.
    """
    healthy_ids = set()
    voter_count = 0
    for view in answers.etcd.values():
        if not isinstance(view, EtcdView):
            continue  # the query failed
        voters = [member for member in view.members if not member.is_learner]
        voter_count = max(voter_count, len(voters))
        if view.leader_id and not view.is_learner and not view.errors:
            healthy_ids.add(view.member_id)

    if not voter_count:
        return "no other control-plane machine reports etcd's members"
    quorum = voter_count // 2 + 1
    if len(healthy_ids) < quorum:
        return f"the other machines have only {len(healthy_ids)} healthy of etcd's {voter_count} voting members"
    return ""
