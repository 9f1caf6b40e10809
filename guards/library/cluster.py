"""The public `Cluster` class: read-only access to a live or recorded cluster, for functions such as `preflight`.

The public guards must reach the same verdict as a run, so a `Cluster` reads the run parameters from the installed
WorkflowTemplate. If the orchestrator is not installed, it uses the defaults, and infers the mode and the control-plane
provider from the cluster's objects.
"""

import os
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, closing, contextmanager, suppress
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any, Literal, NamedTuple

from guards.core import model
from guards.core.gate.machines.outdated import is_outdated
from guards.core.poll import is_ready
from guards.exits import Exit
from guards.flags import BadInput, read_parameters
from guards.kube.access import ANY_LABELS, CLUSTER, LEASE, ROLLOUT_PERMIT, TALOS_CONFIG, WORKFLOW_TEMPLATE_KIND, Kind
from guards.kube.api.client import Client
from guards.kube.api.clock import ServerClock
from guards.kube.api.connect import IN_CLUSTER, connect
from guards.kube.api.endpoint import Connection
from guards.kube.api.permissions import missing_permissions
from guards.kube.argo.applied import config_map_reader, find_site_values_input, read_installed_parameters
from guards.kube.capi.clusters import parse_cluster
from guards.kube.capi.control_planes import registry
from guards.kube.capi.control_planes.identity import find_control_plane
from guards.kube.capi.control_planes.talos import TALOS
from guards.kube.capi.listings import read_api_version
from guards.kube.capi.observe import Observer
from guards.kube.errors import Forbidden, KubeError, NotConfigured, NotFound, NotServed, Unauthenticated
from guards.kube.fields import get_str
from guards.kube.lease.lock import UnreadableLease
from guards.kube.ports import Clock, ManagementCluster, Object
from guards.library import sources
from guards.library.results import GuardError
from guards.library.sources import ReadOnlyCluster, Recording
from guards.parameters import KNOBS, Parameters, Scope
from guards.shared.messages.cli_hints import reword_for_python_api
from guards.shared.messages.text import short_repr
from guards.shared.naming import ARGO_NAMESPACE, GUARDS_ACCOUNT, WORKFLOW_TEMPLATE, lease_name, permit_name
from guards.shared.site_values import read_site_values

Opener = Callable[[], AbstractContextManager[tuple[ManagementCluster, Clock]]]
"""A function that opens a management cluster and its clock for one call."""


class _LiveSource(NamedTuple):
    """Where the health checks of a live cluster find their objects and their Secrets."""

    connection: Connection
    run_namespace: str


@dataclass(frozen=True)
class Machine:
    """A Machine at the moment at which it was read."""

    name: str
    """The name of the Machine."""
    scope: Literal["control-plane", "workers"]
    """The scope that it belongs to."""
    pool: str
    """The name of its control plane or MachineDeployment. Empty if it has none."""
    node: str
    """The name of its Node. Empty until one has registered."""
    version: str
    """Its Kubernetes version, such as `v1.35.1`."""
    created_at: datetime
    """When the Machine was created."""
    ready: bool
    """Whether its Ready condition is True and current."""
    never_ready: bool
    """Whether Cluster API has not yet seen its Node Ready."""
    outdated: bool
    """Whether its controller wants to replace or update it, or that cannot be ruled out."""
    deleting: bool
    """Whether it is being deleted."""


