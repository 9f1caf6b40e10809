"""Poll and evaluate the Cluster at each URL argument as a step does, and print the seconds and MiB as JSON."""

import json
import sys
from dataclasses import replace
from pathlib import Path

from guards.core.rollout.advance import build_poll
from guards.core.rollout.decide import decide
from guards.core.rollout.messages.log_lines import count_progress, verdict_lines
from guards.core.run_state import RunState
from guards.kube.api.client import Client
from guards.kube.api.endpoint import Connection, Endpoint
from guards.kube.capi.observe import Observer
from guards.parameters import Parameters, Scope
from tests.meta.bench.table import computed


def peak() -> float:
    """Return this process's peak memory in MiB. getrusage is not used, because it inherits the parent's peak."""
    status = Path("/proc/self/status").read_text().split("VmHWM:")[1]
    return int(status.split()[0]) / 1024


def main(url: str) -> None:
    parameters = Parameters.model_validate({"clusterName": "homelab"})
    client = Client(Connection("bench", "default", lambda: Endpoint(url)))
    observer = Observer(client, client, parameters)
    found = {"idle": peak(), "first": computed(observer.poll, 1), "next": computed(observer.poll, 1)}
    snapshot = observer.poll()
    odd = [machine for machine in snapshot.machines if machine.orphan_reason or machine.outdated_reasons]
    assert not odd, odd[0]
    memory = build_poll(RunState(started_at=snapshot.taken_at), snapshot, parameters).run_state

    def judge() -> None:
        again = replace(snapshot)  # a fresh copy, with nothing cached
        poll = build_poll(memory, again, parameters)
        verdict_lines(decide(poll, Scope.WORKERS))
        count_progress(poll)

    found["decision"] = computed(judge, 15)
    client.close()
    print(json.dumps(found | {"memory": peak(), "machines": len(snapshot.machines)}))


if __name__ == "__main__":
    for each in sys.argv[1:]:
        main(each)
