"""Follow the hosts that a rollout frees, and reboot those that Sidero cannot.

A host is *freed* when its Machine is gone. Sidero wipes it at its next network boot, but cannot power-cycle a host
without a BMC, which keeps running the old Talos *installation*. The run then sends the reboot through the Talos API.

A host is recorded before its Machine gets a permit, while it is still certain which installation is its own. It
normally passes the stages IN_USE, LEFT (its Machine is gone), RELEASED (by Sidero), REBOOTED and WIPING, and is
forgotten when its Server is clean. If it boots its old installation again, its stage is RETURNED.

The reboot destroys the host's data, so it must never reach a host that is in use again. Its order is what makes it
safe. The connection to the old installation is opened first, then the Server is read, and the request goes over that
same connection. A connection cannot outlive a boot, so the request cannot reach an installation that has started since.
The data, etcd's quorum and Sidero are checked before the request is recorded, and again before it is sent.

A failed check raises `PermitWithheld`, which ends only the current attempt. The reasons are in `guards.core.hosts`.
"""

from collections.abc import Callable
from contextlib import closing
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta

from guards.core.freed import FreedHost, HostStage
from guards.core.history import FindingReported
from guards.core.hosts import reboots
from guards.core.hosts.last_copies import (
    awaits_first_heartbeats,
    data_risks,
    missing_heartbeat_message,
    needs_storage_read,
)
from guards.core.hosts.tracking import (
    can_read_servers,
    is_any_host_awaited,
    vacated_hosts,
    with_host,
    with_next_hosts,
    with_servers,
)
from guards.core.model import Snapshot
from guards.core.poll import Poll
from guards.core.remediation.credential import unusable_credential_reason
from guards.core.verdict import Finding, Verdict
from guards.kube.access import CLUSTER
from guards.kube.capi.clusters import parse_cluster
from guards.kube.errors import KubeError
from guards.kube.lease.lock import LeaseLost
from guards.kube.ports import Clock, ManagementCluster
from guards.output.journal import Journal
from guards.parameters import RebootMode, Scope
from guards.probes.bare_metal.sidero_servers import boot_service_nodes, read_servers
from guards.probes.prober import Prober
from guards.runner.own_workflow import OwnWorkflowReader
from guards.runner.permit_writer import MAX_SNAPSHOT_AGE, age_on_both_clocks
from guards.runner.revocation import PermitWithheld
from guards.runner.session import LeaseSession
from guards.shared.messages.text import printable
from guards.shared.values import TalosInstallation
from guards.shared.workload_access import WORKLOAD_READ_SECONDS
from guards.talos.ports import MACHINE_QUERY_SECONDS, Channel, OutcomeUnknown, TalosError, TalosHosts

_SERVER_POLL_INTERVAL = timedelta(seconds=10)
"""How often the Servers are read while a host is on its way back. A run may list them, but not watch them."""
_RISK_CHANGE_POLL_DELAY = timedelta(seconds=1)
"""The delay until the next poll after a host's storage risks have changed, so that the operator is told promptly."""

_MAX_REASON_LENGTH = 400
_MAX_STORAGE_READ_TIME = timedelta(seconds=WORKLOAD_READ_SECONDS)
_MAX_ETCD_READ_TIME = timedelta(seconds=MACHINE_QUERY_SECONDS)
_ATTEMPT_ERRORS = (PermitWithheld, TalosError, KubeError, LeaseLost)  # they end one attempt, but not the step


