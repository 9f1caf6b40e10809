"""Set and lift a run's cordons. An annotation marks them, so that no other cordon is ever lifted."""

import shlex
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass

from guards.checks.credentials import SecretReader
from guards.checks.outcome import MissingKubeconfig
from guards.checks.session import WorkloadCluster
from guards.kube.access import ANY_LABELS, CLUSTER_WIDE
from guards.kube.api.client import Client
from guards.kube.errors import Forbidden
from guards.kube.fields import get_annotation, get_bool, get_dict, get_list, get_str
from guards.kube.ports import Object
from guards.parameters import Parameters
from guards.shared.drain import DRAIN_ACCESS, DRAIN_SECRET
from guards.shared.naming import RUN_CORDON_ANNOTATION, talosconfig_key
from guards.storage.volumes import NODE

SESSION_SECONDS = 15.0
"""The limit of one session. The step cannot renew its Lease meanwhile."""


@dataclass(frozen=True, slots=True)
class Cordon:
    """A Node's state of scheduling, at one resourceVersion."""

    node_name: str
    resource_version: str
    is_set: bool
    run_name: str  # from the annotation; empty without one
    is_foreign: bool
    """Whether somebody else has cordoned the Node. They may have done so after lifting a run's cordon by hand."""

    @property
    def lift_command(self) -> str:
        patch = f'{{"metadata":{{"annotations":{{"{RUN_CORDON_ANNOTATION}":null}}}},"spec":{{"unschedulable":null}}}}'
        return f"kubectl patch node {self.node_name} -p {shlex.quote(patch)}"


def has_drain_account(parameters: Parameters, secrets: SecretReader) -> bool:
    return bool(secrets(DRAIN_SECRET, talosconfig_key(parameters.cluster_namespace, parameters.cluster_name)))


@contextmanager
def drain_session(parameters: Parameters, secrets: SecretReader) -> Iterator[Client]:
    """Yield a client with the drain's account. Raises UnusableCredential or KubeError."""
    if not has_drain_account(parameters, secrets):
        raise MissingKubeconfig(f"Secret {DRAIN_SECRET} has no kubeconfig for this cluster")
    workload = WorkloadCluster(parameters.cluster_namespace, parameters.cluster_name, secrets, is_read_only=False)
    with workload.session(DRAIN_SECRET, SESSION_SECONDS) as client:
        yield client


def require_drain_access(client: Client) -> None:
    """Raise Forbidden unless the account could both finish a drain and undo it."""
    for rule in DRAIN_ACCESS:
        for resource in rule.resources:
            for verb in rule.verbs:
                if not client.allowed(verb, rule.group, resource, CLUSTER_WIDE):
                    raise Forbidden(f"the kubeconfig in Secret {DRAIN_SECRET} may not {verb} {resource}")


def list_marked_nodes(client: Client) -> list[Cordon]:
    """Return the Nodes that have a run's annotation."""
    return [cordon for cordon in client.list(NODE, CLUSTER_WIDE, ANY_LABELS, _read_cordon) if cordon.run_name]


def set_cordon(client: Client, node_name: str, run_name: str) -> bool:
    """Cordon the Node, and return whether it was schedulable. Raises Conflict if it has just changed."""
    for cordon in client.list(NODE.where("metadata.name", node_name), CLUSTER_WIDE, ANY_LABELS, _read_cordon):
        if cordon.node_name == node_name and not cordon.is_set:
            _patch(client, cordon, run_name, {"unschedulable": True})
            return True
    return False


def lift_cordon(client: Client, cordon: Cordon) -> None:
    """Remove a run's annotation, and the cordon too unless it is somebody else's."""
    _patch(client, cordon, None, {} if cordon.is_foreign else {"unschedulable": None})


def _patch(client: Client, cordon: Cordon, run_name: str | None, spec: Object) -> None:
    # With the version, the patch fails if somebody else has cordoned the Node since it was read.
    metadata = {"annotations": {RUN_CORDON_ANNOTATION: run_name}, "resourceVersion": cordon.resource_version}
    client.patch(NODE, CLUSTER_WIDE, cordon.node_name, {"metadata": metadata, "spec": spec})


def _read_cordon(node: Object) -> Cordon:
    run_name = get_annotation(node, RUN_CORDON_ANNOTATION) or ""
    is_set = get_bool(node, "spec", "unschedulable")
    # A run writes both fields at once, so a manager of only the one has cordoned the Node itself.
    owned_fields = [get_dict(manager, "fieldsV1") for manager in get_list(node, "metadata", "managedFields")]
    has_other_owner = any(
        "f:unschedulable" in get_dict(fields, "f:spec")
        and f"f:{RUN_CORDON_ANNOTATION}" not in get_dict(fields, "f:metadata", "f:annotations")
        for fields in owned_fields
    )
    return Cordon(
        node_name=get_str(node, "metadata", "name"),
        resource_version=get_str(node, "metadata", "resourceVersion"),
        is_set=is_set,
        run_name=run_name,
        is_foreign=is_set and (not run_name or has_other_owner),
    )
