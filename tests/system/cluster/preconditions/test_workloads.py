"""A DaemonSet that crashes on new Nodes, on a private API server.

A run replaces simulated machines, and reads their Nodes and pods with the account that `install` has created.
"""

import json
from contextlib import closing

import pytest

from guards.checks.credentials import make_secret_reader
from guards.kube.access import ROLLOUT_PERMIT, WORKFLOW_TEMPLATE_KIND
from guards.kube.api.client import Client
from guards.kube.api.connect import connect
from guards.kube.argo.applied import config_map_reader, read_installed_parameters
from guards.kube.permits import read_gate, with_status
from guards.shared.naming import WORKFLOW_TEMPLATE
from guards.storage.volumes import POD
from guards.workloads.monitor import make_session_factory
from guards.workloads.reader import require_access
from tests.support.workloads import DRIVER, WithWorkloads, node, pod
from tests.system.cluster.test_connect import create, item, kubectl
from tests.system.cluster.test_install_steps import IMAGE, crd, serve
from tests.system.cluster.test_install_steps import lab as lab

pytestmark = pytest.mark.cluster("tools")


def add_node(lab, name, *, works):
    daemon = pod(DRIVER, name, ready=works)
    create(lab.workload, node(name), daemon)
    status = json.dumps({"status": daemon["status"]})
    kubectl(lab.workload, "-n", "shop", "patch", "pod", f"driver-{name}", "--subresource=status", "-p", status)


def test_broken_daemon_set_costs_one_machine_and_a_revert_cures_it(lab):
    kinds = ("Workflow", "WorkflowTemplate", "CronWorkflow")
    serve(lab.management, *(crd("argoproj.io/v1alpha1", kind) for kind in kinds))
    assert lab.run("install", *IMAGE, "--yes").exit_code == 0
    create(lab.workload, item("v1", "Namespace", "shop"), item("v1", "ServiceAccount", "shop/default"), DRIVER)
    for name in ("w-1", "w-2", "w-3", "w-4"):
        add_node(lab, name, works=name != "w-3")

    machines = WithWorkloads("w", workers={"w": 2})
    with closing(Client(connect(str(lab.management)))) as client:
        template = client.get(WORKFLOW_TEMPLATE_KIND, "argo", WORKFLOW_TEMPLATE)
        installed = read_installed_parameters(template, "default", "homelab", config_map_reader(client, "argo"))
        assert "workloads" in installed["preconditions"].split(",")
        run = machines.start(scope="workers", stuckAfter="2m")
        machines.workload_session = make_session_factory(run.parameters, make_secret_reader(client, "argo"))
        with machines.workload_session() as reader:
            require_access(reader)
            assert len(reader.list(POD.where("spec.nodeName", "w-1"), "", "", dict)) == 1

        run.execute(240)
        assert machines.removed == ["w-1"]
        (page,) = machines.urgent
        for part in ("DaemonSet shop/driver", "pod driver-w-3", "Node w-3", "CrashLoopBackOff"):
            assert part in page.text

        records = {"w-1": machines.only_record}
        body = with_status(read_gate(client, "default", "homelab"), {"replacements": records})
        assert client.update_status(ROLLOUT_PERMIT, "default", body)["status"]["replacements"] == records

        machines.revert("w")
        machines.rerun(scope="workers").succeeded()
    assert machines.removed == ["w-1", "w-3"]
