"""Install the RolloutPermit CRD first, because kubectl cannot create a CRD and its objects in one apply."""

import json
from contextlib import suppress

from guards.kube.access import ROLLOUT_PERMIT
from guards.kube.api.client import Client
from guards.kube.errors import Conflict, Forbidden, NotFound, NotServed
from guards.kube.fields import get_list, get_str
from workflows.doctor.kinds import ALL_NAMESPACES, CRD
from workflows.manifests.admission import crd, objects

LAST_APPLIED = "kubectl.kubernetes.io/last-applied-configuration"
"""The annotation without which `kubectl apply` warns about an object that it did not create."""
MAX_POLLS = 120
POLL_SECONDS = 0.5
"""The seconds between two polls of the new CRD."""


def is_crd_established(client: Client) -> bool:
    """Return whether kubectl can create RolloutPermits."""
    try:
        definition = client.get(CRD, ALL_NAMESPACES, crd.NAME)
        # kubectl relies on API discovery, which can lag behind the CRD.
        client.discovered(ROLLOUT_PERMIT.group, ROLLOUT_PERMIT.name)
    except (NotFound, NotServed, Forbidden):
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
    raise NotServed(f"CRD {crd.NAME} did not become established. Next: kubectl describe crd {crd.NAME}")
