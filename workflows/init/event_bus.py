"""Choose the EventBus for a new config file.

Argo Events needs a Sensor to be in the namespace of its EventBus. A bus in the runs' namespace is preferred, and then
one in the namespace of Argo Events itself. Without either, the config file disables events.
"""

from guards.core.wording import join_truncated
from guards.kube.api.client import Client
from guards.kube.errors import Forbidden, NotFound, NotServed
from guards.kube.fields import get_label, get_str
from guards.kube.ports import Object
from workflows.doctor.kinds import ALL_NAMESPACES, EVENT_BUS, SENSOR
from workflows.holding.deployments import find_container
from workflows.manifests.metadata import PART_OF_LABELS
from workflows.sensor import TRIGGER_NAME, runs_namespace
from workflows.site import EventBus

USUAL_NAMESPACE = "argo-events"
NO_EVENTS_CONSEQUENCE = (
    "so a control-plane commit waits up to ten minutes for the backstop, or for: capi-rollout submit"
)


def choose_event_bus(client: Client, controllers: list[Object], argo_namespace: str) -> tuple[EventBus | None, str]:
    """Return the bus, if there is one to use, and a note for the user, which may be empty."""
    try:
        local_buses = _list_bus_names(client, argo_namespace)
    except NotServed:
        return None, f"Argo Events is not installed, {NO_EVENTS_CONSEQUENCE}"
    if local_buses:
        return EventBus(name=_choose_bus(local_buses[argo_namespace])), ""

    try:
        all_buses = _list_bus_names(client, ALL_NAMESPACES)
    except Forbidden:
        all_buses = {}
    # Whoever can create a pod in the Sensor's namespace can use its ServiceAccount to start runs. So a bus in an
    # application's namespace is never chosen, and only mentioned in the note.
    trusted_namespaces = [*_namespaces_of_argo_events(controllers), USUAL_NAMESPACE]
    for namespace in trusted_namespaces:
        if namespace in all_buses and not find_other_installation(client, namespace, argo_namespace):
            bus = EventBus(name=_choose_bus(all_buses[namespace]), namespace=namespace)
            note = f"The Sensor and the EventSource go beside EventBus {namespace}/{bus.name}"
            return bus, f"{note}; runs, in {argo_namespace}."

    note = f"Namespace {argo_namespace} has no EventBus, {NO_EVENTS_CONSEQUENCE}"
    if all_buses:
        setting = "events: {enabled: true, eventBus: {name: NAME, namespace: NAMESPACE}}"
        note += f"\nTo use a bus in {join_truncated(sorted(all_buses))}, set in the config file: {setting}"
    return None, note


def find_other_installation(client: Client, namespace: str, argo_namespace: str) -> str:
    """Return the runs' namespace of another installation whose Sensor is in `namespace`, or "".

    Two cannot share a namespace, because their Sensors, EventSources and ServiceAccounts have the same names.
    """
    try:
        sensor = client.get(SENSOR, namespace, TRIGGER_NAME)
    except (Forbidden, NotFound, NotServed):
        return ""
    is_exported = all(get_label(sensor, key) == value for key, value in PART_OF_LABELS.items())
    if is_exported and runs_namespace(sensor) != argo_namespace:
        return runs_namespace(sensor)
    return ""


def _list_bus_names(client: Client, namespace: str) -> dict[str, list[str]]:
    """Return the names of the EventBuses, grouped by namespace."""
    names: dict[str, list[str]] = {}
    for bus in client.list(EVENT_BUS, namespace, "", dict):
        bus_namespace = get_str(bus, "metadata", "namespace")
        names.setdefault(bus_namespace, []).append(get_str(bus, "metadata", "name"))
    return names


def _choose_bus(names: list[str]) -> str:
    """Prefer the bus that Argo Events uses by default, and else the first by name."""
    return "default" if "default" in names else min(names)


def _namespaces_of_argo_events(deployments: list[Object]) -> list[str]:
    # The Deployments that Argo Events creates for Sensors and EventSources have its image too, and an owner.
    return [
        get_str(deployment, "metadata", "namespace")
        for deployment in deployments
        if find_container(deployment, "argo-events") and not deployment["metadata"].get("ownerReferences")
    ]
