"""Time each public Python function. Run as a file, this uses only the public API, of any checkout on `PYTHONPATH`.

`python -P functions.py MACHINES RUN` prints a line of JSON for each function. The current folder has the files of
`write_inputs`, and `KUBECONFIG` names the lab.
"""

import json
import sys
import time
import warnings
from collections.abc import Callable
from functools import cached_property
from tempfile import TemporaryDirectory

import guards
import workflows

CLUSTER = "homelab"
REPEATS, ENOUGH_SECONDS = 3, 1.2


class Inputs:
    def __init__(self, machines: int, finished_run: str) -> None:
        self.workers = {f"{CLUSTER}-workers": machines - 3}
        self.finished_run = finished_run
        self.installed = workflows.Site.load("installed/rollout.yaml")
        self.fleet = workflows.Site.load("fleet/rollout.yaml")
        self.member = self.fleet.clusters[-1].name
        self.cluster = guards.Cluster.connect(f"default/{CLUSTER}")
        ceph = {"apiVersion": "ceph.rook.io/v1", "kind": "CephCluster", "status": {"phase": "Ready"}}
        self.ceph = [ceph | {"metadata": {"name": self.fleet.clusters[-1].checks[0].objects.name}}]

    @cached_property
    def template(self) -> object:
        return workflows.hera_workflow_template(self.fleet)

    def export(self) -> None:
        with TemporaryDirectory() as folder:
            workflows.export(self.fleet, folder)

    def rollout(self) -> None:
        from hera.workflows import Steps, Workflow

        with Workflow(name="all", entrypoint="all"), Steps(name="all"):
            workflows.rollout(self.fleet, self.member)


CALLS: dict[str, Callable[[Inputs], object]] = {
    "guards.preflight": lambda given: guards.preflight(given.cluster),
    "guards.wait_until_settled": lambda given: guards.wait_until_settled(given.cluster, timeout="20s"),
    "guards.within_budget": lambda given: guards.within_budget(given.cluster),
    "workflows.Site.load": lambda _: workflows.Site.load("fleet/rollout.yaml"),
    "workflows.connect_cluster": lambda given: workflows.connect_cluster(given.installed, CLUSTER, yes=True),
    "workflows.drill": lambda given: workflows.drill(given.installed, CLUSTER, timeout=60),
    "workflows.evaluate_check": lambda given: workflows.evaluate_check(
        given.fleet, "storage", given.ceph, cluster=given.member
    ),
    "workflows.export": Inputs.export,
    "workflows.guard_settings": lambda given: workflows.guard_settings(given.fleet),
    "workflows.hera_backstop": lambda given: workflows.hera_backstop(given.fleet),
    "workflows.hera_workflow": lambda given: workflows.hera_workflow(given.fleet, given.member),
    "workflows.hera_workflow_template": lambda given: workflows.hera_workflow_template(given.fleet),
    "workflows.mutex": lambda given: workflows.mutex(given.fleet, given.member),
    "workflows.pod_settings": lambda given: workflows.pod_settings(given.fleet),
    "workflows.rollout": Inputs.rollout,
    "workflows.run_hook": lambda _: workflows.run_hook("hooked/rollout.yaml", "afterMachine", "greet"),
    "workflows.simulate": lambda given: workflows.simulate("example/rollout.yaml", pools=given.workers),
    "workflows.step": lambda given: workflows.step(given.template, "workers"),
    "workflows.submit": lambda given: workflows.submit(given.installed, CLUSTER, dry_run=True),
    "workflows.trigger": lambda given: workflows.trigger(given.fleet),
    "workflows.wait": lambda given: workflows.wait(given.finished_run, timeout=20),
    "workflows.workflow_template": lambda given: workflows.workflow_template(given.fleet),
}


def _fastest(call: Callable[[Inputs], object], given: Inputs) -> tuple[float, float]:
    """Return the seconds and the CPU seconds of the fastest call. A slow call is not repeated."""
    samples: list[tuple[float, float]] = []
    while len(samples) < REPEATS and sum(seconds for seconds, _ in samples) < ENOUGH_SECONDS:
        began, used = time.perf_counter(), time.process_time()
        call(given)
        samples.append((time.perf_counter() - began, time.process_time() - used))
    return min(samples)


if __name__ == "__main__":
    warnings.simplefilter("ignore")
    for public in workflows.__all__:  # imports do not count
        getattr(workflows, public)
    inputs = Inputs(int(sys.argv[1]), sys.argv[2])
    for name, function in CALLS.items():
        print(json.dumps([name, *_fastest(function, inputs)]), flush=True)
