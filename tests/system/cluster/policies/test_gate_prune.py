"""What `protect` keeps besides the pools, and the documented ways past it, on a private API server without controllers.

Cluster `a` is protected, `b` has only the gate, and `watched` has neither.
"""

import os
import re
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from types import SimpleNamespace

import pytest
import yaml

from ci.cluster.settings import BIN, ROOT
from tests.system.cluster.support.admission import Answer, Gate, gated, path_of, until
from tests.system.cluster.support.api import Object
from tests.system.cluster.support.community import management
from tests.system.cluster.support.crds import schemaless
from workflows import export
from workflows.manifests.admission import objects
from workflows.site import Site

pytestmark = pytest.mark.cluster("tools")

INFRA, VERSION = "infrastructure.cluster.x-k8s.io", "v1alpha3"
GROUPS = {
    "MetalMachine": INFRA,
    "MetalMachineTemplate": INFRA,
    "MetalCluster": INFRA,
    "MetalRemediation": INFRA,
    "ServerBinding": INFRA,
    "HetznerBareMetalHost": INFRA,
    "Server": "metal.sidero.dev",
    "ServerClass": "metal.sidero.dev",
    "BareMetalHost": "metal3.io",
    "Hardware": "tinkerbell.org",
    "Widget": "example.org",
}
CLUSTER_SCOPED = ("Server", "ServerClass", "ServerBinding")
INFRASTRUCTURE = {"MetalMachine", "MetalCluster", "ServerBinding"}
HOSTS = {"Server", "BareMetalHost", "Hardware", "HetznerBareMetalHost"}
CRDS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
PROTECTED = "protected by capi-rollout"


def definition(kind: str) -> Object:
    crd = schemaless(GROUPS[kind], "Cluster" if kind in CLUSTER_SCOPED else "Namespaced", (VERSION,), kind)
    if kind == "Hardware":
        crd["metadata"]["name"], crd["spec"]["names"]["plural"] = "hardware.tinkerbell.org", "hardware"
    return crd


@pytest.fixture(scope="module")
def kubeconfig(tmp_path_factory: pytest.TempPathFactory, go_module: Callable[[str], Path]) -> Iterator[Path]:
    crds = {kind: definition(kind) for kind in GROUPS}
    with management(tmp_path_factory.mktemp("prune"), go_module, crds) as path:
        yield path


@pytest.fixture
def gate(kubeconfig: Path) -> Iterator[Gate]:
    with gated(SimpleNamespace(kubeconfig=kubeconfig), a={"protect": "strict"}) as gate:
        until(lambda: delete(gate, path_of(gate.permits[0])), PROTECTED)
        until(lambda: delete(gate, f"{CRDS}/machines.cluster.x-k8s.io"), PROTECTED)
        yield gate


def delete(gate: Gate, path: str) -> Answer:
    return gate.send("DELETE", path, {"dryRun": ["All"]})


def shell(kubeconfig: Path, script: str) -> None:
    env = os.environ | {"KUBECONFIG": str(kubeconfig), "PATH": f"{BIN}:{os.environ['PATH']}"}
    subprocess.run(["sh", "-euc", script], env=env, check=True, timeout=120)


def add_machine(gate: Gate, cluster: str) -> dict[str, str]:
    """Let a cluster's Machine use an object of each kind, as its provider would, and return their paths by kind."""
    name = f"{gate.namespace}-{cluster}"
    used_by = {"kind": "MetalMachine", "namespace": gate.namespace, "name": name}
    spec = {"infrastructureRef": {"kind": "MetalMachine", "name": name}, "providerID": f"sidero://{name}"}
    gate.must("PATCH", gate.capi(f"machines/{cluster}"), {"spec": spec})

    owner = {"apiVersion": "cluster.x-k8s.io/v1beta2", "kind": "Cluster", "name": cluster, "uid": name}
    labels = {"v1alpha1.tinkerbell.org/ownerName": name, "v1alpha1.tinkerbell.org/ownerNamespace": gate.namespace}
    heads: dict[str, Object] = {"Hardware": {"labels": labels}}
    heads |= {kind: {"ownerReferences": [owner]} for kind in ("MetalCluster", "MetalMachineTemplate")}
    specs = {"ServerBinding": {"metalMachineRef": used_by}}
    specs |= {kind: {"consumerRef": used_by} for kind in ("BareMetalHost", "HetznerBareMetalHost")}
    return {kind: create(gate, kind, {"name": name} | heads.get(kind, {}), specs.get(kind, {})) for kind in GROUPS}


def create(gate: Gate, kind: str, head: Object, spec: Object) -> str:
    place = "" if kind in CLUSTER_SCOPED else f"/namespaces/{gate.namespace}"
    collection = f"/apis/{GROUPS[kind]}/{VERSION}{place}/{definition(kind)['spec']['names']['plural']}"
    body = {"apiVersion": f"{GROUPS[kind]}/{VERSION}", "kind": kind, "metadata": head, "spec": spec}
    gate.must("POST", collection, body)
    return f"{collection}/{head['name']}"


