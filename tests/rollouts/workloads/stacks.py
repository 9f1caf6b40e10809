"""Simulated clusters that have a whole workload cluster, and an operator who types what the output says."""

import re
from contextlib import nullcontext

from guards.simulator.timing import METAL
from tests.rollouts.explaining import WithAnOperator
from tests.rollouts.replicated.terminal import Terminal
from tests.rollouts.unattended.installation import Installation
from tests.support.workload_cluster import WorkloadCluster
from tests.support.workloads import WithWorkloads

MINUTE, HOUR = 60, 3600
SLOW = METAL.scaled(20 * MINUTE, None)
SETTINGS = {
    "preconditions": "workloads,nodeTest", "controlPlaneTimeout": "45m", "workersTimeout": "60m", "pollInterval": "5m",
}  # fmt: skip


class WithWorkloadCluster(WithWorkloads):
    def __init__(self, *changed, **options):
        super().__init__(*changed, **options)
        self.apps = WorkloadCluster(self)

    def workload_session(self):
        return nullcontext(self.apps) if self.readable else super().workload_session()


class Stack(WithWorkloadCluster, WithAnOperator):
    def installed(self):
        return super().installed() | SETTINGS

    def start(self, *kind, **parameters):
        return super().start(*kind, **SETTINGS | parameters)

    def requeue(self, pool, seconds):
        """Thin out a held controller's retries, which would dominate the time. Each permit wakes it."""
        super().requeue(pool, max(seconds, 120) if pool.failed_reconcile_count > 3 else seconds)

    def wait(self, seconds):
        """Let each poll see several changes."""
        self.wait_lag_seconds = 4
        return super().wait(seconds)

    def update_status(self, kind, namespace, body, *, dry_run=False):
        self.schedule_reconcile(self.control_plane)
        return super().update_status(kind, namespace, body, dry_run=dry_run)

    def removed_since(self, seconds):
        return [name for name in self.removed if self.removed_at(name) >= seconds]

    def advice(self):
        return self.explain(self.runs[-1])

    def assert_held(self, removed, *words):
        """Assert that the latest run has removed only these machines, has not succeeded, and says why."""
        assert self.removed == removed
        assert self.runs[-1].exit != 0
        advice = self.advice()
        for word in words:
            assert word in advice

    def skip_as_advised(self):
        command = re.search(r"gate skip .*--workloads", self.advice())[0]
        output = Terminal(self).run(f"capi-rollout {command} --yes")
        assert output.exit == 0, output.text

    def change(self, how, *pools, seconds=HOUR, **parameters):
        """Stop the run, commit or revert, and start another run."""
        self.stop_run()
        for pool in pools:
            how(pool)
        self.advance(5)
        return self.run(seconds, **parameters)


class Unattended(WithWorkloadCluster, Installation):
    def __init__(self, **options):
        super().__init__(**SETTINGS | options)
