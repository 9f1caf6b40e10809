"""Build the node test's objects for a workload cluster."""

import hashlib
import json
from importlib.resources import files

from guards.kube.fields import get_str
from guards.shared.naming import KEY_PREFIX
from guards.shared.node_test import DAEMON_SET, NAMESPACE, POD_TESTS, RESOLVER_DAEMON_SET, NodeTest
from workflows.manifests.metadata import Manifest, build_manifest, build_metadata
from workflows.manifests.node_test.program import PORT, SERVICE
from workflows.manifests.pod_security import restricted_container_context, restricted_pod_context

_RBAC = "rbac.authorization.k8s.io"
_PRIORITY_CLASS = NAMESPACE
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
    service = {
        "selector": _pod_labels(DAEMON_SET),
        "ports": [{"name": "peers", "port": PORT}],
        "ipFamilyPolicy": "PreferDualStack",  # for the EndpointSlices of each family
    }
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
        _build_network_policy(),
        _build_priority_class(),
        _build_daemon_set(DAEMON_SET, _build_main_pod(image), program),
        _build_daemon_set(RESOLVER_DAEMON_SET, _build_resolver_pod(image), program),
    ]


def is_current(daemon_set: Manifest, image: str) -> bool:
    """Return whether a live DaemonSet was built from this release's program and this image."""
    path = ("spec", "template", "metadata", "annotations", _DIGEST_ANNOTATION)
    digests = [get_str(built, *path) for built in build_node_test(image) if built["kind"] == "DaemonSet"]
    return get_str(daemon_set, *path) in digests


def _metadata() -> Manifest:
    return build_metadata(DAEMON_SET, NAMESPACE)


def _pod_labels(daemon_set: str) -> dict[str, str]:
    return {"app.kubernetes.io/name": daemon_set}


def _build_network_policy() -> Manifest:
    """Return the policy that admits the test where traffic is denied by default.

    Its egress is open. The addresses and ports behind the Services of the API server and of DNS differ between
    clusters, and with Cilium no `ipBlock` matches a Node.
    """
    from_peers = {
        "from": [{"podSelector": {"matchLabels": _pod_labels(DAEMON_SET)}}],
        "ports": [{"protocol": "TCP", "port": PORT}],
    }
    spec = {"podSelector": {}, "policyTypes": ["Ingress", "Egress"], "ingress": [from_peers], "egress": [{}]}
    return build_manifest("networking.k8s.io/v1", "NetworkPolicy", _metadata(), spec=spec)


def _build_priority_class() -> Manifest:
    """Return the class that puts the pods ahead of the waiting pods of a drain, and never displaces a running one.

    For a pod of a `system-` class, the kubelet itself would evict others.
    """
    return build_manifest(
        "scheduling.k8s.io/v1",
        "PriorityClass",
        build_metadata(_PRIORITY_CLASS, ""),
        value=1_000_000_000,  # the highest below those classes
        preemptionPolicy="Never",
        description="The node test of capi-rollout. Its pods are scheduled early, and preempt no other pod.",
    )


def _build_daemon_set(name: str, pod: Manifest, program: str) -> Manifest:
    digest = hashlib.sha256(json.dumps([program, pod], sort_keys=True).encode()).hexdigest()[:16]
    spec = {
        "selector": {"matchLabels": _pod_labels(name)},
        # With the default of one pod, a Node that is down would stop the update.
        "updateStrategy": {"type": "RollingUpdate", "rollingUpdate": {"maxUnavailable": "34%"}},
        "template": {
            "metadata": {"labels": _pod_labels(name), "annotations": {_DIGEST_ANNOTATION: digest}},
            "spec": pod,
        },
    }
    return build_manifest("apps/v1", "DaemonSet", build_metadata(name, NAMESPACE), spec=spec)


def _build_main_pod(image: str) -> Manifest:
    container = _build_container(DAEMON_SET, image, [test.value for test in POD_TESTS if test is not NodeTest.RESOLVER])
    container["env"] = [{"name": "NODE_NAME", "valueFrom": {"fieldRef": {"fieldPath": "spec.nodeName"}}}]
    container["ports"] = [{"name": "peers", "containerPort": PORT}]
    return _build_pod(container) | {
        "dnsPolicy": "ClusterFirst",  # the name servers of an ordinary pod
        "enableServiceLinks": True,  # for the address of its own Service
    }


def _build_resolver_pod(image: str) -> Manifest:
    return _build_pod(_build_container(RESOLVER_DAEMON_SET, image, [NodeTest.RESOLVER.value])) | {
        "dnsPolicy": "Default",  # the Node's resolver, as CoreDNS has it
        "automountServiceAccountToken": False,
    }


def _build_container(name: str, image: str, tests: list[str]) -> Manifest:
    """Return a container without probes: it must stay Ready, and answer its peers, whatever its tests find."""
    return {
        "name": name,
        "image": image,
        "command": ["python3", "-I", f"{_PROGRAM_FOLDER}/{_PROGRAM_FILE}"],
        "args": tests,
        "resources": {"requests": {"cpu": "5m", "memory": "32Mi"}, "limits": {"memory": "64Mi"}},
        "securityContext": restricted_container_context() | {"readOnlyRootFilesystem": True},
        "volumeMounts": [{"name": "program", "mountPath": _PROGRAM_FOLDER, "readOnly": True}],
    }


def _build_pod(container: Manifest) -> Manifest:
    return {
        "serviceAccountName": DAEMON_SET,
        "priorityClassName": _PRIORITY_CLASS,
        "nodeSelector": {"kubernetes.io/os": "linux"},
        "tolerations": [{"operator": "Exists"}],
        "terminationGracePeriodSeconds": 5,
        "securityContext": restricted_pod_context(),
        "containers": [container],
        "volumes": [{"name": "program", "configMap": {"name": DAEMON_SET}}],
    }
