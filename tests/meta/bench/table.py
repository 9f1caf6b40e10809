"""The benchmark table's rows and sizes, and helpers for timing.

To exclude other programs' load, computation is measured as CPU seconds, taking the minimum of several runs.
"""

import resource
import subprocess
import sys
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from statistics import median
from typing import NamedTuple

ROOT = Path(__file__).parents[3]


class Row(NamedTuple):
    what: str
    measured: str
    target: str = "-"

    def __str__(self) -> str:
        return f"{self.what:<58} {self.measured:>34}   {self.target}"


class Sizes(NamedTuple):
    """The workload sizes and durations of the benchmarks."""

    machines: int = 5_000
    deployments: int = 200
    roll: str = "thirteen"
    """The name of the simulated rollout scenario whose CPU time is measured."""
    stuck: str = "stuck"
    times: int = 5
    """How often each measurement is repeated. The fastest result counts."""
    quiet: float = 60
    """Seconds for which API requests and CPU use are measured while the cluster does not change."""
    pause: float = 5
    """Seconds that the kubectl and jq loop sleeps between polls."""
    changes: int = 12
    storm: float = 15
    """Seconds for which API requests are measured while the cluster's objects change constantly."""
    probed: tuple[int, int] = (60, 600)
    """The machines of the two clusters whose preconditions are evaluated, in multiples of 30."""
    clusters: tuple[int, int] = (10, 100)
    """The sizes of the two fleets over which the backstop makes a pass."""


def seconds(samples: Sequence[float]) -> str:
    return f"{median(samples):.1f} s ({min(samples):.1f} to {max(samples):.1f}, n={len(samples)})"


def computed(run: Callable[[], object], times: int) -> float:
    """Call `run` `times` times and return its minimum CPU time in seconds."""
    taken = []
    for _ in range(times):
        began = time.process_time()
        run()
        taken.append(time.process_time() - began)
    return min(taken)


def python(*arguments: str, times: int) -> float:
    """Run Python with these arguments `times` times and return the minimum CPU seconds. Raises CalledProcessError."""
    taken = []
    for _ in range(times):
        before = children_cpu_seconds()
        subprocess.run([sys.executable, *arguments], cwd=ROOT, capture_output=True, check=True)
        taken.append(children_cpu_seconds() - before)
    return min(taken)


def children_cpu_seconds() -> float:
    """Return the total CPU seconds of all finished child processes."""
    used = resource.getrusage(resource.RUSAGE_CHILDREN)
    return used.ru_utime + used.ru_stime
