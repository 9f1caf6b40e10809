"""CloudNativePG on the workers' disks, installed as its users do: from its release manifest."""

import json
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import replace
from pathlib import Path

import yaml

from ci.cluster import render
from ci.cluster.kind.offline import upgradable
from ci.cluster.settings import pins
from tests.system.nodes.client import Gauge, Repeated, Server, Writer
from tests.system.nodes.lab import Lab, Object, execute, holds, log, manifest, wait_for
from tests.system.nodes.observation import Figures
from tests.system.nodes.sql import Rows

PORT = 30432
"""The primary's port on every node."""
WIPED = "{kind: cloudnativepg, disks: wiped, grace: 30s}"
FOLDER = "/var/lib/local-volume"
MOUNT = f'blkid "$1" || mkfs.ext4 -q "$1"; mount "$1" {FOLDER}'
"""The script that puts a worker's volume on the disk of its host."""


def operator() -> str:
    """Return the release manifest with the local image, and without the CPU limit, which is for an idle machine."""
    version = pins()["CNPG_VERSION"]
    folder = render.module_folder("github.com/cloudnative-pg/cloudnative-pg", version)
    release = Path(folder, f"releases/cnpg-{version[1:]}.yaml").read_text()
    release = release.replace(f"ghcr.io/cloudnative-pg/cloudnative-pg:{version[1:]}", upgradable.OPERATOR)
    objects = list(yaml.load_all(release, yaml.CSafeLoader))
    (deployment,) = (each for each in objects if each["kind"] == "Deployment")
    deployment["spec"]["template"]["spec"]["containers"][0] |= {"imagePullPolicy": "Never", "resources": {}}
    return render.as_list(objects)


@contextmanager
def running(lab: Lab, instances: int = 3, volumes: int = 1, *, is_synchronous: bool = True) -> Iterator[None]:
    """Start DNS, the operator and the database, unless they run. New workers get volumes until the block ends."""
    cluster = replace(lab.workload, namespace="")
    cluster("apply", "-f", "-", stdin=manifest("dns.yaml", image=upgradable.COREDNS))
    cluster("apply", "--server-side", "-f", "-", stdin=operator())
    synchronous = "synchronous: {method: any, number: 1, dataDurability: required}" if is_synchronous else ""
    database = manifest(
        "database.yaml", image=upgradable.POSTGRES, port=PORT, instances=instances, synchronous=synchronous
    )
    wait_for("the operator accepts the database", lambda: cluster("apply", "-f", "-", stdin=database))
    with closing(Server(lab.api_address, lab.api_tls())) as api, Provisioner(api, volumes):
        wait_for("the database is healthy", lambda: is_healthy(lab))
        yield


def remove(lab: Lab) -> None:
    """Remove the database and the operator, which would hold the workers in later tests."""
    lab.workload("delete", "--cascade=foreground", "clusters.postgresql.cnpg.io/db")
    replace(lab.workload, namespace="")("delete", "-f", "-", stdin=operator())


def is_healthy(lab: Lab) -> bool:
    cluster = lab.workload.get("clusters.postgresql.cnpg.io/db")
    status, instances = cluster.get("status", {}), cluster["spec"]["instances"]
    return (status.get("phase"), status.get("readyInstances")) == ("Cluster in healthy state", instances)


def instance(lab: Lab, role: str) -> tuple[str, str]:
    """Return the name and the Node of the only `primary` or `replica`."""
    (pod,) = lab.workload.get("pods", "-l", f"cnpg.io/instanceRole={role}")
    return pod["metadata"]["name"], pod["spec"]["nodeName"]


def destroy(lab: Lab, name: str) -> None:
    """Do what `kubectl cnpg destroy` does, for an instance whose Node cannot confirm the end of its pod."""
    lab.workload("delete", "persistentvolumeclaim", name, "--wait=false")
    lab.workload("delete", "pod", name, "--force", "--ignore-not-found")


class Provisioner(Repeated):
    """Gives each hostname of a worker its `local` PersistentVolumes when it appears, as a static provisioner does."""

    def __init__(self, api: Server, volumes: int) -> None:
        super().__init__(pause=3)
        self._api = api
        self._suffixes = ["", *(f"-{number}" for number in range(2, volumes + 1))]

    def step(self) -> None:
        known = {each["metadata"]["name"] for each in self._api.call("/api/v1/persistentvolumes")["items"]}
        for node in self._api.call("/api/v1/nodes")["items"]:
            name = node["metadata"]["labels"]["kubernetes.io/hostname"]
            for suffix in self._suffixes:
                if "-workers-" in name and name + suffix not in known:
                    if suffix:  # the node image has only the first folder
                        execute("docker", "exec", node["metadata"]["name"], "mkdir", "-p", FOLDER + suffix)
                    self._api.call("/api/v1/persistentvolumes", volume(name, suffix))


def volume(node: str, suffix: str) -> Object:
    here = {"key": "kubernetes.io/hostname", "operator": "In", "values": [node]}
    spec = {
        "storageClassName": "local",
        "capacity": {"storage": "1Gi"},
        "accessModes": ["ReadWriteOnce"],
        "local": {"path": FOLDER + suffix},
        "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [here]}]}},
    }
    annotations = {"pv.kubernetes.io/provisioned-by": f"local-volume-provisioner-{node}"}
    return {"metadata": {"name": node + suffix, "annotations": annotations}, "spec": spec}


def ready_instances(api: Server) -> int:
    pods = api.call("/api/v1/namespaces/default/pods?labelSelector=cnpg.io/podRole=instance")["items"]
    return sum(holds(each, "Ready") and "deletionTimestamp" not in each["metadata"] for each in pods)


@contextmanager
def written_to(lab: Lab) -> Iterator[Figures]:
    """Commit rows throughout the block, then read them back. Yield figures that are filled in at its end."""
    figures: Figures = {}
    timeline = "SELECT substr(pg_walfile_name(pg_current_wal_lsn()), 1, 8)"
    with (
        closing(Rows(lambda: [(each, PORT) for each in reversed(lab.addresses("workers"))])) as rows,
        closing(Server(lab.api_address, lab.api_tls())) as api,
    ):
        rows.create()
        first = int(rows.execute(timeline)[0][0], 16)
        with Writer(rows) as writer, Gauge(lambda: ready_instances(api)) as ready:
            yield figures
        figures |= {
            "rows": len(writer.acknowledged),
            "lost": len(writer.lost()),
            "longest gap": round(writer.longest_gap(), 1),
            "promotions": int(rows.execute(timeline)[0][0], 16) - first,
            "fewest instances": min(ready.samples),
            "instances": ready.samples[-1],
        }
        rows.execute("DROP TABLE written")
    log(f"figures of the database: {json.dumps(figures)}")
