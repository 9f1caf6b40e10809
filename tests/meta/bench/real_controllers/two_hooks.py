"""`scripts/bench --hooks [REQUEUE_TIME]`: show where the seconds go between two workers that have two hooks.

The settings are those of `scripts/bench --cluster`. The argument, such as `2s`, sets Argo's `DEFAULT_REQUEUE_TIME`.
"""

import os
import sys
from collections.abc import Iterator
from contextlib import ExitStack

from tests.meta.bench.real_controllers import breakdown
from tests.meta.bench.real_controllers.gate import connect_stand_in, default_settings
from tests.meta.bench.real_controllers.labs import connected, default_requeue_time, labs, sync_period
from tests.meta.bench.table import Row
from tests.system.cluster.gate.support.hooked import hooks
from tests.system.cluster.gate.support.lab import CP, WEB
from tests.system.cluster.support.management import Management

POOLS = {CP: 3, WEB: 5}


def rollout(management: Management) -> Iterator[Row]:
    settings = default_settings() | hooks("beforeMachine", "afterMachine")
    with labs(management, POOLS, [{"settings": settings}]) as (lab,), ExitStack() as stack:
        connect_stand_in(lab, stack)
        with breakdown.recording(lab) as marks:
            lab.commit(1, WEB)
            run = lab.submit("workers")
            assert run.ended(1800).exit == 0, run.message
        assert lab.seen.violations() == []
        yield from breakdown.rows(list(breakdown.gaps(marks, lab.seen)))
        yield Row("load average over 5 and 15 minutes", "{1:.1f}, {2:.1f}".format(*os.getloadavg()))


if __name__ == "__main__":
    with connected() as management, default_requeue_time(management, *sys.argv[1:]), sync_period("1m"):
        for row in rollout(management):
            print(row, flush=True)
