"""Install the RolloutPermit CRD first, because kubectl cannot create a CRD and its objects in one apply."""

import json
from contextlib import suppress

from guards.kube.access import ROLLOUT_PERMIT
from guards.kube.api.client import Client
from guards.kube.errors import Conflict, Forbidden, NotFound, NotServed
from guards.kube.fields import items, text
from workflows.doctor.kinds import CRD, EVERYWHERE
from workflows.manifests.admission import crd, objects

LAST_APPLIED = "kubectl.kubernetes.io/last-applied-configuration"
"""The annotation without which `kubectl apply` warns about an object that it did not create."""
POLLS = 120
INTERVAL = 0.5
"""The seconds between two polls of the new CRD."""


def is_established(client: Client) -> bool:
    """Return whether kubectl can create RolloutPermits."""
    try:
        definition = client.get(CRD, EVERYWHERE, crd.NAME)
        # kubectl relies on API discovery, which can lag behind the CRD.
        client.discovered(ROLLOUT_PERMIT.group, ROLLOUT_PERMIT.name)
    except (NotFound, NotServed, Forbidden):
        return False

    for condition in items(definition, "status", "conditions"):
        if text(condition, "type") == "Established" and text(condition, "status") == "True":
            return not text(definition, "metadata", "deletionTimestamp")
    return False


def install(client: Client) -> None:
    """Create the CRD unless it exists, and wait until it is established. Raises KubeError."""
    if is_established(client):
        return

    body = objects.definition()
    body["metadata"]["annotations"][LAST_APPLIED] = json.dumps(body)
    with suppress(Conflict):
        client.create(CRD, EVERYWHERE, body)

    for _ in range(POLLS):
        if is_established(client):
            return
        client.wait(INTERVAL)
    raise NotServed(f"CRD {crd.NAME} did not become established. Next: kubectl describe crd {crd.NAME}")
