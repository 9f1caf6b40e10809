"""Discovery of the management cluster's Clusters and Argo settings, for the initial config file."""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field
from functools import cache

from guards.kube.access import CLUSTER, MACHINE, MACHINE_DEPLOYMENT, WORKFLOW, Kind
from guards.kube.api.client import Client
from guards.kube.capi.control_planes import registry
from guards.kube.capi.control_planes.adapter import Adapter
from guards.kube.capi.control_planes.served import first_served
from guards.kube.capi.references import Reference, reference
from guards.kube.errors import Forbidden, Malformed, NotFound, NotServed
from guards.kube.fields import label, text
from guards.kube.ports import Object
from guards.shared.naming import CLUSTER_LABEL
from guards.shared.storage import Entry
from workflows.doctor.controllers import IMAGE, Controller, config_map_of
from workflows.doctor.kinds import CONFIG_MAP, DEPLOYMENT, EVERYWHERE, NAMESPACE, POLICY
from workflows.holding.deployments import container_of, provider_deployments
from workflows.init import advice, event_bus, talosctl
from workflows.init.hosts import notes_on_hosts
from workflows.site import Site
from workflows.site.clusters import Exempt
from workflows.site.installation import Argo, EventBus
from workflows.terminal.notes import ClusterNote

WORKER_TEMPLATE = ("spec", "template", "spec", "infrastructureRef")
DEFAULT_NAMESPACE = Argo().namespace


@dataclass(frozen=True, slots=True)
class Cluster:
    namespace: str
    name: str
    machines: tuple[Kind, ...]
    """The Cluster's infrastructure machine kinds, starting with the kind that the control plane uses.

    Empty for an unsupported Cluster.
    """
    enforce: bool = True
    notes: tuple[str, ...] = ()
    """Notes on why the Cluster is unsupported or cannot be gated, and on the edits that its manifests need."""
    provider: str = registry.DEFAULT
    service_account: str | None = None
    """The value for `controlPlaneServiceAccount` in the generated config file: the ServiceAccount that the
    control-plane provider runs as.

    None if it is the provider's default, or if the admission gate does not need it.
    """
    talos: talosctl.Release = talosctl.TESTED
    """The newest Talos version of this Cluster, used to choose the talosctl image tag.

    Ignored if it does not use Talos.
    """
    storage: tuple[Entry, ...] = ()
    """The storage systems that were detected in the workload cluster."""

    def __str__(self) -> str:
        return f"{self.namespace}/{self.name}"


@dataclass(frozen=True, slots=True)
class Runs:
    """The detected Argo settings: the runs' namespace, the instance ID and the EventBus."""

    namespace: str
    instance_id: str | None = None
    bus: EventBus | None = field(default_factory=EventBus)
    """None if there is none that the trigger can use."""
    notes: tuple[str, ...] = ()


def notes_of(clusters: Iterable[Cluster]) -> Iterator[ClusterNote]:
    for cluster in clusters:
        for note in cluster.notes:
            yield ClusterNote(str(cluster), note)


def deployments(client: Client) -> list[Object]:
    """Return all Deployments, or none if the user may not list them."""
    try:
        return client.list(DEPLOYMENT, EVERYWHERE, "", dict)
    except (Forbidden, NotServed):
        return []


def clusters(client: Client, controllers: list[Object], site: Site | None = None) -> Iterator[Cluster]:
    """Yield every Cluster. `controllers` are the Deployments of the management cluster.

    The pools that `site` exempts get no note on their rollout strategy.
    """
    exempt = {(each.namespace, each.name): each.exempt for each in site.clusters} if site else {}
    listed = cache(lambda kind: client.list(kind, EVERYWHERE, "", dict))
    has_policies = can_gate(client)
    reboots_hosts = site is not None and site.hosts.reboot_freed
    for each in listed(CLUSTER):
        key = _key(each, text(each, "metadata", "name"))
        try:
            yield _cluster(client, each, listed, controllers, has_policies, exempt.get(key, Exempt()), reboots_hosts)
        except (Malformed, NotServed) as error:
            yield Cluster(*key, (), notes=(str(error),))


