"""Decide whether a freed host may have the last copy of some data. Its disks stay intact until its reboot.

The checks allowed the removal because other machines had copies of the data. If one of those machines fails between the
permit and the reboot, the freed host may have the only copy left. Each reason to suspect this is a `DataRisk`, and
withholds the reboot. A user can accept a risk that has a name with the waiver `last-copy/NAME`.

A host is *freed* when its Machine is deleted, and Sidero wipes it at its next network boot. Its *peers* are the
cluster's other Machines. Risks have three sources:

- The peers are compared with their state at the permit, when the run noted which were Ready and which
  were down. `data_risks` reports those that have failed or disappeared since.
- The configured storage systems are asked for their copies. `data_risks` adds their last answer, `host.storage_risks`.
- A peer may have died so recently that its Node is still Ready. `heartbeat_risks` goes by the kubelets' heartbeats.
"""

from collections.abc import Iterable

from guards.core.freed import DataRisk, FreedHost, HostStage
from guards.core.gate.conditions.heartbeats import cluster_heartbeat_waits, is_heartbeat_failure
from guards.core.gate.machines.roster import find_record_pool, is_departing
from guards.core.hosts.tracking import (
    down_machine_names,
    find_host_replacement,
    is_needed_for_successor,
    serving_machine_names,
    vacated_hosts,
)
from guards.core.poll import Poll
from guards.core.wording.phrases import join_truncated
from guards.shared.messages.remedies import Risk, safe_remedy
from guards.shared.preconditions import is_waived

_MAX_RISKS = 3
"""How many risks are named for one host. They are stored in the Lease."""
_NOT_WAIVABLE = ""
"""The name of a risk that no waiver can accept."""


def data_risks(poll: Poll, host: FreedHost) -> tuple[DataRisk, ...]:
    """Return the reasons not to wipe the host.

    Reduced redundancy alone is not a reason: only the successor can restore it, and the successor needs this host.
    """
    risks = _lost_peer_risks(poll, host)
    if poll.parameters.storage:  # without `storage` entries, any stored risks are left over from an earlier run
        risks += host.storage_risks or ()
    return drop_waived_risks(poll, risks)


def drop_waived_risks(poll: Poll, risks: Iterable[DataRisk]) -> tuple[DataRisk, ...]:
    """Return the first few of the risks that the user has not waived, with the known ones before failed reads."""
    remaining = [risk for risk in risks if not (risk.waiver_name and _is_risk_waived(poll, risk.waiver_name))]
    remaining.sort(key=lambda risk: risk.is_failed_read)
    return tuple(remaining[:_MAX_RISKS])


def _is_risk_waived(poll: Poll, name: str) -> bool:
    return is_waived(poll.parameters.waive, "last-copy", name)


def _lost_peer_risks(poll: Poll, host: FreedHost) -> list[DataRisk]:
    """Return the risks from other machines that have failed or disappeared since the permit.

    They apply even if the `storage` systems report no risk, because those need not cover all the data.
    """
    if not host.left_with_permit:
        return []  # there is no earlier state to compare with, and no run reboots it

    failed = [name for name in down_machine_names(poll) if name not in host.already_down_peer_names]
    risks = [_failed_peers_risk(failed)] if failed else []
    if host.ready_peer_names is not None:
        accounted_for = {host.machine_name, *failed, *serving_machine_names(poll)}
        risks += [_missing_peer_risk(name) for name in host.ready_peer_names if name not in accounted_for]
    elif host.installation_id:  # a run could reboot this host, but cannot tell whether a peer has disappeared
        cause = "the Lease had no room for the names of the Machines that served at the permit"
        risks.append(DataRisk(waiver_name=waiver_name_for_host(poll, host), message=cause))
    return risks


def _failed_peers_risk(names: list[str]) -> DataRisk:
    fix = safe_remedy(f"bring {join_truncated(names)} back with its disks; deleting a Machine restores no data")
    message = f"{join_truncated(names)} has failed or was paused since the permit"
    return DataRisk(waiver_name=_NOT_WAIVABLE, message=message, remedies=(fix,))


def _missing_peer_risk(name: str) -> DataRisk:
    return DataRisk(waiver_name=name, message=f"{name} was deleted or has lost its Node since the permit")


def missing_heartbeat_message(poll: Poll, host: FreedHost) -> str:
    """Return a message about a missing heartbeat, or "" if none is missing.

    The Ready condition is not enough, because a dead machine's Node stays Ready for most of a minute.
    """
    if _is_risk_waived(poll, waiver_name_for_host(poll, host)):
        return ""
    return next((wait.reason for wait in cluster_heartbeat_waits(poll)), "")


def heartbeat_risks(poll: Poll, host: FreedHost) -> tuple[DataRisk, ...]:
    """Return a risk if a Node's heartbeat is stale or unreadable. Empty in a CLI command, which reads none."""
    if poll.run_state.is_read_only:
        return ()
    risks = []
    for wait in filter(is_heartbeat_failure, cluster_heartbeat_waits(poll)):
        safe_remedies = tuple(remedy for remedy in wait.remedies if remedy.loss is Risk.NOTHING)
        risks.append(DataRisk(waiver_name_for_host(poll, host), wait.reason, safe_remedies, wait.is_failed_read))
    return drop_waived_risks(poll, risks)


def awaits_first_heartbeats(poll: Poll) -> bool:
    """Return whether this pod has yet to see a first heartbeat of some kubelet. That takes only seconds."""
    return any(not is_heartbeat_failure(wait) for wait in cluster_heartbeat_waits(poll))


def waiver_name_for_host(poll: Poll, host: FreedHost) -> str:
    """Return the NAME for the waiver `last-copy/NAME`, with which a user accepts an unknown state of the data.

    This is the name of the host's pool, or of its Machine if the pool is unknown.
    """
    record = find_host_replacement(poll, host)
    pool = find_record_pool(poll, record) if record else None
    return pool.name if pool else host.machine_name


def needs_storage_read(poll: Poll, host: FreedHost) -> bool:
    """Return whether the host still needs a reboot, and the storage systems must be asked about its data."""
    if not poll.parameters.storage:
        return False
    if not host.node_name or not is_needed_for_successor(poll, host):
        return False
    if host.stage is HostStage.REBOOTED:
        return bool(host.reboot_blocked_reason)  # the latest attempt sent no reboot request
    # The old data is intact if the host awaits its reboot, or has booted its old installation again.
    return host.stage in (HostStage.RELEASED, HostStage.RETURNED)


def is_safe_to_wipe(poll: Poll, host: FreedHost) -> bool:
    """Return whether an operator may be told that a wipe loses nothing."""
    if not host.left_with_permit or host.ready_peer_names is None:
        return False  # the peers' state at the permit is unknown
    if poll.parameters.storage:
        if not needs_storage_read(poll, host) or host.storage_risks is None:
            return False  # there is no current answer from the storage systems
        if poll.run_state.is_read_only:
            return False  # a CLI command has only the answer that a run stored earlier
    return not (data_risks(poll, host) or missing_heartbeat_message(poll, host))


def leaving_nodes(poll: Poll) -> frozenset[str]:
    """Return the Nodes that are about to be wiped, so that their copies of the data do not count.

    Otherwise two freed hosts that still run could each be wiped because the other one has a copy.
    """
    nodes = {host.node_name for host in vacated_hosts(poll)}
    nodes -= {machine.node_name for machine in poll.snapshot.machines}  # another host has taken the name
    nodes |= {machine.node_name for machine in poll.snapshot.machines if is_departing(machine)}
    return frozenset(filter(None, nodes))
