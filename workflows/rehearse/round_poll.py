"""Stand in for the cluster and the clock of a simulated pod that follows one machine's replacement (a round)."""

from dataclasses import dataclass
from datetime import datetime, timedelta

from guards.kube.access import Kind
from guards.kube.errors import NotFound
from guards.kube.ports import Object
from guards.simulator.simulation import Simulation
from guards.simulator.stored import StoredObject

# How long the pod may go on after the supervising step has ended. Any longer is a bug.
_MAX_POD_OVERRUN_SECONDS = 120


class StillWaiting(BaseException):
    """Ends a round's pod where it would sleep."""


@dataclass
class OnePoll:
    """The cluster and the clock that a round's pod sees during one poll.

    The pod's code runs inside an event of the simulator, where it cannot sleep. While the supervising step runs, `wait`
    therefore aborts the code, which is started again for the next poll.
    """

    cluster: Simulation
    step: Object
    """The Workflow node of the supervising step."""
    slept: float = 0.0

    def get(self, kind: Kind, namespace: str, name: str) -> Object:
        stored_object = self.cluster.find(kind.name, name)
        if not isinstance(stored_object, StoredObject):
            raise NotFound(name)
        metadata = {"annotations": stored_object.annotations, "resourceVersion": str(stored_object.resource_version)}
        return stored_object.body | {"metadata": metadata}

    def now(self) -> datetime:
        return self.cluster.now() + timedelta(seconds=self.slept)

    def wait(self, seconds: float) -> None:
        if self.step["phase"] == "Running":
            raise StillWaiting
        # The step has ended, so the Lease stays as it is. Advance only this pod's clock, until the pod notices that.
        self.slept += seconds
        assert self.slept < _MAX_POD_OVERRUN_SECONDS, "the pod outlives its step"
