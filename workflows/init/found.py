"""Discover the Clusters of a management cluster, and describe each as a new config file will list it.

A `live_cluster` is an object from the API server, and the class `Cluster` is its entry in the file. It says what the
gate lacks, and which edits its rollout strategies need. A Cluster that cannot be supported still gets an entry, with no
machine kinds and with a note that gives the reason.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field, replace
from functools import cache
from textwrap import indent
from typing import NamedTuple

from guards.core.rollout.rules.strategy import check_pool_strategy
from guards.judge.successor import BLANK_POOL
from guards.kube.access import CLUSTER, MACHINE, MACHINE_DEPLOYMENT, Kind
from guards.kube.api.client import Client
from guards.kube.capi.control_planes import registry
from guards.kube.capi.control_planes.adapter import Adapter
from guards.kube.capi.control_planes.identity import (
    UNCLEAR_PROVIDER_HINT,
    Identity,
    find_control_plane,
    find_foreign_hook,
)
from guards.kube.capi.rows import deployment_strategy_path, parse_strategy
from guards.kube.capi.templates import CLONED_FROM_NAME, parse_reference
from guards.kube.errors import Malformed, NotServed
from guards.kube.fields import describe_object, get_annotation, get_dict, get_label, get_replicas, get_str
from guards.kube.ports import Object
from guards.parameters import Role, Scope
from guards.shared.naming import CLUSTER_LABEL
from guards.shared.releases import KUBERNETES
from guards.shared.storage import StorageEntry
from guards.shared.values import Reference
from guards.shared.versions import Version
from workflows.doctor.checks.provider_gaps import report_controllers
from workflows.doctor.kinds import ALL_NAMESPACES
from workflows.doctor.rows import Severity
from workflows.holding.deployments import find_provider_deployments, read_controller
from workflows.holding.evidence import GatedPool, GateEvidence, collect_annotation_keys
from workflows.holding.gaps import find_gap
from workflows.init import management, talosctl
from workflows.init.hosts import note_hosts_without_bmc
from workflows.init.pending import describe_pending_rollout
from workflows.live.batching import batching
from workflows.manifests.talosctl_image import TESTED_RELEASE
from workflows.site import Site
from workflows.site.sections.clusters import Exempt
from workflows.site.sections.installation import EventBus
from workflows.terminal.notes import ClusterNote
from workflows.yamls import plain as yamls

_WORKER_TEMPLATE_PATH = ("spec", "template", "spec", "infrastructureRef")

_OLD_KUBERNETES = f"the gate needs {KUBERNETES.requirement} on the management cluster"
_MIN_CONTROL_PLANE_REPLICAS = 3  # with fewer members, etcd has no quorum while one of them is down

_TOPOLOGY_OWNED_LABEL = "topology.cluster.x-k8s.io/owned"
_TOPOLOGY_POOL_LABEL = "topology.cluster.x-k8s.io/deployment-name"


@dataclass(frozen=True, slots=True)
class Cluster:
    """A Cluster as it will appear in the config file."""

    namespace: str
    name: str
    machine_kinds: tuple[Kind, ...]  # of infrastructure, the control plane's first; empty for an unsupported Cluster
    gate_obstacles: tuple[str, ...] = ()  # why it cannot be gated
    notes: tuple[str, ...] = ()  # why it is unsupported, and which edits its manifests need
    may_have_pending_rollout: bool = False
    provider: str = ""  # empty if it is unknown
    talos_release: Version = TESTED_RELEASE  # its newest, which decides the tag of talosctl
    storage_entries: tuple[StorageEntry, ...] = ()  # detected in the workload cluster

    def __str__(self) -> str:
        return f"{self.namespace}/{self.name}"


@dataclass(frozen=True, slots=True)
class Runs:
    """The detected Argo settings: the runs' namespace, the instance ID and the EventBus."""

    namespace: str
    instance_id: str | None = None
    event_bus: EventBus | None = field(default_factory=EventBus)  # None if the trigger can use none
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
    live_clusters = client.list(CLUSTER, ALL_NAMESPACES, "", dict)
    reader = _ClusterReader(batching(client, [*map(_namespace_and_name, live_clusters)]), controllers, site)
    for live_cluster in live_clusters:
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
        self._watched = {(each.namespace, each.name) for each in configured if site and not site.enforces(each)}
        self._objects_by_kind: dict[Kind, list[Object]] = {}
        self._members_by_cluster = cache(self._group_by_cluster)

    def list_all(self, kind: Kind) -> list[Object]:
        if kind not in self._objects_by_kind:
            self._objects_by_kind[kind] = self._client.list(kind, ALL_NAMESPACES, "", dict)
        return self._objects_by_kind[kind]

    def read(self, live_cluster: Object) -> Cluster:
        """Return the Cluster's entry for the config file. Raises KubeError."""
        namespace, name = _namespace_and_name(live_cluster)
        worker_pools = self._list_members(MACHINE_DEPLOYMENT, namespace, name)
        machines = self._list_members(MACHINE, namespace, name)
        identity, control_plane = self._find_control_plane(live_cluster)
        adapter, doubt = identity or (None, "")
        if reason := _explain_omission(live_cluster, adapter, control_plane, worker_pools):
            return _unsupported_cluster(namespace, name, reason)

        exempt = self._exemptions.get((namespace, name), Exempt())
        templates = [parse_reference(pool, *_WORKER_TEMPLATE_PATH) for pool in worker_pools]
        if adapter is None:  # the control plane is unsupported, so runs supervise only the workers
            return self._describe_workers_only(live_cluster, worker_pools, templates, exempt)

        if doubt := doubt or find_foreign_hook(adapter, collect_annotation_keys(machines)):
            return _unsupported_cluster(namespace, name, f"its {adapter.kind}: {doubt}; {UNCLEAR_PROVIDER_HINT}")

        # The control plane's kind comes first in `machine_kinds`.
        templates.insert(0, parse_reference(control_plane, *adapter.infrastructure_path))
        provider_deployments = find_provider_deployments(adapter, self._controllers, namespace)
        obstacles, notes = _assess_gate(adapter, control_plane, machines, provider_deployments, self._can_gate)
        enforce = (namespace, name) not in self._watched
        pending = describe_pending_rollout(self._client, namespace, name, adapter.provider)
        notes += pending
        if not exempt.control_plane:
            notes += suggest_strategy_edits(
                live_cluster, control_plane, adapter, enforce=enforce, is_pending=bool(pending)
            )
        notes += _worker_strategy_notes(live_cluster, worker_pools, exempt, enforce=enforce, is_pending=bool(pending))
        if enforce and not self._reboots_hosts:
            notes += note_hosts_without_bmc(self._client, machines)

        return Cluster(
            namespace,
            name,
            gate_obstacles=tuple(obstacles),
            notes=tuple(notes),
            may_have_pending_rollout=bool(pending),
            provider=adapter.provider,
            talos_release=talosctl.find_newest_release(adapter, control_plane, machines),
            machine_kinds=self._machine_kinds(templates),
        )

    def _describe_workers_only(
        self, live_cluster: Object, worker_pools: list[Object], templates: list[Reference], exempt: Exempt
    ) -> Cluster:
        namespace, name = _namespace_and_name(live_cluster)
        enforce = (namespace, name) not in self._watched
        notes = [
            f"workers only, so the control plane has NO gate: {_why_unsupported(live_cluster)}",
            f"start its runs with: capi-rollout submit --cluster {namespace}/{name} --scope workers",
        ]
        pending = describe_pending_rollout(self._client, namespace, name, registry.OTHER_PROVIDER)
        notes += pending
        notes += _worker_strategy_notes(live_cluster, worker_pools, exempt, enforce=enforce, is_pending=bool(pending))
        kinds = self._machine_kinds(templates)
        return Cluster(
            namespace,
            name,
            kinds,
            gate_obstacles=() if self._can_gate else (_OLD_KUBERNETES,),
            notes=tuple(notes),
            may_have_pending_rollout=bool(pending),
            provider=registry.OTHER_PROVIDER,
        )

    def _list_members(self, kind: Kind, namespace: str, cluster_name: str) -> list[Object]:
        """Return the objects of this kind that belong to the Cluster."""
        return self._members_by_cluster(kind).get((namespace, cluster_name), [])

    def _group_by_cluster(self, kind: Kind) -> dict[tuple[str, str | None], list[Object]]:
        members: dict[tuple[str, str | None], list[Object]] = {}
        for member in self.list_all(kind):
            key = get_str(member, "metadata", "namespace"), get_label(member, CLUSTER_LABEL)
            members.setdefault(key, []).append(member)
        return members

    def _find_control_plane(self, live_cluster: Object) -> tuple[Identity | None, Object]:
        reference = parse_reference(live_cluster, "spec", "controlPlaneRef")
        namespace = get_str(live_cluster, "metadata", "namespace")

        def list_in_namespace(kind: Kind) -> list[Object]:
            return [item for item in self.list_all(kind) if get_str(item, "metadata", "namespace") == namespace]

        return find_control_plane(reference.kind, reference.name, list_in_namespace)

    def _machine_kinds(self, templates: list[Reference]) -> tuple[Kind, ...]:
        """Return the distinct machine kinds of the templates, such as MetalMachine for a MetalMachineTemplate."""
        kinds = [(template.group, template.kind.removesuffix("Template")) for template in templates]
        return tuple(self._client.discovered(group, kind) for group, kind in dict.fromkeys(kinds))


