"""Read the hosts of Sidero Metal. Servers are cluster-scoped, so machines of every namespace compete for them.

A Server is a physical host. A MetalMachine asks for one either by name (`serverRef`) or from a group
(`serverClassRef`), and a ServerBinding records the allocation. When the binding is deleted, Sidero wipes the Server and
marks it as clean.

Without a spare host, a successor needs the Server that the old machine frees. If the new template names a ServerClass
without that Server, for example, the pool stays one machine short. `read_inventory` only collects the facts, and
`guards.core.gate.preconditions.host_supply` judges them.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass

from guards.core.gate.preconditions.hosts import Host, HostProblem, HostState, Inventory, TemplateMatch
from guards.core.model import Pool
from guards.kube.access import ANY_LABELS, CLUSTER_WIDE, INFRA_GROUP, SIDERO_GROUP
from guards.kube.fields import get_bool, get_dict, get_field, get_list, get_str, get_str_list, is_deleting, require_str
from guards.kube.ports import Object
from guards.probes.bare_metal.consumers import make_host_claim, namespaced_name, owner_machine_name, wants_host
from guards.probes.bare_metal.sidero_servers import has_power_management
from guards.probes.context import ProbeContext
from guards.shared.messages.text import printable

_NamespacedName = tuple[str, str]

_MAX_NAME_CHARS = 253  # the longest name of a Kubernetes object
_ClassMembers = Mapping[str, frozenset[str] | None]
"""The names of the Servers in each ServerClass, or None for a class that Sidero has not reconciled yet."""


@dataclass(frozen=True, slots=True)
class Server:
    """The state of a Sidero Server that the host checks need. It omits the spec, which can hold the BMC password."""

    clean: bool  # wiped, and not in use
    cordoned: bool
    exclusion: HostProblem | None  # why no machine can use it
    power_problem: HostProblem | None  # why Sidero may be unable to power-cycle it for its wipe
    needs_reboot: bool  # it has no power management, so a run or an operator must reboot it
    addresses: tuple[str, ...]


def read_inventory(context: ProbeContext, templates: Mapping[Pool, Object]) -> Inventory:
    """Return all Sidero Servers, the machines waiting for one, and which Servers each pool accepts.

    This takes four list requests.
    """
    servers = _list_by_name(context, SIDERO_GROUP, "Server", _parse_server)
    classes = _list_by_name(context, SIDERO_GROUP, "ServerClass", _parse_class_members)
    bindings = _list_by_name(context, INFRA_GROUP, "ServerBinding", _parse_bound_machine)
    kind = context.cluster.discovered(INFRA_GROUP, "MetalMachine")
    machines = dict(context.cluster.list(kind, CLUSTER_WIDE, ANY_LABELS, _with_namespaced_name))

    hosts = _build_hosts(context, servers, bindings, machines)

    bound_machines = set(bindings.values())
    pending_claims = []
    for machine_key, machine in machines.items():
        if machine_key not in bound_machines and wants_host(machine):
            problems_by_host = _match_servers(get_dict(machine, "spec"), servers, classes).problems_by_host
            usable_servers = servers.keys() - problems_by_host.keys()
            pending_claims.append(make_host_claim(kind.name, machine, context.namespace, frozenset(usable_servers)))

    matches = {}
    for pool, template in templates.items():
        matches[pool.reference] = _match_pool_template(get_dict(template, "spec", "template", "spec"), servers, classes)
    return Inventory(tuple(hosts), tuple(pending_claims), matches)


def _build_hosts(
    context: ProbeContext,
    servers: Mapping[str, Server],
    bindings: Mapping[str, _NamespacedName],
    machines: Mapping[_NamespacedName, Object],
) -> list[Host]:
    hosts = []
    for name, server in servers.items():
        holder = machines.get(bindings[name], {}) if name in bindings else {}
        host = Host(
            kind="Server",
            name=name,
            state=_host_state(server, holder, is_bound=name in bindings),
            machine_name=owner_machine_name(holder, context.namespace),
            power_problem=server.power_problem,
            needs_reboot_to_wipe=server.needs_reboot,
            addresses=server.addresses,
        )
        hosts.append(host)
    return hosts


def _host_state(server: Server, holder: Object, *, is_bound: bool) -> HostState:
    """Return whether a Server is taken, free or about to be free. `holder` is the MetalMachine bound to it."""
    if is_bound:
        return HostState.RELEASING if is_deleting(holder) else HostState.TAKEN
    return HostState.FREE if server.clean else HostState.RELEASING


def _parse_bound_machine(binding: Object) -> _NamespacedName:
    return namespaced_name(binding, "spec", "metalMachineRef")


def _with_namespaced_name(resource: Object) -> tuple[_NamespacedName, Object]:
    return namespaced_name(resource, "metadata"), resource


def _list_by_name[T](context: ProbeContext, group: str, kind: str, read: Callable[[Object], T]) -> dict[str, T]:
    def read_with_name(resource: Object) -> tuple[str, T]:
        return require_str(resource, "metadata", "name"), read(resource)

    served = context.cluster.discovered(group, kind)
    return dict(context.cluster.list(served, CLUSTER_WIDE, ANY_LABELS, read_with_name))


def _parse_class_members(server_class: Object) -> frozenset[str] | None:
    """Return the Servers of a ServerClass; None until Sidero has reconciled it."""
    if get_field(server_class, "status") is None:
        return None
    in_use = get_str_list(server_class, "status", "serversInUse")
    available = get_str_list(server_class, "status", "serversAvailable")
    return frozenset(in_use + available)


def _parse_server(server: Object) -> Server:
    in_use = get_bool(server, "status", "inUse")
    clean = get_bool(server, "status", "isClean")

    exclusion = None
    if is_deleting(server):
        exclusion = HostProblem("is being deleted", "register it again")
    elif not get_bool(server, "spec", "accepted"):
        exclusion = HostProblem("is not accepted", "set spec.accepted")

    power_problem = None
    needs_reboot = not has_power_management(server)
    if needs_reboot:
        cause = "has no power management, so Sidero would never reboot or wipe it"
        power_problem = HostProblem(cause, _power_fix(server))
    elif _is_unresponsive(server, is_being_wiped=not (in_use or clean)):
        cause = "is not ready, so Sidero may be unable to power-cycle it"
        power_problem = HostProblem(cause, "check its BMC and credentials")

    addresses = tuple(get_str(entry, "address") for entry in get_list(server, "status", "addresses"))
    return Server(
        clean=clean and not in_use,
        cordoned=get_bool(server, "spec", "cordoned"),
        exclusion=exclusion,
        power_problem=power_problem,
        needs_reboot=needs_reboot,
        addresses=addresses,
    )


def _is_unresponsive(server: Object, *, is_being_wiped: bool) -> bool:
    """Return whether the Server's status suggests that Sidero cannot reach its power management."""
    if get_str(server, "status", "power") == "unknown":
        return True
    if is_being_wiped:  # the wipe explains why it is not ready
        return False
    return not get_bool(server, "status", "ready")


