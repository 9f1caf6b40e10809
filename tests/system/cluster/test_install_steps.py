"""`install` and `uninstall` between two private API servers. The Cluster API objects come from the simulator."""

import json
import os
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
import yaml
from click.testing import Result
from typer.testing import CliRunner

from ci.cluster.settings import BIN
from guards.kube.api.connect import connect
from guards.simulator import Simulation
from guards.simulator.wire.render import render
from tests.support.connect.clusters import item, registered
from tests.system.cluster.support.crds import schemaless
from tests.system.cluster.support.private_api import issuing_tokens, private_api
from tests.system.cluster.test_connect import create, kubectl
from workflows.cli import app

pytestmark = pytest.mark.cluster("tools")

IMAGE = "--image", "registry.test/guards:1"
SIMULATED = ("Cluster", "MetalMachineTemplate", "KubeadmConfigTemplate", "KubeadmControlPlane", "MachineDeployment")
SIMULATED += ("MachineSet", "Machine", "MetalMachine", "KubeadmConfig")
CORE, KUBEADM = "cluster-api-controller", "kubeadm-control-plane-controller"
OPERATOR = "operator.cluster.x-k8s.io"


@dataclass
class Lab:
    management: Path
    workload: Path

    def run(self, *words: str, answer: str | None = None) -> Result:
        given = [*words, *(() if words[0] == "export" else ("--kubeconfig", str(self.management)))]
        result = CliRunner().invoke(app, given, input=answer, catch_exceptions=False)
        print(f"$ capi-rollout {' '.join(words)}\n{result.output}")
        return result

    def get(self, *words: str) -> Any:
        return json.loads(kubectl(self.management, "get", *words, "-o", "json"))

    def state(self) -> dict[str, Any]:
        """Return all that an installation could leave behind, in both clusters."""
        kinds = "serviceaccounts,secrets,configmaps,roles,rolebindings,clusterroles,clusterrolebindings,crds,leases"
        kinds += ",validatingadmissionpolicies,validatingadmissionpolicybindings"
        names = {
            str(each): kubectl(each, "get", kinds, "-A", "-o", "name") for each in (self.management, self.workload)
        }
        changed = self.get("deployments,controlplaneproviders", "-A")["items"]
        return names | {"specs": [(each["spec"], each["metadata"].get("annotations")) for each in changed]}


def crd(api_version: str, kind: str) -> dict[str, Any]:
    group, version = api_version.split("/")
    found = schemaless(group, "Namespaced", (version,), kind)
    del found["spec"]["versions"][0]["subresources"]
    return found


def serve(management: Path, *crds: dict[str, Any]) -> None:
    create(management, *crds)
    kubectl(management, "wait", "crd", "--all", "--for=condition=Established")


def controller(image: str, **head: Any) -> dict[str, Any]:
    container = {"name": "manager", "image": f"registry.test/{image}:v1.14.2", "args": ["--leader-elect"]}
    template = {
        "metadata": {"labels": {"app": image}},
        "spec": {"serviceAccountName": "capi-manager", "containers": [container]},
    }
    spec = {"selector": {"matchLabels": {"app": image}}, "template": template}
    return item("apps/v1", "Deployment", f"default/{image}", metadata=head, spec=spec)


def simulated_cluster(management: Path, workload: Path) -> None:
    simulation = Simulation(provider="kubeadm", cluster="homelab")
    by_kind = {
        kind: [render(each, "v1beta2", "default") for each in simulation.records_of_kind(kind)] for kind in SIMULATED
    }
    serve(management, *(crd(found[0]["apiVersion"], kind) for kind, found in by_kind.items() if found))
    cluster, secret, _ = registered("homelab", connect(str(workload)).server_url, workload.read_bytes())
    by_kind["Cluster"][0]["spec"] |= cluster["spec"]
    nodes, uids = [], {}
    for machine in by_kind["Machine"]:
        name, machine["spec"]["providerID"] = machine["metadata"]["name"], f"metal://{machine['metadata']['name']}"
        head, spec = {"annotations": {"cluster.x-k8s.io/machine": name}}, {"providerID": f"metal://{name}"}
        nodes.append(item("v1", "Node", machine["status"]["nodeRef"]["name"], metadata=head, spec=spec))
    for found in filter(None, by_kind.values()):  # owners first, because the API server assigns new UIDs
        for each in found:
            del each["metadata"]["resourceVersion"]
            for owner in each["metadata"].get("ownerReferences", []):
                owner["uid"] = uids.get(owner["uid"], owner["uid"])
        listed = json.dumps({"apiVersion": "v1", "kind": "List", "items": found})
        created = kubectl(management, "create", "-f", "-", "-o", "jsonpath={.metadata.uid} ", given=listed).split()
        uids |= dict(zip((each["metadata"]["uid"] for each in found), created, strict=True))
    create(management, secret)
    create(workload, *nodes)


