"""Tests of the admission policies by which `protect` keeps pools, on a real API server.

No controller reconciles the test pools' Clusters, so no machine exists.
"""

import json
import shlex
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field

import pytest
import typer
import yaml

from ci.cluster.lab import manifest
from tests.support.admission.case import THEN, TOUCH, override
from tests.system.cluster.gate.support.layout import Layout
from tests.system.cluster.support.admission import Answer, Gate, gated, owned_by, path_of, until
from tests.system.cluster.support.api import Object
from tests.system.cluster.support.management import Management, wait_for
from workflows.cli import app
from workflows.manifests.admission import protection

pytestmark = pytest.mark.cluster("capi")

LABEL = "cluster.x-k8s.io/cluster-name"
ACCOUNT = "system:serviceaccount:"
FOR_MOVE = "clusterctl.cluster.x-k8s.io/delete-for-move"
WORKERS, TALOS, KUBEADM = "machinedeployments/workers", "taloscontrolplanes/cp", "kubeadmcontrolplanes/cp"
SHRINKING, EMPTY, CLOUD = "machinedeployments/shrinking", "machinedeployments/empty", "machinedeployments/a-cloud-x7k2p"
ENTRIES = {"web": 3, "cloud": 1, "idle": 0}
POOLS = {
    WORKERS: ("a", 5, 5),
    TALOS: ("a", 5, 5),
    KUBEADM: ("a", 7, 7),
    SHRINKING: ("a", 3, 6),
    EMPTY: ("a", 5, 0),
    CLOUD: ("a", 5, 5),
    "machinedeployments/unreported": ("a", 5, None),
    "machinedeployments/moving": ("a", 5, 5),
    "machinedeployments/deleting": ("a", 5, 5),
    "machinedeployments/b": ("b", 5, 5),
    "taloscontrolplanes/b": ("b", 5, 5),
    "machinedeployments/watched": ("watched", 5, 5),
}
"""The test pools by `resource/name`, each as (cluster name, `spec.replicas`, `status.replicas`)."""


def path(gate: Gate, target: str, version: str = "v1beta2") -> str:
    if "controlplanes" not in target:
        return gate.capi(target, version)
    version = "v1alpha3" if target.startswith("talos") else version
    return f"/apis/controlplane.cluster.x-k8s.io/{version}/namespaces/{gate.namespace}/{target}"


def as_user(name: str) -> Object:
    return {"header_params": {"Impersonate-User": name, "Impersonate-Group": "system:masters"}} if name else {}


@dataclass(frozen=True)
class Case:
    """A test request against a protected object: a dry-run PATCH, or a dry-run DELETE if `change` is None."""

    target: str
    change: Object | None = None
    status: Object = field(default_factory=dict)
    user: str = ""
    propagation: str = "Background"
    version: str = "v1beta2"
    workers: int | None = 4
    """The value written to `status.workers.replicas` of the test Cluster before a request that targets a Cluster."""

    def play(self, gate: Gate) -> Answer:
        gate.set_status(self.status)
        where = path(gate, self.target, self.version)
        if self.target.startswith("clusters"):
            gate.must("PATCH", gate.capi("clusters/a/status"), {"status": {"workers": {"replicas": self.workers}}})
        if self.change is None:
            options = {"propagationPolicy": self.propagation, "dryRun": ["All"]}
            return gate.send("DELETE", where, options, **as_user(self.user))
        return gate.send("PATCH", where, self.change, dry_run="All", **as_user(self.user))


def to(replicas: int | None) -> Object:
    return {"spec": {"replicas": replicas}}


def without(*names: str) -> Object:
    kept = [{"class": "worker", "name": name, "replicas": size} for name, size in ENTRIES.items() if name not in names]
    return {"spec": {"topology": {"workers": {"machineDeployments": kept} if kept else None}}}


