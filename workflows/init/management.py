"""Questions about what the management cluster has installed. A user with few permissions gets no error."""

from guards.kube.access import WORKFLOW, Kind
from guards.kube.api.client import Client
from guards.kube.errors import Forbidden, NotFound, NotServed
from guards.kube.ports import Object
from workflows.doctor.kinds import DEPLOYMENT, EVERYWHERE, NAMESPACE, POLICY
from workflows.site.installation import Argo

DEFAULT_NAMESPACE = Argo().namespace


def deployments(client: Client) -> list[Object]:
    """Return all Deployments, or none if the user may not list them."""
    try:
        return client.list(DEPLOYMENT, EVERYWHERE, "", dict)
    except (Forbidden, NotServed):
        return []


def has_argo(client: Client) -> bool:
    return _is_served(client, WORKFLOW, DEFAULT_NAMESPACE)


def can_gate(client: Client) -> bool:
    """Return whether Kubernetes is new enough to have ValidatingAdmissionPolicies."""
    return _is_served(client, POLICY, EVERYWHERE)


def _is_served(client: Client, kind: Kind, namespace: str) -> bool:
    # Any name will do, because the API server answers differently for a missing object and for a missing kind.
    try:
        client.get(kind, namespace, "capi-rollout")
    except NotServed:
        return False
    except (NotFound, Forbidden):
        pass
    return True


def lacks_namespace(client: Client, namespace: str) -> bool:
    """Return whether the namespace is known not to exist."""
    try:
        client.get(NAMESPACE, EVERYWHERE, namespace)
    except NotFound:
        return True
    except Forbidden:
        pass
    return False
