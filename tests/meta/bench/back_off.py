"""Measure how long a MachineDeployment that the gate has blocked takes to use its permit, given the controller's
back-off.

Usage: `scripts/bench --back-off [default|PERIOD]...`. No Workflow runs. The benchmark writes the permits itself, so
that one wait yields a sample for each MachineDeployment.
"""

import json
import os
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext
from dataclasses import replace
from pathlib import Path
from tempfile import TemporaryDirectory
from threading import Event

from ci.cluster import capi, network, pods, processes
from ci.cluster.settings import KUBECONFIG
from guards.shared.naming import permit_name
from tests.meta.bench.gate import seconds
from tests.meta.bench.table import Row
from tests.system.cluster.gate.lab import CLUSTER, CP, Lab, version
from tests.system.cluster.gate.provision import provisioned
from tests.system.cluster.management import Management, wait_for

HOLDS = {f"held-{hold}": hold for hold in range(240, 500, 50)}
"""Seconds from the spec change until the permit is granted, by MachineDeployment.

The spacing spreads the permits evenly over a sync period of one minute.
"""
DEFAULT = "default"


@contextmanager
def sync_period(period: str) -> Iterator[None]:
    """Run Cluster API's core controller with this `--sync-period` for the duration of the block, then restore its
    flags.
    """
    core = next(each for each in capi.PROVIDERS if each.name == "core").program()
    try:
        processes.run(replace(core, argv=(*core.argv, f"--sync-period={period}")))
        yield
    finally:
        processes.run(core)


def core_process() -> processes.Record:
    return next(each for each in processes.records() if each.name == "core")


def grant(lab: Lab, pool: str) -> float:
    """Permit the removal of the pool's only machine, and return the time of the write."""
    metadata = lab.sets(pool)[version(pool, 0)]["metadata"]
    permit = {"kind": "MachineSet", "floor": 0} | {key: metadata[key] for key in ("name", "uid", "generation")}
    change = json.dumps({"status": {"permits": [*lab.seen.status.get("permits", []), permit]}})
    lab.kubectl("patch", "rolloutpermit", permit_name(CLUSTER), "--subresource=status", "--type=merge", "-p", change)
    return time.monotonic()


def delays(lab: Lab) -> dict[str, float]:
    """Change every worker pool, grant each a permit after its delay, and return the seconds from permit to machine
    removal, by pool.
    """
    controller = core_process()
    lab.commit(1, *HOLDS)
    began, granted = time.monotonic(), {}
    for pool, hold in HOLDS.items():
        Event().wait(began + hold - time.monotonic())
        granted[pool] = grant(lab, pool)
    wait_for("every permit to be used", lambda: len(lab.seen.departures) == len(HOLDS), 1000, 5)
    assert core_process() == controller, "the core controller was restarted; run no other cluster test meanwhile"
    assert all(each.authority == "permit" for each in lab.seen.departures), lab.seen.departures
    return {each.pool: each.at - granted[each.pool] for each in lab.seen.departures}


def bench(period: str) -> Iterator[Row]:
    image, pools = pods.step_image(), {CP: 1} | dict.fromkeys(HOLDS, 1)
    with network.inside(), TemporaryDirectory() as folder:
        management = Management(KUBECONFIG, Path(folder), image.reference, image.manifest, image.archive)
        with provisioned(management, Path(folder), pools) as lab:
            with nullcontext() if period == DEFAULT else sync_period(period):
                found = delays(lab)
            yield Row(f"permit to departure, sync period {period}", seconds([*found.values()]))
            yield from (Row(f"  after a hold of {hold} s", f"{found[pool]:.1f} s") for pool, hold in HOLDS.items())
            yield Row("  load average over 5 and 15 minutes", "{1:.1f}, {2:.1f}".format(*os.getloadavg()))


if __name__ == "__main__":
    print(Row("", "measured", "target"))
    for each in sys.argv[1:] or (DEFAULT, "1m"):
        for row in bench(each):
            print(row, flush=True)
