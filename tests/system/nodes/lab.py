"""Helpers that operate a test cluster of real nodes as an operator would: with kubectl, docker and the capi-rollout
CLI.
"""

import base64
import json
import re
import shlex
import shutil
import ssl
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import cached_property, lru_cache
from pathlib import Path
from string import Template
from typing import Any

import yaml

from ci.cluster.kind.cluster import STEP_IMAGE
from ci.cluster.nodes import lab as nodes
from ci.cluster.settings import KIND, ROOT, environment
from tests.support.site import SAFEGUARDS_OFF
from workflows.init.image import parse_image_reference

Object = dict[str, Any]
NUDGE = re.compile(r"kubectl [^;\n]*capi-rollout/nudge=.*?--overwrite")


def log(text: str) -> None:
    print(time.strftime("%H:%M:%S"), text, flush=True)


def execute(*command: str, stdin: str | None = None) -> str:
    done = subprocess.run(command, input=stdin, env=environment(), capture_output=True, text=True, check=False)
    if done.returncode:
        raise CommandFailed(f"{shlex.join(command)}: {done.stderr}")
    return done.stdout


def manifest(name: str, **values: object) -> str:
    return Template(Path(__file__).with_name(name).read_text()).substitute(values)


class CommandFailed(Exception):
    pass


def wait_for[T](what: str, find: Callable[[], T | None], seconds: float = 600) -> T:
    """Call `find` until it returns a truthy value, and return that value.

    Failed commands are retried, because the API server may be under replacement.
    """
    deadline, last = time.monotonic() + seconds, ""
    while time.monotonic() < deadline:
        try:
            if found := find():
                log(f"reached: {what}")
                return found
        except CommandFailed as error:
            last = str(error)
        threading.Event().wait(3)
    raise AssertionError(f"not after {seconds} s: {what}. {last}")


@dataclass(frozen=True)
class Kubectl:
    kubeconfig: Path
    namespace: str

    def __call__(self, *arguments: str, stdin: str | None = None) -> str:
        return execute("kubectl", f"--kubeconfig={self.kubeconfig}", "-n", self.namespace, *arguments, stdin=stdin)

    def get(self, *arguments: str) -> Any:
        found = json.loads(self("get", *arguments, "-o", "json"))
        return found.get("items", found)

    def apply(self, *objects: Object) -> None:
        self("apply", "-f", "-", stdin=yaml.safe_dump_all(objects))

    def patch(self, target: str, patch: Object) -> None:
        self("patch", target, "--type=merge", "-p", json.dumps(patch))

    def secret(self, name: str, files: dict[str, str]) -> None:
        self.apply({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "stringData": files})


