"""The precondition `disruptionBudgets`.

tests/system/cluster/preconditions/test_disruption_budgets.py compares it with the Eviction API.
"""

from collections.abc import Iterator
from contextlib import closing
from typing import Any

import pytest

from guards.core.gate.preconditions.disruption_budgets import DRAIN_LABEL, find_drain_obstacles, namespaces_to_inspect
from guards.core.model import Machine
from guards.core.outcomes import PreconditionOutcome, Status
from guards.kube.ports import Object
from guards.parameters import Scope
from guards.probes import disruption_budgets as probe
from guards.probes.context import ProbeContext, ProbeTools
from guards.shared.messages.sentences import format_with_remedies
from guards.shared.values import Ready
from tests.support.api.faulty import failure, reply
from tests.support.checks.sources import KUBECONFIGS, TOKEN, Source
from tests.support.core.builders import deleting, machine, old, parameters, pool, snapshot
from tests.support.probes.workers import Stored, stored

FAILED, UNKNOWN = [Status.FAILED], [Status.UNKNOWN]
APP = {"app": "db"}
SYNC_FAILED = {"observedGeneration": 0, "conditions": [{"reason": "SyncFailed"}]}


def budget(name: str = "db", spec: Object | None = None, **status: Any) -> Object:
    """Return a PodDisruptionBudget that, by default, requires its only replica to stay available."""
    return {
        "metadata": {"namespace": "apps", "name": name, "generation": 1},
        "spec": {"selector": {"matchLabels": APP}} | (spec or {}),
        "status": {"observedGeneration": 1, "expectedPods": 1, "desiredHealthy": 1} | status,
    }


def pod(
    node: str = "w-1", phase: str = "Running", ready: str = "True", owner: str = "ReplicaSet", **head: Any
) -> Object:
    owners = [{"kind": owner, "controller": True}] if owner else []
    return {
        "metadata": {"namespace": "apps", "name": node, "labels": APP, "ownerReferences": owners} | head,
        "spec": {"nodeName": f"node-{node}"},
        "status": {"phase": phase, "conditions": [{"type": "Ready", "status": ready}]},
    }


ALWAYS = budget(spec={"unhealthyPodEvictionPolicy": "AlwaysAllow"})
ONE = budget(spec={"minAvailable": 1}, expectedPods=2)
CASES = {
    "every replica is required": ([budget()], [pod()], FAILED),
    "exhausted for now": ([budget(expectedPods=2)], [pod()], []),
    "a pending replica may become healthy": ([ONE], [pod(), pod(phase="Pending")], []),
    "a finished pod is no replica": ([ONE], [pod(), pod(phase="Failed")], FAILED),
    "an unmanaged pod may become healthy": ([budget()], [pod(), pod(ready="False", owner="")], []),
    "no expected pods": ([budget(expectedPods=0, desiredHealthy=0)], [pod(owner="")], FAILED),
    "sync failed": ([budget(**SYNC_FAILED)], [pod()], FAILED),
    "stale status": ([budget(observedGeneration=0, disruptionsAllowed=1)], [pod()], UNKNOWN),
    "allowed now": ([budget(disruptionsAllowed=1)], [pod()], []),
    "two budgets": (
        [budget(disruptionsAllowed=1), budget("all", {"selector": {}}, disruptionsAllowed=1)],
        [pod()],
        FAILED,
    ),
    "no selector": ([budget(spec={"selector": None})], [pod()], []),
    "other labels": ([budget()], [pod(labels={})], []),
    "other namespace": ([budget()], [pod(namespace="other")], []),
    "DaemonSet": ([budget()], [pod(owner="DaemonSet")], []),
    "mirror": ([budget()], [pod(annotations={"kubernetes.io/config.mirror": ""})], []),
    "terminating": ([budget()], [pod(deletionTimestamp="2026-01-01T00:00:00Z")], []),
    "not running": ([budget()], [pod(phase=each) for each in ("Pending", "Succeeded", "Failed")], []),
    "drain label": ([budget()], [pod(labels=APP | {DRAIN_LABEL: each}) for each in ("Skip", "wait-completed")], []),
    "unknown drain label": ([budget()], [pod(labels=APP | {DRAIN_LABEL: "no"})], FAILED),
    "unready": ([budget()], [pod(ready="False")], FAILED),
    "unready under AlwaysAllow": ([ALWAYS], [pod(ready="False")], []),
    "ready under AlwaysAllow": ([ALWAYS], [pod()], FAILED),
}


@pytest.mark.parametrize("case", CASES)
def test_pod_disruption_budget_fails_the_precondition_only_if_it_can_never_allow_eviction(case: str) -> None:
    listed, pods, expected = CASES[case]
    budgets = [probe.read_budget(each) for each in listed]
    assert [each.status for each in find_drain_obstacles(budgets, [probe.read_pod(each) for each in pods])] == expected
    assert not expected or namespaces_to_inspect(budgets) == ["apps"]


def test_pods_are_not_listed_when_disruption_budgets_do_not_overlap_and_all_allow_eviction() -> None:
    other = budget("web", {"selector": {"matchLabels": {"app": "web"}}}, disruptionsAllowed=1)
    assert namespaces_to_inspect(map(probe.read_budget, (budget(disruptionsAllowed=1), other))) == []