CORE, OPEN = f"{ACCOUNT}capi-system:capi-manager", override("MachineDeployment/workers")
EXPIRED = override("MachineDeployment/workers", expiresAt=THEN)
OPEN_UNTIL_REMOVED = override("MachineDeployment/workers", expiresAt=THEN, untilRemoved=True)
REJECTED = {
    "delete": Case(WORKERS),
    "delete, older API": Case(WORKERS, version="v1beta1"),
    "delete in the foreground": Case(WORKERS, propagation="Foreground"),
    "delete and orphan": Case(WORKERS, propagation="Orphan"),
    "delete the collection": Case("machinedeployments?fieldSelector=metadata.name=workers"),
    "delete as Flux": Case(WORKERS, user=f"{ACCOUNT}flux-system:kustomize-controller"),
    "delete as a similar account": Case(WORKERS, user=f"{CORE}-2"),
    "delete without a status": Case("machinedeployments/unreported"),
    "delete Talos": Case(TALOS),
    "delete kubeadm": Case(KUBEADM),
    "delete a set": Case("machinesets/a"),
    "delete under an override that admits no DELETE": Case(WORKERS, status=EXPIRED),
    "delete while another pool is open": Case(SHRINKING, status=OPEN),
    "scale down": Case(WORKERS, to(2)),
    "scale down as the topology controller": Case(WORKERS, to(2), user=CORE),
    "remove replicas": Case(WORKERS, to(None)),
    "scale down Talos": Case(TALOS, to(1)),
    "scale down kubeadm": Case(KUBEADM, to(3)),
    "a further small step": Case(SHRINKING, to(2)),
    "subresource": Case(f"{WORKERS}/scale", to(2)),
    "subresource to zero": Case(f"{WORKERS}/scale", to(0)),
    "subresource, Talos": Case(f"{TALOS}/scale", to(1)),
    "subresource, kubeadm": Case(f"{KUBEADM}/scale", to(3)),
    "subresource, a further small step": Case(f"{SHRINKING}/scale", to(2)),
    "drop an entry": Case("clusters/a", without("web")),
    "drop all entries": Case("clusters/a", without(*ENTRIES)),
    "drop an entry whose machines remain": Case("clusters/a", without("idle"), workers=5),
    "drop an entry without a count": Case("clusters/a", without("idle"), workers=None),
    "drop an entry while another is open": Case("clusters/a", without("web"), override("MachineDeployment/a-web-2-x")),
}
ADMITTED = {
    "delete an empty pool": Case(EMPTY),
    "delete an open pool": Case(WORKERS, status=OPEN),
    "delete a pool that is open until the backstop's pass": Case(WORKERS, status=OPEN_UNTIL_REMOVED),
    "subresource of a pool that is open until then": Case(f"{WORKERS}/scale", to(0), OPEN_UNTIL_REMOVED),
    "delete an open control plane": Case(TALOS, status=override("TalosControlPlane/cp")),
    "delete in an open cluster": Case(WORKERS, status=override("Cluster/a")),
    "delete a set of an open pool": Case("machinesets/a", status=OPEN),
    "delete a set without a deployment": Case("machinesets/alone"),
    "delete an exempt pool": Case(CLOUD),
    "delete again": Case("machinedeployments/deleting"),
    "delete for a move": Case("machinedeployments/moving"),
    "delete as Cluster API": Case(WORKERS, user=CORE),
    "delete as Cluster API in another namespace": Case(TALOS, user=f"{ACCOUNT}cattle-capi-system:capi-manager"),
    "delete as the garbage collector": Case(WORKERS, user=f"{ACCOUNT}kube-system:generic-garbage-collector"),
    "delete with the namespace": Case(WORKERS, user=f"{ACCOUNT}kube-system:namespace-controller"),
    "delete without protect": Case("machinedeployments/b"),
    "delete in watch mode": Case("machinedeployments/watched"),
    "other change": Case(SHRINKING, TOUCH.body),
    "scale within the budget": Case(WORKERS, to(3)),
    "scale away unfilled replicas": Case(EMPTY, to(0)),
    "scale an open pool": Case(WORKERS, to(0), OPEN),
    "scale an exempt pool": Case(CLOUD, to(0)),
    "subresource within the budget": Case(f"{WORKERS}/scale", to(3)),
    "subresource of an open pool": Case(f"{WORKERS}/scale", to(0), OPEN),
    "subresource of an exempt pool": Case(f"{CLOUD}/scale", to(0)),
    "subresource without protect": Case("machinedeployments/b/scale", to(0)),
    "subresource in watch mode": Case("machinedeployments/watched/scale", to(0)),
    "keep all entries": Case("clusters/a", TOUCH.body),
    "drop an empty entry": Case("clusters/a", without("idle")),
    "drop an empty entry, older API": Case("clusters/a", without("idle"), version="v1beta1"),
    "drop an exempt entry": Case("clusters/a", without("cloud")),
    "drop an open entry": Case("clusters/a", without("web"), override("MachineDeployment/a-web-x7k2p")),
    "drop an entry of an open cluster": Case("clusters/a", without("web"), override("Cluster/a")),
}
CLAUSES = {
    "delete again": ("!has(oldObject.metadata.deletionTimestamp)", "true"),
    "delete an empty pool": ("variables.machines == 0", "false"),
    "delete without a status": ("orValue(variables.before)", "orValue(0)"),
    "delete an open pool": ("== 0 || variables.open", "== 0"),
    "delete an open control plane": ("pool in variables.overrides", "false"),
    "delete in an open cluster": ("variables.clusterOpen || variables.pools", "variables.pools"),
    "delete an exempt pool": ("in variables.exempt)", "in [''])"),
    "delete a set": ("o.kind == 'MachineDeployment'", "false"),
    "delete a set without a deployment": ("o.kind == 'MachineDeployment'", "true"),
    "delete for a move": (FOR_MOVE, "other"),
    "delete as Cluster API": (":capi-manager$", ":other$"),
    "delete as a similar account": (":capi-manager$", ":capi-manager"),
    "delete as the garbage collector": ("generic-garbage-collector", "other"),
    "delete with the namespace": ("namespace-controller", "other"),
    "other change": ("variables.after >= variables.before", "false"),
    "scale within the budget": ("<= variables.budget", "< variables.budget"),
    "scale down": ("<= variables.budget", "<= variables.budget + 1"),
    "scale an open pool": ("variables.budget || variables.open", "variables.budget"),
    "a further small step": ("variables.machines - variables.after", "variables.before - variables.after"),
    "subresource": ("machinedeployments/scale", "other/scale"),
    "subresource in watch mode": (" in oldObject.?status.?selector.orValue('').split(',')", " != ''"),
    "drop an entry": ("e.?replicas.orValue(1) > 0", "false"),
    "drop an entry whose machines remain": ("n <= variables.entries", "0 <= variables.entries"),
    "drop an entry without a count": ("n >= 0", "true"),
    "drop an empty entry": ("!variables.settled", "true"),
    "drop an empty entry, older API": ("?v1beta2.?workers", "?workers"),
    "keep all entries": ("kept.name == e.name", "false"),
    "drop an exempt entry": (" + variables.exempt", ""),
    "drop an open entry": ("in variables.openNames", "in ['']"),
    "drop an entry of an open cluster": ("variables.clusterOpen || size(", "size("),
}
"""For each test case name, the policy's CEL clause that decides the case, and replacement text that disables the
clause.
"""