class Lab:
    def __init__(self, name: str) -> None:
        self.name, self.folder = name, nodes.folder(name)
        self.workload = Kubectl(self.folder / "kubeconfig", "default")
        self.management = Kubectl(KIND / "kubeconfig", name)
        if self.is_self_managed():
            self.management = Kubectl(self.workload.kubeconfig, name)
        self.workers, self.control_plane = f"machinedeployment/{name}-workers", f"kubeadmcontrolplane/{name}-cp"

    def is_self_managed(self) -> bool:
        return bool(self.workload("get", "namespace", self.name, "--ignore-not-found"))

    def install(self, *, references: bool = False, **settings: Any) -> None:
        """Add these settings to the test cluster's entry in rollout.yaml, export the manifests and apply them."""
        site = nodes.site(self.name)
        site["clusters"][0].update(settings)
        site["preconditions"]["references"] = references
        (self.folder / "rollout.yaml").write_text(yaml.safe_dump(site))
        assert self.shell("capi-rollout export").wait() == 0
        overlay = self.folder / "overlay/management"
        self.management("apply", "-f", str(overlay / "capi-rollout/gate-crd.yaml"))
        self.management("wait", "--for=condition=Established", "crd/rolloutpermits.capi-rollout.github.io")
        for each in ("argo-workflows", "capi-rollout"):
            execute("kubectl", f"--kubeconfig={self.management.kubeconfig}", "apply", "-k", str(overlay / each))

    def uninstall(self) -> None:
        """Undo `install`, and delete the runs with what they stored."""
        self.management("delete", "workflows", "--all")
        policies = self.folder / "overlay/management/capi-rollout/gate-policy.yaml"
        if policies.exists():  # `protect` keeps the RolloutPermit and its CRD
            self.management("delete", "--ignore-not-found", "-f", str(policies))
            threading.Event().wait(5)  # the API server enforces deleted policies for up to a second more
        for each in ("capi-rollout", "argo-workflows"):
            folder = str(self.folder / "overlay/management" / each)
            execute(
                "kubectl", f"--kubeconfig={self.management.kubeconfig}", "delete", "--ignore-not-found", "-k", folder
            )
        self.management("delete", f"lease/capi-rollout-{self.name}", "--ignore-not-found")
        shutil.rmtree(self.folder / "overlay")

    def guard(self, storage: str, *lines: str) -> None:
        """Install the default safeguards, with this one `storage` entry and these other lines in rollout.yaml."""
        site = {key: value for key, value in nodes.site(self.name).items() if key not in SAFEGUARDS_OFF}
        site["backstop"] = False  # the tests decide when a run starts
        site["preconditions"] = {"images": False, "nodeTest": False}  # both would contact public registries
        site |= {"image": parse_image_reference(STEP_IMAGE).model_dump(), "bundle": True}
        site |= yaml.safe_load("\n".join((f"storage: [{storage}]", *lines)))
        (self.folder / "rollout.yaml").write_text(yaml.safe_dump(site))
        for command in (
            "capi-rollout connect --yes",
            "capi-rollout export",
            "kubectl apply -f overlay/management/capi-rollout/gate-crd.yaml",
            "kubectl wait --for=condition=Established crd/rolloutpermits.capi-rollout.github.io",
            "kubectl apply -k overlay/install",
        ):
            assert self.shell(command).wait() == 0

    def shell(self, command: str) -> Command:
        """Start a shell command, such as one that the CLI suggests, in the folder that holds rollout.yaml."""
        return Command(command, self)

    def change_workers(self, *commands: str) -> None:
        """Trigger a worker rollout with a new bootstrap template that has these additional `preKubeadmCommands`."""
        template = self.management.get(f"kubeadmconfigtemplate/{self.name}")
        template["metadata"] = {"name": f"{self.name}-{time.time_ns()}"}
        template["spec"]["template"]["spec"]["preKubeadmCommands"] += [
            f"echo {template['metadata']['name']}",
            *commands,
        ]
        self.management.apply(template)
        bootstrap = {"configRef": template["metadata"]}
        self.management.patch(self.workers, {"spec": {"template": {"spec": {"bootstrap": bootstrap}}}})

    def add_to_first_template(self, command: str) -> None:
        """Add one of the `preKubeadmCommands` for all later workers. Changing a template in place starts no rollout."""
        change = {"op": "add", "path": "/spec/template/spec/preKubeadmCommands/-", "value": command}
        self.management("patch", f"kubeadmconfigtemplate/{self.name}", "--type=json", "-p", json.dumps([change]))

    def change_control_plane(self, *commands: str) -> None:
        """Trigger a control-plane rollout with a new bootstrap configuration that has these additional
        `preKubeadmCommands`.
        """
        network = self.management.get(self.control_plane)["spec"]["kubeadmConfigSpec"]["preKubeadmCommands"][0]
        config = {"preKubeadmCommands": [network, f"echo {time.time_ns()}", *commands]}
        self.management.patch(self.control_plane, {"spec": {"kubeadmConfigSpec": config}})

    def upgrade(self, image: str, version: str) -> None:
        """Change the node image and the Kubernetes version of both pools, as one commit would."""
        machine = self.upgrade_control_plane(image, version)
        self.management.patch(self.workers, {"spec": {"template": {"spec": machine | {"version": version}}}})

    def upgrade_control_plane(self, image: str, version: str, **more: Object) -> Object:
        """Change its node image, its version and these other fields at once. Return the reference to the image."""
        template = self.management.get(f"devmachinetemplate/{self.name}")
        template["metadata"] = {"name": f"{self.name}-{version}"}
        template["spec"]["template"]["spec"]["backend"]["docker"]["customImage"] = image
        self.management.apply(template)
        machine = {"infrastructureRef": template["metadata"]}
        spec = {"version": version, "machineTemplate": {"spec": machine}, **more}
        self.management.patch(self.control_plane, {"spec": spec})
        return machine

    def is_as_created_from(self, image: str) -> bool:
        """Return whether the cluster has only ever run this node image, and has no gate."""
        templates = self.management.get("devmachinetemplates")
        images = [each["spec"]["template"]["spec"]["backend"]["docker"]["customImage"] for each in templates]
        return images == [image] and not (self.folder / "overlay").exists()

    def machines(self, pool: str = "") -> dict[str, Object]:
        """Return the Machines of `cp` or `workers`, or all, oldest first. A Node has its Machine's name."""
        found = sorted(self.management.get("machines"), key=lambda each: each["metadata"]["creationTimestamp"])
        return {name: each for each in found if (name := each["metadata"]["name"]).startswith(f"{self.name}-{pool}")}

    def leaving(self) -> list[str]:
        return [name for name, each in self.machines().items() if "deletionTimestamp" in each["metadata"]]

    def wait_until_settled(self, count: int = 6) -> None:
        def settled() -> bool:
            machines = self.machines().values()
            return len(machines) == count and all(
                holds(each, "Available") and holds(each, "UpToDate") for each in machines
            )

        wait_for(f"{count} machines are available and up to date", settled)

    def addresses(self, pool: str) -> list[str]:
        return sorted(self.containers(pool).values())

    def containers(self, pool: str) -> dict[str, str]:
        """Return the address of each running container of a pool by name, according to Docker at most 3 s ago."""
        members = _containers(time.monotonic() // 3)
        ours = (each for each in members if each["Name"].startswith(f"{self.name}-{pool}-"))
        return {each["Name"]: each["IPv4Address"].partition("/")[0] for each in ours}

    @cached_property
    def _kubeconfig(self) -> Object:
        return yaml.safe_load(self.workload.kubeconfig.read_text())

    @property
    def api_address(self) -> str:
        """Return the address of the load balancer in front of the workload cluster's API servers."""
        return self._kubeconfig["clusters"][0]["cluster"]["server"].removeprefix("https://")

    def api_tls(self) -> ssl.SSLContext:
        cluster, user = self._kubeconfig["clusters"][0]["cluster"], self._kubeconfig["users"][0]["user"]
        encoded = cluster["certificate-authority-data"], user["client-certificate-data"], user["client-key-data"]
        return self._tls(*(base64.b64decode(each).decode() for each in encoded))

    def etcd_tls(self) -> ssl.SSLContext:
        node, files = next(iter(self.machines("cp"))), ("ca.crt", "healthcheck-client.crt", "healthcheck-client.key")
        return self._tls(
            *(execute("docker", "exec", node, "cat", f"/etc/kubernetes/pki/etcd/{each}") for each in files)
        )

    def _tls(self, authority: str, certificate: str, key: str) -> ssl.SSLContext:
        context = ssl.create_default_context(cadata=authority)
        (self.folder / "client.pem").write_text(certificate + key)
        context.load_cert_chain(self.folder / "client.pem")
        return context

    def account(self, name: str, rules: Sequence[Object]) -> str:
        """Create a ServiceAccount in the workload cluster, and return its kubeconfig as JSON."""
        rbac = {"apiVersion": "rbac.authorization.k8s.io/v1", "metadata": {"name": name}}
        binding = {
            "roleRef": {"kind": "ClusterRole", "name": name},
            "subjects": [{"kind": "ServiceAccount", "name": name, "namespace": "default"}],
        }
        self.workload.apply(
            {"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": name}},
            rbac | {"kind": "ClusterRole", "rules": list(rules)},
            rbac | {"kind": "ClusterRoleBinding"} | binding,
        )
        user = {"token": self.workload("create", "token", name, "--duration=3h").strip()}
        return json.dumps(self._kubeconfig | {"users": [self._kubeconfig["users"][0] | {"user": user}]})

    def etcd_image(self) -> str:
        """Return the cluster's etcd image, which is already present on every node."""
        return self.workload.get("-n", "kube-system", "pods", "-l", "component=etcd")[0]["spec"]["containers"][0][
            "image"
        ]


