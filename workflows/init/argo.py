"""Detect the Argo settings for a new config file."""

from typing import NamedTuple

from guards.kube.api.client import Client
from guards.kube.errors import Forbidden, Malformed, NotFound
from guards.kube.fields import get_str
from guards.kube.ports import Object
from workflows.doctor.controllers import CONTROLLER_IMAGE, ArgoController, config_map_of
from workflows.doctor.kinds import CONFIG_MAP
from workflows.holding.deployments import find_container
from workflows.init import event_bus
from workflows.init.found import Runs
from workflows.init.management import DEFAULT_NAMESPACE, has_argo, is_namespace_missing


class _Instance(NamedTuple):
    """The settings of a workflow controller that decide which Workflows it runs."""

    watched_namespace: str = ""
    """Empty if it watches all namespaces."""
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

    bus, bus_note = event_bus.choose_event_bus(client, deployments, namespace)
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
    except (Forbidden, Malformed):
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