class Cluster:
    """A Cluster API cluster that can only be read. Get one from `Cluster.connect` or `Cluster.from_objects`."""

    def __init__(self, opener: Opener, values: Mapping[str, str], live: _LiveSource | None = None) -> None:
        self._open = opener
        self._live = live
        self._run_parameters = dict(values)

    def __repr__(self) -> str:
        return f"<Cluster {self._run_parameters['clusterNamespace']}/{self._run_parameters['clusterName']}>"

    @classmethod
    def connect(
        cls,
        cluster: str,
        *,
        workflow_namespace: str | None = None,
        kubeconfig: str | os.PathLike[str] | None = None,
        context: str | None = None,
    ) -> Cluster:
        """Return a live cluster, with the settings of the installed WorkflowTemplate. Each later call reads it anew.

        In a pod it uses the pod's ServiceAccount, and elsewhere a kubeconfig. If the orchestrator is not installed, the
        default settings apply.

        Args:
            cluster: `NAMESPACE/NAME`, or `NAME` for a cluster in `default` or in the config file.
            workflow_namespace: The namespace of the WorkflowTemplate. Default: the pod's, or else `argo`.
            kubeconfig: The kubeconfig of the management cluster.
            context: Its context.

        Raises:
            GuardError: The settings cannot be read, or the name is invalid or ambiguous.
        """
        if not isinstance(cluster, str):
            raise GuardError(f"cluster is {short_repr(cluster)}, expected NAME or NAMESPACE/NAME")
        with as_guard_errors():
            kubeconfig_path = None if kubeconfig is None else os.fspath(kubeconfig)
            connection = connect(kubeconfig_path, context)
        pod_namespace = connection.namespace if connection.context == IN_CLUSTER else ""

        @contextmanager
        def opener() -> Iterator[tuple[ManagementCluster, Clock]]:
            with closing(Client(connection)) as client:
                yield ReadOnlyCluster(client), client  # the client is also the clock

        with as_guard_errors(), opener() as (api, _):
            template_namespace = workflow_namespace or pod_namespace or ARGO_NAMESPACE
            settings = _read_live_settings(api, cluster, template_namespace)
            return cls(opener, settings, _LiveSource(connection, template_namespace))

    @classmethod
    def from_objects(
        cls, objects: Mapping[str, Any] | Sequence[Any], cluster: str | None = None, *, at: datetime | None = None
    ) -> Cluster:
        """Return a recorded cluster. Nothing is contacted, and no time passes in it.

        It has the gate if its RolloutPermit is among the objects. If the WorkflowTemplate is, its settings apply.

        Args:
            objects: The parsed output of `kubectl get cluster-api -o json`, or a list of such outputs or of objects.
            cluster: `NAME` or `NAMESPACE/NAME`. Optional if only one Cluster was recorded.
            at: When they were recorded, with a time zone. Ages are counted up to it. Default: now.

        Raises:
            GuardError: The objects are not a complete recording of that Cluster.
        """
        if at is not None and (not isinstance(at, datetime) or at.tzinfo is None):
            raise GuardError(f"at is {short_repr(at)}, expected a datetime with a time zone")

        if at is None:
            at = ServerClock().now()
        recorded_at = at.astimezone(UTC)
        with as_guard_errors():
            recording = Recording(sources.flatten_objects(objects), recorded_at)

        with as_guard_errors(), recording.open():  # so that an error names the malformed object
            run_parameters = _read_recorded_settings(recording, cluster)
        return cls(recording.open, run_parameters)

    def machines(self) -> tuple[Machine, ...]:
        """Return the cluster's Machines, except those of exempt pools.

        Raises:
            GuardError: The cluster cannot be read.
        """
        with as_guard_errors(), self._open() as (api, clock):
            observer = build_observer(api, clock, read_parameters(self._run_parameters))
            snapshot = observer.poll()

        doubtful: list[model.Machine] = []
        for pool in snapshot.pools_in_scope(Scope.CONTROL_PLANE):
            is_estimate = not observer.reads_configs and pool.provider == TALOS.provider
            if pool.unknown_state_reasons or (is_estimate and is_outdated(snapshot, pool)):
                doubtful += snapshot.machines_in_pool(pool)
        return tuple(_to_public_machine(machine, may_be_outdated=machine in doubtful) for machine in snapshot.machines)


