"""Fault injection through admission: make a controller's chosen API write fail, or remove the gate's policy binding."""

import json
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager
from threading import Event

from tests.system.cluster.gate.support.lab import Lab
from tests.system.cluster.gate.support.verdict import ETCD_LEAVING
from tests.system.cluster.support.management import wait_for_lab

REJECTED = "rejected by the test"


def permits_unused(lab: Lab) -> AbstractContextManager[None]:
    """Return a context in which machine removals are rejected, so that permits stay unused, as with
    a slow controller.
    """
    allowed = f"""request.kind.kind == 'Machine'
        ? !has(object.metadata.annotations) || !('{ETCD_LEAVING}' in object.metadata.annotations)
        : object.spec.replicas >= oldObject.spec.replicas"""
    return _rejecting(lab, "UPDATE", ["machines", "machinesets"], allowed)


def deletes_failing(lab: Lab) -> AbstractContextManager[None]:
    return _rejecting(lab, "DELETE", ["machines"], "false")


@contextmanager
def no_free_host(lab: Lab) -> Iterator[None]:
    """Prevent new Machines from getting a host during the block, as if there were no spare server."""
    resources, group = ["devmachines", "devmachines/status"], "infrastructure.cluster.x-k8s.io"
    allowed = "has(oldObject.spec.providerID) || !(has(object.spec.providerID) || has(request.subResource))"
    with _rejecting(lab, "UPDATE", resources, allowed, group):
        yield
    lab.kubectl("annotate", "devmachines", "--all", "test/retry=now")


def back_off(lab: Lab) -> None:
    """Wake the controllers of pools that the gate blocks until their retry back-off is at its maximum, as after half an
    hour.
    """
    for _ in range(20):
        lab.wake_controllers()
        Event().wait(1.2)  # a controller reconciles an object at most once a second


@contextmanager
def _rejecting(
    lab: Lab, operation: str, resources: list[str], allowed: str, group: str = "cluster.x-k8s.io"
) -> Iterator[None]:
    """Reject requests that fail the CEL expression `allowed` during the block, using a second admission policy.

    The policy also rejects a probe ConfigMap, which shows when it is in effect.
    """
    name = f"test-{operation.lower()}.{lab.namespace}"
    rules = [
        {"apiGroups": [group], "apiVersions": ["*"], "operations": [operation], "resources": resources},
        {
            "apiGroups": [""],
            "apiVersions": ["v1"],
            "operations": ["CREATE"],
            "resources": ["configmaps"],
            "resourceNames": [name],
        },
    ]
    here = {"matchLabels": {"kubernetes.io/metadata.name": lab.namespace}}
    specs = {
        "ValidatingAdmissionPolicy": {
            "matchConstraints": {"resourceRules": rules, "namespaceSelector": here},
            "validations": [{"expression": f"request.kind.kind != 'ConfigMap' && ({allowed})", "message": REJECTED}],
        },
        "ValidatingAdmissionPolicyBinding": {"policyName": name, "validationActions": ["Deny"]},
    }

    def in_effect() -> bool:
        probe = "kubectl", "-n", lab.namespace, "create", "configmap", name, "--dry-run=server"
        return REJECTED in lab.management.run(*probe, check=False).stderr

    for kind, spec in specs.items():
        body = {"apiVersion": "admissionregistration.k8s.io/v1", "kind": kind, "metadata": {"name": name}, "spec": spec}
        lab.management.apply(json.dumps(body))
    try:
        wait_for_lab(f"policy {name} to take effect", in_effect)
        yield
    finally:
        lab.management.kubectl("delete", ",".join(specs), name)
    wait_for_lab(f"policy {name} to be gone", lambda: not in_effect())
    lab.wake_controllers()


@contextmanager
def binding_removed(lab: Lab) -> Iterator[None]:
    binding = lab.exported["ValidatingAdmissionPolicyBinding"]
    lab.management.kubectl("delete", binding["kind"], binding["metadata"]["name"])
    yield
    lab.management.apply(json.dumps(binding))
