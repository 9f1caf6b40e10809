"""Build the node test's objects for a workload cluster."""

import hashlib
import json
from importlib.resources import files

from guards.kube.fields import get_str
from guards.shared.naming import KEY_PREFIX
from guards.shared.node_test import DAEMON_SET, NAMESPACE
from workflows.manifests.metadata import Manifest, build_manifest, build_metadata
from workflows.manifests.node_test.program import PORT, SERVICE
from workflows.manifests.pod_security import restricted_container_context, restricted_pod_context

_RBAC = "rbac.authorization.k8s.io"
_POD_LABELS = {"app.kubernetes.io/name": DAEMON_SET}
_PROGRAM_FOLDER = "/node-test"
_PROGRAM_FILE = "program.py"
_DIGEST_ANNOTATION = f"{KEY_PREFIX}node-test-digest"
"""The digest of the program and the pod's spec. It replaces the pods when the program changes."""


def build_node_test(image: str) -> list[Manifest]:
    """Return the objects in the order of creation. A pod learns the Service's address only if that is older."""
    program = files(__package__).joinpath(_PROGRAM_FILE).read_text(encoding="utf-8")
    namespace = build_metadata(NAMESPACE, "")
    namespace["labels"]["pod-security.kubernetes.io/enforce"] = "restricted"
    list_peers = {"apiGroups": ["discovery.k8s.io"], "resources": ["endpointslices"], "verbs": ["list"]}
    service = {"selector": dict(_POD_LABELS), "ports": [{"name": "peers", "port": PORT}]}
    return [
        build_manifest("v1", "Namespace", namespace),
        build_manifest("v1", "ServiceAccount", _metadata()),
        build_manifest(f"{_RBAC}/v1", "Role", _metadata(), rules=[list_peers]),
        build_manifest(
            f"{_RBAC}/v1",
            "RoleBinding",
            _metadata(),
            roleRef={"apiGroup": _RBAC, "kind": "Role", "name": DAEMON_SET},
            subjects=[{"kind": "ServiceAccount", "name": DAEMON_SET, "namespace": NAMESPACE}],
        ),
        build_manifest("v1", "ConfigMap", _metadata(), data={_PROGRAM_FILE: program}),
        build_manifest("v1", "Service", build_metadata(SERVICE, NAMESPACE), spec=service),
        _build_daemon_set(image, program),
    ]


def is_current(daemon_set: Manifest, image: str) -> bool:
    """Return whether a live DaemonSet was built from this release's program and this image."""
    path = ("spec", "template", "metadata", "annotations", _DIGEST_ANNOTATION)
    return get_str(daemon_set, *path) == get_str(build_node_test(image)[-1], *path)


def _metadata() -> Manifest:
    return build_metadata(DAEMON_SET, NAMESPACE)


def _build_daemon_set(image: str, program: str) -> Manifest:
    pod = _build_pod_spec(image)
    digest = hashlib.sha256(json.dumps([program, pod], sort_keys=True).encode()).hexdigest()[:16]
    spec = {
        "selector": {"matchLabels": dict(_POD_LABELS)},
        # With the default of one pod, a Node that is down would stop the update.
        "updateStrategy": {"type": "RollingUpdate", "rollingUpdate": {"maxUnavailable": "34%"}},
        "template": {
            "metadata": {"labels": dict(_POD_LABELS), "annotations": {_DIGEST_ANNOTATION: digest}},
            "spec": pod,
        },
    }
    return build_manifest("apps/v1", "DaemonSet", _metadata(), spec=spec)


def _build_pod_spec(image: str) -> Manifest:
    """Return a pod without probes: it must stay Ready, and answer its peers, whatever its tests find."""
    container = {
        "name": DAEMON_SET,
        "image": image,
        "command": ["python3", "-I", f"{_PROGRAM_FOLDER}/{_PROGRAM_FILE}"],
        "env": [{"name": "NODE_NAME", "valueFrom": {"fieldRef": {"fieldPath": "spec.nodeName"}}}],
        "ports": [{"name": "peers", "containerPort": PORT}],
        "resources": {"requests": {"cpu": "5m", "memory": "32Mi"}, "limits": {"memory": "64Mi"}},
        "securityContext": restricted_container_context() | {"readOnlyRootFilesystem": True},
        "volumeMounts": [{"name": "program", "mountPath": _PROGRAM_FOLDER, "readOnly": True}],
    }
    return {
        "serviceAccountName": DAEMON_SET,
        "priorityClassName": "system-node-critical",
        "nodeSelector": {"kubernetes.io/os": "linux"},
        "tolerations": [{"operator": "Exists"}],
        "dnsPolicy": "Default",  # the Node's resolver, as CoreDNS has it
        "enableServiceLinks": True,  # for the address of its own Service
        "terminationGracePeriodSeconds": 5,
        "securityContext": restricted_pod_context(),
        "containers": [container],
        "volumes": [{"name": "program", "configMap": {"name": DAEMON_SET}}],
    }
