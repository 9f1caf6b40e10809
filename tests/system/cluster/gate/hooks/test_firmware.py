"""The firmware Workflow of the manual, on the real Argo, with a check in each of the two clusters."""

import json
import time
from pathlib import Path

import pytest
import yaml

from tests.support.firmware import firmware_workflow
from tests.system.cluster.gate.support.fleet import fleet
from tests.system.cluster.gate.support.lab import CLUSTER, ENDED
from tests.system.cluster.support.management import Management, Run, wait_for
from tests.system.cluster.support.stand_in import stand_in

pytestmark = pytest.mark.cluster("capi")
_STATE = {"apiVersion": "v1", "kind": "ConfigMap", "name": "storage", "expression": "object.data.state == 'whole'"}
CHECKS = [
    {"name": "workload", "stableFor": "5s", "objects": _STATE | {"namespace": "default"}},
    {"name": "management", "stableFor": "5s", "objects": _STATE | {"cluster": "management"}},
]


def state(value: str) -> str:
    return json.dumps(
        {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "storage"}, "data": {"state": value}}
    )


@pytest.mark.deep
def test_workflow_names_a_missing_kubeconfig_and_then_waits_for_a_failing_check(
    management: Management, tmp_path: Path
) -> None:
    settings = {"serviceAccounts": ["guards"], "checks": CHECKS}
    with fleet(management, tmp_path, None, [(1, {})], settings=settings) as installed:
        (lab,) = installed.labs
        (reader := tmp_path / "reader").mkdir()
        image = dict(zip(("name", "tag"), management.image.rsplit(":", 1), strict=True))
        (reader / "rollout.yaml").write_text(yaml.safe_dump(yaml.safe_load(lab.site.read_text()) | {"image": image}))
        workflow = firmware_workflow(reader, CLUSTER)

        # It is started from a WorkflowTemplate, because test_strict may have the controller allow only references.
        head = {"name": "firmware", "namespace": installed.namespace}
        management.apply(json.dumps(workflow | {"kind": "WorkflowTemplate", "metadata": head}))

        def start(name: str) -> Run:
            own = {"metadata": head | {"name": name}, "spec": {"workflowTemplateRef": {"name": "firmware"}}}
            management.apply(json.dumps(workflow | own))
            return Run(management, name, installed.namespace)

        def log(run: Run) -> str:
            (pod,) = management.list("pods", run.namespace, f"workflows.argoproj.io/workflow={run.name}")
            return management.api.log(pod["metadata"]["name"], run.namespace, "main")

        management.kubectl("-n", lab.namespace, "apply", "-f", "-", stdin=state("whole"))
        unconnected = start("unconnected")
        wait_for("the failure", lambda: unconnected.phase in ENDED, 120, 2)
        assert unconnected.phase == "Failed"
        assert f"check workload: key {lab.namespace}.{CLUSTER} of Secret" in log(unconnected)
        assert "check management" not in log(unconnected)

        with stand_in(management, lab.namespace, tmp_path / "workload") as (kubeconfig, server):
            lab.cli("connect", "--server", server, "--workload-kubeconfig", str(kubeconfig), "--yes")
            in_workload = ("--kubeconfig", str(kubeconfig), "-n", "default", "apply", "-f", "-")
            management.kubectl(*in_workload, stdin=state("rebuilding"))
            job = start("connected")
            patience = time.monotonic() + 60  # longer than the pod's start, the machines' 30 s and `stableFor`
            wait_for("the wait", lambda: job.phase in ENDED or time.monotonic() > patience, 120, 2)
            assert job.phase == "Running", log(job)

            management.kubectl(*in_workload, stdin=state("whole"))
            wait_for("the end", lambda: job.phase in ENDED, 120, 2)
            assert job.phase == "Succeeded", log(job)
