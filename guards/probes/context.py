"""Give the precondition probes access to cluster objects, caching each list for all probes and pools."""

from collections.abc import Callable, Hashable, Iterable, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from guards.core.model import Pool, Snapshot
from guards.core.outcomes import PreconditionOutcome
from guards.kube.access import MACHINE_DEPLOYMENT, MACHINE_SET, Kind
from guards.kube.capi.control_planes import registry
from guards.kube.capi.control_planes.adapter import Adapter
from guards.kube.capi.templates import parse_machine_template, parse_reference
from guards.kube.errors import Conflict, KubeError, NotFound
from guards.kube.fields import get_dict, get_int, require_str
from guards.kube.ports import ManagementCluster, Object
from guards.parameters import Parameters, Scope
from guards.shared.naming import CLUSTER_LABEL
from guards.shared.values import Reference, TalosInstallation
from guards.talos.ports import TalosHosts


@dataclass(frozen=True, slots=True)
class ProbeTools:
    """The functions that precondition probes call to read Secrets and to find talosctl.

    A workflow pod and the CLI on an operator's computer supply different functions.
    """

    secrets: Callable[[str, str], bytes | None] = lambda _name, _key: None
    """Returns the value for a Secret name and key in the run's namespace, or None if either is missing."""
    talosctl: Callable[[], Path | None] = lambda: None
    """Returns the path of talosctl, or None if it is missing. It may raise `TalosctlUnavailable` with a reason."""
    hosts: TalosHosts | None = None  # the Talos API of the hosts, for `hosts.rebootFreed`; only a pod has it


@dataclass
class ProbeContext:
    """Access to the cluster's objects for the functions (probes) that evaluate preconditions, during one evaluation.

    The objects can contain secrets, so they are never logged or stored. Methods raise the errors of guards.kube.errors.
    """

    cluster: ManagementCluster
    parameters: Parameters
    snapshot: Snapshot
    tools: ProbeTools = field(default_factory=ProbeTools)
    process_cache: dict[Any, Any] = field(default_factory=dict)
    """A cache that all probes share for the lifetime of the process. Each probe gives its keys its own prefix."""
    evaluates_all_pools: bool = False  # as if every machine were to be replaced
    reads_configs: bool = True  # whether the caller's account may read TalosConfigs
    old_set_names: Mapping[str, str] = field(default_factory=dict)
    """By pool UID, the outdated MachineSet whose template the next machine gets instead of the pool's."""
    talos_installations: dict[str, TalosInstallation] = field(default_factory=dict)
    """The Talos installation that the `hosts` probe has identified on each host to reboot, by Machine name."""
    _evaluation_cache: dict[Hashable, Any] = field(default_factory=dict)

    @property
    def namespace(self) -> str:
        return self.snapshot.cluster.namespace

    def read_once[T](self, read: Callable[[ProbeContext], T]) -> T:
        """Call `read` with this context and cache its result, so that all pools share one call."""
        return self.cached(read, lambda: read(self))

    def list_by_name(self, kind: Kind, namespace: str, labels: str = "") -> Mapping[str, Object]:
        """Return the objects of a kind by name. An empty namespace lists a cluster-scoped kind."""
        key = (kind, namespace, labels)
        return self.cached(key, lambda: dict(self.cluster.list(kind, namespace, labels, _with_name)))

    def cached[T](self, key: Hashable, read: Callable[[], T]) -> T:
        """Return the result of `read`, cached under `key` for one evaluation of the preconditions.

        An API error is cached too, and raised again on later calls.
        """
        if key not in self._evaluation_cache:
            try:
                self._evaluation_cache[key] = read()
            except KubeError as error:
                self._evaluation_cache[key] = error
        result: T | KubeError = self._evaluation_cache[key]
        if isinstance(result, KubeError):
            raise result
        return result

    def find_template(self, template_ref: Reference) -> Object | None:
        """Return a referenced object of the Cluster's namespace; None if it does not exist."""
        kind = self.cluster.discovered(template_ref.group, template_ref.kind)
        return self.list_by_name(kind, self.namespace).get(template_ref.name)

    def pool_object(self, pool: Pool) -> Object:
        """Return the pool's Kubernetes object. Raise Conflict if its UID or generation has changed since the poll."""
        key = "pool", pool.uid
        cached_resource = self.process_cache.get(key)
        if cached_resource is None or get_int(cached_resource, "metadata", "generation") != pool.generation:
            self.process_cache[key] = self._read_pool(pool)

        resource: Object = self.process_cache[key]
        uid = require_str(resource, "metadata", "uid")
        generation = get_int(resource, "metadata", "generation")
        if uid != pool.uid or generation != pool.generation:
            raise Conflict(f"{pool} has changed since the poll")
        return self._with_old_template(resource, self.old_set_names[uid]) if uid in self.old_set_names else resource

    def _with_old_template(self, deployment: Object, set_name: str) -> Object:
        labels = f"{CLUSTER_LABEL}={self.snapshot.cluster.name}"
        machine_set = self.list_by_name(MACHINE_SET, self.namespace, labels).get(set_name)
        if machine_set is None:
            raise NotFound(f"MachineSet {set_name} no longer exists")
        spec = get_dict(deployment, "spec") | {"template": get_dict(machine_set, "spec", "template")}
        return deployment | {"spec": spec}

    def adapter_of(self, pool: Pool) -> Adapter:
        """Return the provider adapter that matches the kind and API version of this control-plane pool."""
        _, _, version = require_str(self.pool_object(pool), "apiVersion").rpartition("/")
        return registry.adapters_for_version(pool.kind, version)[0]  # providers that share a version share its fields

    def infrastructure_ref_of(self, pool: Pool) -> Reference:
        """Return the infrastructure template of the pool's new machines."""
        if pool.scope is Scope.WORKERS:
            return parse_machine_template(self.pool_object(pool)).infrastructure_ref
        return parse_reference(self.pool_object(pool), *self.adapter_of(pool).infrastructure_path)

    def bootstrap_config_of(self, pool: Pool) -> Object | None:
        """Return the spec of the pool's bootstrap configuration, or None if it has no such template."""
        if pool.scope is Scope.CONTROL_PLANE:
            adapter = self.adapter_of(pool)
            return get_dict(self.pool_object(pool), *adapter.config_path)

        template_ref = parse_machine_template(self.pool_object(pool)).bootstrap_ref
        if not template_ref.name:
            return None
        template = self.find_template(template_ref)
        if template is None:
            return None
        return get_dict(template, "spec", "template", "spec")

    def _read_pool(self, pool: Pool) -> Object:
        if pool.scope is Scope.CONTROL_PLANE:
            return self.cluster.get(registry.pool_kind(pool.kind, pool.api_version), self.namespace, pool.name)

        labels = f"{CLUSTER_LABEL}={self.snapshot.cluster.name}"
        deployment = self.list_by_name(MACHINE_DEPLOYMENT, self.namespace, labels).get(pool.name)
        if deployment is None:
            raise NotFound(f"{pool} no longer exists")
        return deployment


def _with_name(resource: Object) -> tuple[str, Object]:
    return require_str(resource, "metadata", "name"), resource


ProbeFunction = Callable[[ProbeContext, Pool], Iterable[PreconditionOutcome]]
"""Yields the preconditions that one pool does not meet. After an API error, the result for that pool is unknown."""
