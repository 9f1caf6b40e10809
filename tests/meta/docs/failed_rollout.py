"""The rollout of docs/runbook.md: the real steps and the real CLI on a simulated cluster.

Run as a module, it prints the HTML report of a good rollout, which docs/rollout.png shows.
"""

import sys
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext, redirect_stdout
from dataclasses import replace
from functools import partial
from io import StringIO
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import patch

from guards.core.notifications.message import Message
from guards.parameters import Notify, Parameters
from guards.runner.receivers import build_request
from guards.simulator.timing import METAL
from guards.workloads.monitor import REFRESH_INTERVAL, WorkloadMonitor
from tests.rollouts.repair.outage import PLAIN
from tests.rollouts.replicated.cluster import Workflow
from tests.rollouts.replicated.driver import World
from tests.support.simulator import strict
from tests.support.status.enforced import KeepsOutputs
from tests.support.workload_cluster import WorkloadCluster
from workflows import Site
from workflows.manifests.admission.objects import build_rollout_permit
from workflows.terminal.layout import wrap_text

WIDTH = 110
POOL = "workers"


class Run(KeepsOutputs, Workflow):
    """A Workflow that `report` can read."""


class Homelab(World):
    """Three control-plane machines and three workers, with the timings of bare metal and the default parameters."""

    def __init__(self) -> None:
        with patch("tests.rollouts.replicated.cluster.SLOW", METAL):
            super().__init__(replace(PLAIN, workers={POOL: 3}, slow_hardware=True, deletion_order="Oldest"))
        self.git = self._repository
        self.cluster.change_pool_spec(POOL, deletion_order="Oldest")
        timeouts = {"controlPlaneTimeout": "45m", "workersTimeout": "60m"}
        self.cluster.installed = lambda: {"enforce": "true", **timeouts}
        self.cluster.receiver = self
        self.shown: list[str] = []
        """What the operator has seen, in order."""

    def send(self, message: Message) -> None:
        """Show a notification as ntfy receives it, below its time."""
        body = build_request(Notify.NTFY, "https://ntfy.example.org/topic", "", message).body
        lines = [part for line in body["message"].splitlines() for part in wrap_text(line, WIDTH)]
        self.shown.append("\n".join([f"{message.at:%H:%M}  {body['title']}", *lines]))

    def type(self, command: str, paragraphs: int | None = None) -> None:
        """Show a command with its output, or with the first paragraphs of that."""
        with _terminal():
            text = self.terminal.run(command).text
        self.shown.append(f"$ {command}\n" + "\n\n".join(text.split("\n\n")[:paragraphs]))

    def submit(self, command: str) -> Run:
        """Let the CLI build the Workflow, and run it to its end."""
        assert self.terminal.run(command).exit == 0
        with patch("tests.rollouts.replicated.driver.Workflow", Run), redirect_stdout(StringIO()):
            self._supervise(self.terminal.submitted.pop(), None)
        return self.cluster.runs[-1]


@contextmanager
def new_installation() -> Iterator[Homelab]:
    """Yield a cluster with the safeguards of the example rollout.yaml and a backstop, as a new installation has.

    Its workloads and the node test are simulated. It has no hosts, registry or volumes, so the probes find nothing.
    """
    site, homelab = Site.load(Path(__file__).parents[3] / "rollout.yaml"), Homelab()
    cluster, (entry,) = homelab.cluster, site.clusters
    installed = site.own_parameters(entry) | {"workerOrder": POOL, "automaticRuns": "continue"} | cluster.installed()
    cluster.installed = lambda: installed
    (permit,) = cluster.records_of_kind("RolloutPermit")
    permit.labels |= build_rollout_permit(site, entry)["metadata"]["labels"]
    strict.enable(cluster)

    workloads, monitors = WorkloadCluster(cluster), []

    def start_monitor(parameters: Parameters) -> WorkloadMonitor:
        monitors[:] = [WorkloadMonitor(partial(nullcontext, workloads), parameters, cluster, cluster.wake)]
        return monitors[0]

    def refresh() -> None:
        for monitor in monitors:
            monitor.refresh()
        cluster.after(REFRESH_INTERVAL.total_seconds(), refresh)

    cluster.workloads_of_a_new_pod = start_monitor
    refresh()
    with patch("guards.probes.prober._evaluate", return_value=()):
        yield homelab


@contextmanager
def _terminal() -> Iterator[None]:
    """Make the CLI wrap its output as in a terminal of `WIDTH` columns."""
    system = SimpleNamespace(stdout=SimpleNamespace(isatty=lambda: True), maxsize=sys.maxsize)
    with patch("workflows.terminal.layout.sys", system), patch.dict("os.environ", COLUMNS=str(WIDTH)):
        yield


if __name__ == "__main__":
    homelab = Homelab()
    homelab.git.commit("cp", POOL)
    homelab.cluster.advance(5)
    homelab.submit("capi-rollout submit --cluster homelab")
    sys.stdout.write(homelab.terminal.run("capi-rollout report --cluster homelab -o html").stdout)
