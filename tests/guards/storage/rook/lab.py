"""Real Ceph behind a real API server, with the profile's rights. The lab plays Rook's operator and the machines."""

import base64
import json
import shlex
import subprocess
import threading
from collections.abc import Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass
from datetime import timedelta
from pathlib import Path

import yaml

from ci.ceph.cluster import Ceph, running
from ci.cluster.settings import BIN
from guards.checks.expression import Expression
from guards.checks.objects import evaluate
from guards.checks.outcome import CheckState
from guards.exits import Exit
from guards.kube.access import Kind, pluralize_kind
from guards.kube.api.client import Client
from guards.kube.api.clock import monotonic_seconds
from guards.kube.api.connect import connect
from guards.kube.errors import NotServed
from guards.kube.ports import Object
from guards.shared.argo.hooks import GONE_AT_INPUT, STORAGE_ENTRY_INPUT, Phase
from guards.shared.storage import Disks, StorageEntry, StorageKind, encode_storage
from guards.shared.workload_access import KUBECONFIGS_SECRET, AccessRule, storage_secret_name
from guards.storage.executor import RETRY_PAUSE_SECONDS
from guards.storage.pod import StepPod
from guards.storage.profile import load_storage_profile
from guards.storage.rook.objects import CEPH_CLUSTER, DEPLOYMENT, OSD_SELECTOR, OsdDeployment, parse_osd_deployment
from guards.storage.rook.toolbox import Toolbox, open_toolbox
from guards.storage.steps import StepContext
from guards.storage.volumes import NODE, POD
from tests.guards.storage.rook import samples
from tests.guards.storage.rook.kubelet import kubelet, process
from tests.guards.storage.rook.samples import NAMESPACE
from tests.system.cluster.support.crds import schemaless
from tests.system.cluster.support.management import wait_for
from tests.system.cluster.support.private_api import private_api

RBAC = "rbac.authorization.k8s.io"
CHANGER = storage_secret_name(StorageKind.ROOK)
WRITER = """
import hashlib, itertools, rados, select, sys
content = lambda name: hashlib.sha256(name.encode()).digest() * 128
with rados.Rados(conffile="/etc/ceph/ceph.conf") as cluster, cluster.open_ioctx("data") as pool:
    for count in itertools.count(1):
        pool.write_full(str(count), content(str(count)))
        if select.select([sys.stdin], [], [], 0.2)[0]:
            break
with rados.Rados(conffile="/etc/ceph/ceph.conf") as cluster, cluster.open_ioctx("data") as pool:
    print(count, sum(pool.read(str(each)) == content(str(each)) for each in range(1, count + 1)))
"""
"""Writes objects until its stdin ends. Then prints how many were acknowledged, and how many a new client reads back."""


def hostname(node: str) -> str:
    return f"{node}.lab"


def host(node: str) -> str:
    return samples.crush_name(hostname(node))


@dataclass(frozen=True)
class Ended:
    ok: bool
    text: str
    """The step's result, or its refusal."""


