"""The load that enforce mode puts on the API server: time per admitted write, and requests of a waiting step."""

import json
import re
import time
from collections.abc import Iterator
from statistics import median
from threading import Event

from tests.meta.bench.table import Row
from tests.system.cluster.gate.support.faults import permits_unused
from tests.system.cluster.gate.support.lab import WEB, Lab
from tests.system.cluster.support.management import Object

WRITES, MINUTES = 300, 2
RESOURCES = {"lease": "leases", "sidecar": "workflowtaskresults", "step": "*"}
"""Maps each category of API requests that the benchmark counts to its resource.

A request counts for the first match.
"""


def admission(gated: Lab, ungated: Lab) -> Iterator[Row]:
    """Yield the time that the gate's admission policy adds to a write of a Machine or MachineSet.

    The writes are dry-run patches, which pass admission but wake no controller. They alternate between a gated and an
    ungated cluster, so that both see the same load.
    """
    for kind in ("machines", "machinesets"):
        targets = [(lab, lab.management.list(kind, lab.namespace)[0]["metadata"]["name"]) for lab in (gated, ungated)]
        pairs = [[_write(lab, kind, name) for lab, name in targets] for _ in range(WRITES)]
        with_gate, without = (median(each) * 1000 for each in zip(*pairs, strict=True))
        yield Row(f"admission per write to {kind}", f"{with_gate - without:.2f} ms ({with_gate:.2f} - {without:.2f})")


def _write(lab: Lab, kind: str, name: str) -> float:
    began = time.perf_counter()
    lab.management.api.patch(kind, name, {"metadata": {"annotations": {"bench": ""}}}, lab.namespace, dry_run="All")
    return time.perf_counter() - began


def requests_per_minute(lab: Lab) -> Iterator[Row]:
    """Yield the API request rates of a waiting workflow step, counted by FlowSchemas for the test cluster's
    ServiceAccounts.
    """
    for name in RESOURCES:
        lab.management.apply(json.dumps(_flow_schema(lab.namespace, name)))
    try:
        lab.plan_births(WEB, {"node": "not-ready"})
        with permits_unused(lab):
            lab.commit(2, WEB)
            run = lab.submit("workers")
            lab.until(run, "a permit", lambda: lab.seen.outstanding)
            yield from _rates(lab, "requests while a permit is unused")
        lab.until(run, "the replacement", lab.faulty)
        yield from _rates(lab, "requests while a replacement starts")
    finally:
        lab.management.kubectl("delete", "flowschema", *(f"{lab.namespace}-{name}" for name in RESOURCES))


def _flow_schema(namespace: str, name: str) -> Object:
    resources = {"verbs": ["*"], "apiGroups": ["*"], "resources": [RESOURCES[name]], "namespaces": ["*"]}
    rule = {
        "subjects": [{"kind": "ServiceAccount", "serviceAccount": {"name": "*", "namespace": namespace}}],
        "resourceRules": [resources | {"clusterScope": True}],
        "nonResourceRules": [{"verbs": ["*"], "nonResourceURLs": ["*"]}] if name == "step" else [],
    }
    return {
        "apiVersion": "flowcontrol.apiserver.k8s.io/v1",
        "kind": "FlowSchema",
        "metadata": {"name": f"{namespace}-{name}"},
        "spec": {
            "matchingPrecedence": 1000 + list(RESOURCES).index(name),
            "priorityLevelConfiguration": {"name": "workload-low"},
            "rules": [rule],
        },
    }


def _rates(lab: Lab, what: str) -> Iterator[Row]:
    Event().wait(40)  # until the objects have stopped changing
    before = _requests(lab)
    Event().wait(60 * MINUTES)
    rate = {name: f"{(count - before[name]) / MINUTES:.1f}" for name, count in _requests(lab).items()}
    yield Row(what, f"{rate['step']} a minute", "15 a minute")
    yield Row("  and for the Lease, and by Argo's sidecar", f"{rate['lease']} and {rate['sidecar']} a minute")


def _requests(lab: Lab) -> dict[str, float]:
    series = rf'apiserver_flowcontrol_dispatched_requests_total{{flow_schema="{lab.namespace}-(\w+)".* (\S+)'
    counts = {name: float(count) for name, count in re.findall(series, lab.kubectl("get", "--raw", "/metrics"))}
    return {"lease": counts["lease"], "sidecar": counts.get("sidecar", 0), "step": counts["step"]}
