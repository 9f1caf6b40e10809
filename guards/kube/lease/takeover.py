"""The checks that a run makes before it takes an existing Lease.

A run must not get back a Lease that it has lost, because it cannot know what happened meanwhile. It must also not take
a Lease that a pod of another run is still renewing.
"""

from datetime import datetime, timedelta

from guards.core.lease_state import LeaseState
from guards.core.request_record import is_request_of_run
from guards.kube.fields import get_str
from guards.kube.lease.bodies import LEASE_DURATION
from guards.kube.lease.holder import HolderIdentity, read_holder
from guards.kube.lease.parsing import parse_lease_state, parse_request_record
from guards.kube.ports import Object


def was_recreated(lease: Object, run: HolderIdentity) -> bool:
    """Return whether somebody has replaced the Lease with a blank one since the run's first pod.

    Every run leaves a holder or stored state. The only valid Lease with neither is the one that this run's preflight
    has created to record its request.
    """
    if read_holder(lease) or parse_lease_state(lease) != LeaseState():
        return False
    if get_str(lease, "spec", "renewTime"):  # preflight does not set it
        return True
    return not is_request_of_run(parse_request_record(lease), run.uid)


def was_held_by(lease_state: LeaseState, run: HolderIdentity) -> bool:
    """Return whether the state stored in the Lease has progress, a remediation action or a result from this run."""
    run_uids = {remediation.run_uid for remediation in lease_state.remediations}
    run_uids.add(lease_state.saved_by_run_uid)
    if lease_state.last_run:
        run_uids.add(lease_state.last_run.run_uid)
    return run.uid in run_uids


class TakeoverTimer:
    """Counts down `LEASE_DURATION`, and starts again whenever the Lease changes."""

    def __init__(self) -> None:
        self._version = ""
        self._unchanged_since = datetime.min

    def observe(self, version: str, now: datetime) -> timedelta:
        """Note the Lease's resourceVersion, and return the time left."""
        if self._version != version:
            self._version = version
            self._unchanged_since = now
        return self._unchanged_since + LEASE_DURATION - now
