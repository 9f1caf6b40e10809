"""`scripts/bench --workers [FILE]`: roll 60 workers in three pools on the real controllers, with a hook, unattended.

The controllers run as in `gate.py`. FILE receives the finished Workflow.
"""

import json
import os
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from statistics import mean

from tests.meta.bench.real_controllers.labs import INSTANCE, connected, default_requeue_time, delays, labs, sync_period
from tests.meta.bench.table import Row, seconds
from tests.system.cluster.gate.support.hooked import calls, hooks
from tests.system.cluster.gate.support.lab import CP, Lab
from tests.system.cluster.gate.support.verdict import Verdict

WORKERS = {"web": 20, "db": 20, "batch": 20}


def pauses(seen: Verdict) -> list[float]:
    """Return the seconds from each successor's Ready to the next removal, which Cluster API alone starts at once."""
    durations = []
    for departure in seen.departures[1:]:
        earlier_grants = [grant for grant in seen.grants if grant.at <= departure.at]
        durations.append(departure.at - earlier_grants[-1].recovered_at)
    return durations


def rollout(lab: Lab, workflow_file: Path | None) -> Iterator[Row]:
    began = time.monotonic()
    lab.commit(1, *WORKERS)
    run = lab.submit("workers").ended(3 * 3600)
    stored = json.dumps(run.workflow(), separators=(",", ":"))
    if workflow_file:
        workflow_file.write_text(stored)
    seen = lab.seen
    yield Row("result", f"{run.phase} after {(time.monotonic() - began) / 60:.0f} min")
    yield Row("machines removed", str(len(seen.departures)), str(sum(WORKERS.values())))
    yield Row("violations of permits, budget or order", str(seen.violations(order=list(WORKERS)) or "none"), "none")
    yield Row("hook calls", str(len(calls(lab, run))), str(sum(WORKERS.values())))
    yield Row("stored Workflow", f"{len(stored) / 1000:.0f} kB")
    added = pauses(seen)
    yield Row("added per machine", seconds(added))
    yield Row(
        "  mean of all, the first ten, the last ten",
        f"{mean(added):.0f}, {mean(added[:10]):.0f}, {mean(added[-10:]):.0f} s",
    )
    yield Row("  of which permit to removal", seconds(delays(seen)))
    yield Row("load average over 15 minutes", f"{os.getloadavg()[2]:.1f}")


def bench(workflow_file: Path | None) -> Iterator[Row]:
    with connected() as management, ExitStack() as stack:
        stack.enter_context(default_requeue_time(management))
        stack.enter_context(sync_period("1m"))
        settings = {"argo": {"instanceID": INSTANCE}, "syncPeriod": "1m"} | hooks("afterMachine")
        (lab,) = stack.enter_context(labs(management, {CP: 3} | WORKERS, [{"settings": settings}]))
        yield from rollout(lab, workflow_file)


if __name__ == "__main__":
    print(Row("", "measured", "target"))
    for row in bench(Path(sys.argv[1]) if sys.argv[1:] else None):
        print(row, flush=True)
