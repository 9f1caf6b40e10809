"""Create a test cluster in its own namespace, with its own exported WorkflowTemplate, RBAC and gate."""

import json
import secrets
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext
from pathlib import Path
from threading import Event

import yaml

from guards.kube.lease.annotations import LAST_COPIES_KEY
from guards.shared.naming import lease_name
from tests.support.site import without_safeguards
from tests.system.cluster.gate.support.event_bus import event_bus, start_argo_events
from tests.system.cluster.gate.support.judge import KINDS, UNGATED, judging
from tests.system.cluster.gate.support.lab import CLUSTER, CP, Lab
from tests.system.cluster.gate.support.layout import TALOS, Layout
from tests.system.cluster.gate.support.verdict import condition, is_available
from tests.system.cluster.support.labs import without_surplus
from tests.system.cluster.support.management import SITE, Management, Object, wait_for, wait_for_lab
from workflows import export
from workflows.manifests.admission import definitions, deletion, infrastructure, namespaces
from workflows.site import load

RESTRICTED = {"pod-security.kubernetes.io/enforce": "restricted"}
"""The label of every namespace with runs, so that each scenario also shows that its pods meet this standard."""


@contextmanager
def provisioned(
    management: Management,
    folder: Path,
    pools: dict[str, int],
    *,
    layout: Layout = TALOS,
    enforce: bool = True,
    triggered: bool = False,
    settings: Object | None = None,
) -> Iterator[Lab]:
    """Create a test cluster with its own orchestrator installation, and yield it once its machines are Ready.

    `pools` maps the control plane and the MachineDeployments, in rollout order, to their replicas. With `triggered`,
    the exported EventSource and Sensor are running, and start a run for the new cluster. `settings` are added to the
    top level of the config file, in which every other safeguard is off.
    """
    if triggered:
        start_argo_events(management)
    namespace = f"gate-{secrets.token_hex(3)}"
    _apply_namespace(management, namespace, RESTRICTED | {"capi-rollout/gate": "disabled"})
    with _removed_afterwards(management, namespace):
        site = folder / "rollout.yaml"
        base, more = _site(namespace, pools, layout, enforce, triggered), settings or {}
        config = base | more | {"argo": base["argo"] | more.get("argo", {})}
        site.write_text(yaml.safe_dump(without_safeguards(config)))
        exported = _install(management, site)
        _create(management, namespace, pools, layout)
        if enforce and not triggered:
            _create_lease(management, namespace)
        _apply_namespace(management, namespace, RESTRICTED)
        Event().wait(2)  # for admission's cache of Namespaces
        trigger = event_bus(management, namespace, folder) if triggered else nullcontext()
        with trigger, judging(management.api, namespace, CLUSTER, KINDS if enforce else UNGATED) as judge:
            yield Lab(management, namespace, site, exported, judge, layout.provider)


@contextmanager
def without_installation(management: Management, pools: dict[str, int], layout: Layout = TALOS) -> Iterator[str]:
    """Create a test cluster without installing the orchestrator, and yield its namespace once its
    machines are Ready.
    """
    namespace = f"gate-{secrets.token_hex(3)}"
    _apply_namespace(management, namespace, {})
    with _removed_afterwards(management, namespace):
        _create(management, namespace, pools, layout)
        yield namespace


def _apply_namespace(management: Management, name: str, labels: dict[str, str]) -> None:
    management.apply(
        json.dumps({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name, "labels": labels}})
    )


def _create_lease(management: Management, namespace: str) -> None:
    """Do as the backstop's first pass would, so that a machine which a test breaks was not already down."""
    metadata = {"name": lease_name(CLUSTER), "namespace": namespace, "annotations": {LAST_COPIES_KEY: "[]"}}
    management.apply(json.dumps({"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": metadata}))


def _site(namespace: str, pools: dict[str, int], layout: Layout, enforce: bool, triggered: bool) -> Object:
    shared = yaml.safe_load(SITE.read_text())
    cluster = {"name": CLUSTER, "namespace": namespace, "infrastructure": shared["clusters"][0]["infrastructure"]}
    if layout.provider != "talos":
        cluster["controlPlaneProvider"] = layout.provider
    if enforce:
        cluster["enforce"] = True
    if enforce and not layout.cluster_class:
        cluster["workerOrder"] = [name for name in pools if name != CP]
    return shared | {"argo": {"namespace": namespace}, "events": {"enabled": triggered}, "clusters": [cluster]}


def _install(management: Management, site: Path) -> dict[str, Object]:
    """Generate the manifests for the config file `site`, apply them, and return the objects by kind."""
    export(load(site), site.parent)
    return apply_export(management, site)