@lru_cache(maxsize=1)
def _containers(_period: float) -> list[Object]:
    return [*json.loads(execute("docker", "network", "inspect", "--format={{json .Containers}}", "kind")).values()]


def holds(item: Object, condition: str) -> bool:
    return any(
        each["type"] == condition and each["status"] == "True" for each in item.get("status", {}).get("conditions", ())
    )


class Command:
    """A running shell command whose output is logged.

    Any kubectl command that it suggests for skipping a controller's back-off is run automatically.
    """

    def __init__(self, command: str, lab: Lab) -> None:
        log(f"$ {command}")
        self.output, self._lab = "", lab
        variables = environment() | {"KUBECONFIG": str(lab.management.kubeconfig), "PYTHONPATH": str(ROOT)}
        variables["PATH"] = f"{Path(sys.executable).parent}:{variables['PATH']}"
        script = f'capi-rollout() {{ python -m workflows "$@"; }}\n{command}'
        pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "text": True}
        self._process = subprocess.Popen(["bash", "-c", script], cwd=lab.folder, env=variables, **pipes)
        self._reader = threading.Thread(target=self._read, daemon=True)
        self._reader.start()

    def _read(self) -> None:
        with self._process:
            for line in self._process.stdout:
                log(f"  {line.rstrip()}")
                self.output += line
                if nudge := NUDGE.search(line):
                    self._lab.shell(nudge[0]).wait()

    @property
    def is_running(self) -> bool:
        return self._reader.is_alive()

    def wait(self) -> int:
        """Return the exit code."""
        self._reader.join()
        return self._process.returncode
