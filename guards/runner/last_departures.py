"""Record that a machine began to leave between a stopped step's last poll and the end of the run.

A run reboots a freed host only if its machine left with a permit. If the run is stopped just as Cluster API uses the
permit, no poll has seen that. The only proof is on the Machine that is being deleted, which will soon be gone. So the
`report` step polls once more, and stores the result in the Lease for the next run.
"""

from dataclasses import replace

from guards.core.rollout.advance import build_poll
from guards.kube.capi.observe import Observer
from guards.kube.errors import KubeError
from guards.kube.lease.lock import LeaseLock, LeaseLost, UnreadableLease
from guards.kube.ports import Clock, ManagementCluster
from guards.parameters import Parameters


def record_last_departures(cluster: ManagementCluster, clock: Clock, parameters: Parameters) -> str:
    """Store in the Lease whether the machine of each freed host left with a permit.

    Return "" on success, or else a note for the run's status message. Call it before releasing the Lease.
    """
    lock = LeaseLock(cluster, clock, parameters)
    try:
        if not lock.fetch_is_holder():
            return ""
        why_not_acquired = lock.acquire(first_pod=False)
        if why_not_acquired:
            return ""

        run_state = lock.lease_state.run_state
        if run_state is None or all(host.left_with_permit is not None for host in run_state.hosts.freed_hosts.values()):
            return ""

        snapshot = Observer(cluster, clock, parameters).poll()
        poll = build_poll(run_state, snapshot, parameters)
        hosts = dict(run_state.hosts.freed_hosts)
        for server, host in run_state.hosts.freed_hosts.items():
            current_host = poll.run_state.hosts.freed_hosts.get(server)
            if current_host and current_host.machine_name == host.machine_name:
                hosts[server] = replace(host, left_with_permit=current_host.left_with_permit)
        lock.write(
            replace(lock.lease_state, run_state=replace(run_state, hosts=replace(run_state.hosts, freed_hosts=hosts)))
        )
    except (KubeError, LeaseLost, UnreadableLease) as error:
        return f"a freed host may need a reboot by hand, because the last departure could not be recorded: {error}"
    return ""