def kept(gate: Gate, paths: dict[str, str]) -> set[str]:
    """Return the keys of the objects whose deletion the policies reject. Any other error fails the test."""
    answers = {key: delete(gate, path) for key, path in paths.items()}
    assert [each for each in answers.values() if each.code != 200 and PROTECTED not in each.message] == []
    return {key for key, answer in answers.items() if answer.code != 200}


def test_infrastructure_is_kept_until_its_machine_is_deleted_and_a_host_until_it_is_gone(gate: Gate) -> None:
    unprotected = [add_machine(gate, cluster) for cluster in ("b", "watched")]
    unprotected.append({kind: create(gate, kind, {"name": f"{gate.namespace}-free"}, {}) for kind in GROUPS})
    paths = add_machine(gate, "a") | {"RolloutPermit": path_of(gate.permits[0])}
    until(lambda: delete(gate, paths["MetalMachine"]), "Machine a of Cluster a needs MetalMachine")

    assert kept(gate, paths) == INFRASTRUCTURE | HOSTS | {"RolloutPermit"}
    assert [kept(gate, others) for others in unprotected] == [set()] * 3
    assert delete(gate, path_of(gate.permits[1])).code == 200
    assert PROTECTED in delete(gate, paths["BareMetalHost"].rpartition("/")[0]).message, "the whole collection"

    gate.must("PATCH", gate.capi("machines/a"), {"metadata": {"finalizers": ["machine.cluster.x-k8s.io"]}})
    gate.must("DELETE", gate.capi("machines/a"))
    until(lambda: delete(gate, paths["MetalMachine"]), 200)
    assert kept(gate, paths) == HOSTS | {"RolloutPermit"}, "a retried prune must not cut the drain short"

    gate.must("PATCH", gate.capi("machines/a"), {"metadata": {"finalizers": None}})
    until(lambda: delete(gate, paths["Server"]), 200)
    assert kept(gate, paths) == set(), "a host that was given up still refers to its machine"


def test_only_the_crds_that_machines_need_are_kept(gate: Gate) -> None:
    names = {crd["spec"]["names"]["kind"]: crd["metadata"]["name"] for crd in gate.must("GET", CRDS)["items"]}
    core = {"Cluster", "MachineDeployment", "MachineSet", "Machine", "KubeadmControlPlane", "RolloutPermit"}

    assert kept(gate, {kind: f"{CRDS}/{name}" for kind, name in names.items()}) == core | INFRASTRUCTURE | HOSTS
    assert PROTECTED in delete(gate, CRDS).message


def test_only_the_printed_command_or_clusterctl_move_allows_a_deletion(gate: Gate, kubeconfig: Path) -> None:
    paths = add_machine(gate, "a") | {"permit": path_of(gate.permits[0]), "crd": f"{CRDS}/servers.metal.sidero.dev"}
    until(lambda: delete(gate, paths["MetalMachine"]), PROTECTED)
    allowed, moved = "capi-rollout/allow-deletion", "clusterctl.cluster.x-k8s.io/delete-for-move"

    def annotate(path: str, annotations: Object) -> None:
        gate.must("PATCH", path, {"metadata": {"annotations": annotations}})

    for key in sorted(kept(gate, paths)):
        annotate(paths[key], {allowed: "the-uid-of-another"})
        rejection = delete(gate, paths[key])
        assert rejection.code == 403, key
        if key in ("Server", "MetalMachine", "crd"):  # one of each scope, and of each policy
            shell(kubeconfig, rejection.message.partition("To allow it: ")[2])
            assert delete(gate, paths[key]).code == 200, key
        annotate(paths[key], {allowed: None, moved: ""})
        assert delete(gate, paths[key]).code == 200, key
        annotate(paths[key], {moved: None})


