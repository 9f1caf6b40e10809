"""Read the objects outside the Cluster's namespace that affect a new machine's Talos configuration.

A Sidero Server can add patches, an Environment selects the Talos that boots first, and the release of the bootstrap
provider determines what is generated. If the caller may not read these objects, the result is None or empty.
"""

from collections.abc import Iterator, Mapping

from guards.core.model import Pool
from guards.judge.successor import NOWHERE, SERVER_KEYS, Part
from guards.judge.talos.releases import built_on
from guards.kube.access import (
    CLUSTER_WIDE,
    INFRASTRUCTURE,
    SIDERO,
    TALOS_PROVIDER,
    TALOS_PROVIDER_NAME,
    TALOS_PROVIDER_NAMESPACE,
)
from guards.kube.errors import Forbidden, NotFound, NotServed, Unauthenticated
from guards.kube.fields import flag, is_deleting, items, mapping, text, texts
from guards.kube.ports import Object
from guards.probes.consumers import machine_of
from guards.probes.context import Context
from guards.shared.located import written
from guards.talos.versions import Minor

_PROVIDER_SELECTOR = "cluster.x-k8s.io/provider=bootstrap-talos"


def servers(context: Context, pool: Pool, template: Part) -> tuple[Part, ...] | None:
    """Return the Servers that the pool's next machine may get: the pool's own first, then the free ones."""
    try:
        return tuple(_candidate_servers(context, pool, template))
    except Unauthenticated:
        raise
    except (Forbidden, NotServed):
        return None


def _candidate_servers(context: Context, pool: Pool, template: Part) -> Iterator[Part]:
    """Yield the Server that the template names, or else the usable Servers of its ServerClass."""

    def list_all(group: str, kind: str) -> Mapping[str, Object]:
        return context.listed(context.cluster.discovered(group, kind), CLUSTER_WIDE)

    servers = list_all(SIDERO, "Server")
    if pinned_server := template.spec.text("serverRef", "name"):
        names = [pinned_server]
    else:
        server_class = list_all(SIDERO, "ServerClass").get(template.spec.text("serverClassRef", "name"), {})
        server_by_machine = context.once(_servers_by_machine)
        used_by_the_pool = {server_by_machine.get(machine.name) for machine in context.snapshot.machines_in(pool)}
        names = [name for name in texts(server_class, "status", "serversInUse") if name in used_by_the_pool]
        names += texts(server_class, "status", "serversAvailable")

    for name in names:
        if name not in servers:
            continue
        item = servers[name]
        if pinned_server or _can_be_allocated(item):
            spec = {key: value for key, value in mapping(item, "spec").items() if key in SERVER_KEYS}
            yield Part("Server", name, written(spec, NOWHERE))


def _can_be_allocated(server: Object) -> bool:
    return flag(server, "spec", "accepted") and not flag(server, "spec", "cordoned") and not is_deleting(server)


def _servers_by_machine(context: Context) -> dict[str, str]:
    metal_machines = context.listed(context.cluster.discovered(INFRASTRUCTURE, "MetalMachine"), context.namespace)
    return {
        machine_of(item, context.namespace): text(item, "spec", "serverRef", "name") for item in metal_machines.values()
    }


def environments(context: Context) -> dict[str, Part]:
    """Return the Environments without their kernel arguments, which can hold a token."""
    try:
        by_name = context.listed(context.cluster.discovered(SIDERO, "Environment"), CLUSTER_WIDE)
    except Unauthenticated:
        raise
    except (Forbidden, NotServed):
        return {}

    urls = {name: text(item, "spec", "initrd", "url") for name, item in by_name.items()}
    return {name: Part("Environment", name, written({"initrd": {"url": url}}, NOWHERE)) for name, url in urls.items()}


def provider_talos(context: Context) -> Minor | None:
    """Return the Talos version that the bootstrap provider is built on, by the tag of its image."""
    try:
        try:
            deployments = [context.cluster.get(TALOS_PROVIDER, TALOS_PROVIDER_NAMESPACE, TALOS_PROVIDER_NAME)]
        except NotFound:  # it is installed elsewhere, and a user of `plan` may be allowed to search all namespaces
            deployments = list(
                context.cluster.list(TALOS_PROVIDER, CLUSTER_WIDE, _PROVIDER_SELECTOR, lambda item: item)
            )
    except Unauthenticated:
        raise
    except (Forbidden, NotServed):
        return None

    containers = []
    for deployment in deployments:
        containers += items(deployment, "spec", "template", "spec", "containers")
    versions = {built_on(text(container, "image")) for container in containers} - {None}
    return versions.pop() if len(versions) == 1 else None