@pytest.fixture
def lab(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Lab]:
    for name in ("management", "workload", "gitops", "by-hand"):
        (tmp_path / name).mkdir()
    monkeypatch.chdir(tmp_path / "gitops")
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("PATH", f"{BIN}:{os.environ['PATH']}")
    monkeypatch.setattr("workflows.install.sync_period.OPERATOR_WAIT_SECONDS", 1)  # no Operator runs here
    with ExitStack() as stack:
        workload = stack.enter_context(private_api(tmp_path / "workload"))
        stack.enter_context(issuing_tokens(workload))
        management = stack.enter_context(private_api(tmp_path / "management"))
        simulated_cluster(management, workload)
        health_checks = crd("cluster.x-k8s.io/v1beta2", "MachineHealthCheck")
        serve(management, health_checks, crd(f"{OPERATOR}/v1alpha2", "ControlPlaneProvider"))
        provider = item(
            f"{OPERATOR}/v1alpha2", "ControlPlaneProvider", "default/kubeadm", spec={"manager": {"syncPeriod": "5m"}}
        )
        owner = {"apiVersion": provider["apiVersion"], "kind": provider["kind"], "name": "kubeadm", "uid": "1"}
        owned = controller(KUBEADM, ownerReferences=[owner])
        create(management, item("v1", "Namespace", "argo"), provider, controller(CORE), owned)
        for image in (CORE, KUBEADM):
            ready = json.dumps({"status": {"replicas": 1, "readyReplicas": 1}})
            kubectl(management, "patch", "deployment", image, "--subresource=status", "--type=merge", "-p", ready)
        yield Lab(management, workload)


def files(folder: Path) -> dict[Path, bytes]:
    return {path.relative_to(folder): path.read_bytes() for path in folder.rglob("*") if path.is_file()}


def refusals_change_nothing(lab: Lab, monkeypatch: pytest.MonkeyPatch) -> None:
    without_argo = lab.run("install", *IMAGE, "--yes")
    assert without_argo.exit_code == 3
    assert "argo-workflows/releases" in without_argo.stderr
    serve(
        lab.management,
        *(crd("argoproj.io/v1alpha1", kind) for kind in ("Workflow", "WorkflowTemplate", "CronWorkflow")),
    )
    before = lab.state()
    assert lab.run("install", "--yes").exit_code == 2, "a build from source has no image"
    assert lab.run("install", "--image", "registry.example.org/guards:1", "--yes").exit_code == 3
    assert lab.run("install", *IMAGE).exit_code == 2, "nobody can be asked"
    monkeypatch.setattr("workflows.terminal.confirm.is_interactive", lambda: True)
    declined = lab.run("install", *IMAGE, answer="n\n")
    assert declined.exit_code == 3
    for shown in ("rollout.yaml", "capi-rollout-gate.default.homelab", f"default/{CORE}"):
        assert shown in declined.stderr
    for shown in ("continues a rollout", "ten minutes for the backstop", "nobody would be notified"):
        assert shown in declined.stderr
    assert lab.state() == before
    assert files(Path.cwd()) == {}


def a_failed_installation_is_repeated(lab: Lab) -> None:
    quota = item("v1", "ResourceQuota", "argo/full", spec={"hard": {"count/serviceaccounts": "0"}})
    create(lab.management, quota | {"status": {}})
    used = json.dumps({"status": {"hard": quota["spec"]["hard"], "used": quota["spec"]["hard"]}})
    kubectl(lab.management, "-n", "argo", "patch", "quota", "full", "--subresource=status", "--type=merge", "-p", used)
    failed = lab.run("install", *IMAGE, "--yes")
    assert failed.exit_code == 3
    assert "exceeded quota" in failed.stderr
    kubectl(lab.management, "-n", "argo", "delete", "quota", "full")
    assert lab.run("install", *IMAGE, answer="y\n").exit_code == 0
    (container,) = lab.get("deployment", CORE)["spec"]["template"]["spec"]["containers"]
    assert container["args"] == ["--leader-elect", "--sync-period=1m"]
    assert lab.get("controlplaneprovider", "kubeadm")["spec"] == {"manager": {"syncPeriod": "1m"}}
    installed = lab.state()
    assert lab.run("install", "--yes").exit_code == 0
    assert lab.state() == installed


