"""A health check whose result the test sets: a ConfigMap stands in for the status of a storage system."""

import json

from tests.system.cluster.gate.support.lab import Lab

STABLE = 5
"""The check's stableFor in seconds."""
_OBJECTS = {"cluster": "management", "apiVersion": "v1", "kind": "ConfigMap", "name": "storage"}
_CHECK = {"stableFor": f"{STABLE}s", "objects": _OBJECTS | {"expression": "object.data.health == 'ok'"}}
CHECKED = {"checks": [{"name": "storage"} | _CHECK]}
"""The config file settings that enable the fake storage health check in a test cluster."""


def set_storage(lab: Lab, health: str) -> None:
    """Set the fake storage health. Only `ok` passes the check; a run quotes any other value in its message."""
    head = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "storage", "namespace": lab.namespace}}
    lab.management.apply(json.dumps(head | {"data": {"health": health}}))
