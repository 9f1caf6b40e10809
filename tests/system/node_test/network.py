"""A pod network of network namespaces, with no way out: a router with the Services, and one for each Node."""

import json
import os
import subprocess
import sys
from contextlib import ExitStack
from dataclasses import dataclass, field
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
mount --bind "$0/$1" /etc/resolv.conf
shift
exec "$@"
"""


@dataclass
class Node:
    """A Node's two pods. They share a network namespace and a log, and have the resolv.conf of their `dnsPolicy`."""

    name: str
    addresses: list[str]  # one in each family
    folder: Path
    namespace: int  # the process that holds it
    processes: list[subprocess.Popen] = field(default_factory=list)

    @property
    def address(self):
        return self.addresses[0]

    def set_cluster_dns(self, server, domain="cluster.local"):
        search = f"{NAMESPACE}.svc.{domain} svc.{domain} {domain} lan"
        (self.folder / "ClusterFirst").write_text(f"search {search}\nnameserver {server}\noptions ndots:5\n")

    def set_resolvers(self, *servers):
        (self.folder / "Default").write_text("search lan\n" + "".join(f"nameserver {each}\n" for each in servers))

    def lines(self):
        """Return the time, test, result and detail of each line of the log."""
        rows = [line.split(" ", 3) for line in (self.folder / "log").read_text().split("\n")[:-1]]
        return [(datetime.fromisoformat(time), *rest) for time, *rest in rows]

    def results(self):
        return {test: result for _, test, result, _ in self.lines()}

    def details(self, name):
        return [detail for _, test, _, detail in self.lines() if test == name]

    def peak_mebibytes(self):
        statuses = (Path(f"/proc/{process.pid}/status").read_text() for process in self.processes)
        return max(int(status.partition("VmHWM:")[2].split()[0]) / 1024 for status in statuses)


class Network(ExitStack):
    def __init__(self, folder, *families):
        """The Services are in the first family. `other_api` accepts no pod's token."""
        super().__init__()
        self.folder, self.nodes = folder, {}
        services = ip_network(families[0][0])
        self._pod_ranges = [ip_network(pods) for _, pods in families]
        self.api, self.other_api, self.dns, self.service, self.nowhere = (str(services[n]) for n in (1, 2, 10, 80, 99))
        self.resolver, self.slow_resolver = str(services[53]), str(services[54])
        self._version = services.version
        self._authority = Authority(name="kubernetes")

    def start_router(self):
        self._router = self._new_namespace()
        addresses = (self.api, self.other_api, self.dns, self.resolver, self.slow_resolver)
        self._shell(
            self._router,
            *(f"echo 1 > /proc/sys/net/{path}" for path in ("ipv4/ip_forward", "ipv6/conf/all/forwarding")),
            *(f"ip address add {address} dev lo" for address in addresses),
            f"ip route add blackhole {self.nowhere}",
        )
        pair = self._authority.machine(self.api)
        (self.folder / "api.pem").write_bytes(pair.crt + pair.key)
        command = [sys.executable, "-I", Path(__file__).with_name("servers.py"), self.folder, TOKEN, *addresses]
        servers = self._start([*_enter(self._router), *command], stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
        assert servers.stdout.readline() == b"ready\n"

    def add_node(self, name):
        number = len(self.nodes) + 1
        node = self.nodes[name] = Node(name, [], self.folder / name, self._new_namespace())
        router = [f"ip link add name pod{number} up type veth peer name eth0 netns {node.namespace}"]
        pod = ["ip link set eth0 up"]
        for pod_range in self._pod_ranges:
            gateway, address = pod_range[number * 4 + 1], pod_range[number * 4 + 2]
            prefix = address.max_prefixlen - 2
            node.addresses.append(str(address))
            router.append(f"ip address add {gateway}/{prefix} dev pod{number}")
            pod += [f"ip address add {address}/{prefix} dev eth0", f"ip route add default via {gateway}"]
        self._shell(self._router, *router)
        self._shell(node.namespace, *pod)

        node.folder.mkdir()
        for file, text in {"token": TOKEN, "namespace": NAMESPACE, "ca.crt": self._authority.crt.decode()}.items():
            (node.folder / file).write_text(text)
        node.set_cluster_dns(self.dns)
        node.set_resolvers(self.resolver)
        return node

    def publish(self, *nodes):
        """Make these the ready endpoints of the test's Service, as its controller and kube-proxy would."""
        is_dual_stack = _built("Service")[0]["spec"].get("ipFamilyPolicy") == "PreferDualStack"
        slices = []
        for index in range(len(self._pod_ranges) if is_dual_stack else 1):
            ready = {"conditions": {"ready": True}}
            endpoints = [ready | {"addresses": [node.addresses[index]], "nodeName": node.name} for node in nodes]
            slices.append({"addressType": f"IPv{self._pod_ranges[index].version}", "endpoints": endpoints})
        (self.folder / "slices.new").write_text(json.dumps(slices))
        (self.folder / "slices.new").rename(self.folder / "slices.json")
        rules = ["-t nat -F PREROUTING", "-t nat -F POSTROUTING"]
        for index, node in enumerate(nodes):
            share = f"-m statistic --mode random --probability {1 / (len(nodes) - index):.5f}"
            rules.append(f"-t nat -A PREROUTING -d {self.service} {share} -j DNAT --to-destination {node.address}")
            rules.append(f"-t nat -A POSTROUTING -s {node.address} -d {node.address} -j MASQUERADE")
        self.iptables(*rules)

    def iptables(self, *rules, version=None):
        command = "ip6tables" if (version or self._version) == 6 else "iptables"
        self._shell(self._router, *(f"{command} {rule}" for rule in rules))

    def run(self, *nodes, knows_service=True):
        """Start the program of the ConfigMap with each DaemonSet's arguments."""
        variables = {"KUBERNETES_SERVICE_HOST": self.api, "KUBERNETES_SERVICE_PORT": "443", "PATH": os.environ["PATH"]}
        if knows_service:
            prefix = _built("Service")[0]["metadata"]["name"].upper().replace("-", "_")
            variables[f"{prefix}_SERVICE_HOST"] = self.service
        for node in nodes:
            for name, text in _built("ConfigMap")[0]["data"].items():
                (node.folder / name).write_text(text)
            for daemon_set in _built("DaemonSet"):
                self._run_pod(node, daemon_set["spec"]["template"]["spec"], variables)

    def _run_pod(self, node, spec, variables):
        (container,) = spec["containers"]
        _, *flags, path = container["command"]
        # -S leaves only the standard library.
        python = [sys.executable, "-S", *flags, node.folder / Path(path).name, *container["args"]]
        start = ["unshare", "--mount", "sh", "-c", START_POD, node.folder, spec["dnsPolicy"]]
        variables = variables | {each["name"]: node.name for each in container.get("env", ())}
        with (node.folder / "log").open("a") as log:
            process = self._start([*_enter(node.namespace), *start, *python], stdout=log, stderr=log, env=variables)
        node.processes.append(process)

    def _new_namespace(self):
        setup = "ip link set lo up && echo 0 > /proc/sys/net/ipv6/conf/default/accept_dad"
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


def _built(kind):
    return [manifest for manifest in build_node_test("python:3") if manifest["kind"] == kind]


def _enter(namespace):
    return ["nsenter", f"--net=/proc/{namespace}/ns/net"]