def create_pool(gate: Gate, target: str, **metadata: object) -> None:
    (plural, name), (cluster, replicas, machines) = target.split("/"), POOLS[target]
    lab = yaml.safe_load_all(manifest("kubeadm" if target == KUBEADM else "talos", cluster, gate.namespace))
    body = next(each for each in lab if f"{each['kind'].lower()}s" == plural)
    paused = {"cluster.x-k8s.io/paused": ""}
    body["metadata"] |= {"name": name, "labels": {LABEL: cluster}, "annotations": paused, **metadata}
    body["spec"]["replicas"] = replicas
    gate.must("POST", path(gate, plural), body)
    status = {"replicas": machines, "selector": f"{LABEL}={cluster},example.org/pool={name}"}
    gate.must("PATCH", f"{path(gate, target)}/status", {"status": status})


def create_cluster(gate: Gate) -> None:
    """Create the paused Cluster `a` and its ClusterClass."""
    *parts, cluster = Layout("kubeadm", cluster_class=True).objects(gate.namespace, {"lab-cp": 3, **ENTRIES})
    cluster["metadata"] = cluster["metadata"] | {"name": "a", "labels": {LABEL: "a"}}
    cluster["spec"]["paused"] = True
    for each in parts:
        gate.must("POST", path_of(each).rpartition("/")[0].replace("classs", "classes"), each)
    until(lambda: gate.send("POST", gate.capi("clusters"), cluster), 201)


