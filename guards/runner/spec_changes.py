"""Notice when the pools' specs change during the `wait` step, and find the newer run that the change has triggered."""

from datetime import datetime, timedelta

from guards.core.gate.conditions.canary import hash_pool_specs
from guards.core.model import Snapshot
from guards.core.poll import Poll
from guards.core.rollout.standby import changed_control_plane
from guards.kube.access import WORKFLOW
from guards.kube.errors import NotFound
from guards.kube.fields import get_str
from guards.kube.lease.holder import FINISHED_PHASES
from guards.runner.poller import Poller
from guards.shared.naming import triggered_workflow_name

NEWER_RUN_CHECK_PERIOD = timedelta(minutes=5)
"""How long after a spec change the `wait` step looks for a newer run at every poll.

The change may have triggered such a run. Later, the step looks only at the periodic polls that list all objects.
"""
_NO_RUN = ""


class SpecChangeTracker:
    """Remembers when this step first saw the pools' current specs."""

    def __init__(self, poller: Poller, first_snapshot: Snapshot) -> None:
        self._poller = poller
        self._spec_hash = hash_pool_specs(first_snapshot)
        self.changed_at = first_snapshot.taken_at

    def observe(self, snapshot: Snapshot, now: datetime) -> None:
        spec_hash = hash_pool_specs(snapshot)
        if spec_hash != self._spec_hash:
            self._spec_hash = spec_hash
            self.changed_at = now

    def find_newer_run(self, poll: Poll, *, is_full_read: bool) -> str:
        """Return the name of an unfinished run that a later change of the control plane has triggered, if any."""
        is_check_due = is_full_read or poll.now - self.changed_at < NEWER_RUN_CHECK_PERIOD
        if not is_check_due:
            return _NO_RUN
        pool = changed_control_plane(poll)
        if pool is None:
            return _NO_RUN

        name = triggered_workflow_name(pool.name, pool.uid, pool.generation)
        will_run = self._poller.call_with_retries(lambda: self._will_run(poll.parameters.workflow_namespace, name))
        return name if will_run else _NO_RUN

    def _will_run(self, namespace: str, name: str) -> bool:
        try:
            workflow = self._poller.observer.cluster.get(WORKFLOW, namespace, name)
        except NotFound:
            return False
        if get_str(workflow, "status", "phase") in FINISHED_PHASES:
            return False
        return not get_str(workflow, "spec", "shutdown")