class Lab:
    def __init__(self, folder: Path, ceph: Ceph, kubeconfig: Path, admin: Client, disks: Disks) -> None:
        self.folder, self.ceph, self.kubeconfig, self.admin = folder, ceph, kubeconfig, admin
        self.entry = StorageEntry(StorageKind.ROOK, disks, NAMESPACE, grace_seconds=0)
        self.profile = load_storage_profile(self.entry)

    # -- the product

    def step(self, phase: Phase, attempts: int = 20, **values: str) -> Ended:
        """Run the storage step. Its clock jumps to the timeout after so many attempts."""
        pauses = []

        def sleep(seconds: float) -> None:
            pauses.extend([seconds] * (seconds == RETRY_PAUSE_SECONDS))
            threading.Event().wait(min(seconds, 2))

        def monotonic() -> float:
            return monotonic_seconds() + 3600 * max(0, len(pauses) - attempts + 2) * bool(pauses)

        result, refusal = self.folder / "result", self.folder / "termination-log"
        result.write_text("")
        pod = StepPod(self.folder / "secrets", self.folder, refusal, sleep, monotonic)
        values |= {"namespace": "default", "cluster": "homelab", STORAGE_ENTRY_INPUT: encode_storage([self.entry])}
        ok = pod.main(phase, base64.b64encode(json.dumps(values).encode()).decode()) is Exit.DONE
        return Ended(ok, (result if ok else refusal).read_text())

    def before(self, node: str) -> str:
        ended = self.step(Phase.BEFORE_MACHINE, machine=f"machine-{node}", node=node)
        assert ended.ok, ended.text
        return ended.text

    def after(self, node: str, successor: str, prepared: str, attempts: int = 20, **values: str) -> Ended:
        gone = {GONE_AT_INPUT: (self.admin.now() - timedelta(seconds=5)).isoformat()}
        machines = {"machine": f"machine-{node}", "node": node, "successor": "new", "successor_node": successor}
        return self.step(Phase.AFTER_MACHINE, attempts, prepared=prepared, **machines, **gone, **values)

    def purge(self, node: str, successor: str, prepared: str) -> None:
        """Run the step after a machine until it has purged everything, and waits only for new OSDs."""
        wait_for("the purge", lambda: "has not come back" in self.after(node, successor, prepared, 4).text, 300, 1)

    def type(self, command: str) -> None:
        """Run a printed kubectl command as the administrator."""
        program, *arguments = shlex.split(command)
        subprocess.run([BIN / program, "--kubeconfig", self.kubeconfig, *arguments], check=True)

    def passes(self) -> bool:
        """Report Ceph's status as Rook would, and evaluate the checks with the read-only account."""
        status = samples.reported(self.ceph("status"), self.admin.now())
        self.admin.update_status(
            CEPH_CLUSTER, NAMESPACE, self.admin.get(CEPH_CLUSTER, NAMESPACE, "ceph") | {"status": status}
        )
        with self.client(KUBECONFIGS_SECRET) as reader:
            sources = [each.source for each in self.profile.checks]
            outcomes = [evaluate(each, Expression(each.expression), reader, NAMESPACE) for each in sources]
        return all(each.state is CheckState.PASSING for each in outcomes)

    def client(self, secret: str) -> closing[Client]:
        return closing(Client(connect(str(self.folder / "secrets" / secret / "default.homelab"))))

    def toolbox(self) -> Toolbox:
        with self.client(CHANGER) as changer:
            return open_toolbox(StepContext(self.entry, {}, self.admin, lambda: changer, print, print))

    # -- Ceph

    def osds(self) -> dict[str, Object]:
        return {each["uuid"]: each for each in self.ceph("osd dump")["osds"]}

    def states(self) -> set[str]:
        return {each["state_name"] for each in self.ceph("status")["pgmap"].get("pgs_by_state", ())}

    def settle(self) -> None:
        wait_for("a healthy Ceph", lambda: self.states() == {"active+clean"} and self.passes(), 300, 3)

    @contextmanager
    def writing(self) -> Iterator[None]:
        """Write objects during a block, and then read back every acknowledged one."""
        command = self.ceph.inside("python3", "-c", WRITER)
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as writer:
            try:
                yield
                acknowledged, intact = map(int, writer.communicate(timeout=300)[0].split())
            finally:
                writer.kill()
        print(f"{intact} of {acknowledged} acknowledged objects read back")
        assert intact == acknowledged > 10

    # -- the operator and the machines

    def deployments(self, node: str = "") -> list[OsdDeployment]:
        found = self.admin.list(DEPLOYMENT, NAMESPACE, OSD_SELECTOR, parse_osd_deployment)
        return [each for each in found if not node or each.crush_host == host(node)]

    def join(self, node: str, port: int = 0) -> None:
        head = {"name": node, "labels": {"kubernetes.io/hostname": hostname(node)}}
        status = {
            "conditions": [{"type": "Ready", "status": "True"}],
            "addresses": [{"type": "InternalIP", "address": "127.0.0.1"}],
            "daemonEndpoints": {"kubeletEndpoint": {"Port": port}},
        }
        self.create("v1", "Node", head, status=status)

    def provision(self, node: str) -> None:
        """Make an OSD of a Node's empty disk."""
        number, uuid = self.ceph.add_osd(host(node))
        self.admin.create(DEPLOYMENT, NAMESPACE, samples.osd_deployment(number, uuid, hostname(node)))
        self._replicas(f"rook-ceph-osd-{number}", 1)

    def numbers(self, node: str) -> list[int]:
        return [int(each.name.rpartition("-")[2]) for each in self.deployments(node)]

    def stop(self, node: str, *numbers: int) -> None:
        for number in numbers or self.numbers(node):
            self.ceph.signal(f"osd.{number}")
            self._replicas(f"rook-ceph-osd-{number}", 0)

    def start(self, node: str, *numbers: int) -> None:
        for number in numbers or self.numbers(node):
            self.ceph.start_osd(number, host(node))
            self._replicas(f"rook-ceph-osd-{number}", 1)

    def replace(self, node: str, successor: str, *, wipe: bool) -> None:
        """Drain a Node, with the noout that Rook then sets on its host, and let the successor join."""
        self.stop(node)
        self.ceph(f"osd set-group noout {host(node)}")
        self.succeed(node, successor, wipe=wipe)

    def cut_power(self, node: str) -> None:
        """Kill a Node's OSDs without a drain, and report its kubelet as silent."""
        self.stop(node)
        silent = {"status": {"conditions": [{"type": "Ready", "status": "Unknown"}]}}
        self.admin.update_status(NODE, "", self.admin.get(NODE, "", node) | silent)

    def succeed(self, node: str, successor: str, *, wipe: bool) -> None:
        """Delete a Node whose OSDs have stopped, and let the successor join."""
        for number in self.numbers(node) if wipe else ():
            self.ceph.wipe(number)
        head = self.admin.get(NODE, "", node)["metadata"]
        self.admin.delete(NODE, "", node, head["uid"], head["resourceVersion"])
        self.join(successor)

    def _replicas(self, name: str, count: int) -> None:
        status = {"status": {"replicas": count, "readyReplicas": count}}
        self.admin.update_status(DEPLOYMENT, NAMESPACE, self.admin.get(DEPLOYMENT, NAMESPACE, name) | status)

    # -- setting up

    def create(self, api_version: str, kind: str, metadata: Object, **fields: object) -> Object:
        group, _, version = api_version.rpartition("/")
        body = {"apiVersion": api_version, "kind": kind, "metadata": metadata, **fields}
        return self.admin.create(
            Kind(kind, group, pluralize_kind(kind), (version,)), metadata.get("namespace", ""), body
        )

    def install(self, kubelet_port: int) -> None:
        for kind in ("CephCluster", "CephBlockPool", "CephFilesystem", "CephObjectStore"):
            crd = schemaless("ceph.rook.io", "Namespaced", ("v1",), kind)
            self.create(crd["apiVersion"], crd["kind"], crd["metadata"], spec=crd["spec"])
        self.create("v1", "Namespace", {"name": NAMESPACE})
        self.create("v1", "ServiceAccount", {"name": "default", "namespace": NAMESPACE})
        self.join("tools", kubelet_port)
        head = {"name": "rook-ceph-tools-1", "namespace": NAMESPACE, "labels": {"app": "rook-ceph-tools"}}
        pod = self.create("v1", "Pod", head, spec={"nodeName": "tools", "containers": [{"name": "a", "image": "ceph"}]})
        ready = {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}
        self.admin.update_status(POD, NAMESPACE, pod | {"status": ready})
        budgets = AccessRule("policy", ("poddisruptionbudgets",), ("list",), NAMESPACE)
        self._account(KUBECONFIGS_SECRET, (*self.profile.read_access_rules, budgets))
        self._account(CHANGER, self.profile.write_access_rules)
        wait_for("Rook's CRDs", self._create_cluster, 30, 0.5)

    def _create_cluster(self) -> Object | None:
        try:
            self.admin.list(CEPH_CLUSTER, NAMESPACE, "", dict)
        except NotServed:
            return None
        return self.create("ceph.rook.io/v1", "CephCluster", {"name": "ceph", "namespace": NAMESPACE})

    def _account(self, name: str, grants: Iterable[AccessRule]) -> None:
        """Store the kubeconfig of a ServiceAccount that has exactly these rights."""
        self.create("v1", "ServiceAccount", {"name": name, "namespace": NAMESPACE})
        subjects = [{"kind": "ServiceAccount", "name": name, "namespace": NAMESPACE}]
        for number, each in enumerate(grants):
            head = {"name": f"{name}-{number}"} | ({"namespace": each.namespace} if each.namespace else {})
            kind = "Role" if each.namespace else "ClusterRole"
            rule = {"apiGroups": [each.group], "resources": each.resources, "verbs": each.verbs}
            self.create(f"{RBAC}/v1", kind, head, rules=[rule | {"resourceNames": each.names}])
            role = {"apiGroup": RBAC, "kind": kind, "name": head["name"]}
            self.create(f"{RBAC}/v1", f"{kind}Binding", head, roleRef=role, subjects=subjects)
        command = [BIN / "kubectl", "--kubeconfig", self.kubeconfig, "-n", NAMESPACE, "create", "token", name]
        config = yaml.safe_load(self.kubeconfig.read_text())
        config["users"][0]["user"] = {"token": subprocess.check_output(command, text=True).strip()}
        (self.folder / "secrets" / name).mkdir(parents=True)
        (self.folder / "secrets" / name / "default.homelab").write_text(yaml.safe_dump(config))


@contextmanager
def healthy_lab(folder: Path, disks: Disks, nodes: str = "abc") -> Iterator[Lab]:
    """Yield a lab with an OSD for each letter, on the Node of that name, and a pool of size 3 with some data."""
    with ExitStack() as stack:
        ceph = stack.enter_context(running(folder / "ceph"))
        kubeconfig = stack.enter_context(private_api(folder))
        keys = folder / "pki/kubelet-server.crt", folder / "pki/kubelet-server.key"
        port = stack.enter_context(kubelet(*keys, lambda command: process(ceph.inside(*command))))
        lab = Lab(folder, ceph, kubeconfig, stack.enter_context(closing(Client(connect(str(kubeconfig))))), disks)
        lab.install(port)
        for node in dict.fromkeys(nodes):
            lab.join(node)
        with ThreadPoolExecutor() as threads:
            list(threads.map(lab.provision, nodes))
        ceph("osd pool create data 16")
        ceph("osd pool application enable data rados")
        ceph.run("rados", "--pool=data", "put", "first", "/etc/passwd")
        lab.settle()
        yield lab