@dataclass
class FreedHostTracker:
    """Keeps `HostState.freed_hosts` for one step. Not thread-safe."""

    cluster: ManagementCluster
    clock: Clock
    session: LeaseSession
    rebooter: HostRebooter
    _servers_read_at: datetime | None = None
    _reboots_tried_at: datetime | None = None

    def track_hosts(self, poll: Poll) -> Poll:
        """Return the poll with the next hosts recorded, and with the freed ones at their current stage."""
        poll = with_next_hosts(poll)
        if _has_identified_host(poll):
            self.session.renew_and_store(poll)  # no permit is granted until the Lease has the installation
        if not _has_hosts_to_follow(poll) or not _is_due(self._servers_read_at, poll):
            return poll

        self._servers_read_at = poll.now
        try:
            servers = read_servers(self.cluster, [host.server_name for host in vacated_hosts(poll)])
        except KubeError as error:
            self.rebooter.log_once(poll, f"the Servers cannot be read: {type(error).__name__}")
            return poll
        return with_servers(poll, servers)

    def reboot_due_hosts(self, poll: Poll, verdict: Verdict) -> tuple[Poll, Verdict]:
        """Reboot the hosts that are due, unless the step is ending and so could not watch them come back."""
        if verdict.exit is not None or not _has_hosts_to_follow(poll):
            return poll, verdict

        hosts_with_storage = [host for host in vacated_hosts(poll) if needs_storage_read(poll, host)]
        has_work = bool(hosts_with_storage or reboots.hosts_to_contact(poll))
        if has_work and _is_due(self._reboots_tried_at, poll):
            poll = self._read_storage_and_reboot(poll, hosts_with_storage)
            if any(_have_risks_changed(poll, host) for host in hosts_with_storage):
                return poll, _with_poll_within(verdict, _RISK_CHANGE_POLL_DELAY)
        if has_work or is_any_host_awaited(poll):
            return poll, _with_poll_within(verdict, _SERVER_POLL_INTERVAL)
        return poll, verdict

    def _read_storage_and_reboot(self, poll: Poll, hosts_with_storage: list[FreedHost]) -> Poll:
        for host in hosts_with_storage:
            self.session.renew_and_store(poll)  # the read can take most of the Lease's duration
            poll = with_host(poll, self.rebooter.with_storage_risks(poll, host))
        for host in reboots.hosts_to_contact(poll):
            poll = self.rebooter.try_reboot(poll, host)
        self._reboots_tried_at = self.clock.now()
        return poll


def _have_risks_changed(poll: Poll, earlier: FreedHost) -> bool:
    return earlier.storage_risks != poll.run_state.hosts.freed_hosts[earlier.server_name].storage_risks


def _has_hosts_to_follow(poll: Poll) -> bool:
    return bool(vacated_hosts(poll)) and can_read_servers(poll)


def _has_identified_host(poll: Poll) -> bool:
    """Return whether the run knows the Talos installation of a host that is still in use."""
    hosts = poll.run_state.hosts.freed_hosts.values()
    return any(host.installation_id and host.stage is HostStage.IN_USE for host in hosts)


def _is_due(last_attempt_at: datetime | None, poll: Poll) -> bool:
    return last_attempt_at is None or poll.now - last_attempt_at >= _SERVER_POLL_INTERVAL


def _with_poll_within(verdict: Verdict, interval: timedelta) -> Verdict:
    return replace(verdict, max_poll_interval=min(verdict.max_poll_interval, interval))


