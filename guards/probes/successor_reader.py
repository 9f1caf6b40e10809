"""Describe the machine that a pool would create next (its `Successor`) from the objects in the cluster.

The rules of `guards.judge` also check files in git, so they take each object as a `ConfigObject`, whose values carry a
line number. A value from the cluster has `NO_LOCATION` instead.

Objects outside the Cluster's namespace matter too. A Sidero Server can add patches, an Environment selects the Talos
that boots first, and the release of a provider determines what it generates. What the caller may not read is left out.
"""

from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import replace
from typing import NamedTuple

from guards.core.gate.machines.versions import members_at_next_join
from guards.core.model import Machine, Pool
from guards.judge.kubeadm import needs_kubelet_binding, release_from_images
from guards.judge.successor import NO_LOCATION, SERVER_KEYS, Capabilities, ConfigObject, Member, Successor
from guards.judge.talos.releases import find_provider_releases, find_provider_talos
from guards.kube.access import (
    CLUSTER,
    CLUSTER_WIDE,
    INFRA_GROUP,
    SIDERO_GROUP,
    TALOS_PROVIDER,
    TALOS_PROVIDER_NAME,
    TALOS_PROVIDER_NAMESPACES,
    Kind,
)
from guards.kube.capi.control_planes import registry
from guards.kube.capi.templates import parse_machine_template
from guards.kube.errors import Forbidden, NotFound, NotServed, Unauthenticated
from guards.kube.fields import get_bool, get_dict, get_list, get_str, get_str_list, is_deleting
from guards.kube.ports import Object
from guards.parameters import Scope
from guards.probes.bare_metal.consumers import owner_machine_name
from guards.probes.context import ProbeContext
from guards.shared.located import YamlNode, to_node
from guards.shared.preconditions import Probe
from guards.shared.values import Reference
from guards.shared.versions import scan_version

_DEPLOYMENT = Kind("Deployment", "apps", "deployments", ("v1",))
_KUBEADM_PROVIDER_SELECTOR = "cluster.x-k8s.io/provider=control-plane-kubeadm"
_TALOS_PROVIDER_SELECTOR = "cluster.x-k8s.io/provider=bootstrap-talos"


def read_successor(context: ProbeContext, pool: Pool, capabilities: Capabilities) -> Successor:
    """Return the pool's next machine. Raises the errors of guards.kube.errors.

    With `has_live_objects`, a missing right is an error if the exported Roles have it. Any other object that the
    caller may not read is left out, and the rules report what they could not check.
    """
    is_control_plane = pool.scope is Scope.CONTROL_PLANE
    pool_spec = get_dict(context.pool_object(pool), "spec")
    pool_config = ConfigObject(pool.kind, pool.name, to_node(pool_spec, NO_LOCATION))
    bootstrap_kind, bootstrap = _read_bootstrap(context, pool, capabilities)
    is_talos = bootstrap_kind == "TalosConfig"

    reference = context.infrastructure_ref_of(pool)
    infrastructure = _read_infrastructure(context, reference, capabilities)
    sidero = _read_sidero_inputs(context, pool, infrastructure, capabilities, is_talos=is_talos)

    network = None
    provider_releases: frozenset[str] = frozenset()
    if capabilities.get_talosctl and is_talos:
        network = _read_network(context)
        provider_releases = context.read_once(_read_provider_releases)

    oldest_version = _find_oldest_version(context, pool)
    return Successor(
        pool=pool_config,
        is_control_plane=is_control_plane,
        version=YamlNode(pool.version, NO_LOCATION),
        bootstrap_kind=bootstrap_kind,
        bootstrap=bootstrap,
        infrastructure_kind=reference.kind,
        infrastructure=infrastructure,
        server_class=sidero.server_class,
        candidate_servers=sidero.servers,
        environments=sidero.environments,
        cluster_network=network,
        talos_provider_releases=provider_releases,
        provider_talos_version=find_provider_talos(provider_releases),
        kubeadm_provider_version=_read_kubeadm_provider(context, pool, bootstrap_kind, oldest_version),
        before_change=Successor(pool_config, is_control_plane, YamlNode(oldest_version, NO_LOCATION)),
        capabilities=capabilities,
    )