@pytest.mark.deep
def test_clusterctl_moves_a_protected_cluster_with_its_hosts(
    gate: Gate, kubeconfig: Path, go_module: Callable[[str], Path], tmp_path: Path
) -> None:
    if not (BIN / "clusterctl").exists():
        pytest.skip("needs clusterctl: ci/cluster/build.sh kind")
    paths = {kind: path for kind, path in add_machine(gate, "a").items() if kind in INFRASTRUCTURE | HOSTS}
    paths = {kind: path for kind, path in paths.items() if kind not in CLUSTER_SCOPED}  # clusterctl only copies those
    head, endpoint = {"name": "a", "namespace": gate.namespace}, {"controlPlaneEndpoint": {"host": "a", "port": 6443}}
    gate.apply({"apiVersion": "cluster.x-k8s.io/v1beta2", "kind": "Cluster", "metadata": head, "spec": endpoint})
    initialized = {"type": "ControlPlaneInitialized", "status": "True", "reason": "Initialized", "message": ""}
    conditions = [initialized | {"lastTransitionTime": "2026-01-01T00:00:00Z"}]
    status = {
        "initialization": {"infrastructureProvisioned": True},
        "conditions": conditions,
        "workers": {"replicas": 1},
    }
    cluster = gate.must("PATCH", gate.capi("clusters/a/status"), {"status": status})
    for name in ("b", "watched"):
        gate.must("DELETE", gate.capi(f"machines/{name}"))
    machine = gate.must("PATCH", gate.capi("machines/a/status"), {"status": {"nodeRef": {"name": "a"}}})
    # clusterctl follows the owners, and deletes each object before its owner, so the Machine still exists then.
    paths |= {"Machine": gate.capi("machines/a")}
    for kind, path in paths.items():
        owner = cluster if kind in ("Machine", "MetalCluster") else machine
        reference = {key: owner[key] for key in ("apiVersion", "kind")} | {"name": "a", "uid": owner["metadata"]["uid"]}
        gate.must("PATCH", path, {"metadata": {"ownerReferences": [reference]}})
    paths |= {"Cluster": gate.capi("clusters/a")}
    for crd in gate.must("GET", CRDS)["items"]:
        if crd["spec"]["names"]["kind"] in paths:
            gate.must(
                "PATCH",
                f"{CRDS}/{crd['metadata']['name']}",
                {"metadata": {"labels": {"clusterctl.cluster.x-k8s.io": ""}}},
            )
    assert kept(gate, paths) == paths.keys() - {"Machine"}

    with management(tmp_path, go_module, {kind: definition(kind) for kind in GROUPS}) as target:
        offline = f"HOME={tmp_path} CLUSTERCTL_DISABLE_VERSIONCHECK=true"
        shell(kubeconfig, f"{offline} clusterctl move -n {gate.namespace} --to-kubeconfig {target}")
        shell(target, " && ".join(f"kubectl get --raw {path} > /dev/null" for path in paths.values()))

    assert {gate.send("GET", path).code for path in paths.values()} == {404}
    until(lambda: delete(gate, path_of(gate.permits[0])), 200)


def left_of(gate: Gate) -> set[str]:
    """Return the names of the namespace's policies, bindings and RolloutPermits."""
    admission = "/apis/admissionregistration.k8s.io/v1/validatingadmissionpolic"
    found = [each for plural in ("ies", "ybindings") for each in gate.must("GET", admission + plural)["items"]]
    names = {each["metadata"]["name"] for each in found if gate.namespace in each["metadata"]["name"]}
    permits = gate.send("GET", path_of(gate.permits[0]).rpartition("/")[0]).body.get("items", ())
    return names | {each["metadata"]["name"] for each in permits}


@pytest.mark.deep
@pytest.mark.parametrize("remaining", [("watched",), ("b", "watched")])
def test_the_command_that_export_prints_removes_what_gitops_does_not_prune(
    gate: Gate, kubeconfig: Path, remaining: tuple[str, ...], tmp_path: Path
) -> None:
    document = gate.site.model_dump(by_alias=True)
    smaller = Site.model_validate(document | {"clusters": [c for c in document["clusters"] if c["name"] in remaining]})
    export(gate.site, tmp_path)
    (note,) = (each for each in export(smaller, tmp_path).notes if each.startswith("The gate ends"))
    exported = [each for file in objects.build_gate_files(smaller).values() for each in file]
    gate.apply(*exported)

    shell(kubeconfig, note.partition("once the export is applied: ")[2])

    assert left_of(gate) == {each["metadata"]["name"] for each in exported} - {gate.crd["metadata"]["name"]}
    assert gate.attempt("machines/a", {"metadata": {"annotations": {"touched": "yes"}}}).code == 200


@pytest.mark.deep
def test_the_manuals_commands_remove_the_gate_by_hand(gate: Gate, kubeconfig: Path) -> None:
    page = (ROOT / "docs/upgrade-and-uninstall.md").read_text()
    (script,) = re.findall(r"### Remove the gate by hand\n.*?```sh\n(.*?)```", page, re.DOTALL)
    shell(kubeconfig, script.replace("NS=default", f"NS={gate.namespace}").replace("in homelab", "in a b"))
    assert left_of(gate) == set()


def test_uninstall_deletes_the_protected_rollout_permit_and_its_crd(
    gate: Gate, kubeconfig: Path, tmp_path: Path
) -> None:
    """It comes last, because the API server needs up to 30 s to notice a CRD that has returned."""
    everywhere = "/apis/capi-rollout.github.io/v1alpha1/rolloutpermits"
    for permit in gate.must("GET", everywhere)["items"]:  # those of the earlier tests
        if permit["metadata"]["namespace"] != gate.namespace:
            gate.must("DELETE", path_of(permit))
    site = tmp_path / "rollout.yaml"
    site.write_text(yaml.safe_dump(gate.site.model_dump(by_alias=True, mode="json", exclude_defaults=True)))

    shell(kubeconfig, f"{sys.executable} -m workflows uninstall --site {site} --yes")

    assert left_of(gate) == set()
    until(lambda: gate.send("GET", path_of(gate.crd)), 404)
