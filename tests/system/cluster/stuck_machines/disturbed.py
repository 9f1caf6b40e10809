"""Fault injection for runs with remediation: delay their API writes in a proxy, kill their process, or start a
competing pod.
"""

import json
import os
import signal
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from ci.cluster import lifecycle, pods, processes
from ci.cluster.settings import SOCKET
from guards.parameters import KNOBS
from guards.shared.naming import CLUSTER_LABEL, PAUSED_ANNOTATION, TALOS_FOLDER
from tests.system.cluster.stuck_machines.remediating import SECRET, variant, wait_for_line
from tests.system.cluster.stuck_machines.write_proxy import WriteProxy
from tests.system.cluster.support.management import Management, Object, wait_for


@contextmanager
def proxied(management: Management, lab: str) -> Iterator[tuple[WriteProxy, str]]:
    """Yield a write proxy and the name of a WorkflowTemplate whose steps reach the API server through it."""
    proxy = WriteProxy()
    try:
        yield proxy, variant(management, lab, **proxy.environment)
    finally:
        proxy.close()


def kill_step(management: Management, pod: str, namespace: str = "argo") -> None:
    """Send SIGKILL to the pod's `guards` process, like the OOM killer: exit code 137 and no status message."""
    uid = management.get("pod", pod, namespace)["metadata"]["uid"]
    doomed = [pid for pid in _pids() if _belongs(pid, uid) and "guards" in _command(pid)]
    assert doomed, f"pod {pod}: none of its processes is on this machine"
    for pid in doomed:
        os.kill(pid, signal.SIGKILL)


def cut_power(management: Management, pod: str, namespace: str) -> None:
    """Kill the test cluster's containerd, and the pod's shim and processes. Then start containerd again.

    Nothing is left that knows the containers' exit codes, as after a power cut. No test can start a pod meanwhile.
    """
    uid = management.get("pod", pod, namespace)["metadata"]["uid"]
    members = {pid for pid in _pids() if _belongs(pid, uid)}
    (shim,) = {_parent(pid) for pid in members} - members
    assert str(SOCKET) in Path(f"/proc/{shim}/cmdline").read_text(), f"{shim} is no shim of the test cluster"
    with lifecycle.alone():  # `up` in another test would replace a cluster that lacks a process
        (runtime,) = (record for record in processes.records() if record.name == "containerd")
        processes.send(runtime, signal.SIGKILL)
        for pid in (shim, *members):
            with suppress(ProcessLookupError):  # it has died with the first process of its container
                os.kill(pid, signal.SIGKILL)
        wait_for("the end of containerd", lambda: not runtime.alive())
        processes.stop(runtime)
        processes.run(pods.containerd())


def _parent(pid: int) -> int:
    return int(Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[1])


def _pids() -> list[int]:
    return [int(entry.name) for entry in Path("/proc").iterdir() if entry.name.isdigit()]


def _belongs(pid: int, uid: str) -> bool:
    with suppress(OSError):
        text = Path(f"/proc/{pid}/cgroup").read_text()
        return uid in text or uid.replace("-", "_") in text
    return False


def _command(pid: int) -> list[str]:
    """Return the arguments of a Python process. Empty for others, such as argoexec, whose arguments include ours."""
    with suppress(OSError):
        words = Path(f"/proc/{pid}/cmdline").read_bytes().decode().split("\0")
        return words if "python" in words[0] else []
    return []