def with_members(context: ProbeContext, pool: Pool, successor: Successor) -> Successor:
    """Add the etcd members to the next machine of a Talos control plane. Raises the errors of guards.kube.errors."""
    if not (successor.is_control_plane and successor.uses_talos):
        return successor
    if not context.reads_configs:
        return replace(successor, members=())
    members = []
    for machine in members_at_next_join(context.snapshot, pool):
        members.append(Member(machine.talos_version, read_own_config(context, pool, machine)))
    return replace(successor, members=tuple(members))


def read_own_config(context: ProbeContext, pool: Pool, machine: Machine) -> ConfigObject | None:
    """Return the bootstrap configuration of a control-plane machine, or None if it does not exist."""
    kind = context.adapter_of(pool).bootstrap
    name = machine.bootstrap_config_name
    if not name:
        return None
    try:
        config = context.cached((kind, name), lambda: context.cluster.get(kind, context.namespace, name))
    except NotFound:
        return None
    return _to_config_object(kind.name, name, config, "spec")


def _read_bootstrap(context: ProbeContext, pool: Pool, capabilities: Capabilities) -> tuple[str, ConfigObject | None]:
    """Return the kind of the pool's bootstrap configuration, and that configuration if it was read."""
    if pool.scope is Scope.CONTROL_PLANE:
        kind = context.adapter_of(pool).bootstrap.name
        return kind, _read_bootstrap_config(context, pool, source=pool)

    template_ref = parse_machine_template(context.pool_object(pool)).bootstrap_ref
    kind = template_ref.kind.removesuffix("Template")
    if kind == "TalosConfig":
        return kind, _read_bootstrap_config(context, pool, source=template_ref)
    if kind == "KubeadmConfig":
        # Under a Talos control plane, a run may not read these templates.
        adapters = registry.covered_adapters(context.parameters.control_plane_provider)
        is_granted = any(adapter.bootstrap.name == kind for adapter in adapters)
        with _ignore_inaccessible(needs_right=is_granted and capabilities.has_live_objects):
            return kind, _read_bootstrap_config(context, pool, source=template_ref)
    return kind, None


def _read_bootstrap_config(context: ProbeContext, pool: Pool, source: Pool | Reference) -> ConfigObject | None:
    """Return the pool's bootstrap configuration, named after `source`, the object that contains it."""
    spec = context.bootstrap_config_of(pool)
    if spec is None:
        return None
    return ConfigObject(source.kind, source.name, to_node(spec, NO_LOCATION))


def _read_infrastructure(
    context: ProbeContext, reference: Reference, capabilities: Capabilities
) -> ConfigObject | None:
    template = None
    with _ignore_inaccessible(needs_right=capabilities.has_live_objects):
        template = context.find_template(reference)
    return _to_config_object(reference.kind, reference.name, template, "spec", "template", "spec")


def _read_network(context: ProbeContext) -> YamlNode:
    """Return the Cluster's network, to which a JSON6902 patch may refer."""
    key = "successor", "network"
    if key not in context.process_cache:
        cluster = context.cluster.get(CLUSTER, context.namespace, context.snapshot.cluster.name)
        context.process_cache[key] = to_node(get_dict(cluster, "spec", "clusterNetwork"), NO_LOCATION)
    network: YamlNode = context.process_cache[key]
    return network


def _find_oldest_version(context: ProbeContext, pool: Pool) -> str:
    """Return the lowest Kubernetes version among the pool's machines. Empty if none has a version."""
    versions = [machine.version for machine in context.snapshot.machines_in_pool(pool) if machine.version]
    return min(versions, key=scan_version, default="")


def _read_kubeadm_provider(context: ProbeContext, pool: Pool, bootstrap_kind: str, oldest_version: str) -> str:
    """Return the kubeadm provider's release if the upgrade needs a new ClusterRoleBinding, and otherwise ""."""
    is_kubeadm_control_plane = pool.scope is Scope.CONTROL_PLANE and bootstrap_kind == "KubeadmConfig"
    if is_kubeadm_control_plane and needs_kubelet_binding(oldest_version, pool.version):
        return context.read_once(_read_kubeadm_release)
    return ""