def apply_export(management: Management, site: Path, *, with_crd: bool = True) -> dict[str, Object]:
    """Apply the manifests generated beside the config file `site`, and return the objects by kind.

    All test clusters share the RolloutPermit CRD.
    """
    overlay = site.parent / "overlay/management"
    management.apply(management.built(overlay / "argo-workflows"))
    built = management.run("kustomize", "build", str(overlay / "capi-rollout")).stdout
    objects = list(yaml.load_all(built, yaml.CSafeLoader))
    exported = {each["kind"]: each for each in objects}
    if with_crd and (crd := exported.get("CustomResourceDefinition")):
        management.apply(json.dumps(crd))
        management.kubectl("wait", "--for=condition=Established", f"crd/{crd['metadata']['name']}")
    others = [each for each in objects if each["kind"] != "CustomResourceDefinition"]
    management.apply(json.dumps({"items": others}, ensure_ascii=False))
    return exported


def _create(management: Management, namespace: str, pools: dict[str, int], layout: Layout) -> None:
    """Create the cluster's objects and wait until its machines are Ready.

    Under load the Talos provider creates surplus machines; they can be removed because the gate is still disabled.
    """
    talos = layout.provider == "talos"

    def ready() -> bool:
        machines = management.list("machines", namespace)
        if talos and len(machines) > sum(pools.values()):
            without_surplus(management, CLUSTER, namespace, pools[CP])
        if len(machines) != sum(pools.values()) or not all(map(is_available, machines)):
            return False
        control_plane = management.get(f"{layout.provider}controlplanes", CP, namespace)
        return condition(control_plane, "EtcdClusterHealthyCondition" if talos else "EtcdClusterHealthy") == "True"

    if talos:
        management.run("talos-lab", "secrets", "--cluster", CLUSTER, "--namespace", namespace)
    for each in layout.objects(namespace, pools):
        management.apply(json.dumps(each))
        if each["kind"] == "DevCluster" and layout.failure_domains:
            _report_failure_domains(management, namespace, layout.failure_domains)
    wait_for_lab(f"the machines in {namespace} to be Ready", ready, 200, 2)


def _report_failure_domains(management: Management, namespace: str, names: tuple[str, ...]) -> None:
    """Patch failure domains into the DevCluster's status. The in-memory backend reports none but keeps these."""
    change = json.dumps({"status": {"failureDomains": [{"name": name, "controlPlane": True} for name in names]}})
    management.kubectl(
        "-n", namespace, "patch", "devcluster", CLUSTER, "--subresource=status", "--type=merge", "-p", change
    )


@contextmanager
def _removed_afterwards(management: Management, namespace: str) -> Iterator[None]:
    """Remove the test cluster after the block. A failure to do so does not hide a failure of the block."""
    try:
        yield
    except BaseException as failure:
        try:
            _remove(management, namespace)
        except AssertionError as error:
            failure.add_note(str(error))
        raise
    _remove(management, namespace)


def _describe_deletions(management: Management, namespace: str) -> str:
    waits = []
    for each in (*management.list("clusters", namespace), *management.list("machines", namespace)):
        conditions = each.get("status", {}).get("conditions", [])
        messages = [row.get("message", "") for row in conditions if row["type"] == "Deleting"]
        waits.append(f"{each['metadata']['name']}: {' '.join(messages)}")
    return "; ".join(waits)


def _remove(management: Management, namespace: str) -> None:
    """Delete the Cluster, then the gate and the namespace; this order proves that deleting a
    Cluster needs no permit.
    """
    for cluster in management.list("clusters", namespace):  # for `protect: true`
        head = cluster["metadata"]
        management.run("sh", "-c", deletion.allow_deletion_command(namespace, head["name"], head["uid"]), check=False)
    # The controllers here have no ServiceAccounts, so `protect` would reject their deletion of the pools.
    protect, scale = f"capi-rollout-protect.{namespace}", f"capi-rollout-protect-scale.{namespace}"
    management.kubectl("delete", f"validatingadmissionpolicybinding/{protect}.{CLUSTER}", "--ignore-not-found")
    management.kubectl("-n", namespace, "delete", "workflows,clusters", "--all", "--wait=false")
    try:
        wait_for(
            f"the Cluster in {namespace} to be deleted", lambda: not management.list("clusters", namespace), 150, 2
        )
    except AssertionError as error:
        raise AssertionError(f"{error}; {_describe_deletions(management, namespace)}") from None
    policy = f"capi-rollout-gate.{namespace}"
    gate = [f"validatingadmissionpolicybinding/{policy}.{CLUSTER}", f"validatingadmissionpolicy/{policy}"]
    kept = [module.policy_name(namespace) for module in (deletion, namespaces, infrastructure, definitions)]
    gate += [f"validatingadmissionpolicybinding/{name}" for name in (scale, *kept)]
    gate += [f"validatingadmissionpolicy/{name}" for name in (protect, scale, *kept)]
    management.kubectl("delete", *gate, f"namespace/{namespace}", "--ignore-not-found", "--wait=false")