@dataclass
class HostRebooter:
    """Checks, records and sends the reboots of one step. Not thread-safe."""

    cluster: ManagementCluster
    clock: Clock
    journal: Journal
    session: LeaseSession
    prober: Prober | None
    read_snapshot: Callable[[], Snapshot]  # reads the Machines and the heartbeats anew; raises KubeError
    _logged_lines: set[str] = field(default_factory=set)

    def try_reboot(self, poll: Poll, host: FreedHost) -> Poll:
        """Reboot the host if that is safe. Return the poll with the host's new stage, or with why it is blocked."""
        # A new pod needs a few seconds to see a heartbeat of each kubelet, which is not worth reporting.
        if awaits_first_heartbeats(poll):
            return poll
        try:
            talos = self._usable_client(poll)
            identities = talos.identify({host.server_name: host.addresses})
            answer = reboots.find_old_installation(host, identities[host.server_name])
            if isinstance(answer, str):  # the reason why the old installation was not found
                # After a reboot request, getting no answer is expected: the host is booting Sidero's agent.
                blocked_reason = "" if host.reboot_count else answer
                return with_host(poll, replace(host, reboot_blocked_reason=blocked_reason))
            if reboots.has_booted_again(host, answer):  # the old installation is back, so nothing was wiped
                returned_host = replace(
                    host, stage=HostStage.RETURNED, stage_since=poll.snapshot.server_time, reboot_blocked_reason=""
                )
                return with_host(poll, returned_host)

            _withhold_if(reboots.reboots_exhausted_reason(host))
            _withhold_if(reboots.manual_reboot_reason(poll, host))
            _withhold_if(_data_risk_reason(poll, host))
            return self._reboot(poll, host, talos, answer)
        except _ATTEMPT_ERRORS as error:
            return self._note_blocked(poll, host, str(error))

    def _note_blocked(self, poll: Poll, host: FreedHost, reason: str) -> Poll:
        """Log why the host is not rebooted, and return the poll with that reason recorded."""
        blocked_reason = printable(reason, _MAX_REASON_LENGTH)
        self.log_once(poll, f"{host} is not rebooted: {blocked_reason}")
        if host.stage is HostStage.RELEASED and data_risks(poll, host):
            # The operator is already notified of the risks. A stored reason would notify again when they end.
            blocked_reason = ""
        return with_host(poll, replace(host, reboot_blocked_reason=blocked_reason))

    def with_storage_risks(self, poll: Poll, host: FreedHost) -> FreedHost:
        """Return the host with the current risks that wiping it would pose to the data in storage systems."""
        if not poll.parameters.storage or not host.node_name:
            return host
        from guards.probes.freed_data import find_storage_risks

        assert self.prober is not None, "a run follows hosts only with preconditions.hosts"
        context = self.prober.new_context(poll.snapshot)
        return replace(host, storage_risks=find_storage_risks(context, poll, host))

    def log_once(self, poll: Poll, text: str) -> None:
        if text not in self._logged_lines:
            self._logged_lines.add(text)
            self.journal.log_line(poll.now, Finding("freed-host", text))

    def _usable_client(self, poll: Poll) -> TalosHosts:
        talos = self.prober.tools.hosts if self.prober else None
        if talos is None:
            raise PermitWithheld("this pod has no Talos client")
        _withhold_if(unusable_credential_reason(talos.credential(), self.clock.now(), poll.parameters))
        return talos

    def _reboot(self, poll: Poll, host: FreedHost, talos: TalosHosts, installation: TalosInstallation) -> Poll:
        """Check, record and send one reboot, in the order that the module's docstring explains.

        If a check fails after the request is recorded, the returned poll has the host without that request. So only a
        request that was sent, or whose pod was lost, counts in `host.reboot_count`.
        """
        _require_quorum_without(host, poll, talos)

        with closing(talos.connect_to(installation)) as channel:
            began_at = self.clock.now()
            server_ahead = self.clock.server_ahead()
            self._require_network_boot(poll, host)
            self._require_authority(poll)
            self._require_released(host)
            recorded_host = self._record_request(poll, host, installation)

            # Everything is read again, because connecting and the Lease's write may have taken long. The two slow reads
            # come first. Their time is allowed on top of `MAX_SNAPSHOT_AGE`, but only up to their own time limits,
            # because more would mean that the pod has stalled.
            try:
                storage_read_at = self.clock.now()
                host = self.with_storage_risks(poll, host)
                etcd_read_at = self.clock.now()
                _require_quorum_without(host, poll, talos)
                storage_time = min(etcd_read_at - storage_read_at, _MAX_STORAGE_READ_TIME)
                etcd_time = min(self.clock.now() - etcd_read_at, _MAX_ETCD_READ_TIME)

                self._recheck_management_cluster(poll, host)
                age = age_on_both_clocks(self.clock, began_at, server_ahead)
                if age > MAX_SNAPSHOT_AGE + storage_time + etcd_time:
                    raise PermitWithheld("the API server answers too slowly for current checks")
            except _ATTEMPT_ERRORS as error:  # caught here, so that the host keeps the storage risks that were read
                return self._note_blocked(poll, host, str(error))

            updated_host, log_text, is_accepted = _send_request(channel, recorded_host)
        now = self.clock.now()
        event = FindingReported(now, "freed-host", log_text, rebooted=host.machine_name if is_accepted else "")
        self.journal.log_line(now, event.finding, event)
        return with_host(poll, updated_host)

    def _recheck_management_cluster(self, poll: Poll, host: FreedHost) -> None:
        """Repeat the checks that read the management cluster. The Server is read last, just before the request."""
        self._require_network_boot(poll, host)
        fresh_poll = replace(poll, snapshot=self.read_snapshot())
        _withhold_if(reboots.manual_reboot_reason(fresh_poll, host))
        _withhold_if(_data_risk_reason(fresh_poll, host))
        if not self.session.lock.confirm_unchanged():
            raise PermitWithheld("another process of this run has just written the Lease")
        self._require_authority(poll)
        self._require_released(host)

    def _require_authority(self, poll: Poll) -> None:
        """Raise PermitWithheld unless the Lease is held, the step still runs, and nothing on the Cluster stops it."""
        parameters = poll.parameters
        _withhold_if(self.session.not_held_reason)
        OwnWorkflowReader(self.cluster, self.session).require_running()
        cluster_object = self.cluster.get(CLUSTER, parameters.cluster_namespace, parameters.cluster_name)
        cluster_facts = parse_cluster(cluster_object, self.cluster.served_version(CLUSTER))
        _withhold_if(reboots.cluster_frozen_reason(cluster_facts))

    def _require_network_boot(self, poll: Poll, host: FreedHost) -> None:
        _withhold_if(reboots.host_must_stay_up_reason(poll, host, boot_service_nodes(self.cluster)))

    def _require_released(self, host: FreedHost) -> None:
        servers = read_servers(self.cluster, [host.server_name])
        _withhold_if(reboots.not_released_reason(servers.get(host.server_name)))

    def _record_request(self, poll: Poll, host: FreedHost, installation: TalosInstallation) -> FreedHost:
        """Record the request before it is sent. The write is a compare-and-swap, so it fails without the Lease."""
        now = poll.snapshot.server_time
        if host.reboot_count:
            first_request_at = host.stage_since
            blocked_reason = "it has not acted on an earlier reboot request"
        else:
            first_request_at = now
            blocked_reason = ""

        recorded_host = replace(
            host,
            stage=HostStage.REBOOTED,
            stage_since=first_request_at,
            reboot_count=host.reboot_count + 1,
            reboot_requested_at=now,
            boot_time=installation.boot_time,
            reboot_blocked_reason=blocked_reason,
        )
        lease_state = self.session.build_lease_state(with_host(poll, recorded_host))
        if not self.session.store(lease_state):
            raise PermitWithheld("the request could not be recorded in the Lease")
        return recorded_host