def listing(version: str, kind: str, *items: Object) -> bytes:
    return reply(200, {"apiVersion": version, "kind": kind, "metadata": {"resourceVersion": "7"}, "items": items})


@pytest.fixture
def workload() -> Iterator[Source]:
    with closing(Source()) as server:
        server.versions["policy"] = ["v1"]
        pods = listing("v1", "PodList", *(pod(name) for name in ("cp-1", "w-1", "w-2", "w-3")))
        server.script = [listing("policy/v1", "PodDisruptionBudgetList", budget()), pods]
        yield server


def evaluated(workload: Source, *machines: Machine, **fields: Any) -> list[PreconditionOutcome]:
    management = Stored([stored("Machine", each.name) | fields for each in machines])
    enabled = parameters(preconditions=f"disruptionBudgets={KUBECONFIGS}")
    context = ProbeContext(management, enabled, snapshot(*machines), ProbeTools(lambda *key: workload.secrets.get(key)))
    return [
        each
        for scope in (Scope.CONTROL_PLANE, Scope.WORKERS)
        for each in probe.check_disruption_budgets(context, pool(scope))
    ]


@pytest.mark.thorough
def test_precondition_reports_every_machine_whose_drain_a_pdb_would_block_even_if_it_is_not_ready(
    workload: Source,
) -> None:
    found = evaluated(workload, old("cp-1"), old("w-1"), old("w-2"), old("w-3", ready_status=Ready.FALSE))
    assert [(each.object_name, each.status, each.machine_name) for each in found] == [
        ("apps/db", Status.FAILED, name) for name in ("cp-1", "w-1", "w-3")
    ]
    assert len(workload.seen) == 2


@pytest.mark.thorough
def test_disruption_budgets_are_checked_only_for_machines_that_are_still_to_be_replaced(workload: Source) -> None:
    assert evaluated(workload, machine("w-1"), deleting("w-2"), old("w-4")) == []


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        ({"spec": {"deletion": {"nodeDrainTimeoutSeconds": 60}}}, []),
        ({"spec": {"deletion": {"nodeDrainTimeoutSeconds": 0}}}, FAILED),
        ({"metadata": {"name": "w-1", "annotations": {"machine.cluster.x-k8s.io/exclude-node-draining": ""}}}, []),
    ],
)
@pytest.mark.thorough
def test_blocking_disruption_budget_is_ignored_if_machine_has_drain_timeout_or_skips_drain(
    workload: Source, fields: Object, expected: list
) -> None:
    assert [each.status for each in evaluated(workload, old("w-1"), **fields)] == expected


@pytest.mark.parametrize("code", [401, 403, 500])
@pytest.mark.thorough
def test_precondition_result_is_unknown_when_workload_cluster_returns_an_error(workload: Source, code: int) -> None:
    workload.script = [failure(code, f"rejected {TOKEN}")]
    (found,) = evaluated(workload, old("w-1"))
    assert found.status == Status.UNKNOWN
    assert TOKEN not in found.message


@pytest.mark.thorough
def test_precondition_result_is_unknown_when_workload_cluster_does_not_respond(
    workload: Source, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("guards.probes.workload_reads.WORKLOAD_READ_SECONDS", 0.2)
    workload.script = [workload.hold]
    (found,) = evaluated(workload, old("w-1"))
    assert found.status == Status.UNKNOWN
    assert "no result within 0s" in found.message


@pytest.mark.thorough
def test_precondition_result_is_unknown_if_the_workload_kubeconfig_is_missing_or_not_read_only(
    workload: Source,
) -> None:
    workload.may = {("delete", "pods")}
    assert [each.status for each in evaluated(workload, old("w-1"))] == UNKNOWN
    workload.may, workload.secrets = set(), {}
    assert ([each.status for each in evaluated(workload, old("w-1"))], workload.seen) == (UNKNOWN, [])


@pytest.mark.parametrize(
    ("name", "owner", "advice"),
    [
        ("instance-manager-0f3c", "InstanceManager", "disruption-budget/apps/instance-manager-*"),
        ("orders-primary", "Cluster", "enablePDB"),
        ("orders", "Cluster", "add a replica"),
        ("orders-primary", "StatefulSet", "add a replica"),
    ],
)
def test_budget_that_an_operator_lifts_gets_the_pattern_that_waives_it(name: str, owner: str, advice: str) -> None:
    (found,) = find_drain_obstacles(
        [probe.read_budget(budget(name, {"minAvailable": 1}))], [probe.read_pod(pod(owner=owner))]
    )
    assert found.status == Status.FAILED
    assert advice in format_with_remedies("", [found.remedy])


@pytest.mark.parametrize(("other", "advice"), [("orders", "disruption-budget/apps/*-primary"), ("stock", "enablePDB")])
def test_budget_of_a_primary_is_lifted_only_if_its_own_database_has_another_instance(other: str, advice: str) -> None:
    primary = pod(owner="Cluster", labels=APP | {"cnpg.io/cluster": "orders"})
    pods = [probe.read_pod(each) for each in (primary, pod("w-2", owner="Cluster", labels={"cnpg.io/cluster": other}))]
    (found,) = find_drain_obstacles([probe.read_budget(budget("orders-primary", {"minAvailable": 1}))], pods)
    assert advice in found.remedy.text
