"""The run's own drain of a Talos control-plane Node, with a real Eviction API and the account of `connect`."""

from collections.abc import Iterable
from pathlib import Path

import pytest

from guards.shared.naming import RUN_CORDON_ANNOTATION
from tests.support.connect.clusters import item
from tests.support.workloads import controller, pod
from tests.system.cluster.gate.support.lab import CP, ENDED, NewLab
from tests.system.cluster.support.api import Api
from tests.system.cluster.support.management import Object, wait_for
from tests.system.cluster.support.stand_in import stand_in
from tests.system.cluster.test_connect import create, kubectl

pytestmark = pytest.mark.cluster("capi")

APP = controller("Deployment", "app")


def start_app(workload: Path, node_names: Iterable[str]) -> None:
    """Create a Ready pod `app-NODE` on each Node, and their PodDisruptionBudget."""
    pods = [pod(APP, name) for name in node_names]
    budget = item("policy/v1", "PodDisruptionBudget", "shop/app", spec={"selector": APP["spec"]["selector"]})
    create(workload, item("v1", "Namespace", "shop"), item("v1", "ServiceAccount", "shop/default"), budget, *pods)
    for body in pods:
        Api(workload).patch_status("pods", body["metadata"]["name"], body["status"], "shop")


def allow_disruptions(api: Api, count: int) -> None:
    """Write the budget's status, as the disruption controller would."""
    status = {"disruptionsAllowed": count, "currentHealthy": 3, "desiredHealthy": 3 - count, "expectedPods": 3}
    api.patch_status("poddisruptionbudgets", "app", status | {"observedGeneration": 1}, "shop")


def cordons(api: Api) -> dict[str, str | None]:
    """Return the run's mark on each Node that is cordoned or marked."""

    def mark(node: Object) -> str | None:
        return node["metadata"].get("annotations", {}).get(RUN_CORDON_ANNOTATION)

    nodes = [node for node in api.list("nodes", "", "") if node["spec"].get("unschedulable") or mark(node)]
    return {node["metadata"]["name"]: mark(node) for node in nodes}


@pytest.mark.deep
def test_talos_control_plane_node_is_uncordoned_after_a_stop_and_drained_before_its_permit(new_lab: NewLab) -> None:
    lab = new_lab({CP: 3}, settings={"preconditions": {"localVolumes": True}})
    with stand_in(lab.management, lab.namespace, lab.site.parent / "workload") as (workload, server):
        lab.cli("connect", "--server", server, "--workload-kubeconfig", str(workload), "--yes")
        api = Api(workload)
        machines = {each["status"]["nodeRef"]["name"]: each["metadata"]["name"] for each in lab.seen.machines}
        start_app(workload, machines)
        allow_disruptions(api, 0)

        lab.commit(1, CP)
        stopped = lab.submit("control-plane")
        lab.printed(stopped, "cannot be evicted yet: The disruption budget app")
        ((first, mark),) = cordons(api).items()
        assert mark == stopped.name
        name, last = f"app-{first}", min(machines.keys() - {first})
        kubectl(workload, "cordon", last)
        lab.argo("stop", stopped)
        wait_for("the end of the stopped run", lambda: stopped.phase in ENDED, 150, 2)
        assert (cordons(api), lab.seen.grants) == ({last: None}, [])

        allow_disruptions(api, 1)
        run = lab.submit("control-plane")
        lab.until(run, "the eviction", lambda: "deletionTimestamp" in api.get("pods", name, "shop")["metadata"])
        lab.assert_held(8)
        assert (cordons(api), lab.seen.grants) == ({first: run.name, last: None}, [])

        kubectl(workload, "-n", "shop", "delete", "pod", name, "--force")  # as its kubelet would
        lab.until(run, "the removal", lambda: lab.seen.departures)
        assert [(each.machine, each.authority) for each in lab.seen.departures] == [(machines[first], "permit")]
        lab.argo("terminate", run)
