"""Rook's operator on the workers' disks, installed from its release's example manifests, without a CSI driver."""

import json
import platform
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import replace
from pathlib import Path
from typing import Any

import yaml

from ci.cluster import render
from ci.cluster.kind.offline.upgradable import ROOK
from ci.cluster.settings import pins
from tests.system.nodes.client import Repeated
from tests.system.nodes.hosts import AWAIT_HOST, Hosts, under_the_workers
from tests.system.nodes.lab import CommandFailed, Kubectl, Lab, Object, execute, log, manifest, wait_for
from tests.system.nodes.observation import Figures

NAMESPACE = "rook-ceph"
SETTINGS = {"ROOK_CEPH_ALLOW_LOOP_DEVICES": "true", "ROOK_CSI_DISABLE_DRIVER": "true"}
SHARE = {"requests": {"cpu": "500m"}}
"""Without a request, the toolbox gets too little of a busy machine to gather evidence within 30 s."""


def example(name: str) -> list[Object]:
    """Return the objects of one of Rook's example manifests, with the local image and the lab's settings."""
    folder = render.module_folder("github.com/rook/rook", pins()["ROOK_VERSION"])
    objects = [*filter(None, yaml.load_all(Path(folder, "deploy/examples", name).read_text(), yaml.CSafeLoader))]
    for each in objects:
        if each["kind"] == "Deployment":
            each["spec"]["template"]["spec"]["containers"][0] |= {"image": ROOK, "resources": SHARE}
        if each["metadata"]["name"] == "rook-ceph-operator-config":
            each["data"] |= SETTINGS
    return objects


class Rook:
    def __init__(self, lab: Lab, hosts: Hosts) -> None:
        self.lab, self.hosts = lab, hosts
        self.kubectl: Kubectl = replace(lab.workload, namespace=NAMESPACE)

    def install(self) -> None:
        cluster = replace(self.kubectl, namespace="")
        for name in ("crds.yaml", "common.yaml", "operator.yaml", "toolbox.yaml"):
            cluster("apply", "--server-side", "-f", "-", stdin=render.as_list(example(name)))
        devices = json.dumps([{"name": str(each.disk)} for each in self.hosts.hosts])
        ceph = manifest("rook.yaml", image=ROOK, devices=devices, architecture=platform.machine())
        wait_for("Rook's CRDs are served", lambda: cluster("apply", "-f", "-", stdin=ceph))
        wait_for("the pool exists", lambda: self.status("cephblockpool/data").get("phase") == "Ready", 1200)
        wait_for("Ceph is healthy", self.is_healthy)

    def status(self, name: str) -> Object:
        return self.kubectl.get(name).get("status", {})

    def ceph(self, command: str) -> Any:
        return json.loads(self.toolbox("timeout", "60", "ceph", "--format=json", *command.split()))

    def type(self, command: str) -> str:
        """Run a printed kubectl command against the workload cluster."""
        return execute("env", f"KUBECONFIG={self.kubectl.kubeconfig}", "bash", "-c", command)

    def toolbox(self, *command: str) -> str:
        return self.kubectl("exec", "deploy/rook-ceph-tools", "--", *command)

    def is_healthy(self) -> bool:
        status = self.ceph("status")
        states = {each["state_name"] for each in status["pgmap"].get("pgs_by_state", ())}
        daemons = len(status["quorum"]), status["osdmap"]["num_osds"], status["osdmap"]["num_up_osds"]
        return (status["health"]["status"], states, daemons) == ("HEALTH_OK", {"active+clean"}, (3, 3, 3))

    def osds(self) -> set[str]:
        return {each["uuid"] for each in self.ceph("osd dump")["osds"]}

    def nodes_of(self, app: str) -> list[str]:
        pods = self.kubectl.get("pods", "-l", f"app=rook-ceph-{app}")
        return sorted(each["spec"].get("nodeName", "") for each in pods)

    def crush_hosts(self) -> set[str]:
        return {each["name"] for each in self.ceph("osd tree")["nodes"] if each["type"] == "host"}

    @contextmanager
    def written_to(self) -> Iterator[Figures]:
        """Write objects throughout the block, then read them back. Yield figures that are filled in at its end."""
        figures: Figures = {}
        self.kubectl.apply(self._client())
        self.kubectl("wait", "pod/client", "--for=condition=Ready", "--timeout=5m")
        try:
            yield figures
            self.kubectl("exec", "client", "--", "touch", "/tmp/stop")
            self.kubectl("wait", "pod/client", "--for=jsonpath={.status.phase}=Succeeded", "--timeout=5m")
            figures |= json.loads(self.kubectl("logs", "client", "--tail=1"))
        finally:
            self.kubectl("delete", "pod", "client", "--now")
        log(f"figures of Ceph: {json.dumps(figures)}")

    def _client(self) -> Object:
        """Return a pod like the toolbox that runs rados_client.py on the control plane, which no test here replaces."""
        spec = example("toolbox.yaml")[0]["spec"]["template"]["spec"]
        toolbox = spec["containers"][0]
        program = Path(__file__).with_name("rados_client.py").read_text()
        start = 'bash -c "$1" & until [ -s /etc/ceph/ceph.conf ]; do sleep 1; done; exec python3 -c "$2"'
        toolbox["command"] = ["bash", "-c", start, "client", toolbox["command"][-1], program]
        spec |= {"nodeName": next(iter(self.lab.machines("cp"))), "restartPolicy": "Never"}
        return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "client"}, "spec": spec}


class OperatorLog(Repeated):
    """Copies the operator's log into that of the test, because the log of a pod ends with its Node or a restart."""

    def __init__(self, rook: Rook) -> None:
        super().__init__(pause=15)
        self._kubectl, self._seen = rook.kubectl, set[str]()

    def step(self) -> None:
        with suppress(CommandFailed):
            lines = self._kubectl("logs", "-l", "app=rook-ceph-operator", "--since=2m", "--tail=-1").splitlines()
            for line in lines:
                if line not in self._seen:
                    self._seen.add(line)
                    log(f"rook: {line[:400]}")


@contextmanager
def running(lab: Lab) -> Iterator[Rook]:
    with under_the_workers(lab) as hosts:
        lab.add_to_first_template(AWAIT_HOST)  # a revert may return to it
        rook = Rook(lab, hosts)
        rook.install()
        with OperatorLog(rook):
            yield rook
