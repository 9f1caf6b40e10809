"""What each kind of fault does."""

from guards.simulator import faults
from tests.rollouts.schedules.argo import Workflow
from tests.rollouts.schedules.cluster import HandoverCluster
from tests.rollouts.schedules.schedule import Fault
from tests.support.rollouts.harness import LEASE

AFTERLIFE = 100
"""The seconds for which a pod goes on that Argo has given up. It renews the Lease, so the next run may have to wait."""


class Injector:
    """A fault of a pod hits the one that made the request. At a point without a request, it hits the newest one."""

    def __init__(self, cluster: HandoverCluster) -> None:
        self.cluster = cluster
        self._original = {pool.name: cluster.machines(pool)[0].template.config for pool in cluster.pools()}
        self._thaws_at = 0.0

    def __call__(self, fault: Fault) -> None:
        getattr(self, fault.kind.replace("-", "_"))(fault.value)

    # Pods

    def _target(self):
        """Return the process, the run and the client of the pod to hit."""
        process = self.cluster.process or [*self.cluster.pods][-1]
        return process, *self.cluster.pods[process]

    def _awaited_run(self) -> Workflow | None:
        """Return the pod's run, unless Argo has given up that pod already."""
        process, run, _ = self._target()
        return run if run.pod and run.pod[1] is process else None

    def kill(self, seconds: float) -> None:
        """Kill the pod. Its successor starts after `seconds`."""
        if run := self._awaited_run():
            run.pod_start = seconds
            self.cluster.lasts("kill", seconds)
        self._target()[0].kill()

    def stall(self, seconds: float) -> None:
        pod = self._target()[2]
        pod.frozen_until = max(pod.frozen_until, round(self.cluster.seconds + seconds, 3))
        self.cluster.lasts("stall", seconds)

    def lost_answer(self, seconds: float) -> None:
        """Let the pod wait in vain for the answer to a request that the API server has handled."""
        self.stall(seconds)
        self._target()[2].loses_answer = True

    def lives_on(self, seconds: float) -> None:
        """Let Argo retry the step, while the old pod stalls for `seconds` and then goes on."""
        if run := self._outlive(seconds):
            run.pod = None

    def outlives_stop(self, seconds: float) -> None:
        """The same, but the run is stopped, and another one follows."""
        if run := self._outlive(seconds):
            run.stop_and_replace()

    def outlives_deletion(self, seconds: float) -> None:
        """The same, but the Workflow is deleted, so the next run must wait for the Lease to expire."""
        if run := self._outlive(seconds):
            run.delete_and_replace()

    def outlives_takeover(self, seconds: float) -> None:
        """The same, but an operator frees the Lease for another run, while the old Workflow is still running."""
        self.stall(seconds)
        if self.cluster.find("Lease", LEASE):
            faults.edit_lease(self.cluster, LEASE, holderIdentity="")
        Workflow(self.cluster)

    def _outlive(self, seconds: float) -> Workflow | None:
        self.stall(seconds)
        self.cluster.after(seconds + AFTERLIFE, self._target()[0].kill)
        return self._awaited_run()

    # The API server

    def late_write(self, seconds: float) -> None:
        """The pod's client has delayed the write of this point."""
        self.cluster.lasts("late-write", seconds)

    def late_removal(self, seconds: float) -> None:
        """Let the controllers try at once, and store the next write that is admitted under a permit late."""
        self.cluster.next_removal_delay = seconds
        self.cluster.end_back_off()
        for pool in self.cluster.pools():
            self.cluster.requeue(pool, 0)

    def stale_cache(self, seconds: float) -> None:
        cluster, admission = self.cluster, self.cluster.admission

        def thaw() -> None:
            if cluster.seconds >= self._thaws_at:
                admission.frozen_revision = None

        admission.frozen_revision = admission.cached_revision
        self._thaws_at = max(self._thaws_at, round(cluster.seconds + seconds, 3))
        cluster.after(seconds, thaw)
        cluster.lasts("stale-cache", seconds)

    # The cluster

    def commit(self, pool: str) -> None:
        self.cluster.commit(pool)
        self._wake(pool)

    def revert(self, pool: str) -> None:
        self.cluster.change_pool_spec(pool, config=self._original[pool])
        self._wake(pool)

    def _wake(self, pool: str) -> None:
        """A new spec ends the back-off of its own controller."""
        if pool == self.cluster.outdated[0]:
            self.cluster.end_back_off()

    def dead_kubelet(self, name: str) -> None:
        if (machine := self.cluster.machine(name)) and machine.is_serving:
            faults.not_ready(self.cluster, name)

    def power_loss(self, name: str) -> None:
        if (machine := self.cluster.machine(name)) and machine.is_serving:
            faults.cut_power(self.cluster, name)
