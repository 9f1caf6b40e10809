"""Questions about what the management cluster has installed. A user with few permissions gets no error."""

from guards.kube.access import WORKFLOW, Kind
from guards.kube.api.client import Client
from guards.kube.errors import Forbidden, NotFound, NotServed
from guards.kube.ports import Object
from workflows.doctor.kinds import ALL_NAMESPACES, DEPLOYMENT, NAMESPACE, POLICY
from workflows.site.sections.installation import Argo

DEFAULT_NAMESPACE = Argo().namespace


def list_deployments(client: Client) -> list[Object]:
    """Return all Deployments, or none if the user may not list them."""
    try:
        return client.list(DEPLOYMENT, ALL_NAMESPACES, "", dict)
    except (Forbidden, NotServed):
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
    except (NotFound, Forbidden):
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