def _cluster(  # noqa: PLR0913 - what `clusters` reads once for all Clusters
    client: Client,
    item: Object,
    listed: Callable[[Kind], list[Object]],
    controllers: list[Object],
    has_policies: bool,
    exempt: Exempt,
    reboots_hosts: bool,
) -> Cluster:
    key = _key(item, text(item, "metadata", "name"))
    workers, machines = (
        [each for each in listed(kind) if _key(each, label(each, CLUSTER_LABEL)) == key]
        for kind in (MACHINE_DEPLOYMENT, MACHINE)
    )
    adapter, control_plane = _control_plane(item, listed)
    if reason := advice.left_out(item, adapter, control_plane, workers):
        return Cluster(*key, (), notes=(reason,))
    templates = [reference(each, *WORKER_TEMPLATE) for each in workers]

    def edits(*, enforce: bool) -> list[str]:
        gated = [each for each in workers if text(each, "metadata", "name") not in exempt.machine_deployments]
        return [edit for each in gated for edit in advice.strategy_edits(item, each, enforce=enforce)]

    if adapter is None:
        notes: tuple[str, ...] = (*advice.workers_only(item, enforce=has_policies), *edits(enforce=has_policies))
        return Cluster(*key, _machine_kinds(client, templates), has_policies, notes, registry.OTHER)
    templates.insert(0, reference(control_plane, *adapter.infrastructure_path))
    found = provider_deployments(adapter, controllers, key[0])
    enforce, reasons = advice.gating(adapter, control_plane, machines, found, has_policies)
    own = () if exempt.control_plane else advice.strategy_edits(item, control_plane, adapter, enforce=enforce)
    notes = (*reasons, *own, *edits(enforce=enforce))
    if enforce and not reboots_hosts:
        notes += tuple(notes_on_hosts(client, machines))
    account = advice.service_account(adapter, found)
    talos = talosctl.release(adapter, control_plane, machines)
    return Cluster(*key, _machine_kinds(client, templates), enforce, notes, adapter.provider, account, talos)


def _control_plane(cluster: Object, listed: Callable[[Kind], list[Object]]) -> tuple[Adapter | None, Object]:
    """Return the provider adapter for the Cluster's control plane, at the preferred served API version, and the
    control-plane object.

    The adapter is None for an unsupported kind, and the object is {} if it is not found.
    """
    named = reference(cluster, "spec", "controlPlaneRef")
    if not (adapters := registry.of_kind(named.kind)):
        return None, {}
    adapter, found = first_served(adapters, lambda each: (each, listed(each.kind)))
    key = _key(cluster, named.name)
    return adapter, next((each for each in found if _key(each, text(each, "metadata", "name")) == key), {})


def has_argo(client: Client) -> bool:
    return _serves(client, WORKFLOW)


def can_gate(client: Client) -> bool:
    return _serves(client, POLICY)


def runs(client: Client, controllers: list[Object], namespace: str | None) -> Runs:
    """Detect the namespace, Argo instance ID and EventBus that runs should use.

    `namespace`, if given, overrides the detected one.
    """
    serving = {each for each in _workflow_controllers(client, controllers) if namespace in (None, each[0] or namespace)}
    notes = []
    if not has_argo(client):
        notes.append("Argo Workflows is not installed. Install it before you apply the export.")
    elif len(serving) != 1:
        notes.append(f"{len(serving)} workflow controllers found: check argo.namespace and argo.instanceID.")
    managed, instance_id, home = serving.pop() if len(serving) == 1 else ("", "", "")
    namespace = (
        namespace or managed or (home if home and lacks_namespace(client, DEFAULT_NAMESPACE) else DEFAULT_NAMESPACE)
    )
    if lacks_namespace(client, namespace):
        notes.append(f"Namespace {namespace} does not exist. Next: kubectl create namespace {namespace}")
    bus, note = event_bus.detect(client, controllers, namespace)
    if note:
        notes.append(note)
    return Runs(namespace, instance_id or None, bus, tuple(notes))


def _workflow_controllers(client: Client, controllers: list[Object]) -> list[tuple[str, str, str]]:
    """Return each workflow controller's managed namespace, instance ID and own namespace.

    Empty if any is unreadable.
    """
    try:
        found = [
            Controller(each, _config_map(client, each)) for each in controllers if container_of(each, IMAGE) is not None
        ]
        return [(each.namespace, each.instance_id, text(each.deployment, "metadata", "namespace")) for each in found]
    except (Forbidden, Malformed):
        return []


def _config_map(client: Client, deployment: Object) -> Object:
    try:
        return client.get(CONFIG_MAP, *config_map_of(deployment))
    except NotFound:
        return {}


def _serves(client: Client, kind: Kind) -> bool:
    try:
        client.get(kind, DEFAULT_NAMESPACE if kind is WORKFLOW else EVERYWHERE, "capi-rollout")
    except NotServed:
        return False
    except (NotFound, Forbidden):
        pass
    return True


def lacks_namespace(client: Client, namespace: str) -> bool:
    try:
        client.get(NAMESPACE, EVERYWHERE, namespace)
    except (NotFound, Forbidden) as error:
        return isinstance(error, NotFound)
    return False


def _key(item: Object, cluster: str | None) -> tuple[str, str]:
    return text(item, "metadata", "namespace"), cluster or ""


def _machine_kinds(client: Client, templates: list[Reference]) -> tuple[Kind, ...]:
    kinds = dict.fromkeys((each.group, each.kind.removesuffix("Template")) for each in templates)
    return tuple(client.discovered(*each) for each in kinds)