def _read_kubeadm_release(context: ProbeContext) -> str:
    """Return the tag of the provider's image; empty if it is unknown.

    A run may not list the Deployments of all namespaces, but a user of `plan` may be allowed to. An access review comes
    first, to keep denied requests out of the audit log.
    """
    if not context.cluster.allowed("list", _DEPLOYMENT.group, _DEPLOYMENT.plural, ""):
        return ""

    deployments = context.cluster.list(_DEPLOYMENT, CLUSTER_WIDE, _KUBEADM_PROVIDER_SELECTOR, dict)
    return release_from_images(_container_images(deployments))


def _read_provider_releases(context: ProbeContext) -> frozenset[str]:
    """Return the release of the Talos bootstrap provider, by the tag of its image."""
    return find_provider_releases(_container_images(_read_provider_deployments(context)))


def _read_provider_deployments(context: ProbeContext) -> list[Object]:
    """Return the bootstrap provider's Deployment from one of its usual namespaces, or else search all namespaces."""
    for namespace in TALOS_PROVIDER_NAMESPACES:
        with suppress(NotFound, NotServed):
            return [context.cluster.get(TALOS_PROVIDER, namespace, TALOS_PROVIDER_NAME)]
    with _ignore_inaccessible(needs_right=False):  # a run may not search, but a user of `plan` may be allowed to
        return list(context.cluster.list(TALOS_PROVIDER, CLUSTER_WIDE, _TALOS_PROVIDER_SELECTOR, lambda item: item))
    return []


def _container_images(deployments: Iterable[Object]) -> list[str]:
    containers = []
    for deployment in deployments:
        containers += get_list(deployment, "spec", "template", "spec", "containers")
    return [get_str(container, "image") for container in containers]


class _SideroInputs(NamedTuple):
    """What an infrastructure template selects. A field is None or empty if it does not apply or was not read."""

    servers: tuple[ConfigObject, ...] | None
    server_class: ConfigObject | None
    environments: dict[str, ConfigObject]


def _read_sidero_inputs(
    context: ProbeContext, pool: Pool, template: ConfigObject | None, capabilities: Capabilities, *, is_talos: bool
) -> _SideroInputs:
    """Follow the references of the pool's infrastructure template. Another provider's template has none."""
    if template is None:
        return _SideroInputs(servers=None, server_class=None, environments={})

    needs_servers = capabilities.has_live_objects and _has_probe(context, Probe.HOSTS)
    needs_classes = needs_servers or (capabilities.has_live_objects and _has_probe(context, Probe.IMAGES))

    servers = None
    if is_talos and _may_read_servers(context, capabilities):
        with _ignore_inaccessible(needs_right=needs_servers):
            servers = _read_servers(context, pool, template)

    server_class = None
    if _may_read_classes(context, capabilities):
        with _ignore_inaccessible(needs_right=needs_classes):
            server_class = _read_server_class(context, template)

    environments = {}
    if (servers or server_class) and _has_probe(context, Probe.IMAGES):
        environments = context.read_once(_read_environments)
    return _SideroInputs(servers, server_class, environments)


def _read_servers(context: ProbeContext, pool: Pool, template: ConfigObject) -> tuple[ConfigObject, ...] | None:
    """Return the Servers that the pool's next machine may get, or None if they are not read."""
    if template.spec.text("serverClassRef", "name") or template.spec.at("serverRef"):
        return tuple(_candidate_servers(context, pool, template))
    return None


def _read_server_class(context: ProbeContext, template: ConfigObject) -> ConfigObject | None:
    """Return the ServerClass that an infrastructure template selects, or None if it is not read."""
    class_name = template.spec.text("serverClassRef", "name")
    is_pinned = bool(template.spec.at("serverRef"))  # then Sidero ignores the class
    if class_name and not is_pinned:
        classes = list_sidero_objects(context, "ServerClass")
        return _to_config_object("ServerClass", class_name, classes.get(class_name), "spec")
    return None


def _may_read_servers(context: ProbeContext, capabilities: Capabilities) -> bool:
    # A run has only the permissions of its probes. `plan` has talosctl, and the user's permissions.
    return bool(capabilities.get_talosctl) or _has_probe(context, Probe.HOSTS)


