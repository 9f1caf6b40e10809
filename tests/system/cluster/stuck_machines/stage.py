"""Run slow scenarios in parallel on a shared pool of test clusters; each takes one cluster for several minutes.

A scenario is a function of (management, cluster name) that returns the data to assert on. A test selects its scenario
with `@pytest.mark.plays.with_args(scenario)` and takes the fixture `played`.

Each scenario starts on a healthy cluster and is recorded. It waits for further preconditions with `wait_for_lab`, and
is retried if one of them fails (LabFailed).
"""

from collections.abc import Callable, Iterable
from concurrent.futures import Future, ThreadPoolExecutor
from queue import SimpleQueue
from typing import Any

from guards.shared.naming import HOLD_ANNOTATION, PAUSED_ANNOTATION, SKIP_REMEDIATION
from tests.system.cluster.stuck_machines.remediating import give_credential, machines
from tests.system.cluster.support.labs import establish, ready
from tests.system.cluster.support.management import Management, Object, played_well
from tests.system.cluster.support.recording import noted, recording

Scenario = Callable[[Management, str], Any]


class Stage:
    """A runner that executes each scenario once on a free, Ready test cluster, however many tests use its result."""

    def __init__(self, management: Management, labs: Iterable[str]) -> None:
        self._management = management
        self._free: SimpleQueue[str] = SimpleQueue()
        for name in labs:
            self._free.put(name)
        self._pool = ThreadPoolExecutor(self._free.qsize())
        self._played: dict[Scenario, Future[Any]] = {}
        self._founded: set[str] = set()
        self._runs: dict[Scenario, set[str]] = {}

    def begin(self, scenarios: Iterable[Scenario]) -> None:
        for scenario in dict.fromkeys(scenarios):
            self._played[scenario] = self._pool.submit(self._play, scenario)

    def outcome(self, scenario: Scenario) -> Any:
        """Wait for the scenario and return its result, or re-raise its exception."""
        return self._played[scenario].result()

    def forget(self, scenario: Scenario) -> None:
        """Delete the scenario's Workflows, which are no longer needed and would lengthen every list."""
        for name in self._runs.pop(scenario, ()):
            self._management.api.delete_all("workflows", "argo", field_selector=f"metadata.name={name}")

    def close(self) -> None:
        self._pool.shutdown(cancel_futures=True)
        for name in self._founded:
            self._management.kubectl("delete", "cluster", name, "--wait=false", "--ignore-not-found")
            for machine in machines(self._management, name, "control-plane"):  # a test's hook would keep it deleting
                clean(self._management, "machines", machine)

    def _play(self, scenario: Scenario) -> Any:
        name = self._free.get()
        try:
            self._establish(name)
            before = _runs(self._management, name)
            outcome = played_well(lambda: self._on_a_whole_lab(scenario, name))
            self._runs[scenario] = _runs(self._management, name).keys() - before
            return outcome
        finally:
            self._free.put(name)

    def _on_a_whole_lab(self, scenario: Scenario, name: str) -> Any:
        make_whole(self._management, name)
        with recording(self._management, name):
            return scenario(self._management, name)

    def _establish(self, name: str) -> None:
        if name not in self._founded:
            self._founded.add(name)
            establish(self._management, ("talos", name))
            give_credential(self._management, name)


def _runs(management: Management, lab: str) -> dict[str, Object]:
    return {run["metadata"]["name"]: run for run in management.list("workflows", "argo", f"capi-rollout/cluster={lab}")}


def make_whole(management: Management, name: str) -> None:
    """Reset a test cluster: end its runs, delete its Lease, clear all faults and wait until every machine is Ready."""
    for run in _runs(management, name).values():
        if run.get("status", {}).get("phase") in (None, "Pending", "Running"):  # left by a failed scenario
            management.run("argo", "-n", "argo", "terminate", run["metadata"]["name"])
    management.kubectl("-n", "default", "delete", "lease", f"capi-rollout-{name}", "--ignore-not-found")
    management.patch("taloscontrolplanes", f"{name}-cp", {"spec": {"replicas": 3}})
    clean(management, "clusters", management.get("clusters", name))
    for scope in ("control-plane", "workers"):
        for machine in machines(management, name, scope):
            clean(management, "machines", machine)
            if "broken" in noted(machine, "born"):  # only a replacement clears this fault
                management.kubectl("delete", "machine", machine["metadata"]["name"], "--wait=false")
    ready(management, ("talos", name))


FAULTS = ("apid", "boot", "births", "etcd", "hostname", "node", "node-ready", "reboot", "reboot-seconds", "stage")


def clean(management: Management, kind: str, found: Object) -> None:
    """Remove the annotations that tests set from the object, keeping those that the fake Talos provider writes."""
    ours = {f"lab.talos/{fault}" for fault in FAULTS} | {HOLD_ANNOTATION, PAUSED_ANNOTATION, SKIP_REMEDIATION}
    notes = found["metadata"].get("annotations", {})
    gone = [f"{key}-" for key in notes if key in ours or key.startswith(("pre-drain.", "pre-terminate."))]
    if gone:  # ignore errors: a deleting object may be gone by now
        management.run("kubectl", "-n", "default", "annotate", kind, found["metadata"]["name"], *gone, check=False)