def _unsupported_cluster(namespace: str, name: str, reason: str) -> Cluster:
    return Cluster(namespace, name, machine_kinds=(), notes=(reason,))


def _worker_strategy_notes(
    live_cluster: Object, worker_pools: list[Object], exempt: Exempt, *, enforce: bool, is_pending: bool
) -> Iterator[str]:
    for pool in worker_pools:
        if get_str(pool, "metadata", "name") not in exempt.machine_deployments:
            yield from suggest_strategy_edits(live_cluster, pool, enforce=enforce, is_pending=is_pending)


def _namespace_and_name(resource: Object) -> tuple[str, str]:
    return get_str(resource, "metadata", "namespace"), get_str(resource, "metadata", "name")


# Whether a Cluster is supported, and can be gated


def _explain_omission(
    cluster: Object, adapter: Adapter | None, control_plane: Object, workers: list[Object]
) -> str | None:
    """Return why a Cluster must be left out of the config file, or None."""
    if get_str(cluster, "metadata", "deletionTimestamp"):
        return "it is being deleted"
    if adapter is None:
        if workers:  # runs can still supervise these
            return None
        return f"{_why_unsupported(cluster)}, and it has no MachineDeployment"
    if not control_plane:
        return f"its {adapter.kind} does not exist"
    if adapter.labelled and get_label(control_plane, CLUSTER_LABEL) != get_str(cluster, "metadata", "name"):
        return f"no {adapter.kind} carries its cluster-name label"
    return None