def _may_read_classes(context: ProbeContext, capabilities: Capabilities) -> bool:
    checks_images = bool(capabilities.look_up_image) or _has_probe(context, Probe.IMAGES)
    return checks_images or _may_read_servers(context, capabilities)


def _has_probe(context: ProbeContext, probe: Probe) -> bool:
    return probe in context.parameters.preconditions.probes


def _candidate_servers(context: ProbeContext, pool: Pool, template: ConfigObject) -> Iterator[ConfigObject]:
    """Yield the Server that the template names, or else the usable Servers of its ServerClass."""
    servers = list_sidero_objects(context, "Server")
    pinned_name = template.spec.text("serverRef", "name")
    if pinned_name:
        names = [pinned_name]
    else:
        class_name = template.spec.text("serverClassRef", "name")
        names = _server_names_in_class(context, pool, class_name)

    for name in names:
        if name not in servers:
            continue
        server = servers[name]
        if pinned_name or _can_be_allocated(server):
            spec = get_dict(server, "spec")
            relevant_spec = {key: value for key, value in spec.items() if key in SERVER_KEYS}
            yield ConfigObject("Server", name, to_node(relevant_spec, NO_LOCATION))


def _server_names_in_class(context: ProbeContext, pool: Pool, class_name: str) -> list[str]:
    """Return the Servers of a ServerClass that the pool uses now, followed by the free ones."""
    server_class = list_sidero_objects(context, "ServerClass").get(class_name, {})
    server_by_machine = context.read_once(_servers_by_machine)
    machines = context.snapshot.machines_in_pool(pool)
    pool_servers = {server_by_machine.get(machine.name) for machine in machines}

    used_names = get_str_list(server_class, "status", "serversInUse")
    free_names = get_str_list(server_class, "status", "serversAvailable")
    own_names = [name for name in used_names if name in pool_servers]
    return [*own_names, *free_names]


def list_sidero_objects(context: ProbeContext, kind: str) -> Mapping[str, Object]:
    return context.list_by_name(context.cluster.discovered(SIDERO_GROUP, kind), CLUSTER_WIDE)


def _can_be_allocated(server: Object) -> bool:
    if not get_bool(server, "spec", "accepted"):
        return False
    return not get_bool(server, "spec", "cordoned") and not is_deleting(server)


def _servers_by_machine(context: ProbeContext) -> dict[str, str]:
    kind = context.cluster.discovered(INFRA_GROUP, "MetalMachine")
    server_names = {}
    for metal_machine in context.list_by_name(kind, context.namespace).values():
        machine_name = owner_machine_name(metal_machine, context.namespace)
        server_names[machine_name] = get_str(metal_machine, "spec", "serverRef", "name")
    return server_names


def _read_environments(context: ProbeContext) -> dict[str, ConfigObject]:
    """Return the Environments without their kernel arguments, which can hold a token."""
    by_name: Mapping[str, Object] = {}
    with _ignore_inaccessible(needs_right=False):  # the `images` probe lists them too, and fails without the right
        by_name = list_sidero_objects(context, "Environment")

    environments = {}
    for name, environment in by_name.items():
        spec = {"initrd": {"url": get_str(environment, "spec", "initrd", "url")}}
        environments[name] = ConfigObject("Environment", name, to_node(spec, NO_LOCATION))
    return environments


@contextmanager
def _ignore_inaccessible(*, needs_right: bool) -> Iterator[None]:
    """Skip the rest of the block if a kind is not installed, or if RBAC forbids a request that is not needed."""
    try:
        yield
    except Unauthenticated:  # a subclass of Forbidden, but invalid credentials must not be ignored
        raise
    except Forbidden:
        if needs_right:
            raise
    except NotServed:
        pass


def _to_config_object(kind: str, name: str, resource: Object | None, *path: str) -> ConfigObject | None:
    """Wrap the part of `resource` at `path` for the rules, or return None if there is no resource."""
    if resource is None:
        return None
    spec = to_node(get_dict(resource, *path), NO_LOCATION)
    return ConfigObject(kind, name, spec)
