"""Measure how long a MachineDeployment takes to use its permit after a health check has held the run.

Usage: `scripts/bench --back-off [default|PERIOD]...`. The check fails from the commit, and from each removal, until
the cluster has had all its machines for a fixed time, as if storage were rebuilding.
"""

import os
import sys
import time
from collections.abc import Iterator
from contextlib import nullcontext

from ci.cluster import processes
from tests.meta.bench.real_controllers.labs import connected, delays, labs, sync_period
from tests.meta.bench.table import Row, seconds
from tests.system.cluster.gate.support.lab import CP, WEB, Lab
from tests.system.cluster.gate.support.storage import CHECKED, set_storage
from tests.system.cluster.support.management import wait_for

REBUILDS = (60, 140, 220)
"""The seconds for which the check fails, one for each test cluster."""
WORKERS = 3
DEFAULT = "default"


def core_process() -> processes.Record:
    return next(each for each in processes.records() if each.name == "core")


def roll(clusters: dict[int, Lab]) -> None:
    """Roll out the workers of all test clusters at once, until the last one has been removed."""
    controller, began, health = core_process(), {}, dict.fromkeys(clusters, "rebuilding")
    for rebuild, lab in clusters.items():
        set_storage(lab, health[rebuild])
        lab.commit(1, WEB)
        began[rebuild] = time.monotonic()
        lab.submit("workers")

    def all_are_removed() -> bool:
        seen = {rebuild: lab.seen for rebuild, lab in clusters.items()}
        for rebuild, each in seen.items():
            is_rebuilt = not each.down and time.monotonic() > (each.recovered_at or began[rebuild]) + rebuild
            if (now := "ok" if is_rebuilt else "rebuilding") != health[rebuild]:
                set_storage(clusters[rebuild], now)
                health[rebuild] = now
        return all(len(each.departures) == WORKERS for each in seen.values())

    wait_for("every worker to be removed", all_are_removed, WORKERS * (max(REBUILDS) + 800), 2)
    assert core_process() == controller, "the core controller was restarted; run no other cluster test meanwhile"
    assert [problem for lab in clusters.values() for problem in lab.seen.violations()] == []


def bench(period: str) -> Iterator[Row]:
    with (
        connected() as management,
        nullcontext() if period == DEFAULT else sync_period(period),
        labs(management, {CP: 1, WEB: WORKERS}, [{"settings": CHECKED}] * len(REBUILDS)) as created,
    ):
        roll(clusters := dict(zip(REBUILDS, created, strict=True)))
        found = {rebuild: delays(lab.seen) for rebuild, lab in clusters.items()}
        yield Row(f"permit to removal, sync period {period}", seconds([s for each in found.values() for s in each]))
        for rebuild, each in found.items():
            yield Row(f"  after a check that failed for {rebuild} s", ", ".join(f"{s:.0f}" for s in each) + " s")
        yield Row("  load average over 5 and 15 minutes", "{1:.1f}, {2:.1f}".format(*os.getloadavg()))


if __name__ == "__main__":
    print(Row("", "measured", "target"))
    for name in sys.argv[1:] or (DEFAULT, "1m"):
        for row in bench(name):
            print(row, flush=True)
