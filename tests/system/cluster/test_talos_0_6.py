"""The gate on a real API server, against the writes of version 0.6 of Sidero Labs' provider.

That controller does not run. `Provider` makes its requests, as its controllers/{machine_apply,etcd,scale}.go do.
"""

import os
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from io import StringIO
from pathlib import Path

import pytest

from guards.kube.access import BOOTSTRAP_GROUP, CONTROL_PLANE_GROUP
from guards.kube.capi.observe import Observer
from guards.output.journal import Journal
from guards.parameters import Parameters
from guards.steps import Environment, run_step
from tests.support.admission.case import LEAVING
from tests.system.cluster.support.admission import Answer, path_of, until
from tests.system.cluster.support.community import STRICT, TALOS_KINDS, Lab, crds_in, management, schemaless_crd
from tests.system.cluster.support.management import wait_for

pytestmark = pytest.mark.cluster("tools")

CRDS = "CAPI_ROLLOUT_SIDEROLABS_CRDS"
FIRST, SECOND = "homelab-cp-1", "homelab-cp-2"
HELD = "held by capi-rollout"


@pytest.fixture(scope="module")
def kubeconfig(tmp_path_factory, go_module) -> Iterator[Path]:
    if folder := os.environ.get(CRDS):
        talos = crds_in(Path(folder), TALOS_KINDS, "v1beta1")
    else:
        groups = dict(zip(TALOS_KINDS, (CONTROL_PLANE_GROUP, BOOTSTRAP_GROUP, BOOTSTRAP_GROUP), strict=True))
        talos = {kind: schemaless_crd(kind, group, "v1alpha3", "v1beta1") for kind, group in groups.items()}
    workflows = {"Workflow": schemaless_crd("Workflow", "argoproj.io", "v1alpha1")}
    with management(tmp_path_factory.mktemp("siderolabs"), go_module, talos | workflows) as path:
        yield path


class Provider(Lab):
    """A settled control plane with an active gate, and a commit that outdates its machines."""

    def __init__(self, kubeconfig: Path) -> None:
        super().__init__(kubeconfig, "talos")
        world = self.simulated("talos", "0.6")
        world.change_pool_spec("homelab-cp", config="2")
        world.reconcile = lambda pool: None
        self.store(world)
        self.install()
        run = {"apiVersion": "argoproj.io/v1alpha1", "kind": "Workflow", "spec": {}}
        run["metadata"] = {"name": "run", "namespace": self.namespace}
        self.apply(run)
        node = {"type": "Pod", "templateName": "control-plane", "phase": "Running"}
        node["name"] = "run[0].roll[0].control-plane"
        stored = self.must("PATCH", f"{path_of(run)}/status", {"status": {"phase": "Running", "nodes": {"1": node}}})
        self.run_uid = stored["metadata"]["uid"]
        self.control_plane = f"/apis/{CONTROL_PLANE_GROUP}/v1beta1/namespaces/{self.namespace}/taloscontrolplanes"
        self.control_plane += "/homelab-cp"

    def machine(self, name: str) -> dict:
        return self.must("GET", self.capi(f"machines/{name}"))

    def annotate(self, name: str, annotations: dict, **options) -> Answer:
        change = {"metadata": {"annotations": annotations}}
        return self.send("PATCH", self.capi(f"machines/{name}"), change, field_manager="manager", **options)

    def adopt(self, name: str) -> Answer:
        """Hand the Machine's fields to the apply manager, as its first reconcile after the upgrade does."""
        stored = self.machine(name)
        seed = {"manager": "capi-taloscontrolplane", "operation": "Apply", "apiVersion": stored["apiVersion"]}
        seed |= {"time": stored["metadata"]["creationTimestamp"], "fieldsType": "FieldsV1"}
        fields = [*stored["metadata"]["managedFields"], seed | {"fieldsV1": {"f:metadata": {"f:name": {}}}}]
        return self.send("PATCH", path_of(stored), {"metadata": {"managedFields": fields}}, field_manager="manager")

    def propagate(self, name: str, annotations: dict, **spec) -> Answer:
        """Apply the Machine with the settings of `spec.machineTemplate`, as every reconcile does."""
        stored = self.machine(name)
        head = {key: stored["metadata"][key] for key in ("name", "namespace", "uid", "labels", "ownerReferences")}
        body = {key: stored[key] for key in ("apiVersion", "kind")}
        body |= {"metadata": head | {"annotations": annotations}, "spec": stored["spec"] | spec}
        options = {"content_type": "application/apply-patch+yaml", "force_conflicts": True}
        return self.send("PATCH", path_of(stored), body, field_manager="capi-taloscontrolplane", **options)

    def report_failure(self, name: str, error: str) -> None:
        status = self.must("GET", self.control_plane)["status"]
        (resized,) = (each for each in status["conditions"] if each["type"] == "Resized")
        message = f"Failed to remove machine {name} from etcd: failed to patch Machine {name}: {error}"
        resized |= {"status": "False", "reason": "ScalingDown", "message": message}
        self.must("PATCH", f"{self.control_plane}/status", {"status": status}, query_params=list(STRICT))

    def parameters(self) -> Parameters:
        values = {"clusterName": "homelab", "clusterNamespace": self.namespace, "controlPlaneProvider": "talos"}
        run = {"workflowName": "run", "workflowNamespace": self.namespace, "workflowUid": self.run_uid}
        timing = {"pollInterval": "1s", "controlPlaneTimeout": "2m"}
        return Parameters.model_validate(values | run | timing | {"enforce": "true", "scope": "control-plane"})

    def records(self) -> dict:
        return self.must("GET", path_of(self.permits[0])).get("status", {}).get("replacements", {})


