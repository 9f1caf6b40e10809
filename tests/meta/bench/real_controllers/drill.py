"""`scripts/bench --drill`: time a drill of six machines with two hooks. It only prints figures.

The drill runs under a workflow controller of its own, which has Argo's default requeue time.
"""

import os
import time
from collections.abc import Iterator

from tests.meta.bench.real_controllers.labs import INSTANCE, connected, default_requeue_time, labs
from tests.meta.bench.table import Row
from tests.system.cluster.gate.support.drilled import OPTED_IN
from tests.system.cluster.gate.support.lab import CP, WEB

TIMES = 3


def bench() -> Iterator[Row]:
    settings = {"argo": {"instanceID": INSTANCE}, "hooks": OPTED_IN}
    with (
        connected() as management,
        default_requeue_time(management),
        labs(management, {CP: 3, WEB: 3}, [{"settings": settings}]) as (lab,),
    ):
        for _ in range(TIMES):
            began = time.monotonic()
            lab.cli("drill")
            yield Row("drill of six machines, two hooks called", f"{time.monotonic() - began:.0f} s", "120 s")
    yield Row("load average over 5 minutes", f"{os.getloadavg()[1]:.1f}")


if __name__ == "__main__":
    print(Row("", "measured", "target"))
    for row in bench():
        print(row, flush=True)
