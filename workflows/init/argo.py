"""Detect the settings of Argo Workflows and Argo Events for a new config file.

Argo Events needs a Sensor to be in the namespace of its EventBus. A bus in the runs' namespace is preferred, and then
one in the namespace of Argo Events itself. Without either, the config file disables events.
"""

from typing import NamedTuple

from guards.core.wording.phrases import join_truncated
from guards.kube.api.client import Client
from guards.kube.errors import Forbidden, Malformed, NotFound, NotServed, UnknownApi
from guards.kube.fields import get_label, get_str
from guards.kube.ports import Object
from workflows.doctor.controllers import CONTROLLER_IMAGE, ArgoController, config_map_of
from workflows.doctor.kinds import ALL_NAMESPACES, CONFIG_MAP, EVENT_BUS, SENSOR
from workflows.holding.deployments import find_container
from workflows.init.found import Runs
from workflows.init.management import DEFAULT_NAMESPACE, has_argo, is_namespace_missing
from workflows.manifests.metadata import PART_OF_LABELS
from workflows.sensor import TRIGGER_NAME, runs_namespace
from workflows.site import EventBus

_USUAL_NAMESPACE = "argo-events"
_NO_EVENTS_CONSEQUENCE = (
    "so a control-plane commit waits up to ten minutes for the backstop, or for: capi-rollout submit"
)


class _Instance(NamedTuple):
    """The settings of a workflow controller that decide which Workflows it runs."""

    watched_namespace: str = ""  # empty if it watches all namespaces
    instance_id: str = ""
    controller_namespace: str = ""

    def watches(self, namespace: str) -> bool:
        return not self.watched_namespace or self.watched_namespace == namespace


def detect_settings(client: Client, deployments: list[Object], namespace: str | None) -> Runs:
    """Return the namespace, instance ID and EventBus that runs should use. `namespace` overrides the detected one."""
    candidates = _read_instances(client, deployments)
    if namespace is not None:
        candidates = {instance for instance in candidates if instance.watches(namespace)}

    notes = []
    if not has_argo(client):
        notes.append("Argo Workflows is not installed. Install it before you apply the export.")
    elif len(candidates) != 1:
        notes.append(f"{len(candidates)} workflow controllers found: check argo.namespace and argo.instanceID.")
    # Unless exactly one controller fits, the file gets the default settings.
    instance = candidates.pop() if len(candidates) == 1 else _Instance()

    namespace = namespace or _choose_namespace(client, instance)
    if is_namespace_missing(client, namespace):
        notes.append(f"Namespace {namespace} does not exist. Next: kubectl create namespace {namespace}")

    bus, bus_note = _choose_event_bus(client, deployments, namespace)
    if bus_note:
        notes.append(bus_note)
    return Runs(namespace, instance_id=instance.instance_id or None, event_bus=bus, notes=tuple(notes))


def _choose_namespace(client: Client, instance: _Instance) -> str:
    """Return the only namespace that the controller watches, else the default if it exists, else the controller's."""
    if instance.watched_namespace:
        return instance.watched_namespace
    if instance.controller_namespace and is_namespace_missing(client, DEFAULT_NAMESPACE):
        return instance.controller_namespace
    return DEFAULT_NAMESPACE


def _read_instances(client: Client, deployments: list[Object]) -> set[_Instance]:
    """Return the settings of all workflow controllers. Empty if any is unreadable, since it may be the right one."""
    controllers = []
    try:
        for deployment in deployments:
            if find_container(deployment, CONTROLLER_IMAGE):
                controllers.append(ArgoController(deployment, _read_config_map(client, deployment)))
        return {_instance_of(controller) for controller in controllers}
    except Forbidden, Malformed:
        return set()


def _instance_of(controller: ArgoController) -> _Instance:
    return _Instance(
        watched_namespace=controller.watched_namespace,
        instance_id=controller.instance_id,
        controller_namespace=get_str(controller.deployment, "metadata", "namespace"),
    )


def _read_config_map(client: Client, deployment: Object) -> Object:
    try:
        return client.get(CONFIG_MAP, *config_map_of(deployment))
    except NotFound:
        return {}


def _choose_event_bus(client: Client, controllers: list[Object], argo_namespace: str) -> tuple[EventBus | None, str]:
    """Return the bus, if there is one to use, and a note for the user, which may be empty."""
    try:
        local_buses = _list_bus_names(client, argo_namespace)
    except NotServed:
        return None, f"Argo Events is not installed, {_NO_EVENTS_CONSEQUENCE}"
    except UnknownApi as error:
        return None, f"Argo Events cannot be used ({error}), {_NO_EVENTS_CONSEQUENCE}"
    if local_buses:
        return EventBus(name=_choose_bus(local_buses[argo_namespace])), ""

    try:
        all_buses = _list_bus_names(client, ALL_NAMESPACES)
    except Forbidden:
        all_buses = {}
    # Whoever can create a pod in the Sensor's namespace can use its ServiceAccount to start runs. So a bus in an
    # application's namespace is never chosen, and only mentioned in the note.
    trusted_namespaces = [*_namespaces_of_argo_events(controllers), _USUAL_NAMESPACE]
    for namespace in trusted_namespaces:
        if namespace in all_buses and not find_other_installation(client, namespace, argo_namespace):
            bus = EventBus(name=_choose_bus(all_buses[namespace]), namespace=namespace)
            note = f"The Sensor and the EventSource go beside EventBus {namespace}/{bus.name}"
            return bus, f"{note}; runs, in {argo_namespace}."

    note = f"Namespace {argo_namespace} has no EventBus, {_NO_EVENTS_CONSEQUENCE}"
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
    except Forbidden, NotFound, NotServed, UnknownApi:
        return ""
    is_exported = all(get_label(sensor, key) == value for key, value in PART_OF_LABELS.items())
    if is_exported and runs_namespace(sensor) != argo_namespace:
        return runs_namespace(sensor)
    return ""


def _list_bus_names(client: Client, namespace: str) -> dict[str, list[str]]:
    names: dict[str, list[str]] = {}
    for bus in client.list(EVENT_BUS, namespace, "", dict):
        bus_namespace = get_str(bus, "metadata", "namespace")
        names.setdefault(bus_namespace, []).append(get_str(bus, "metadata", "name"))
    return names


def _choose_bus(names: list[str]) -> str:
    """Prefer the bus that Argo Events uses by default, and else the first by name."""
    return "default" if "default" in names else min(names)


def _namespaces_of_argo_events(deployments: list[Object]) -> list[str]:
    namespaces = []
    for deployment in deployments:
        # The Deployments that Argo Events creates for Sensors and EventSources have its image too, and an owner.
        if find_container(deployment, "argo-events") and not deployment["metadata"].get("ownerReferences"):
            namespaces.append(get_str(deployment, "metadata", "namespace"))
    return namespaces
