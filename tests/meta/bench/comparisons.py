"""`scripts/bench --workloads`: the time that `preconditions.workloads` adds to a machine, and its requests."""

import math
from collections.abc import Iterator
from contextlib import redirect_stdout
from datetime import UTC, datetime
from io import StringIO

from guards.checks.outcome import CHECK_LIMITS
from guards.core.workloads import BaselineComparison
from guards.storage.unguarded.policy import VolumePolicy
from guards.workloads.baseline import read_node_baseline
from guards.workloads.comparison import find_regressions
from guards.workloads.reader import WorkloadReader
from tests.meta.bench.table import Row
from tests.support.workloads import DRIVER, Listing, WithWorkloads, controller, node, pod


class Counted(Listing):
    requests = 0

    def list(self, kind, namespace, labels, read):
        items = super().list(kind, namespace, labels, read)
        self.requests += max(1, math.ceil(len(items) / CHECK_LIMITS.objects_per_page))
        return items


def comparisons() -> Iterator[Row]:
    for what, stable_for, target in (("no check", 0, "41 s"), ("a check of 60 s", 60, "10 s")):
        added = seconds_per_machine("workloads", stable_for) - seconds_per_machine("", stable_for)
        yield Row(f"added to a machine with {what}", f"{added:.0f} s", target)
    for nodes, pods in ((6, 10), (600, 10), (6, 100), (600, 100)):
        figures = "{} for the baseline, {} for a comparison".format(*requests(nodes, pods))
        yield Row(f"requests with {nodes} Nodes of {pods} pods", figures, "independent of the Nodes")


def seconds_per_machine(preconditions: str, stable_for: int) -> float:
    """Return the mean simulated time between the permits of six workers."""
    lab = WithWorkloads("w", workers={"w": 6})
    if stable_for:
        lab.check(stable_seconds=stable_for)
    with redirect_stdout(StringIO()):
        lab.run(scope="workers", preconditions=preconditions).succeeded()
    return (lab.granted_at("w-6") - lab.granted_at("w-1")) / 5


def requests(nodes: int, pods: int) -> tuple[int, int]:
    """Each Node has a pod of one DaemonSet. Its other pods belong to Deployments of three, all in one namespace."""
    objects = [DRIVER]
    for first in range(0, nodes, 3):
        names = [f"w-{first + offset}" for offset in range(3)]
        deployments = [controller("Deployment", f"app-{first}-{number}", 3) for number in range(pods - 1)]
        objects += [*deployments, *map(node, names)]
        for name in names:
            objects += [pod(owner, name) for owner in (DRIVER, *deployments)]
    now = datetime(2026, 1, 5, tzinfo=UTC)
    before = Counted(objects)
    baseline = read_node_baseline(WorkloadReader(before, now), "w-0")
    after = Counted(objects)
    assert len(baseline.workloads) == pods
    assert not find_regressions(WorkloadReader(after, now), BaselineComparison(baseline, "w-1", now), VolumePolicy())
    return before.requests, after.requests


if __name__ == "__main__":
    for row in comparisons():
        print(row, flush=True)
