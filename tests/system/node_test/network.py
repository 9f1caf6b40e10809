"""A pod network of network namespaces, with no way out: a router with the Services, and one pod for each Node."""

import json
import os
import subprocess
import sys
from contextlib import ExitStack
from dataclasses import dataclass
from datetime import datetime
from ipaddress import ip_network
from pathlib import Path

from guards.shared.node_test import NAMESPACE
from tests.support.talos.pki import Authority
from workflows.manifests.node_test import program
from workflows.manifests.node_test.objects import build_node_test

TOKEN = "token-of-the-node-test"
IPV4, IPV6 = ("10.96.0.0/24", "10.244.0.0/16"), ("fd00:96::/112", "fd00:244::/64")
# The mounts that the kubelet would make, in the pod's own mount namespace.
START_POD = f"""set -e
mount -t tmpfs tmpfs /var/run
mkdir -p {program.ACCOUNT_FOLDER}
mount --bind "$0" {program.ACCOUNT_FOLDER}
mount --bind "$0/resolv.conf" /etc/resolv.conf
exec "$@"
"""


@dataclass
class Pod:
    node: str
    address: str
    folder: Path
    namespace: int  # the process that holds it
    process: subprocess.Popen | None = None

    def lines(self):
        """Return the time, test, result and detail of each line of the log."""
        rows = [line.split(" ", 3) for line in (self.folder / "log").read_text().split("\n")[:-1]]
        return [(datetime.fromisoformat(time), *rest) for time, *rest in rows]

    def results(self):
        return {test: result for _, test, result, _ in self.lines()}

    def detail(self, name):
        return [detail for _, test, _, detail in self.lines() if test == name][-1]

    def peak_mebibytes(self):
        status = dict(line.split(":", 1) for line in Path(f"/proc/{self.process.pid}/status").read_text().splitlines())
        return int(status["VmHWM"].split()[0]) / 1024


class Network(ExitStack):
    def __init__(self, folder, ranges):
        super().__init__()
        self.folder, self.pods = folder, {}
        services, self._pod_range = map(ip_network, ranges)
        self.api, self.dns, self.resolver, self.service, self.nowhere = (str(services[n]) for n in (1, 10, 53, 80, 99))
        self._is_ipv6 = services.version == 6
        self._authority = Authority(name="kubernetes")

    def start_router(self):
        self._router = self._new_namespace()
        forwarding = "ipv6/conf/all/forwarding" if self._is_ipv6 else "ipv4/ip_forward"
        addresses = (self.api, self.dns, self.resolver)
        self._shell(
            self._router,
            f"echo 1 > /proc/sys/net/{forwarding}",
            *(f"ip address add {address} dev lo" for address in addresses),
            f"ip route add blackhole {self.nowhere}",
        )
        pair = self._authority.machine(self.api)
        (self.folder / "api.pem").write_bytes(pair.crt + pair.key)
        command = [sys.executable, "-I", Path(__file__).with_name("servers.py"), self.folder, TOKEN, *addresses]
        servers = self._start([*_enter(self._router), *command], stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
        assert servers.stdout.readline() == b"ready\n"

    def add_node(self, node):
        number = len(self.pods) + 1
        gateway, address = self._pod_range[number * 4 + 1], self._pod_range[number * 4 + 2]
        pod = self.pods[node] = Pod(node, str(address), self.folder / node, self._new_namespace())
        prefix = address.max_prefixlen - 2
        self._shell(
            self._router,
            f"ip link add name pod{number} type veth peer name eth0 netns {pod.namespace}",
            f"ip address add {gateway}/{prefix} dev pod{number}",
            f"ip link set pod{number} up",
        )
        self._shell(
            pod.namespace,
            f"ip address add {address}/{prefix} dev eth0",
            "ip link set eth0 up",
            f"ip route add default via {gateway}",
        )
        pod.folder.mkdir()
        files = {"token": TOKEN, "namespace": NAMESPACE, "resolv.conf": f"search lan\nnameserver {self.resolver}\n"}
        for name, text in (files | {"ca.crt": self._authority.crt.decode()}).items():
            (pod.folder / name).write_text(text)
        return pod

    def publish(self, *pods):
        """Make these the ready endpoints of the test's Service, as its controller and kube-proxy would."""
        endpoints = [{"addresses": [pod.address], "conditions": {"ready": True}, "nodeName": pod.node} for pod in pods]
        (self.folder / "endpoints.new").write_text(json.dumps(endpoints))
        (self.folder / "endpoints.new").rename(self.folder / "endpoints.json")
        rules = ["-t nat -F PREROUTING", "-t nat -F POSTROUTING"]
        for index, pod in enumerate(pods):
            share = f"-m statistic --mode random --probability {1 / (len(pods) - index):.5f}"
            rules.append(f"-t nat -A PREROUTING -d {self.service} {share} -j DNAT --to-destination {pod.address}")
            rules.append(f"-t nat -A POSTROUTING -s {pod.address} -d {pod.address} -j MASQUERADE")
        self.iptables(*rules)

    def iptables(self, *rules):
        self._shell(self._router, *(f"{'ip6tables' if self._is_ipv6 else 'iptables'} {rule}" for rule in rules))

    def run(self, pod, *, knows_service=True):
        """Start the program of the ConfigMap with the DaemonSet's arguments."""
        manifests = {manifest["kind"]: manifest for manifest in build_node_test("python:3")}
        (container,) = manifests["DaemonSet"]["spec"]["template"]["spec"]["containers"]
        _, *flags, path = container["command"]
        (source := pod.folder / Path(path).name).write_text(manifests["ConfigMap"]["data"][source.name])
        variables = {"NODE_NAME": pod.node, "KUBERNETES_SERVICE_HOST": self.api, "KUBERNETES_SERVICE_PORT": "443"}
        if knows_service:
            prefix = manifests["Service"]["metadata"]["name"].upper().replace("-", "_")
            variables[f"{prefix}_SERVICE_HOST"] = self.service
        python = [sys.executable, "-S", *flags, source]  # -S leaves only the standard library
        command = [*_enter(pod.namespace), "unshare", "--mount", "sh", "-c", START_POD, pod.folder, *python]
        with (pod.folder / "log").open("w") as log:
            pod.process = self._start(command, stdout=log, stderr=log, env=variables | {"PATH": os.environ["PATH"]})

    def _new_namespace(self):
        setup = "ip link set lo up"
        if self._is_ipv6:
            setup += " && echo 0 > /proc/sys/net/ipv6/conf/default/accept_dad"
        command = ["unshare", "--net", "sh", "-c", f"{setup} && echo ready && exec cat"]
        holder = self._start(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        assert holder.stdout.readline() == b"ready\n"
        return holder.pid

    def _start(self, command, **options):
        process = self.enter_context(subprocess.Popen(command, **options))
        self.callback(process.kill)
        return process

    def _shell(self, namespace, *commands):
        subprocess.run([*_enter(namespace), "sh", "-ec", "\n".join(commands)], check=True)


def _enter(namespace):
    return ["nsenter", f"--net=/proc/{namespace}/ns/net"]