def _power_fix(server: Object) -> str:
    if get_field(server, "spec", "managementApi"):
        return "remove spec.bmc, which disables spec.managementApi even without credentials"
    return (
        "set `hosts: {rebootFreed: true}` so that runs reboot it, waive this to reboot it by hand when a run asks "
        "(docs/hosts.md), set spec.bmc with credentials or spec.managementApi"
    )


def _match_pool_template(spec: Object, servers: Mapping[str, Server], classes: _ClassMembers) -> TemplateMatch:
    """Return the Servers that a pool's new machines cannot use.

    They include a Server that the template names in `serverRef`, unless it is clean, because Sidero would bind it
    without a wipe. This test suits only templates: Sidero itself sets `serverRef` on each MetalMachine that it
    allocates.
    """
    match = _match_servers(spec, servers, classes)
    pinned_server = get_str(spec, "serverRef", "name")
    if pinned_server not in servers or servers[pinned_server].clean:
        return match
    if pinned_server in match.problems_by_host:  # it is already ruled out for another reason
        return match

    problem = HostProblem(
        "is named by serverRef in the new template, so Sidero would bind it again without a wipe",
        "use a serverClassRef in git, with a ServerClass that selects only this Server",
        skips_wipe=True,
    )
    return TemplateMatch({**match.problems_by_host, pinned_server: problem})


def _match_servers(spec: Object, servers: Mapping[str, Server], classes: _ClassMembers) -> TemplateMatch:
    """Return the Sidero Servers that cannot host a MetalMachine with this spec, each with the reason.

    `serverRef` takes precedence over `serverClassRef`. A Server that `serverRef` names is usable even if it is
    cordoned.
    """
    pinned_server = printable(get_str(spec, "serverRef", "name"), _MAX_NAME_CHARS)
    class_name = printable(get_str(spec, "serverClassRef", "name"), _MAX_NAME_CHARS)
    members = frozenset({pinned_server}) if pinned_server else classes.get(class_name, frozenset())
    if members is None:
        cause = f"ServerClass {class_name} has no status yet; check that Sidero's controller is running"
        return TemplateMatch(match_error=cause)

    not_selected = _why_not_selected(pinned_server, class_name, classes)
    problems_by_host = {}
    for name, server in servers.items():
        if server.exclusion:
            problems_by_host[name] = server.exclusion
        elif server.cordoned and not pinned_server:
            problems_by_host[name] = HostProblem("is cordoned", "unset spec.cordoned")
        elif name not in members:
            problems_by_host[name] = not_selected
    return TemplateMatch(problems_by_host)


def _why_not_selected(pinned_server: str, class_name: str, classes: _ClassMembers) -> HostProblem:
    """Return the problem to report for each Server that a template with these references does not select."""
    if pinned_server:
        cause = f"is not the Server {pinned_server} that the new template names"
        return HostProblem(cause, "correct serverRef in git")
    if class_name in classes:
        cause = f"is not in ServerClass {class_name} of the new template"
        return HostProblem(cause, "correct the class or its labels")
    if class_name:
        cause = f"cannot be selected by the new template, whose ServerClass {class_name} does not exist"
        return HostProblem(cause, "correct serverClassRef in git, create the class")
    cause = "cannot be selected by a template without serverClassRef or serverRef"
    return HostProblem(cause, "set one in git")
