"""`scripts/bench --size`: a poll with preconditions on a large cluster, and the machines that fit into a Workflow."""

import json
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing

from guards.core.rounds import MAX_ROUNDS_BYTES, bytes_per_machine
from guards.parameters import Parameters
from guards.shared.storage import encode_storage
from guards.shared.workload_access import WORKLOAD_READ_SECONDS
from tests.meta.bench.large_cluster import pools
from tests.meta.bench.stand_ins.argo_nodes import ROOK, LongRun, packed
from tests.meta.bench.stand_ins.workload import PODS, VOLUMES, Workload
from tests.meta.bench.table import ROOT, Row, Sizes

HOOKS = {
    "one hook": ([], ["smoke-test"]),
    "a hook before and after": (["drain"], ["smoke-test"]),
    "Rook": ([ROOK.name], [ROOK.name]),
    "Rook and one hook": ([ROOK.name], [ROOK.name, "smoke-test"]),
}


def size(sizes: Sizes) -> Iterator[Row]:
    yield from preconditions(*sizes.probed)
    yield from workflow_room()


def preconditions(few: int, many: int) -> Iterator[Row]:
    small, large = measured(few, "poll"), measured(many, "poll")
    for machines, result in ((few, small), (many, large)):
        what = f"poll with preconditions, {machines} machines, {VOLUMES * machines} volumes"
        figures = f"{result['seconds']:.2f} s, {result['memory']:.0f} MiB"
        yield Row(what, "; ".join([figures, *result["unmet"][:1]]), "256 MiB")
    yield Row("  ratio of the times", f"{large['seconds'] / small['seconds']:.1f} times", "12 times")
    result = measured(many, "permit", delay=0.05)
    figures = f"{result['seconds']:.1f} s; permits: {result['permits']}"
    yield Row("  slowest evaluation at 50 ms a request", figures, f"{WORKLOAD_READ_SECONDS:.0f} s; 1")
    result = measured(many, "survey")
    figures = "{seconds:.1f} s, {memory:.0f} MiB; surveys: {surveys}; permits: {permits}".format(**result)
    yield Row(f"survey of {many * 25 // 3} workloads and {many * PODS} pods", figures, "256 MiB; 1; 1")


def measured(machines: int, what: str, delay: float = 0) -> dict:
    nodes = []
    for pool, replicas in ({"cp": 3} | pools(machines)).items():
        nodes += [f"{pool}-{number + 1}" for number in range(replicas)]
    with closing(Workload(nodes)) as workload:
        workload.delay = delay
        command = [sys.executable, "-m", "tests.meta.bench.large_cluster", str(machines), what]
        output = subprocess.check_output(command, input=workload.kubeconfig(), cwd=ROOT)
    return json.loads(output.splitlines()[-1])  # a run prints its log first


def workflow_room() -> Iterator[Row]:
    for what, (before, after) in HOOKS.items():
        hooks = json.dumps({"": {"beforeMachine": before, "afterMachine": after}})
        parameters = Parameters.model_validate({"clusterName": "a", "hooks": hooks, "storage": encode_storage([ROOK])})
        expected = MAX_ROUNDS_BYTES // bytes_per_machine(parameters, "workers/a")
        fitting = expected * MAX_ROUNDS_BYTES // len(packed(LongRun(before, after).of(expected)))
        yield Row(f"room in a Workflow with {what}", f"{fitting} machines", f"a run expects {expected}")


if __name__ == "__main__":
    for row in size(Sizes()):
        print(row, flush=True)
