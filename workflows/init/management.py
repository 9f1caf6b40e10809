"""What the management cluster has installed. A user with few permissions gets an answer and no error.

Only the RolloutPermit CRD is installed from here, because kubectl cannot create a CRD and its objects in one apply.
"""

import json
from contextlib import suppress

from guards.kube.access import ROLLOUT_PERMIT, WORKFLOW, Kind
from guards.kube.api.client import Client
from guards.kube.errors import Conflict, Forbidden, NotFound, NotServed
from guards.kube.fields import get_list, get_str
from guards.kube.ports import Object
from guards.shared.messages.remedies import command_remedy
from workflows.doctor.kinds import ALL_NAMESPACES, CRD, DEPLOYMENT, NAMESPACE, POLICY
from workflows.manifests.admission import crd, objects
from workflows.site.sections.installation import Argo

DEFAULT_NAMESPACE = Argo().namespace

LAST_APPLIED = "kubectl.kubernetes.io/last-applied-configuration"
"""The annotation without which `kubectl apply` warns about an object that it did not create."""
MAX_POLLS = 120
POLL_SECONDS = 0.5


def list_deployments(client: Client) -> list[Object]:
    """Return all Deployments, or none if the user may not list them."""
    try:
        return client.list(DEPLOYMENT, ALL_NAMESPACES, "", dict)
    except Forbidden, NotServed:
        return []


def has_argo(client: Client) -> bool:
    return _is_served(client, WORKFLOW, DEFAULT_NAMESPACE)


def supports_admission_policies(client: Client) -> bool:
    """Return whether Kubernetes is new enough to have ValidatingAdmissionPolicies."""
    return _is_served(client, POLICY, ALL_NAMESPACES)


def _is_served(client: Client, kind: Kind, namespace: str) -> bool:
    # Any name will do, because the API server answers differently for a missing object and for a missing kind.
    try:
        client.get(kind, namespace, "capi-rollout")
    except NotServed:
        return False
    except NotFound, Forbidden:
        pass
    return True


def is_namespace_missing(client: Client, namespace: str) -> bool:
    """Return whether the namespace is known not to exist."""
    try:
        client.get(NAMESPACE, ALL_NAMESPACES, namespace)
    except NotFound:
        return True
    except Forbidden:
        pass
    return False


def is_crd_established(client: Client) -> bool:
    """Return whether kubectl can create RolloutPermits."""
    try:
        definition = client.get(CRD, ALL_NAMESPACES, crd.NAME)
        # kubectl relies on API discovery, which can lag behind the CRD.
        client.discovered(ROLLOUT_PERMIT.group, ROLLOUT_PERMIT.name)
    except NotFound, NotServed, Forbidden:
        return False

    for condition in get_list(definition, "status", "conditions"):
        if get_str(condition, "type") == "Established" and get_str(condition, "status") == "True":
            return not get_str(definition, "metadata", "deletionTimestamp")
    return False


def install_permit_crd(client: Client) -> None:
    """Create the CRD unless it exists, and wait until it is established. Raises KubeError."""
    if is_crd_established(client):
        return

    body = objects.build_crd()
    body["metadata"]["annotations"][LAST_APPLIED] = json.dumps(body)
    with suppress(Conflict):
        client.create(CRD, ALL_NAMESPACES, body)

    for _ in range(MAX_POLLS):
        if is_crd_established(client):
            return
        client.wait(POLL_SECONDS)
    raise NotServed(f"CRD {crd.NAME} did not become established").advising(
        command_remedy(f"kubectl describe crd {crd.NAME}")
    )
