"""Read the objects outside the Cluster's namespace that affect a new machine's Talos configuration.

A Sidero Server can add patches, an Environment selects the Talos that boots first, and the release of the bootstrap
provider determines what is generated. If the caller may not read these objects, the result is None or empty.
`Unauthenticated`, a subclass of `Forbidden`, is still raised: it means invalid credentials, not a missing permission.
"""

from collections.abc import Iterator, Mapping
from contextlib import suppress

from guards.core.model import Pool
from guards.judge.successor import NO_LOCATION, SERVER_KEYS, ConfigObject
from guards.judge.talos.releases import find_provider_releases
from guards.kube.access import (
    CLUSTER_WIDE,
    INFRA_GROUP,
    SIDERO_GROUP,
    TALOS_PROVIDER,
    TALOS_PROVIDER_NAME,
    TALOS_PROVIDER_NAMESPACES,
)
from guards.kube.errors import Forbidden, NotFound, NotServed, Unauthenticated
from guards.kube.fields import get_bool, get_dict, get_list, get_str, get_str_list, is_deleting
from guards.kube.ports import Object
from guards.probes.consumers import owner_machine_name
from guards.probes.context import ProbeContext
from guards.shared.located import to_node

_PROVIDER_SELECTOR = "cluster.x-k8s.io/provider=bootstrap-talos"


def read_candidate_servers(
    context: ProbeContext, pool: Pool, template: ConfigObject
) -> tuple[ConfigObject, ...] | None:
    """Return the Servers that the pool's next machine may get: the pool's own first, then the free ones."""
    try:
        return tuple(_candidate_servers(context, pool, template))
    except Unauthenticated:
        raise
    except (Forbidden, NotServed):
        return None


def _candidate_servers(context: ProbeContext, pool: Pool, template: ConfigObject) -> Iterator[ConfigObject]:
    """Yield the Server that the template names, or else the usable Servers of its ServerClass."""
    servers = _list_sidero_objects(context, "Server")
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
    server_class = _list_sidero_objects(context, "ServerClass").get(class_name, {})
    server_by_machine = context.read_once(_servers_by_machine)
    machines = context.snapshot.machines_in_pool(pool)
    pool_servers = {server_by_machine.get(machine.name) for machine in machines}

    used_names = get_str_list(server_class, "status", "serversInUse")
    free_names = get_str_list(server_class, "status", "serversAvailable")
    own_names = [name for name in used_names if name in pool_servers]
    return [*own_names, *free_names]


def _list_sidero_objects(context: ProbeContext, kind: str) -> Mapping[str, Object]:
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


def read_environments(context: ProbeContext) -> dict[str, ConfigObject]:
    """Return the Environments without their kernel arguments, which can hold a token."""
    try:
        by_name = _list_sidero_objects(context, "Environment")
    except Unauthenticated:
        raise
    except (Forbidden, NotServed):
        return {}

    environments = {}
    for name, environment in by_name.items():
        spec = {"initrd": {"url": get_str(environment, "spec", "initrd", "url")}}
        environments[name] = ConfigObject("Environment", name, to_node(spec, NO_LOCATION))
    return environments


def read_provider_releases(context: ProbeContext) -> frozenset[str]:
    """Return the release of the bootstrap provider, by the tag of its image."""
    try:
        deployments = _read_provider_deployments(context)
    except Unauthenticated:
        raise
    except (Forbidden, NotServed):
        return frozenset()

    containers = []
    for deployment in deployments:
        containers += get_list(deployment, "spec", "template", "spec", "containers")
    return find_provider_releases(get_str(container, "image") for container in containers)


def _read_provider_deployments(context: ProbeContext) -> list[Object]:
    """Return the bootstrap provider's Deployment from one of its usual namespaces, or else search all namespaces."""
    for namespace in TALOS_PROVIDER_NAMESPACES:
        with suppress(NotFound):
            return [context.cluster.get(TALOS_PROVIDER, namespace, TALOS_PROVIDER_NAME)]
    # A run may not search all namespaces, but a user of `plan` may be allowed to.
    return list(context.cluster.list(TALOS_PROVIDER, CLUSTER_WIDE, _PROVIDER_SELECTOR, lambda item: item))