def build_observer(api: ManagementCluster, clock: Clock, parameters: Parameters) -> Observer:
    """Return an Observer that reads TalosConfigs only if the caller may, as a person can and our account cannot."""
    denied = missing_permissions(api, [TALOS_CONFIG], parameters.cluster_namespace, ("get", "list"))
    return Observer(api, clock, parameters, reads_configs=not denied)


def _to_public_machine(machine: model.Machine, *, may_be_outdated: bool) -> Machine:
    return Machine(
        name=machine.name,
        scope="control-plane" if machine.scope == Scope.CONTROL_PLANE else "workers",
        pool=machine.pool,
        node=machine.node_name,
        version=machine.version,
        created_at=machine.created_at,
        ready=is_ready(machine),
        never_ready=machine.was_node_never_ready,
        outdated=may_be_outdated or bool(machine.outdated_reasons),
        deleting=machine.deleting_since is not None,
    )


@contextmanager
def as_guard_errors() -> Iterator[None]:
    """Turn the errors of reading a cluster into GuardError."""
    try:
        yield
    except (BadInput, NotConfigured) as error:
        raise GuardError(reword_for_python_api(str(error)), Exit.USAGE) from error
    except Unauthenticated as error:
        raise GuardError(str(error), error.exit) from error
    except Forbidden as error:
        advice = (
            f"in a pod, use the ServiceAccount {GUARDS_ACCOUNT}, "
            "which `serviceAccounts: [guards]` in rollout.yaml exports"
        )
        raise GuardError(f"{error.cause}. Next: {advice}", error.exit) from error
    except (KubeError, UnreadableLease) as error:
        raise GuardError(str(error), error.exit) from error


def _read_live_settings(api: ManagementCluster, cluster: str, workflow_namespace: str) -> dict[str, str]:
    """Return a live cluster's run parameters: those of the installed WorkflowTemplate, or else inferred defaults."""
    namespace, _, name = cluster.rpartition("/")
    read_parameters({"clusterName": name, "clusterNamespace": namespace or "default"})  # validates both names

    template = None
    with suppress(NotFound, NotServed):  # the orchestrator or Argo Workflows is not installed
        template = api.get(WORKFLOW_TEMPLATE_KIND, workflow_namespace, WORKFLOW_TEMPLATE)
    namespace = namespace or _find_cluster_namespace(name, template)
    if template:
        return _read_template_parameters(api, template, namespace, name)

    run_parameters = _infer_parameters(api, namespace, name)
    if run_parameters["enforce"] == "true" or _exists(api, LEASE, namespace, lease_name(name)):
        # Runs supervise the cluster from another namespace, whose settings would be ignored.
        raise GuardError(
            f"Cluster {namespace}/{name} has a RolloutPermit or a Lease, but its settings are unknown: there is no "
            f"WorkflowTemplate {WORKFLOW_TEMPLATE} in namespace {workflow_namespace}. Next: pass workflow_namespace",
            Exit.CONTRACT,
        )
    return run_parameters


def require_no_gate(api: ManagementCluster, parameters: Parameters, workflow_namespace: str) -> None:
    """Raise GuardError if a cluster whose settings have no gate has one, so that its real checks are unknown."""
    namespace, name = parameters.cluster_namespace, parameters.cluster_name
    with suppress(Forbidden):  # an installation without a gate grants no access to RolloutPermits
        if _exists(api, ROLLOUT_PERMIT, namespace, permit_name(name)):
            raise GuardError(
                f"Cluster {namespace}/{name} has a RolloutPermit, but its checks are unknown: the WorkflowTemplate in "
                f"namespace {workflow_namespace} does not enforce it. Next: pass workflow_namespace, or list the "
                "cluster in rollout.yaml and run capi-rollout install",
                Exit.CONTRACT,
            )