def test_the_gate_holds_the_removal_and_admits_all_that_the_provider_writes_meanwhile(kubeconfig):
    lab = Provider(kubeconfig)
    until(partial(lab.annotate, FIRST, {LEAVING: "true"}, dry_run="All"), HELD)

    settings = {"minReadySeconds": 5, "deletion": {"nodeDrainTimeoutSeconds": 60}}
    assert lab.adopt(FIRST).code == 200
    assert lab.propagate(FIRST, {"example.org/rack": "a"}, **settings).code == 200
    assert lab.annotate(FIRST, {"controlplane.cluster.x-k8s.io/etcd-member-id": "1f"}).code == 200
    assert HELD in lab.propagate(FIRST, {LEAVING: "true"}).message

    rejection = lab.annotate(FIRST, {LEAVING: "true"})
    assert HELD in rejection.message
    lab.report_failure(FIRST, rejection.message)
    with lab.as_runner() as client:
        (pool,) = Observer(client, client, lab.parameters()).poll().pools
    assert (pool.provider, pool.api_version, pool.ungated_reason, pool.blocked_reason) == ("talos", "v1beta1", "", "")
    assert pool.removal_order[0] == FIRST


def test_a_run_permits_only_the_providers_next_machine_and_does_so_again_after_it_has_withdrawn(kubeconfig):
    lab, log = Provider(kubeconfig), StringIO()

    def wait_for_removal(has_started: bool) -> None:
        wait_for("the record", lambda: ("departedAt" in lab.records().get(FIRST, {})) == has_started, 60, 0.2)

    def step(verb: str):
        with lab.as_runner() as client:
            return run_step(verb, Environment(client, client, Journal(log)), lab.parameters())

    with ThreadPoolExecutor() as threads:
        assert step("preflight").exit == 0, log.getvalue()
        supervision = threads.submit(step, "control-plane")
        try:
            for _ in range(2):
                until(partial(lab.annotate, FIRST, {LEAVING: "true"}), 200)
                wait_for_removal(True)
                assert HELD in lab.annotate(SECOND, {LEAVING: "true"}).message
                assert lab.annotate(FIRST, {LEAVING: None}).code == 200
                wait_for_removal(False)
                assert HELD in lab.annotate(SECOND, {LEAVING: "true"}).message
        finally:
            # The fork's finalizer beside Sidero Labs' ends the run.
            finalizers = ["talos.controlplane.cluster.x-k8s.io", "talos.controlplane.cluster.x-k8s.io/finalizer"]
            lab.must("PATCH", lab.control_plane, {"metadata": {"finalizers": finalizers}})
            result = supervision.result()
            print(log.getvalue())
    assert result.exit == 3
    assert "both of the finalizers" in result.sentence
    until(partial(lab.annotate, FIRST, {LEAVING: "true"}, dry_run="All"), HELD)
