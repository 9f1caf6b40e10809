"""The example hook takes an etcd snapshot with the real talosctl, in a run, from a machine's Talos API.

The machines have no etcd, so one of them serves a snapshot of the management cluster's.
"""

import base64
import hashlib
import json
from collections.abc import Iterator
from pathlib import Path
from urllib.request import ProxyHandler, build_opener

import pytest
import yaml

from ci.cluster import images, pods
from ci.cluster.api import ETCD
from ci.cluster.settings import pins
from examples.hooks import etcd_snapshot
from tests.system.cluster.gate.support.lab import CLUSTER, CP, WEB, Lab, NewLab
from tests.system.cluster.support.credentials import talosconfig

pytestmark = [pytest.mark.cluster("capi"), pytest.mark.deep]
NAME = "etcd-backup"


def snapshot() -> bytes:
    with build_opener(ProxyHandler({})).open(f"{ETCD}/v3/maintenance/snapshot", b"{}", 60) as lines:
        return b"".join(base64.b64decode(json.loads(line)["result"]["blob"]) for line in lines)


@pytest.fixture
def lab(new_lab: NewLab, tmp_path: Path) -> Iterator[Lab]:
    """Provide a cluster with the hook, in which only the image differs, and with its volume in `backup`."""
    pods.import_images([images.talosctl_archive()])
    image = f"{images.TALOSCTL}:{pins()['TALOSCTL_VERSION']}"
    (file := tmp_path / "hook.py").write_text(
        Path(etcd_snapshot.__file__).read_text().replace(etcd_snapshot.snapshot.image, image)
    )
    hook = {"name": "etcd-snapshot", "python": f"{file}:snapshot", "retries": 0}
    lab = new_lab({CP: 1, WEB: 1}, settings={"tryHooks": True, "hooks": {"beforeRollout": [hook]}})

    (tmp_path / "backup").mkdir()
    (tmp_path / "backup").chmod(0o777)
    size, common = {"storage": "1Gi"}, {"accessModes": ["ReadWriteMany"], "storageClassName": ""}
    volume = common | {"capacity": size, "hostPath": {"path": str(tmp_path / "backup")}}
    claim = common | {"resources": {"requests": size}, "volumeName": lab.namespace}
    for kind, head, spec in (
        ("PersistentVolume", {"name": lab.namespace}, volume),
        ("PersistentVolumeClaim", {"name": NAME, "namespace": lab.namespace}, claim),
    ):
        lab.management.apply(json.dumps({"apiVersion": "v1", "kind": kind, "metadata": head, "spec": spec}))
    yield lab
    lab.kubectl("delete", "pv", lab.namespace, "--wait=false")


def store_talosconfig(lab: Lab, machine: str) -> None:
    addresses = lab.management.get("machines", machine, lab.namespace)["status"]["addresses"]
    node = [each["address"] for each in addresses if each["type"] == "InternalIP"]
    config = yaml.safe_load(talosconfig(lab.management, CLUSTER, ["os:etcd:backup"], namespace=lab.namespace))
    config["contexts"][config["context"]] |= {"endpoints": node, "nodes": node}
    head, data = {"name": NAME, "namespace": lab.namespace}, {f"{lab.namespace}.{CLUSTER}": json.dumps(config)}
    lab.management.apply(json.dumps({"apiVersion": "v1", "kind": "Secret", "metadata": head, "stringData": data}))


def test_no_machine_is_removed_until_the_hook_has_saved_a_complete_snapshot(lab: Lab, tmp_path: Path) -> None:
    """A worker plays the node that is down: such a control-plane node would hold the run before its first hook."""
    (machine,), (silent,) = lab.machines(CP), lab.machines(WEB)
    lab.annotate("machines", silent, "lab.talos/apid", "down")
    store_talosconfig(lab, silent)
    lab.commit(1, WEB)
    failed = lab.submit("workers")
    lab.finish(failed, 3, "hook")
    assert "connection refused" in lab.log(failed)
    assert lab.seen.grants == []

    (served := tmp_path / "served.db").write_bytes(snapshot())
    lab.annotate("machines", machine, "lab.talos/snapshot", str(served))
    store_talosconfig(lab, machine)
    run = lab.submit("workers", "--acknowledge")
    lab.finish(run)
    saved = (tmp_path / f"backup/{lab.namespace}.{CLUSTER}.{run.name}.db").read_bytes()
    assert hashlib.sha256(saved[:-32]).digest() == saved[-32:] == served.read_bytes()[-32:]
    assert "snapshot info" in lab.log(run)
    assert (lab.seen.violations(), lab.available(WEB, 1)) == ([], 1)
