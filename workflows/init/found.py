"""Discover the Clusters of a management cluster, and describe each as a new config file will list it.

A `live_cluster` is an object from the API server, and the class `Cluster` is its entry in the file.
A Cluster that cannot be supported still gets an entry, with no machine kinds and with a note that gives the reason.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field

from guards.kube.access import CLUSTER, MACHINE, MACHINE_DEPLOYMENT, Kind
from guards.kube.api.client import Client
from guards.kube.capi.control_planes import registry
from guards.kube.capi.control_planes.adapter import Adapter
from guards.kube.capi.control_planes.registry import request_first_served
from guards.kube.capi.templates import parse_reference
from guards.kube.errors import Malformed, NotServed
from guards.kube.fields import get_label, get_str
from guards.kube.ports import Object
from guards.shared.naming import CLUSTER_LABEL
from guards.shared.storage import StorageEntry
from guards.shared.values import Reference
from workflows.doctor.kinds import ALL_NAMESPACES
from workflows.holding.deployments import find_provider_deployments
from workflows.init import advice, management, talosctl
from workflows.init.advice import suggest_strategy_edits
from workflows.init.hosts import note_hosts_without_bmc
from workflows.site import Site
from workflows.site.sections.clusters import Exempt
from workflows.site.sections.installation import EventBus
from workflows.terminal.notes import ClusterNote

WORKER_TEMPLATE_PATH = ("spec", "template", "spec", "infrastructureRef")


@dataclass(frozen=True, slots=True)
class Cluster:
    """A Cluster as it will appear in the config file."""

    namespace: str
    name: str
    machine_kinds: tuple[Kind, ...]
    """The Cluster's infrastructure machine kinds, starting with the kind that the control plane uses.

    Empty for an unsupported Cluster.
    """
    is_enforced: bool = True
    notes: tuple[str, ...] = ()
    """Notes on why the Cluster is unsupported or cannot be gated, and on the edits that its manifests need."""
    provider: str = registry.DEFAULT_PROVIDER
    service_account: str | None = None
    """The ServiceAccount that the control-plane provider runs as, for `controlPlaneServiceAccount`.

    None if it is the provider's default, or if the admission gate does not need it.
    """
    talos_release: talosctl.Release = talosctl.TESTED_RELEASE
    """The newest Talos version of this Cluster, used to choose the talosctl image tag.

    Ignored if it does not use Talos.
    """
    storage_entries: tuple[StorageEntry, ...] = ()
    """The storage systems that were detected in the workload cluster."""

    def __str__(self) -> str:
        return f"{self.namespace}/{self.name}"


@dataclass(frozen=True, slots=True)
class Runs:
    """The detected Argo settings: the runs' namespace, the instance ID and the EventBus."""

    namespace: str
    instance_id: str | None = None
    event_bus: EventBus | None = field(default_factory=EventBus)
    """None if there is none that the trigger can use."""
    notes: tuple[str, ...] = ()


def collect_notes(clusters: Iterable[Cluster]) -> Iterator[ClusterNote]:
    for cluster in clusters:
        for note in cluster.notes:
            yield ClusterNote(str(cluster), note)


def discover_clusters(client: Client, controllers: list[Object], site: Site | None = None) -> Iterator[Cluster]:
    """Yield every Cluster. `controllers` are the Deployments of the management cluster.

    If a config file exists already, pass it as `site`. The notes then omit advice that it makes needless, such as a
    strategy edit for an exempt pool.
    """
    reader = _ClusterReader(client, controllers, site)
    for live_cluster in reader.list_all(CLUSTER):
        namespace, name = _namespace_and_name(live_cluster)
        try:
            yield reader.read(live_cluster)
        except (Malformed, NotServed) as error:
            # One broken Cluster must not keep the others out of the file.
            yield _unsupported_cluster(namespace, name, str(error))


