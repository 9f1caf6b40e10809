"""Follow the hosts that a rollout frees, and reboot those that Sidero cannot.

A host is *freed* when its Machine is gone. Sidero wipes it at its next network boot, but cannot power-cycle a host
without a BMC, which keeps running the old Talos *installation*. The run then sends the reboot through the Talos API.

A host is recorded before its Machine gets a permit, while it is still certain which installation is its own.

A host normally passes the stages IN_USE, LEFT (its Machine is gone), RELEASED (by Sidero), REBOOTED and WIPING, and is
forgotten when its Server is clean. If it boots its old installation again, its stage is RETURNED.
"""

from dataclasses import dataclass, replace
from datetime import datetime, timedelta

from guards.core.freed import FreedHost, HostStage
from guards.core.hosts import reboots
from guards.core.hosts.last_copies import (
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
from guards.core.poll import Poll
from guards.core.verdict import Verdict
from guards.kube.errors import KubeError
from guards.kube.ports import Clock, ManagementCluster
from guards.probes.sidero_servers import read_servers
from guards.runner.host_rebooter import HostRebooter
from guards.runner.session import LeaseSession

SERVER_POLL_INTERVAL = timedelta(seconds=10)
"""How often the Servers are read while a host is on its way back. A run may list them, but not watch them."""
RISK_CHANGE_POLL_DELAY = timedelta(seconds=1)
"""The delay until the next poll after a host's storage risks have changed, so that the operator is told promptly."""


@dataclass
class FreedHostTracker:
    """Keeps `RunState.freed_hosts` for one step. Not thread-safe."""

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
                return poll, _with_poll_within(verdict, RISK_CHANGE_POLL_DELAY)
        if has_work or is_any_host_awaited(poll):
            return poll, _with_poll_within(verdict, SERVER_POLL_INTERVAL)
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
    return earlier.storage_risks != poll.run_state.freed_hosts[earlier.server_name].storage_risks


def _has_hosts_to_follow(poll: Poll) -> bool:
    return bool(vacated_hosts(poll)) and can_read_servers(poll)


def _has_identified_host(poll: Poll) -> bool:
    """Return whether the run knows the Talos installation of a host that is still in use."""
    hosts = poll.run_state.freed_hosts.values()
    return any(host.installation_id and host.stage is HostStage.IN_USE for host in hosts)


def _is_due(last_attempt_at: datetime | None, poll: Poll) -> bool:
    return last_attempt_at is None or poll.now - last_attempt_at >= SERVER_POLL_INTERVAL


def _with_poll_within(verdict: Verdict, interval: timedelta) -> Verdict:
    return replace(verdict, max_poll_interval=min(verdict.max_poll_interval, interval))