def probe(gate: Gate) -> Answer:
    return gate.send("PATCH", gate.status_path, {"status": {"message": protection.PROBE_MESSAGE}}, dry_run="All")


@contextmanager
def protected(management: Management, exempt: Object | None = None) -> Iterator[Gate]:
    keys = {"protect": "strict", "parameters": {"maxConcurrentUnavailable": "2"}}
    with gated(management, exempt=exempt, a=keys) as gate:
        try:
            until(lambda: probe(gate), f"{protection.PROBE_MESSAGE} rejected")
            yield gate
        finally:
            gate.label("disabled")
            for plural in ("machinedeployments", "taloscontrolplanes", "kubeadmcontrolplanes", "clusters"):
                until(lambda plural=plural: gate.send("DELETE", path(gate, plural)), 200)
                for each in gate.must("GET", path(gate, plural))["items"]:
                    gate.send("PATCH", path_of(each), {"metadata": {"finalizers": None}})


@pytest.fixture(scope="module")
def gate(management: Management) -> Iterator[Gate]:
    with protected(management, {"machineDeployments": [CLOUD.split("/")[1]]}) as gate:
        for target in POOLS:
            create_pool(gate, target, finalizers=["example.org/keep"] * target.endswith("deleting"))
        gate.must("DELETE", path(gate, "machinedeployments/deleting"), **as_user(CORE))
        gate.must("PATCH", path(gate, "machinedeployments/moving"), {"metadata": {"annotations": {FOR_MOVE: ""}}})
        gate.create("MachineSet", "alone", ownerReferences=owned_by("Cluster", "other"))
        create_cluster(gate)
        yield gate


@pytest.mark.parametrize("name", REJECTED)
def test_deleting_a_protected_pool_or_scaling_it_down_beyond_the_budget_is_rejected(gate: Gate, name: str) -> None:
    answer = REJECTED[name].play(gate)
    assert answer.code == 403, answer.message
    assert "protected by capi-rollout" in answer.message, answer.message


@pytest.mark.parametrize("name", ADMITTED)
def test_protection_policy_admits_pool_deletions_and_scale_downs_that_are_safe_or_explicitly_allowed(
    gate: Gate, name: str
) -> None:
    answer = ADMITTED[name].play(gate)
    assert answer.code in (200, 202), answer.message


def tainted(place: str, **changes: str) -> Object:
    """Return a patch that puts one taint below these fields of a pool's spec."""
    patch: Object = {"taints": [{"key": "dedicated", "effect": "NoExecute", "propagation": "Always"} | changes]}
    for name in reversed(["spec", *place.split(".")]):
        patch = {name: patch}
    return patch


TAINTS = {
    "workers": (Case(WORKERS, tainted("template.spec")), True),
    "older API": (Case(WORKERS, tainted("template.spec"), version="v1beta1"), True),
    "as the topology controller": (Case(WORKERS, tainted("template.spec"), user=CORE), True),
    "kubeadm": (Case(KUBEADM, tainted("machineTemplate.spec")), True),
    "kubeadm, older API": (Case(KUBEADM, tainted("machineTemplate"), version="v1beta1"), True),
    "only new Nodes": (Case(WORKERS, tainted("template.spec", propagation="OnInitialization")), False),
    "no eviction": (Case(WORKERS, tainted("template.spec", effect="NoSchedule")), False),
    "empty pool": (Case(EMPTY, tainted("template.spec")), False),
    "exempt pool": (Case(CLOUD, tainted("template.spec")), False),
    "open pool": (Case(WORKERS, tainted("template.spec"), OPEN_UNTIL_REMOVED), False),
}


@pytest.mark.parametrize("name", TAINTS)
def test_taint_that_would_evict_the_pods_of_a_whole_pool_is_rejected(gate: Gate, name: str) -> None:
    case, is_rejected = TAINTS[name]
    answer = case.play(gate)
    if is_rejected:
        assert answer.code == 403, answer.message
        assert "protected by capi-rollout: the NoExecute taint dedicated" in answer.message
    else:  # Cluster API's webhook comes after the policy, and refuses all taints without its feature gate
        assert answer.code == 200 or "admission webhook" in answer.message, answer.message


