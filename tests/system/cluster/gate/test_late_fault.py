"""An application breaks when the last worker goes, so that its revert has no old machine or MachineSet to return to."""

import json
import re
from pathlib import Path

import pytest

from tests.support.connect.clusters import item
from tests.support.workloads import controller, pod
from tests.system.cluster.gate.repairs.test_retry import take
from tests.system.cluster.gate.support.lab import CP, WEB, Lab, NewLab, version
from tests.system.cluster.support.api import Api
from tests.system.cluster.support.management import Object, wait_for
from tests.system.cluster.support.stand_in import stand_in
from tests.system.cluster.test_connect import create

pytestmark = [pytest.mark.cluster("capi"), pytest.mark.deep]

APP = controller("Deployment", "app")


def set_app(workload: Path, node_name: str, *, works: bool) -> None:
    """Report the state of the application's pod, as its kubelet would."""
    body = pod(APP, node_name, ready=works)
    Api(workload).patch_status("pods", body["metadata"]["name"], {"containerStatuses": []} | body["status"], "shop")


def offered_run(lab: Lab, names: list[str]) -> Object:
    """Wait until `explain` offers a run that replaces these machines. It must no longer advise a revert."""

    def offered() -> list[Object]:
        remedies = json.loads(lab.management.workflows("explain", "--site", str(lab.site), "-o", "json").stdout)
        runs = [each for each in remedies["remedies"] if all(name in each["text"] for name in names)]
        assert not runs or not any(re.search("revert|gate open", json.dumps(each)) for each in remedies["remedies"])
        return runs

    (remedy,) = wait_for("a run among the remedies", offered, 90, 3)
    return remedy


def test_fault_after_the_last_worker_and_its_revert_finish_by_the_printed_commands(new_lab: NewLab) -> None:
    lab = new_lab({CP: 1, WEB: 2}, settings={"preconditions": {"workloads": True}})
    with stand_in(lab.management, lab.namespace, lab.site.parent / "workload") as (workload, server):
        lab.cli("connect", "--server", server, "--workload-kubeconfig", str(workload), "--yes")
        (node_name,) = lab.machines(CP)  # no comparison of a worker sees this pod
        create(workload, item("v1", "Namespace", "shop"), item("v1", "ServiceAccount", "shop/default"))
        create(workload, APP, pod(APP, node_name))
        set_app(workload, node_name, works=True)

        lab.commit(1, WEB)
        run = lab.submit("workers")
        lab.until(run, "the removal of the last worker", lambda: len(lab.seen.departures) == 2, 400)
        set_app(workload, node_name, works=False)
        lab.until(run, "the hold", lambda: lab.seen.status.get("workloads", {}).get("owed"), 300)
        lab.printed(run, r"Deployment shop/app .* revert it")
        wait_for("the deletion of the old MachineSet", lambda: list(lab.sets(WEB)) == [version(WEB, 1)])
        bad = lab.machines(WEB)

        lab.commit(0, WEB)
        lab.finish(run, 3, "new-run")
        lab.assert_held()
        remedy = offered_run(lab, bad)
        revert = take(lab, [*remedy["first"], remedy | {"command": remedy["command"].replace(" --watch", "")}])
        lab.until(revert, "the removal of both successors", lambda: len(lab.seen.departures) == 4, 400)
        set_app(workload, node_name, works=True)
        lab.finish(revert)

    assert {each.machine for each in lab.seen.departures[2:]} == set(bad)
    assert (lab.available(WEB, 0), lab.seen.violations()) == (2, [])
    assert "workloads" not in lab.seen.status