class _ClusterReader:
    """Reads the objects of Clusters. It lists each kind only once, however many Clusters there are."""

    def __init__(self, client: Client, controllers: list[Object], site: Site | None) -> None:
        self._client = client
        self._controllers = controllers
        self._can_gate = management.supports_admission_policies(client)
        self._reboots_hosts = site is not None and site.hosts.reboot_freed
        configured = site.clusters if site else ()
        self._exemptions = {(cluster.namespace, cluster.name): cluster.exempt for cluster in configured}
        self._objects_by_kind: dict[Kind, list[Object]] = {}

    def list_all(self, kind: Kind) -> list[Object]:
        if kind not in self._objects_by_kind:
            self._objects_by_kind[kind] = self._client.list(kind, ALL_NAMESPACES, "", dict)
        return self._objects_by_kind[kind]

    def read(self, live_cluster: Object) -> Cluster:
        """Return the Cluster's entry for the config file. Raises KubeError."""
        namespace, name = _namespace_and_name(live_cluster)
        worker_pools = self._list_members(MACHINE_DEPLOYMENT, namespace, name)
        machines = self._list_members(MACHINE, namespace, name)
        adapter, control_plane = self._find_control_plane(live_cluster)
        if reason := advice.explain_omission(live_cluster, adapter, control_plane, worker_pools):
            return _unsupported_cluster(namespace, name, reason)

        exempt = self._exemptions.get((namespace, name), Exempt())
        templates = [parse_reference(pool, *WORKER_TEMPLATE_PATH) for pool in worker_pools]
        if adapter is None:  # the control plane is unsupported, so runs supervise only the workers
            return self._describe_workers_only(live_cluster, worker_pools, templates, exempt)

        # The control plane's kind comes first in `machine_kinds`.
        templates.insert(0, parse_reference(control_plane, *adapter.infrastructure_path))
        provider_deployments = find_provider_deployments(adapter, self._controllers, namespace)
        enforce, notes = advice.decide_enforce_mode(
            adapter, control_plane, machines, provider_deployments, self._can_gate
        )
        if not exempt.control_plane:
            notes += suggest_strategy_edits(live_cluster, control_plane, adapter, enforce=enforce)
        notes += _worker_strategy_notes(live_cluster, worker_pools, exempt, enforce=enforce)
        if enforce and not self._reboots_hosts:
            notes += note_hosts_without_bmc(self._client, machines)

        return Cluster(
            namespace,
            name,
            is_enforced=enforce,
            notes=tuple(notes),
            provider=adapter.provider,
            service_account=advice.custom_service_account(adapter, provider_deployments),
            talos_release=talosctl.find_newest_release(adapter, control_plane, machines),
            machine_kinds=self._machine_kinds(templates),
        )

    def _describe_workers_only(
        self, live_cluster: Object, worker_pools: list[Object], templates: list[Reference], exempt: Exempt
    ) -> Cluster:
        namespace, name = _namespace_and_name(live_cluster)
        notes = list(advice.workers_only_notes(live_cluster, enforce=self._can_gate))
        notes += _worker_strategy_notes(live_cluster, worker_pools, exempt, enforce=self._can_gate)
        kinds = self._machine_kinds(templates)
        return Cluster(
            namespace, name, kinds, is_enforced=self._can_gate, notes=tuple(notes), provider=registry.OTHER_PROVIDER
        )

    def _list_members(self, kind: Kind, namespace: str, cluster_name: str) -> list[Object]:
        """Return the objects of this kind that belong to the Cluster."""
        return [
            member
            for member in self.list_all(kind)
            if get_label(member, CLUSTER_LABEL) == cluster_name
            and get_str(member, "metadata", "namespace") == namespace
        ]

    def _find_control_plane(self, live_cluster: Object) -> tuple[Adapter | None, Object]:
        """Return the adapter for the Cluster's control plane, and that object.

        The adapter is None for an unsupported kind, and the object is empty if it does not exist.
        """
        reference = parse_reference(live_cluster, "spec", "controlPlaneRef")
        adapters = registry.adapters_for_kind(reference.kind)
        if not adapters:
            return None, {}

        def list_control_planes(candidate: Adapter) -> tuple[Adapter, list[Object]]:
            return candidate, self.list_all(candidate.kind)

        # Several providers can share a kind's name. Use the first whose API the management cluster serves.
        adapter, control_planes = request_first_served(adapters, list_control_planes)
        namespace = get_str(live_cluster, "metadata", "namespace")
        for control_plane in control_planes:
            if _namespace_and_name(control_plane) == (namespace, reference.name):
                return adapter, control_plane
        return adapter, {}

    def _machine_kinds(self, templates: list[Reference]) -> tuple[Kind, ...]:
        """Return the distinct machine kinds of the templates, such as MetalMachine for a MetalMachineTemplate."""
        kinds = [(template.group, template.kind.removesuffix("Template")) for template in templates]
        return tuple(self._client.discovered(group, kind) for group, kind in dict.fromkeys(kinds))


def _unsupported_cluster(namespace: str, name: str, reason: str) -> Cluster:
    return Cluster(namespace, name, machine_kinds=(), notes=(reason,))


def _worker_strategy_notes(
    live_cluster: Object, worker_pools: list[Object], exempt: Exempt, *, enforce: bool
) -> Iterator[str]:
    for pool in worker_pools:
        if get_str(pool, "metadata", "name") not in exempt.machine_deployments:
            yield from suggest_strategy_edits(live_cluster, pool, enforce=enforce)


def _namespace_and_name(resource: Object) -> tuple[str, str]:
    return get_str(resource, "metadata", "namespace"), get_str(resource, "metadata", "name")