def _why_unsupported(cluster: Object) -> str:
    kind = get_str(cluster, "spec", "controlPlaneRef", "kind")
    return registry.unsupported_kind_message(kind) if kind else "it has no control plane"


def _assess_gate(
    adapter: Adapter, control_plane: Object, machines: list[Object], controllers: list[Object], has_policies: bool
) -> tuple[list[str], list[str]]:
    """Return why the Cluster cannot be gated, or else notes on what could not be verified.

    `controllers` are the provider's Deployments. `has_policies` is whether the management cluster supports
    ValidatingAdmissionPolicies.
    """
    name = get_str(control_plane, "metadata", "name")
    pool = GatedPool(adapter.kind.name, name, Scope.CONTROL_PLANE, providers=(adapter.provider,))
    provider_controllers = tuple(read_controller(deployment, adapter) for deployment in controllers)
    evidence = GateEvidence(
        controllers=provider_controllers, annotation_keys_by_machine=collect_annotation_keys(machines)
    )
    gap = find_gap(pool, evidence)

    obstacles = []
    if gap:
        obstacles.append(f"its {adapter.kind}: {gap.cause}")
    if not has_policies:
        obstacles.append(_OLD_KUBERNETES)
    replicas = get_replicas(control_plane, *adapter.replicas_path)
    if replicas < _MIN_CONTROL_PLANE_REPLICAS:
        obstacles.append(
            f"runs refuse a control plane with fewer than {_MIN_CONTROL_PLANE_REPLICAS} replicas, and it has {replicas}"
        )
    if obstacles:
        return obstacles, []

    notes = []
    for row in report_controllers(adapter, provider_controllers):
        if row.severity is Severity.UNKNOWN:
            notes.append(f"gated, but {row.message}")
    return [], notes


