"""The precondition `disruptionBudgets` agrees with the real disruption controller and Eviction API.

The pods name a scheduler that does not exist, so no kubelet runs them: the test writes their status.
"""

import json
from collections.abc import Iterator
from dataclasses import replace
from uuid import uuid4

import pytest
import yaml

from guards.core.outcomes import Status
from guards.kube.ports import Object
from guards.parameters import Scope
from guards.probes import disruption_budgets as probe
from guards.probes.context import ProbeContext, ProbeTools
from tests.support.core.builders import old, parameters, pool, snapshot
from tests.support.probes.workers import Stored, stored
from tests.system.cluster.support.management import Management, wait_for

pytestmark = pytest.mark.cluster("capi")

CASES: dict[str, tuple[str, int, list[Object]]] = {
    "single": ("ReplicaSet", 1, [{"minAvailable": 1}]),
    "spare": ("ReplicaSet", 2, [{"minAvailable": 1}]),
    "zero": ("ReplicaSet", 2, [{"maxUnavailable": 0}]),
    "one": ("ReplicaSet", 1, [{"maxUnavailable": 1}]),
    "rounded-up": ("ReplicaSet", 2, [{"minAvailable": "51%"}]),
    "half": ("ReplicaSet", 2, [{"minAvailable": "50%"}]),
    "twice": ("ReplicaSet", 2, [{"maxUnavailable": 1}, {"minAvailable": 1}]),
    "no-limit": ("ReplicaSet", 1, [{}]),
    "unscalable": ("Job", 1, [{"maxUnavailable": 1}]),
    "unmanaged": ("Pod", 1, [{"maxUnavailable": 1}]),
}
"""The test cases by name, each as (workload kind, replicas, PodDisruptionBudget specs)."""


def objects(namespace: str) -> Iterator[Object]:
    def named(version: str, kind: str, name: str, **fields: object) -> Object:
        return {"apiVersion": version, "kind": kind, "metadata": {"name": name, "namespace": namespace}, **fields}

    rbac = "rbac.authorization.k8s.io"
    rules = [{"apiGroups": ["", "policy"], "resources": ["pods", "poddisruptionbudgets"], "verbs": ["list"]}]
    subjects = [{"kind": "ServiceAccount", "name": "default", "namespace": namespace}]
    role = {"apiGroup": rbac, "kind": "ClusterRole", "name": namespace}
    yield named("v1", "Namespace", namespace)
    yield named("v1", "ServiceAccount", "default")
    yield named(f"{rbac}/v1", "ClusterRole", namespace, rules=rules)
    yield named(f"{rbac}/v1", "ClusterRoleBinding", namespace, subjects=subjects, roleRef=role)
    for name, (kind, replicas, budgets) in CASES.items():
        spec = {"schedulerName": "none", "containers": [{"name": "c", "image": "none"}]}
        head, selector = {"labels": {"case": name}}, {"selector": {"matchLabels": {"case": name}}}
        if kind == "Pod":
            pod = named("v1", kind, name, spec=spec)
            yield pod | {"metadata": pod["metadata"] | head}
        elif kind == "Job":
            template = {"metadata": head, "spec": spec | {"restartPolicy": "Never"}}
            yield named("batch/v1", kind, name, spec={"template": template})
        else:
            template = {"metadata": head, "spec": spec}
            yield named("apps/v1", kind, name, spec={"replicas": replicas, "template": template, **selector})
        for number, budget in enumerate(budgets):
            yield named("policy/v1", "PodDisruptionBudget", f"{name}-{number}", spec=budget | selector)


@pytest.fixture
def namespace(management: Management) -> Iterator[str]:
    name = f"budgets-{uuid4().hex[:8]}"
    try:
        management.apply(yaml.safe_dump({"items": list(objects(name))}))
        yield name
    finally:
        management.kubectl("delete", "namespace,clusterrole,clusterrolebinding", name, "--wait=false")


def test_precondition_fails_exactly_for_pdbs_that_forbid_eviction_when_all_pods_are_healthy(
    management: Management, namespace: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    count = sum(replicas for _, replicas, _ in CASES.values())
    wait_for("the pods", lambda: len(management.list("pods", namespace)) == count)
    pods = {each["metadata"]["name"]: each["metadata"]["labels"]["case"] for each in management.list("pods", namespace)}
    first = {case: name for name, case in pods.items()}
    admin = json.loads(management.kubectl("config", "view", "--minify", "--flatten", "-o", "json"))
    token = management.kubectl("-n", namespace, "create", "token", "default").strip()
    reader = admin | {"users": [admin["users"][0] | {"user": {"token": token}}]}
    read_pod = probe.read_pod
    monkeypatch.setattr(probe, "read_pod", lambda item: replace(read_pod(item), node_name="node-w-1"))
    monkeypatch.setattr("guards.probes.workload_reads.WORKLOAD_READ_SECONDS", 60)

    def outcomes(kubeconfig: Object) -> dict[str, Status]:
        tools = ProbeTools(lambda *_: json.dumps(kubeconfig).encode())
        enabled = parameters(preconditions="disruptionBudgets=reader")
        context = ProbeContext(Stored([stored("Machine", "w-1")]), enabled, snapshot(old("w-1")), tools)
        found = probe.check_disruption_budgets(context, pool(Scope.WORKERS))
        return {each.object_name: each.status for each in found if each.object_name.startswith((namespace, "homelab"))}

    def set_ready(names: list[str], ready: bool, spare: int) -> None:
        status = {"phase": "Running", "conditions": [{"type": "Ready", "status": str(ready)}]}
        for name in names:
            patch = json.dumps({"status": status})
            management.kubectl(
                "-n", namespace, "patch", "pod", name, "--subresource=status", "--type=merge", "-p", patch
            )

        def settled() -> bool:
            # A pod's change wakes only one of two budgets that select it.
            management.kubectl("-n", namespace, "annotate", "pdb", "--all", "--overwrite", f"test/sync={uuid4().hex}")
            healthy = {
                each["metadata"]["name"]: each["status"]["currentHealthy"]
                for each in management.list("poddisruptionbudgets", namespace)
            }
            wanted = {case: n for case, (kind, n, _) in CASES.items() if kind != "Job"} | {"spare": spare}
            return all(healthy[f"{case}-0"] == n for case, n in wanted.items())

        wait_for("the disruption controller", settled)

    def is_refused(case: str) -> bool:
        eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": first[case]}}
        path = f"/api/v1/namespaces/{namespace}/pods/{first[case]}/eviction?dryRun=All"
        done = management.run("kubectl", "create", "--raw", path, "-f", "-", stdin=json.dumps(eviction), check=False)
        assert done.returncode == 0 or "disruption" in done.stderr.lower(), done.stderr
        return done.returncode != 0

    set_ready(list(pods), ready=True, spare=2)
    failed = outcomes(reader)
    refused = {case for case in CASES if is_refused(case)}
    assert set(CASES) - refused == {"spare", "one", "half"}
    assert failed == {f"{namespace}/{case}-0": Status.FAILED for case in refused}

    set_ready([name for name, case in pods.items() if case == "spare" and name != first[case]], ready=False, spare=1)
    assert is_refused("spare")
    assert outcomes(reader) == failed, "a budget that is exhausted for now passes"
    assert outcomes(admin) == {"homelab-workers": Status.UNKNOWN}
