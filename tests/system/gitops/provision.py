"""Fill a new GitOps repository, and let Argo CD or Flux create the orchestrator and a Talos cluster from it."""

import json
from collections.abc import Sequence
from pathlib import Path
from threading import Event

import yaml

from ci.cluster import gitops
from ci.cluster.lab import manifest
from tests.support.export.examples import CREATE_APPLICATIONS, EXAMPLES, PATCH_HEALTH_CHECKS
from tests.support.site import without_safeguards
from tests.system.cluster.gate.support.lab import CLUSTER, CP, ENDED, WEB
from tests.system.cluster.gate.support.verdict import is_available
from tests.system.cluster.support.labs import without_surplus
from tests.system.cluster.support.management import SITE, Management, Object, wait_for, wait_for_lab
from tests.system.gitops.argocd import ArgoCd
from tests.system.gitops.flux import Flux
from tests.system.gitops.installation import REPLICAS
from tests.system.gitops.repository import Repository

SHARED_CRD = "kind: any\nmetadata: {name: any, annotations: {kustomize.toolkit.fluxcd.io/ssa: IfNotPresent}}"
"""A patch that keeps Flux from changing or adopting an existing RolloutPermit CRD, which other tests use."""


def config(namespace: str, image: str) -> Object:
    name, _, tag = image.rpartition(":")
    pools = {
        pool: {"name": pool, "replicas": replicas, "machineTemplate": f"{CLUSTER}-machine"}
        for pool, replicas in REPLICAS.items()
    }
    cluster = {
        "name": CLUSTER,
        "namespace": namespace,
        "overlay": CLUSTER,
        "controlPlane": pools[CP],
        "workers": [pools[WEB]],
        "infrastructure": yaml.safe_load(SITE.read_text())["clusters"][0]["infrastructure"],
    }
    gate_alone = {
        "enforce": True,
        "controlPlaneProvider": "talos",
        "argo": {"namespace": namespace},
        "image": {"name": name, "tag": tag},
        "defaults": {"version": "v1.35.0", "talosVersion": "v1.12"},
        "clusters": [cluster],
    }
    return without_safeguards(gate_alone)


def install(management: Management, repository: Repository, namespace: str, folders: Sequence[str] = ()) -> None:
    """Let Argo CD install the orchestrator in `namespace` as in docs/gitops.md, and create the config's clusters.

    With `folders`, their Applications take the place of the page's, and are not in git.
    """
    clusters = {each["name"]: each["namespace"] for each in repository.config["clusters"]}
    repository.shell("git init --quiet")
    repository.export()
    add_own_files(repository.overlay, namespace, clusters)
    revision, argocd = repository.commit(), ArgoCd(management)
    repository.shell(PATCH_HEALTH_CHECKS)

    argocd.add(repository.path, "platform")
    argocd.sync(revision)
    for name, place in clusters.items():
        management.run("talos-lab", "secrets", "--cluster", name, "--namespace", place)
    if not folders:
        repository.shell(CREATE_APPLICATIONS, REPO=repository.path.as_uri())
    for name in (*folders, *clusters):
        argocd.add(repository.path, name)
    argocd.sync(revision)
    for name, place in clusters.items():
        wait_ready(management, place, name)
    _wait_idle(management, namespace)
    argocd.wait_healthy()


def install_with_flux(flux: Flux, site: Path) -> None:
    """Install the exported manifests through Flux.

    The Kustomization that the others depend on is created last, to prove that they wait for it.
    """
    management, namespace = flux.management, flux.namespace
    add_own_files(site.parent / "overlay/management", namespace, {CLUSTER: namespace})
    management.run("talos-lab", "secrets", "--cluster", CLUSTER, "--namespace", namespace)
    flux.publish(site.parent)
    example = EXAMPLES["Flux"].replace("namespace: flux-system", f"namespace: {namespace}").replace("homelab", CLUSTER)
    template, gate, cluster = yaml.safe_load_all(example)
    gate["spec"]["patches"] = [{"target": {"kind": "CustomResourceDefinition"}, "patch": SHARED_CRD}]
    management.apply(yaml.safe_dump_all([cluster, gate]))
    wait_for("both to wait", lambda: flux.reasons() == ["DependencyNotReady"] * 2)
    management.apply(json.dumps(template))
    wait_for("all to be Ready", lambda: flux.reasons() == ["ReconciliationSucceeded"] * 3)
    kinds = "workflowtemplates", "rolloutpermits", "taloscontrolplanes"
    created = [management.list(kind, namespace)[0]["metadata"]["creationTimestamp"] for kind in kinds]
    assert created == sorted(created)