# The edits that a rollout strategy needs


class _PoolProfile(NamedTuple):
    """What the advice on a strategy needs to know about a control plane or a MachineDeployment."""

    scope: Role
    replicas: int
    strategy_path: tuple[str, ...]
    suggested_limits: dict[str, int]
    exemption: str  # the YAML under `exempt` that leaves this pool ungated


def suggest_strategy_edits(
    cluster: Object, pool: Object, adapter: Adapter | None = None, *, enforce: bool = False, is_pending: bool = False
) -> Iterator[str]:
    """Yield instructions, with the YAML to apply, for fixing a pool whose rollout strategy a run would reject.

    Pass `adapter` if the pool is a control plane. With the gate, runs skip an OnDelete worker pool. `is_pending` is
    whether the cluster may have a rollout that the edit would start.
    """
    version = get_str(pool, "apiVersion").rpartition("/")[2]
    if adapter:
        profile = _PoolProfile(
            scope=Scope.CONTROL_PLANE,
            replicas=get_replicas(pool, *adapter.replicas_path),
            strategy_path=adapter.strategy_path,
            suggested_limits={"maxSurge": 0},
            exemption="controlPlane: true",
        )
    else:
        name = get_str(pool, "metadata", "name")
        profile = _PoolProfile(
            scope=Scope.WORKERS,
            replicas=get_replicas(pool, "spec", "replicas"),
            strategy_path=deployment_strategy_path(version),
            suggested_limits={"maxSurge": 0, "maxUnavailable": 1},
            exemption=f"machineDeployments: [{name}]",
        )
    strategy = parse_strategy(pool, *profile.strategy_path)
    minimal_pool = replace(BLANK_POOL, scope=profile.scope, replicas=profile.replicas, strategy=strategy)
    rules = ", ".join(finding.rule for finding in check_pool_strategy(minimal_pool))
    if not rules:
        return

    pool_edit = _nest(profile.strategy_path, {"type": "RollingUpdate", "rollingUpdate": profile.suggested_limits})
    location, edit = _locate_edit(cluster, pool, adapter, pool_edit)
    snippet = indent(yamls.dump(edit), "  ").rstrip()
    is_skipped = enforce and profile.scope is Scope.WORKERS and strategy.type == "OnDelete"
    verb = "skip" if is_skipped else "refuse"
    advice = f"runs {verb} {describe_object(pool)} [{rules}] until {location} has ({version}):\n{snippet}"
    if is_pending:
        advice += "\n  The gate comes first: without it, this edit makes Cluster API wipe a machine at once."
    yield advice

    setting = f"exempt: {{{profile.exemption}}}"
    yield f"or, to leave {describe_object(pool)} ungated, give the cluster in the config file: {setting}"


def _locate_edit(cluster: Object, pool: Object, adapter: Adapter | None, edit: Object) -> tuple[str, Object]:
    """Return where the user must make an edit of the pool, and what it looks like there.

    The place is a phrase that completes "until ... has", such as "its manifest".
    """
    if not get_dict(cluster, "spec", "topology") or get_label(pool, _TOPOLOGY_OWNED_LABEL) is None:
        return "its manifest", edit

    # The topology controller would revert an edit of the pool itself.
    if adapter:
        template_name = get_annotation(pool, CLONED_FROM_NAME) or ""
        template = f"{adapter.template} {template_name}".strip()
        return f"its ClusterClass refers to a copy of {template} that", _nest(("spec", "template"), edit)
    entry = {"name": get_label(pool, _TOPOLOGY_POOL_LABEL), **edit["spec"]}
    return "its entry in the Cluster", _nest(("spec", "topology", "workers"), {"machineDeployments": [entry]})


def _nest(path: tuple[str, ...], value: Object) -> Object:
    """Return `{"a": {"b": value}}` for the path `("a", "b")`."""
    for key in reversed(path):
        value = {key: value}
    return value