def the_single_commands_write_the_same_files(lab: Lab) -> None:
    flag = json.dumps([{"op": "add", "path": "/spec/template/spec/containers/0/args/-", "value": "--sync-period=1m"}])
    kubectl(lab.management, "patch", "deployment", KUBEADM, "--type=json", "-p", flag)  # as the Operator would
    site = "--site", "../by-hand/rollout.yaml"
    assert lab.run("init", *IMAGE, "--install-crd", *site).exit_code == 0
    assert lab.run("export", *site).exit_code == 0
    assert files(Path.cwd()) == files(Path("../by-hand"))
    undo = json.dumps([{"op": "remove", "path": "/spec/template/spec/containers/0/args/1"}])
    kubectl(lab.management, "patch", "deployment", KUBEADM, "--type=json", "-p", undo)


def no_config_file_releases_a_held_machine(lab: Lab) -> None:
    installed, config = lab.state(), Path("rollout.yaml").read_text()
    assert "installed already" in lab.run("install", *IMAGE, "--site", "../new.yaml", "--yes").stderr
    for old, new in (('"homelab"', '"other"'), ('namespace: "default"', 'namespace: "elsewhere"')):
        Path("rollout.yaml").write_text(config.replace(old, new))
        for command in ("install", "uninstall"):
            assert "also gates default/homelab" in lab.run(command, "--yes").stderr

    cluster = {"name": "homelab", "controlPlaneProvider": "kubeadm"}
    cluster["infrastructure"] = yaml.safe_load(config)["clusters"][0]["infrastructure"]
    watching = {"image": yaml.safe_load(config)["image"], "bundle": True, "events": {"enabled": False}}
    watching["enforce"] = False
    Path("rollout.yaml").write_text(yaml.safe_dump(watching | {"backstop": "continue", "clusters": [cluster]}))
    assert "will no longer be" in lab.run("install", answer="n\n").stderr
    (pool,) = lab.get("machinedeployments")["items"]
    for paused in ("true", None):  # which can hide a change
        patch = json.dumps({"metadata": {"annotations": {"cluster.x-k8s.io/paused": paused}}})
        kubectl(lab.management, "patch", "machinedeployment", pool["metadata"]["name"], "--type=merge", "-p", patch)
        for command in ("install", "uninstall") if paused else ():
            assert "not at rest" in lab.run(command, "--yes").stderr
    Path("rollout.yaml").write_text(config)
    assert lab.state() == installed


def uninstall_waits_for_runs(lab: Lab) -> None:
    labels = {"capi-rollout/cluster": "homelab", "capi-rollout/namespace": "default"}
    create(lab.management, item("argoproj.io/v1alpha1", "Workflow", "argo/run", metadata={"labels": labels}))
    installed, config = lab.state(), Path("rollout.yaml").read_text()
    assert "active run" in lab.run("uninstall", "--yes").stderr
    kubectl(lab.management, "-n", "argo", "label", "workflow", "run", "workflows.argoproj.io/completed=true")
    Path("rollout.yaml").write_text(f"{config}protect: false\n")  # its policies are left over
    assert lab.state() == installed


def uninstall_during_a_pass(lab: Lab, monkeypatch: pytest.MonkeyPatch) -> None:
    labels = {"workflows.argoproj.io/cron-workflow": "capi-rollout-backstop"}
    workflow = item("argoproj.io/v1alpha1", "Workflow", "argo/pass", metadata={"labels": labels})
    lease = item("coordination.k8s.io/v1", "Lease", "default/capi-rollout-homelab")
    with monkeypatch.context() as patch:  # both appear while the operator reads the question
        patch.setattr("workflows.install.steps.confirm", lambda **_: create(lab.management, workflow, lease))
        assert lab.run("uninstall", "--yes").exit_code == 0


def test_install_asks_first_can_be_repeated_and_is_undone_by_uninstall(
    lab: Lab, monkeypatch: pytest.MonkeyPatch
) -> None:
    refusals_change_nothing(lab, monkeypatch)
    before = lab.state()
    a_failed_installation_is_repeated(lab)
    the_single_commands_write_the_same_files(lab)
    no_config_file_releases_a_held_machine(lab)
    uninstall_waits_for_runs(lab)

    uninstall_during_a_pass(lab, monkeypatch)
    assert lab.state() == before
    assert lab.get("workflows,workflowtemplates,cronworkflows", "-A")["items"] == []
    assert lab.run("uninstall", "--yes").exit_code == 0