def add_own_files(overlay: Path, namespace: str, clusters: dict[str, str]) -> None:
    """Write the manifests that `export` leaves to the user: Namespaces, EventBus, Clusters and infrastructure."""
    platform = [gitops.BUS.event_bus(namespace)]
    for name in dict.fromkeys((namespace, *clusters.values())):
        metadata = {"name": name, "labels": {"app.kubernetes.io/part-of": "platform"}}
        platform.insert(0, {"apiVersion": "v1", "kind": "Namespace", "metadata": metadata})
    (overlay / "platform").mkdir()
    (overlay / "platform/platform.yaml").write_text(yaml.safe_dump_all(platform))
    for name, place in clusters.items():
        _add_cluster(overlay / name, name, place)


def _add_cluster(folder: Path, name: str, namespace: str) -> None:
    lab = {each["kind"]: each for each in yaml.safe_load_all(manifest("talos", name, namespace))}
    lab["Cluster"]["spec"]["controlPlaneRef"]["name"] = CP
    lab["DevMachineTemplate"]["metadata"]["name"] = f"{CLUSTER}-machine"
    lab["Cluster"]["metadata"]["annotations"] = {"lab.talos/node-ready": "10s"}
    lab["DevMachineTemplate"]["metadata"]["annotations"] = {"argocd.argoproj.io/sync-wave": "-2"}
    # The provider's webhook normalizes this duration, which Argo CD would report as drift.
    backend = lab["DevMachineTemplate"]["spec"]["template"]["spec"]["backend"]["inMemory"]
    backend["node"]["provisioning"]["startupDuration"] = "1h0m0s"
    own = [lab[kind] for kind in ("Cluster", "DevCluster", "DevMachineTemplate")]
    (folder / "cluster.yaml").write_text(yaml.safe_dump_all(own))
    path = folder / "kustomization.yaml"
    kustomization = yaml.safe_load(path.read_text())
    kustomization["resources"].append("cluster.yaml")
    path.write_text(yaml.safe_dump(kustomization))


def wait_ready(management: Management, namespace: str, cluster: str = CLUSTER) -> None:
    def ready() -> bool:
        without_surplus(management, cluster, namespace, REPLICAS[CP])
        machines = management.list("machines", namespace)
        return len(machines) == sum(REPLICAS.values()) and all(map(is_available, machines))

    wait_for_lab("the machines to be Ready", ready, 300, 3)


def _wait_idle(management: Management, namespace: str) -> None:
    def idle() -> bool:
        return all(each.get("status", {}).get("phase") in ENDED for each in management.list("workflows", namespace))

    management.kubectl("-n", namespace, "wait", "deployments", "--all", "--for=condition=Available", "--timeout=180s")
    wait_for("the run for the new control plane to end", idle, 180, 2)


def admission_objects(management: Management, namespace: str) -> list[str]:
    """Return the bindings and the policies of a namespace's gate and protection, as KIND/NAME."""
    found = management.kubectl("get", "validatingadmissionpolicybindings,validatingadmissionpolicies", "-o", "name")
    return [each for each in found.split() if namespace in each]


def uninstall(management: Management, namespace: str, kinds: str) -> None:
    """Delete the gate's admission policies, the objects of `kinds`, then the namespace.

    The RolloutPermit CRD stays, because other tests share it.
    """
    if left := admission_objects(management, namespace):
        management.kubectl("delete", *left, "--ignore-not-found")
        Event().wait(3)  # for admission's cache
    management.kubectl("-n", namespace, "delete", kinds, "--all", "--timeout=300s")
    management.kubectl("delete", "namespace", namespace, "--ignore-not-found", "--wait=false")