def _read_recorded_settings(recording: Recording, cluster: str | None) -> dict[str, str]:
    """Return a recorded cluster's run parameters: those of its WorkflowTemplate, or else inferred defaults."""
    namespace, name = sources.find_cluster(recording, cluster)
    sources.require_complete_recording(recording, namespace, name)
    run_parameters = _infer_parameters(recording, namespace, name)
    for template in recording.objects_of_kind(WORKFLOW_TEMPLATE_KIND):
        if get_str(template, "metadata", "name") == WORKFLOW_TEMPLATE:
            run_parameters = _read_template_parameters(recording, template, namespace, name)
    return run_parameters


def _find_cluster_namespace(name: str, template: Object | None) -> str:
    """Return the namespace in which the WorkflowTemplate lists a Cluster of this name, or else `default`."""
    if template is None:
        return "default"

    # The input `siteValues` holds the settings from rollout.yaml, keyed by NAMESPACE/NAME.
    site_input = find_site_values_input(template)
    if "valueFrom" in site_input:  # a large fleet has its settings in ConfigMaps
        raise GuardError(f'the namespace of {name} is unknown. Next: pass "NAMESPACE/{name}"')
    site_values = get_str(site_input, "value")
    if not site_values:
        return "default"

    namespaces = []
    for key in read_site_values(site_values):
        namespace, _, cluster = key.partition("/")
        if cluster == name:
            namespaces.append(namespace)
    if len(namespaces) > 1:
        raise GuardError(f'{name} exists in namespaces {", ".join(namespaces)}. Next: pass "{namespaces[0]}/{name}"')
    return namespaces[0] if namespaces else "default"


def _read_template_parameters(api: ManagementCluster, template: Object, namespace: str, name: str) -> dict[str, str]:
    """Return the parameters that a run of the installed WorkflowTemplate would have."""
    template_namespace = get_str(template, "metadata", "namespace")

    def require_config_map(config_map: str) -> Object:
        # The template's fallback has neither the cluster's gate nor its checks, so the guards would pass too easily.
        if found := config_map_reader(api, template_namespace)(config_map):
            return found
        raise GuardError(
            f"the settings of Cluster {namespace}/{name} are unknown: there is no ConfigMap {config_map} in namespace "
            f"{template_namespace}. Next: list the cluster in rollout.yaml, and run capi-rollout install",
            Exit.CONTRACT,
        )

    values = read_installed_parameters(template, namespace, name, require_config_map)

    # A template of a later release may have parameters that this one does not know.
    known_keys = [parameter.name for parameter in KNOBS if parameter.name != "siteValues"]
    return {key: values[key] for key in known_keys if key in values}


def _infer_parameters(api: ManagementCluster, namespace: str, name: str) -> dict[str, str]:
    """Return the default parameters, with the mode and the control-plane provider that the objects show."""
    values = {"clusterName": name, "clusterNamespace": namespace}
    read_parameters(values)  # validates the names before a request uses them
    has_permit = _exists(api, ROLLOUT_PERMIT, namespace, permit_name(name))
    values["enforce"] = "true" if has_permit else "false"
    values["controlPlaneProvider"] = _detect_provider(api, namespace, name)
    return values


def _detect_provider(api: ManagementCluster, namespace: str, name: str) -> str:
    """Return the `controlPlaneProvider` that matches the Cluster's control plane."""
    cluster = api.get(CLUSTER, namespace, name)
    reference = parse_cluster(cluster, read_api_version(cluster, CLUSTER)).control_plane_ref
    if reference is None:
        return registry.OTHER_PROVIDER

    with suppress(NotServed):
        identity, _ = find_control_plane(
            reference.kind, reference.name, lambda kind: api.list(kind, namespace, ANY_LABELS, dict)
        )
        if identity:
            return identity.adapter.provider
    return registry.OTHER_PROVIDER


def _exists(api: ManagementCluster, kind: Kind, namespace: str, name: str) -> bool:
    try:
        api.get(kind, namespace, name)
    except NotFound, NotServed:
        return False
    return True