def impostor(management: Management, name: str, workflow: Object, account: str) -> str:
    """Create a pod outside Argo that runs the `workers` step with a Workflow's identity,
    credentials and permissions.
    """
    metadata = workflow["metadata"]
    namespace = metadata["namespace"]
    given = {row["name"]: str(row["value"]) for row in workflow["spec"]["arguments"]["parameters"]}
    given |= {"workflowName": metadata["name"], "workflowNamespace": namespace, "workflowUid": metadata["uid"]}
    given |= {"maxRemediations": "100", "remediate": "reboot-delete", "nodeName": "elsewhere"}
    environment = [{"name": knob.env, "value": given[knob.name]} for knob in KNOBS if knob.name in given]
    container = {
        "name": "main",
        "image": management.image,
        "imagePullPolicy": "IfNotPresent",
        "command": ["python", "-m", "guards", "workers"],
        "env": environment,
        "volumeMounts": [{"name": "talos", "mountPath": TALOS_FOLDER, "readOnly": True}],
    }
    talos = {"name": "talos", "secret": {"secretName": SECRET, "defaultMode": 0o444}}
    spec = {
        "serviceAccountName": account,
        "restartPolicy": "Never",
        "securityContext": {"runAsUser": 65532},
        "containers": [container],
        "volumes": [talos],
    }
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name, "namespace": namespace}, "spec": spec}
    management.kubectl("create", "-f", "-", stdin=json.dumps(pod))
    return name


def wait_for_pod(management: Management, pod: str, *words: str, namespace: str = "argo") -> str:
    """Wait for the first log line of the pod that contains all `words`, and return it."""

    def said() -> str:
        begun = management.get("pod", pod, namespace)["status"]["phase"] != "Pending"
        return management.api.log(pod, namespace, "main") if begun else ""

    return wait_for_line(f"pod {pod}", said, words, 240)


@contextmanager
def second_installation(management: Management) -> Iterator[str]:
    """Create a second namespace whose ServiceAccount has the remediator's Cluster permissions but none in `argo`."""
    name = "argo-two"
    objects: list[Object] = [
        {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}},
        {"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": name, "namespace": name}},
        _binding(name, "default", "capi-rollout-remediator"),
        {
            "apiVersion": "rbac.authorization.k8s.io/v1",
            "kind": "Role",
            "metadata": {"name": name, "namespace": name},
            "rules": [{"apiGroups": ["argoproj.io"], "resources": ["workflows"], "verbs": ["get"]}],
        },
        _binding(name, name, name),
        {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": SECRET, "namespace": name}}
        | {"data": management.get("secret", SECRET, "argo")["data"]},
    ]
    management.apply(json.dumps({"apiVersion": "v1", "kind": "List", "items": objects}))
    try:
        yield name
    finally:
        management.kubectl("delete", "namespace", name, "--wait=false")
        management.kubectl("-n", "default", "delete", "rolebinding", name)


def lone_machine(management: Management, name: str, cluster: str, **labels: str) -> None:
    """Create a Machine without an owner, paused so that no controller reconciles it."""
    metadata: Object = {"name": name, "namespace": "default", "annotations": {PAUSED_ANNOTATION: ""}}
    metadata["labels"] = {CLUSTER_LABEL: cluster, **labels}
    spec = {
        "clusterName": cluster,
        "bootstrap": {"dataSecretName": "none"},
        "infrastructureRef": {"apiGroup": "infrastructure.cluster.x-k8s.io", "kind": "DevMachine", "name": "none"},
    }
    machine = {"apiVersion": "cluster.x-k8s.io/v1beta2", "kind": "Machine", "metadata": metadata, "spec": spec}
    management.apply(json.dumps(machine))


def twin(management: Management, workflow: Object, namespace: str) -> Object:
    """Copy the Workflow, with phase Running, to another namespace where no controller executes it."""
    metadata = {"name": workflow["metadata"]["name"], "namespace": namespace}
    body = {key: workflow[key] for key in ("apiVersion", "kind", "spec")} | {"metadata": metadata}
    management.kubectl("create", "-f", "-", stdin=json.dumps(body | {"status": {"phase": "Running"}}))
    return management.get("workflow", metadata["name"], namespace)


def _binding(account: str, namespace: str, role: str) -> Object:
    api = "rbac.authorization.k8s.io"
    return {
        "apiVersion": f"{api}/v1",
        "kind": "RoleBinding",
        "metadata": {"name": account, "namespace": namespace},
        "roleRef": {"apiGroup": api, "kind": "Role", "name": role},
        "subjects": [{"kind": "ServiceAccount", "name": account, "namespace": account}],
    }
