"""Tests of the example CloudNativePG hook, using sample objects and a fake kubectl that records its commands."""

import json

import pytest

from examples.hooks.cloudnativepg import destroy, record
from tests.hooks.ready_made.workload import SCALE_DOWN, Workload, metadata, uuid

pytestmark = pytest.mark.thorough

CLAIMS, CLUSTERS = "persistentvolumeclaims", "clusters.postgresql.cnpg.io"


def labels(instance: str) -> dict[str, str]:
    return {"cnpg.io/cluster": "pg", "cnpg.io/instanceName": instance}


def volume(name: str, *terms: list[str]) -> dict:
    rules = [{"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": v}]} for v in terms]
    spec = {"nodeAffinity": {"required": {"nodeSelectorTerms": rules}}} if terms else {}
    return {"metadata": metadata(f"pv-{name}", None), "spec": spec}


def claim(name: str, life: str = "") -> dict:
    return {
        "metadata": metadata(name, "db", labels(name.removesuffix("-wal")), life),
        "spec": {"volumeName": f"pv-{name}"},
    }


def pod(name: str, ready: bool, state: str = "") -> dict:
    status = {
        "conditions": [{"type": "Ready", "status": str(ready)}],
        "containerStatuses": [{"name": "postgres", "state": {state or ("running" if ready else "waiting"): {}}}],
    }
    spec = {
        "volumes": [{"name": "pgdata", "persistentVolumeClaim": {"claimName": name}}, {"name": "shm", "emptyDir": {}}]
    }
    return {"metadata": metadata(name, "db", labels(name), "pod"), "spec": spec, "status": status}


@pytest.fixture
def prepared(workload: Workload) -> str:
    """Create sample CloudNativePG objects and return the output of the `record` hook.

    Instance pg-2 had its data on the replaced Node w1. pg-3 and pg-4 are not Ready either, but other Nodes can mount
    their volumes.
    """
    workload.objects = {
        "persistentvolumes": [
            *(volume("pg-1", ["w2"]), volume("pg-2", ["w1"]), volume("pg-2-wal"), volume("other", ["w1"])),
            *(volume("pg-3", ["w1", "w2"]), volume("pg-4", ["w1"], ["w2"])),
        ],
        CLAIMS: [
            *map(claim, ["pg-1", "pg-2", "pg-2-wal", "pg-3", "pg-4"]),
            {"metadata": metadata("other", "db"), "spec": {"volumeName": "pv-other"}},
        ],
        "pods": [pod("pg-1", True), pod("pg-2", False), pod("pg-3", False), pod("pg-4", False)],
        CLUSTERS: [{"metadata": metadata("pg", "db"), "status": {"currentPrimary": "pg-1", "targetPrimary": "pg-1"}}],
    }
    return workload.run(record)


@pytest.mark.parametrize("values", [{}, SCALE_DOWN], ids=["replacement", "scale-down"])
def test_hook_deletes_the_postgres_pod_and_pvcs_of_the_removed_node_and_does_nothing_if_run_again(
    workload: Workload, prepared: str, values: dict, capfd: pytest.CaptureFixture[str]
) -> None:
    assert json.loads(prepared) == {"claims": [uuid("pg-2"), uuid("pg-2-wal")]}
    workload.run(destroy, prepared=prepared, **values)
    assert workload.changes() == [
        (f"delete --raw=/api/v1/namespaces/db/{path} -f-", {"preconditions": {"uid": uuid(identity)}})
        for path, identity in [(f"{CLAIMS}/pg-2", "pg-2"), (f"{CLAIMS}/pg-2-wal", "pg-2-wal"), ("pods/pg-2", "pg-2pod")]
    ]
    workload.run(destroy, prepared=prepared, **values)
    assert workload.changes() == []
    assert capfd.readouterr().out == ""


def test_hook_does_not_delete_pvcs_that_were_recreated_with_the_same_name(workload: Workload, prepared: str) -> None:
    workload.objects[CLAIMS][1:3] = [claim("pg-2", "new"), claim("pg-2-wal", "new")]
    workload.run(destroy, prepared=prepared)
    assert workload.changes() == []


def test_hook_deletes_a_leftover_old_pvc_but_keeps_the_pod_of_the_recreated_instance(
    workload: Workload, prepared: str
) -> None:
    workload.objects[CLAIMS][1] = claim("pg-2", "new")
    workload.run(destroy, prepared=prepared)
    assert (len(workload.changes()), "pg-2-wal" in workload.names(CLAIMS)) == (1, False)
    assert "pg-2" in workload.names("pods")


def test_hook_deletes_the_pvcs_of_a_postgres_instance_that_has_no_pod(workload: Workload, prepared: str) -> None:
    del workload.objects["pods"][1]
    workload.run(destroy, prepared=prepared)
    assert workload.names(CLAIMS) == ["pg-1", "pg-3", "pg-4", "other"]


@pytest.mark.parametrize("ready", [True, False], ids=["Ready", "replaying WAL"])
def test_hook_refuses_to_destroy_a_running_postgres_instance(workload: Workload, prepared: str, ready: bool) -> None:
    workload.objects["pods"][1] = pod("pg-2", ready, "running")
    workload.refuses(destroy, "db/pg-2 runs", prepared=prepared)


@pytest.mark.parametrize("field", ["currentPrimary", "targetPrimary"])
def test_hook_refuses_to_destroy_the_primary_postgres_instance(workload: Workload, prepared: str, field: str) -> None:
    workload.objects[CLUSTERS][0]["status"][field] = "pg-2"
    workload.refuses(destroy, "no Ready primary besides pg-2", prepared=prepared)


@pytest.mark.parametrize("pods", [[pod("pg-1", False)], []], ids=["primary down", "hibernated"])
def test_hook_refuses_to_destroy_an_instance_if_the_postgres_cluster_has_no_ready_primary(
    workload: Workload, prepared: str, pods: list
) -> None:
    workload.objects["pods"] = pods
    workload.refuses(destroy, "no Ready primary", prepared=prepared)


def test_hook_runs_no_kubectl_command_for_a_machine_updated_in_place(workload: Workload, prepared: str) -> None:
    workload.run(destroy, prepared=prepared, successor="workers-old")
    assert workload.commands == []


@pytest.mark.usefixtures("prepared")
@pytest.mark.parametrize("node", ["cp1", ""])
def test_hook_changes_nothing_if_the_node_has_no_postgres_instances(workload: Workload, node: str) -> None:
    workload.run(destroy, prepared=workload.run(record, node=node))
    assert workload.commands == []
