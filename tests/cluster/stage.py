"""Scenarios side by side: each takes minutes of waiting and one lab; several labs take turns at all of them.

A scenario is a function of (management, name of a whole lab) that returns what there is to be asserted. A test names
its own with `@pytest.mark.plays.with_args(scenario)` and takes the fixture `played`.

Each begins on a whole lab and is recorded. What else it needs of the lab it says with `wait_for_lab`; when any of
that fails (LabFailed) it is played again.
"""

from collections.abc import Callable, Iterable
from concurrent.futures import Future, ThreadPoolExecutor
from queue import SimpleQueue
from typing import Any

from guards.naming import HOLD_ANNOTATION, PAUSED_ANNOTATION, SKIP_REMEDIATION
from tests.cluster.labs import establish, ready
from tests.cluster.management import Management, Object, played_well
from tests.cluster.recording import noted, recording
from tests.cluster.remediating import give_credential, machines

Scenario = Callable[[Management, str], Any]


class Stage:
    """Plays scenarios on labs that are Ready; each of them once, however many tests look at it."""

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
        """What the scenario returned; raises what it raised."""
        return self._played[scenario].result()

    def forget(self, scenario: Scenario) -> None:
        """Delete its Workflows, which nobody looks at any more: each of them makes every list longer."""
        for name in self._runs.pop(scenario, ()):
            self._management.api.delete_all("workflows", "argo", field_selector=f"metadata.name={name}")

    def close(self) -> None:
        self._pool.shutdown(cancel_futures=True)
        for name in self._founded:
            self._management.kubectl("delete", "cluster", name, "--wait=false")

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
    """As new, after whatever was played here before: no run, no memory of one, no fault, every machine Ready."""
    for run in _runs(management, name).values():
        if run.get("status", {}).get("phase") in (None, "Pending", "Running"):  # of a scenario that failed
            management.run("argo", "-n", "argo", "terminate", run["metadata"]["name"])
    management.kubectl("-n", "default", "delete", "lease", f"capi-rollout-{name}", "--ignore-not-found")
    management.patch("taloscontrolplanes", f"{name}-cp", {"spec": {"replicas": 3}})
    clean(management, "clusters", management.get("clusters", name))
    for scope in ("control-plane", "workers"):
        for machine in machines(management, name, scope):
            clean(management, "machines", machine)
            if "broken" in noted(machine, "born"):  # only a new one helps
                management.kubectl("delete", "machine", machine["metadata"]["name"], "--wait=false")
    ready(management, ("talos", name))


FAULTS = ("apid", "boot", "births", "etcd", "hostname", "node", "node-ready", "reboot", "reboot-seconds", "stage")


def clean(management: Management, kind: str, found: Object) -> None:
    """Take away every annotation that a test sets; what talos-lab itself writes stays."""
    ours = {f"lab.talos/{fault}" for fault in FAULTS} | {HOLD_ANNOTATION, PAUSED_ANNOTATION, SKIP_REMEDIATION}
    notes = found["metadata"].get("annotations", {})
    gone = [f"{key}-" for key in notes if key in ours or key.startswith(("pre-drain.", "pre-terminate."))]
    if gone:  # one that was deleting may be gone by now: it is in nobody's way then
        management.run("kubectl", "-n", "default", "annotate", kind, found["metadata"]["name"], *gone, check=False)