@pytest.mark.deep
@pytest.mark.parametrize("name", CLAUSES)
def test_disabling_any_cel_clause_of_the_protection_policy_changes_whether_a_request_is_admitted(
    gate: Gate, name: str
) -> None:
    (clause, replacement), policy = CLAUSES[name], gate.protection[name.startswith("subresource")]
    case, text = (REJECTED | ADMITTED)[name], json.dumps(policy)
    assert text.count(clause) == 1
    gate.apply(json.loads(text.replace(clause, replacement)))
    try:
        until(lambda: case.play(gate), 200 if name in REJECTED else "protected by capi-rollout")
    finally:
        gate.apply(policy)
        wait_for("the original policy", lambda: (case.play(gate).code < 300) is (name in ADMITTED), 45, 0.1)


@pytest.mark.parametrize(
    ("name", "cause", "pool"),
    [
        ("delete", "MachineDeployment workers has 5 machine(s)", "workers"),
        ("delete a set", "MachineSet a has 3 machine(s)", "workers"),
        ("subresource, Talos", "TalosControlPlane cp has 5 machines, and scaling it to 1 removes more than 2", "cp"),
    ],
)
def test_rejection_message_states_the_cause_and_a_valid_gate_open_command(
    gate: Gate, name: str, cause: str, pool: str
) -> None:
    seen, _, command = REJECTED[name].play(gate).message.partition("capi-rollout gate open ")
    parser = typer.main.get_command(app).commands["gate"].commands["open"]
    given = parser.make_context("open", shlex.split(command)).params
    assert cause in seen
    assert (given["pool"], given["cluster_name"], given["cluster_namespace"]) == (pool, "a", gate.namespace)


def test_protection_policies_are_stored_unchanged_and_have_no_cel_type_warnings(gate: Gate) -> None:
    for each in gate.protection:
        assert gate.must("GET", path_of(each))["spec"] == each["spec"]
    for each in gate.protection[:2]:
        status = wait_for("type checking", lambda each=each: gate.must("GET", path_of(each))["status"])
        assert status["typeChecking"] == {}


def test_pool_deletion_protection_lets_clusterctl_move_delete_the_pools(management: Management) -> None:
    """Replays `deleteSourceObject` of clusterctl 1.14: replace the annotations, delete, remove the finalizers."""
    annotate = [{"op": "add", "path": "/metadata/annotations", "value": {FOR_MOVE: ""}}]
    with protected(management) as own:
        for target in (WORKERS, TALOS, KUBEADM):
            create_pool(own, target, finalizers=["example.org/keep"])
        for where in (path(own, target) for target in ("machinesets/a", WORKERS, TALOS, KUBEADM)):
            assert own.send("DELETE", where).code == 403
            own.must("PATCH", where, annotate, content_type="application/json-patch+json")
            own.must("DELETE", where)
            own.send("PATCH", where, {"metadata": {"finalizers": []}})
            until(lambda where=where: own.send("GET", where), 404)


def test_pool_protection_policy_denies_deleting_a_pool_if_the_rollout_permit_is_missing(
    management: Management,
) -> None:
    with protected(management, {"controlPlane": True}) as own:
        for target in (WORKERS, TALOS, "machinedeployments/watched"):
            create_pool(own, target)
        assert (Case(TALOS).play(own).code, Case(WORKERS).play(own).code) == (200, 403)

        own.must("PATCH", path_of(own.permits[0]), {"metadata": {"labels": {protection.BUDGET_LABEL: None}}})
        assert (Case(WORKERS).play(own).code, Case(WORKERS, to(0)).play(own).code, probe(own).code) == (200, 200, 200)

        own.delete_protected(own.permits[0])
        until(lambda: own.send("DELETE", path(own, WORKERS), dry_run="All"), "no params found")
        assert own.attempt("machinedeployments/watched/scale", to(0)).code == 200


@pytest.mark.deep
def test_protected_pools_are_deleted_with_their_namespace_once_the_gate_is_labelled_as_disabled(
    management: Management,
) -> None:
    with gated(management, a={"protect": "strict"}) as own:
        create_pool(own, WORKERS)
        until(lambda: own.send("DELETE", path(own, WORKERS), dry_run="All"), 403)
        own.label("disabled")
        until(lambda: own.send("DELETE", f"/api/v1/namespaces/{own.namespace}"), 200)
        until(lambda: own.send("GET", path(own, WORKERS)), 404)
