"""`scripts/bench --cluster`: measure the cost of enforce mode on the real controllers. It only prints figures.

The controllers run as the installation guide leaves them: Argo with its default requeue time, and Cluster API with a
sync period of one minute. The gated clusters have the default safeguards, except for `images` and `nodeTest`.
"""

import os
import time
from collections.abc import Iterator
from contextlib import ExitStack
from itertools import pairwise
from statistics import median

from ci.cluster import images, pods
from ci.cluster.settings import pins
from tests.meta.bench.real_controllers.gate_load import admission, requests_per_minute
from tests.meta.bench.real_controllers.labs import INSTANCE, connected, default_requeue_time, delays, labs, sync_period
from tests.meta.bench.table import Row, seconds
from tests.support.site import PRECONDITIONS_OFF
from tests.system.cluster.gate.support.hooked import hooks
from tests.system.cluster.gate.support.lab import CP, WEB, Lab
from tests.system.cluster.gate.support.verdict import Verdict
from tests.system.cluster.support.lacks import OPT_OUTS
from tests.system.cluster.support.management import Object, wait_for
from tests.system.cluster.support.stand_in import stand_in

POOLS = {CP: 3, WEB: 3}


def cycle(seen: Verdict, pool: str) -> float:
    """Return the median of the seconds between consecutive removals in a pool."""
    return median(b.at - a.at for a, b in pairwise(each for each in seen.departures if each.pool == pool))


def added(with_gate: float, without: float) -> str:
    return f"{with_gate - without:.0f} s ({with_gate:.0f} - {without:.0f})"


def rollouts(gated: dict[str, Lab], ungated: Lab) -> Iterator[Row]:
    """Roll out all test clusters at once, and yield their timings.

    The pools of the ungated one are changed one after another, so that it also replaces one machine at a time.
    """
    began, runs = {}, {}
    for what, lab in gated.items():
        began[what] = time.monotonic()
        lab.commit(1, *POOLS)
        runs[what] = lab.submit()
    start = time.monotonic()
    for pool, replicas in POOLS.items():
        ungated.commit(1, pool)
        wait_for(f"the rollout of {pool}", lambda: ungated.available(pool, 1) == replicas, 400, 1)  # noqa: B023
    for run in runs.values():
        assert run.ended(1800).exit == 0, run.message
    for what, lab in gated.items():
        seen = lab.seen
        assert seen.violations() == []
        total = added(seen.recovered_at - began[what], ungated.seen.recovered_at - start)
        yield Row(f"added from commit to last machine Ready, {what}", total)
        yield from (Row(f"  per machine of {p}", added(cycle(seen, p), cycle(ungated.seen, p))) for p in POOLS)
        yield Row("  commit to first permit", f"{seen.grants[0].at - began[what]:.0f} s")
        within = [grant.at - grant.recovered_at for last, grant in pairwise(seen.grants) if last.pool == grant.pool]
        yield Row("  Ready to next permit in the same pool", seconds(within))
        first = next(grant for grant in seen.grants if grant.pool == WEB)
        yield Row("  control plane Ready to first worker's permit", f"{first.at - first.recovered_at:.0f} s")
        yield Row("  permit to removal", ", ".join(f"{each:.0f}" for each in delays(seen)) + " s")
    yield Row("load average over 5 and 15 minutes", "{1:.1f}, {2:.1f}".format(*os.getloadavg()))


def safeguards() -> Object:
    """Return the default safeguards that a lab can have. Its config file turns off those that it is not given."""
    pods.import_images([images.talosctl_archive()])
    talosctl = {"name": images.TALOSCTL, "tag": pins()["TALOSCTL_VERSION"]}
    preconditions = dict.fromkeys(PRECONDITIONS_OFF, True) | OPT_OUTS | {"talosctl": talosctl}
    return {"protect": "strict", "tryHooks": True, "preconditions": preconditions}


def default_settings() -> Object:
    return {"argo": {"instanceID": INSTANCE}, "syncPeriod": "1m"} | safeguards()


def connect_stand_in(lab: Lab, stack: ExitStack) -> None:
    """Connect the lab to a stand-in for its workload API server, which runs until `stack` is closed."""
    workload, server = stack.enter_context(stand_in(lab.management, lab.namespace, lab.site.parent / "workload"))
    lab.cli("connect", "--server", server, "--workload-kubeconfig", str(workload), "--yes")


def bench() -> Iterator[Row]:
    with connected() as management, ExitStack() as stack:
        stack.enter_context(default_requeue_time(management))
        stack.enter_context(sync_period("1m"))
        own = default_settings()
        options = {"settings": own}, {"settings": own | hooks("beforeMachine", "afterMachine")}, {"enforce": False}
        plain, hooked, ungated = stack.enter_context(labs(management, POOLS, options))
        for lab in plain, hooked:
            connect_stand_in(lab, stack)
        yield from admission(plain, ungated)
        yield from rollouts({"without hooks": plain, "with two hooks": hooked}, ungated)
        yield from requests_per_minute(plain)


if __name__ == "__main__":
    print(Row("", "measured", "target"))
    for row in bench():
        print(row, flush=True)