def _send_request(channel: Channel, host: FreedHost) -> tuple[FreedHost, str, bool]:
    """Send the recorded request. Return the host, a log line, and whether the host may have accepted it."""
    try:
        channel.reboot(RebootMode.FORCE)  # the default mode bypasses the firmware, and so the network boot
    except OutcomeUnknown:
        return host, f"{host} may be rebooting: it did not answer the request", True
    except TalosError as error:
        host = replace(host, reboot_blocked_reason=printable(str(error), _MAX_REASON_LENGTH))
        return host, f"{host} is not rebooted: {host.reboot_blocked_reason}", False
    return host, f"rebooted {host}, which {host.machine_name} has left, so that Sidero wipes it", True


def _require_quorum_without(host: FreedHost, poll: Poll, talos: TalosHosts) -> None:
    if host.scope is Scope.CONTROL_PLANE:
        peer_answers = talos.ask(reboots.etcd_peers(poll, host))
        _withhold_if(reboots.etcd_needs_host_reason(peer_answers))


def _data_risk_reason(poll: Poll, host: FreedHost) -> str:
    """Return why wiping the host now could lose data, or "" if it is safe.

    The other machines (its peers) may have the remaining copies of the data. So even without a known risk, a missing
    kubelet heartbeat is a reason: a dead machine's Node stays Ready for most of a minute.
    """
    risks = data_risks(poll, host)
    return risks[0].message if risks else missing_heartbeat_message(poll, host)


def _withhold_if(reason: str | None) -> None:
    if reason:
        raise PermitWithheld(reason)
