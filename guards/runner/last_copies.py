"""Keep the Lease's list of possible last copies until a run supervises the Cluster, and takes that over.

A new Lease knows nothing of earlier removals, so the first preflight or pass of the backstop lists every machine that
is already down. One that fails later is judged by the ordinary rules. The next run may be months away, so a machine
that has recovered is taken off again here.
"""

from dataclasses import replace

from guards.core.checkpoint import with_history
from guards.core.gate.machines.accounting import gate_of
from guards.core.gate.machines.damage import recorded_last_copies
from guards.core.gate.machines.last_copies import is_recovery_confirmed
from guards.core.lease_state import LeaseState
from guards.core.poll import Poll
from guards.kube.lease.requests import replace_last_copies
from guards.kube.ports import ManagementCluster


def keep_last_copies(cluster: ManagementCluster, poll: Poll, lease_state: LeaseState) -> None:
    """Begin the list, or shorten it. Raises KubeError."""
    # After a move, the Cluster has no status until all its Machines have arrived.
    if lease_state.last_run or not (poll.parameters.enforce and poll.snapshot.cluster.control_plane_initialized):
        return
    listed = recorded_last_copies(replace(poll, run_state=with_history(poll.run_state, lease_state)))
    if lease_state.lacks_last_copies:
        replace_last_copies(cluster, poll.parameters, frozenset(), frozenset(machine.name for machine in listed))
        return
    if gate_of(poll.snapshot).records.replacements:
        return  # a refused run may have listed a worker for its heartbeat, which the backstop cannot read
    if recovered := frozenset(machine.name for machine in listed if is_recovery_confirmed(poll, machine)):
        replace_last_copies(cluster, poll.parameters, recovered, frozenset())
