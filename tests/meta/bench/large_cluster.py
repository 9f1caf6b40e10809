"""`python -m tests.meta.bench.large_cluster MACHINES poll|permit|survey < KUBECONFIG`: measure a step, and print JSON.

The management cluster is simulated in this process, so its time and memory are included.
"""

import json
import sys
import time
from dataclasses import replace
from datetime import timedelta
from io import StringIO
from unittest.mock import patch

from guards.core.rollout.advance import build_poll
from guards.core.rollout.decide import decide
from guards.core.run_state import RunState
from guards.core.workloads import SurveyReading
from guards.kube.access import Kind, pluralize_kind
from guards.kube.capi.observe import Observer
from guards.output.journal import Journal
from guards.parameters import Parameters, Scope
from guards.probes.context import ProbeTools
from guards.probes.prober import Prober
from guards.runner.poller import Poller
from guards.workloads.monitor import WorkloadMonitor, make_session_factory
from guards.workloads.survey import survey_cluster
from guards.workloads.surveyor import SURVEY_TIMEOUT
from tests.meta.bench.poll import peak
from tests.meta.bench.table import computed
from tests.support.hosts.racks import Sidero
from tests.support.probes.served import METAL, Probing

SETTINGS = {
    "scope": "workers",
    "preconditions": "references,localVolumes,hosts,talosctl,images",
    "allVolumes": "true",
    "volumes": json.dumps([{"storage_class": "scratch", "data": "disposable"}]),
    # Their rules are evaluated, but no registry is asked and talosctl is not started. A run caches both results.
    "waive": "missing-image,talos-config",
}
_OF_SIDERO = ("Server", "ServerClass", "ServerBinding", "Environment")


def pools(machines: int) -> dict[str, int]:
    """Return worker pools of 30. The first leaves room for the control plane."""
    return {f"rack{number:02}": 30 if number else 27 for number in range(machines // 30)}


class LargeCluster(Probing):
    def __init__(self, machines: int, kubeconfig: bytes) -> None:
        super().__init__(*pools(machines), workers=pools(machines))
        self.kubeconfig = kubeconfig
        self.rack = Sidero(
            "v1", "default", {m.name: (m.pool.name, m.name, m.name) for m in self.records_of_kind("Machine")}
        )
        for (kind, _), spec in self.templates.items():
            spec["template"]["spec"] = self.rack.new_workers if kind == METAL else {"generateType": "worker"}

    def tools_of_a_new_pod(self) -> ProbeTools:
        return ProbeTools(secrets=lambda *_: self.kubeconfig)

    def discovered(self, group: str, name: str) -> Kind:
        return (
            Kind(name, group, pluralize_kind(name), ("v1",)) if name in _OF_SIDERO else super().discovered(group, name)
        )

    def list(self, kind: Kind, namespace: str, labels: str, read):
        if namespace:
            return super().list(kind, namespace, labels, read)
        return [read(item) for item in self.rack.objects if item["kind"] == kind.name]


def poll(lab: LargeCluster) -> dict:
    parameters = lab.start(**SETTINGS).parameters
    prober = Prober(lab, parameters, parameters.preconditions.probes, lab.tools_of_a_new_pod())
    poller = Poller(Observer(lab, lab, parameters), lab, Journal(StringIO()), prober)
    unmet = set()

    def once() -> None:
        snapshot = poller.relist()
        decide(build_poll(RunState(started_at=snapshot.taken_at), snapshot, parameters), Scope.WORKERS)
        for outcomes in snapshot.probe_results.outcomes_by_probe.values():
            unmet.update(outcome.message for outcome in outcomes if outcome.rule not in SETTINGS["waive"])

    # This measures CPU time, also on a busy host.
    with patch("guards.probes.workload_reads.WORKLOAD_READ_SECONDS", 600):
        return {"seconds": computed(once, 2), "memory": peak(), "unmet": sorted(unmet)}


def permit(lab: LargeCluster, **settings: str) -> dict:
    """Run until the first permit. The real time of every evaluation passes on the simulated clock too."""
    evaluate, times = Prober.with_results, []

    def charged(*arguments, **options):
        began = time.monotonic()
        snapshot = evaluate(*arguments, **options)
        times.append(time.monotonic() - began)
        lab.advance(times[-1])
        return snapshot

    lab.request_seconds = 0.05
    with patch.object(Prober, "with_results", charged):
        lab.run(600, until=lambda: lab.grants, **SETTINGS | settings)
    return {"seconds": max(times), "permits": len(lab.grants)}


def survey(lab: LargeCluster) -> dict:
    """Like `permit`, with `preconditions.workloads`. A survey arrives only once its real time has passed."""
    times = []

    def timed(*arguments):
        began = time.monotonic()
        result = survey_cluster(*arguments)
        times.append(time.monotonic() - began)
        return result

    def refresh(monitor: WorkloadMonitor) -> None:
        count = len(times)
        monitor.refresh()
        if len(times) > count:
            surveyor = monitor._surveyor
            reading = replace(surveyor._reading, read_at=lab.now() + timedelta(seconds=times[-1]))
            surveyor._reading = None
            lab.after(times[-1], deliver, monitor, reading)
        else:
            lab.after(1, refresh, monitor)

    def deliver(monitor: WorkloadMonitor, reading: SurveyReading) -> None:
        monitor._surveyor._reading = reading
        monitor.on_new_reading()
        lab.after(1, refresh, monitor)

    def start_monitor(parameters: Parameters) -> WorkloadMonitor:
        sessions = make_session_factory(parameters, lambda *_: lab.kubeconfig, SURVEY_TIMEOUT)
        monitor = WorkloadMonitor(sessions, parameters, lab, lambda: lab.changed.add("Machine"))
        lab.after(1, refresh, monitor)
        return monitor

    lab.workloads_of_a_new_pod = start_monitor
    with patch("guards.workloads.surveyor.survey_cluster", timed):
        result = permit(lab, preconditions=f"{SETTINGS['preconditions']},workloads")
    return result | {"seconds": max(times), "surveys": len(times), "memory": peak()}


if __name__ == "__main__":
    measure = {"poll": poll, "permit": permit, "survey": survey}[sys.argv[2]]
    print(json.dumps(measure(LargeCluster(int(sys.argv[1]), sys.stdin.buffer.read()))))
