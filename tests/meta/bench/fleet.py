"""Benchmark the time and memory that a step needs to read and evaluate a cluster of thousands of machines."""

import json
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, closing

from tests.meta.bench.stand_ins.homelab import MACHINES, homelab
from tests.meta.bench.stand_ins.management import Management
from tests.meta.bench.table import ROOT, Row, Sizes
from tests.support.kube.served import Objects


def fleet(sizes: Sizes) -> Iterator[Row]:
    one, many = looked(homelab(sizes.machines), homelab(sizes.machines, sizes.deployments))
    machines = f"{sizes.machines} Machines"
    yield Row(f"first poll of {machines}, every kind", f"{many['first']:.2f} s")
    yield Row(f"next poll of {machines}", f"{many['next']:.2f} s")
    yield Row(f"decision on {machines}", f"{one['decision'] * 1000:.1f} ms", "20 ms")
    yield Row(f"  in {sizes.deployments} MachineDeployments", f"{many['decision'] * 1000:.1f} ms", "20 ms")
    yield Row(f"peak memory with {machines}", f"{one['memory']:.0f} MiB, {one['idle']:.0f} before", "96 MiB")


def looked(*clusters: Objects) -> list[dict[str, float]]:
    """Poll each cluster in turn in one separate process, and return the measurements for each."""
    with ExitStack() as stack:
        urls = [stack.enter_context(closing(Management(objects))).url for objects in clusters]
        command = [sys.executable, "-m", "tests.meta.bench.poll", *urls]
        done = subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, check=True, timeout=300)
    found = [json.loads(line) for line in done.stdout.splitlines()]
    assert [each["machines"] for each in found] == [len(objects[MACHINES]) for objects in clusters]
    return found
