"""`scripts/bench --cluster`: measure the cost of enforce mode on the real controllers. It only prints figures."""

import os
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from itertools import pairwise
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory

from ci.cluster import network, pods
from ci.cluster.settings import KUBECONFIG
from tests.meta.bench.gate_load import admission, requests_per_minute
from tests.meta.bench.table import Row
from tests.system.cluster.gate.lab import CP, DB, WEB, Lab
from tests.system.cluster.gate.provision import provisioned
from tests.system.cluster.gate.verdict import Verdict
from tests.system.cluster.management import Management, wait_for

POOLS = {CP: 3, WEB: 4, DB: 2}
STABLE = 5
"""Seconds for which a replacement must be Ready before the next permit."""


def seconds(samples: Sequence[float]) -> str:
    return f"{median(samples):.1f} s ({min(samples):.1f} to {max(samples):.1f}, n={len(samples)})"


def cycles(seen: Verdict, *pools: str) -> list[float]:
    """Return the seconds between consecutive machine removals within each pool."""
    times = ([each.at for each in seen.departures if each.pool == pool] for pool in pools)
    return [later - earlier for each in times for earlier, later in pairwise(each)]


def latencies(gated: Verdict, ungated: Verdict) -> Iterator[Row]:
    """Yield the latencies that the gate adds. A permit granted again after a revocation is not a new sample."""
    waits = [(last.pool, grant) for last, grant in pairwise(gated.grants) if last.recovered_at != grant.recovered_at]
    within = [grant.at - grant.recovered_at for pool, grant in waits if pool == grant.pool]
    yield Row("replacement stable to next permit", seconds([each - STABLE for each in within]), "2 s")
    yield Row("replacement Ready to next permit", seconds(within))
    for name, pools in (("control-plane machine", (CP,)), ("worker", (WEB, DB))):
        with_gate, without = median(cycles(gated, *pools)), median(cycles(ungated, *pools))
        yield Row(f"added per {name}", f"{with_gate - without:.1f} s ({with_gate:.1f} - {without:.1f})")
    for pool, grant in waits:
        if pool != grant.pool:
            first = next(each for each in gated.departures if each.pool == grant.pool)
            yield Row(
                f"added per pool: {pool} Ready to permit for {grant.pool}", f"{grant.at - grant.recovered_at:.1f} s"
            )
            yield Row("  and from there to the departure (back-off, no nudge)", f"{first.at - grant.at:.1f} s")


def rollouts(gated: Lab, ungated: Lab) -> Iterator[Row]:
    """Roll out one test cluster in enforce mode and one in watch mode, and yield their timings.

    The pools of the latter are changed one after another, so that their machines do not wait for each other.
    """
    gated.nudges = False
    began = time.monotonic()
    gated.commit(1, *POOLS)
    run = gated.submit()
    for pool, replicas in POOLS.items():
        ungated.commit(1, pool)
        wait_for(f"the rollout of {pool}", lambda: ungated.available(pool, 1) == replicas, 300)  # noqa: B023
    assert run.ended(1200).exit == 0, run.message
    yield from latencies(gated.seen, ungated.seen)
    yield Row("commit and submit to first permit", f"{gated.seen.grants[0].at - began:.1f} s")
    for name, lab in (("gated", gated), ("ungated, pool by pool", ungated)):
        yield Row(f"commit to last machine Ready, {name}", f"{lab.seen.recovered_at - began:.0f} s")


def bench() -> Iterator[Row]:
    image = pods.step_image()
    with network.inside(), ExitStack() as stack:
        folders = [Path(stack.enter_context(TemporaryDirectory())) for _ in range(2)]
        management = Management(KUBECONFIG, folders[0], image.reference, image.manifest, image.archive)
        gated = stack.enter_context(provisioned(management, folders[0], POOLS))
        ungated = stack.enter_context(provisioned(management, folders[1], POOLS, enforce=False))
        yield from admission(gated, ungated)
        yield from rollouts(gated, ungated)
        yield Row("load average over 5 and 15 minutes", "{1:.1f}, {2:.1f}".format(*os.getloadavg()))
        yield from requests_per_minute(gated)


if __name__ == "__main__":
    print(Row("", "measured", "target"))
    for row in bench():
        print(row, flush=True)
