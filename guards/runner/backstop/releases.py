"""Tell the admission policy where it need no longer hold a MachineHealthCheck, if no run is there to do so."""

from contextlib import suppress

from guards.core.gate.machines.accounting import gate_of
from guards.core.gate.replacements.records import releases_without_a_run
from guards.core.poll import Poll
from guards.kube.access import ROLLOUT_PERMIT
from guards.kube.errors import Conflict
from guards.kube.permits import with_status
from guards.kube.ports import ManagementCluster


def store_releases(api: ManagementCluster, poll: Poll) -> None:
    """Write the RolloutPermit's `status.released`, and nothing else, if it is out of date."""
    gate = gate_of(poll.snapshot)
    targets = releases_without_a_run(poll)
    if poll.parameters.enforce and targets != gate.records.released_targets:
        body = with_status(gate, {"released": sorted(targets)})
        with suppress(Conflict):  # a run has begun, or a person has edited the gate; the next pass looks again
            api.update_status(ROLLOUT_PERMIT, poll.snapshot.cluster.namespace, body)
