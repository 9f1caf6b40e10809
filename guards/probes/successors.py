"""Give the rules of `guards.judge` a pool's live objects, and turn their findings into precondition outcomes."""

from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress

from guards.core.gate.machines.versions import numbers
from guards.core.model import Pool
from guards.core.outcomes import Outcome, Status
from guards.judge.findings import Level, Rule
from guards.judge.kubeadm import needs_binding
from guards.judge.rules import OF_THE_GATE, RULES, judge
from guards.judge.successor import NOWHERE, Means, Part, Successor
from guards.kube.access import CLUSTER, SIDERO
from guards.kube.capi.templates import machine_template
from guards.kube.errors import Forbidden, KubeError, NotServed, Unauthenticated, WentBack
from guards.kube.fields import mapping
from guards.kube.ports import Object
from guards.parameters import Scope
from guards.probes import talos_inputs
from guards.probes.context import Context, T
from guards.probes.kubeadm_inputs import kubeadm_provider
from guards.shared.located import Node, written
from guards.shared.preconditions import Probe, parse_probes
from guards.shared.text import printable

OF_IMAGES = tuple(each for each in RULES if each.precondition == "missing-image")
OF_THE_CONFIGURATION = tuple(each for each in RULES if each not in (*OF_IMAGES, *OF_THE_GATE))
_STATUS = {Level.ERROR: Status.FAILED, Level.UNKNOWN: Status.UNKNOWN}
_TEMPLATE = ("spec", "template", "spec")


def evident(context: Context, pool: Pool) -> Iterator[Outcome]:
    """Yield what the templates alone show, for a run without talosctl: the errors and warnings of `export`."""
    try:
        successor = successor_of(context, pool, Means(assumes_provider=False, kept=context.kept))
    except (Unauthenticated, WentBack):
        raise
    except KubeError:  # the probe that asks has read the same objects, and reports this
        return
    found = outcomes(pool, successor, OF_THE_CONFIGURATION)
    # What the other rules leave unchecked only says that talosctl is off.
    yield from (
        each for each in found if each.status is Status.FAILED or each.is_warning or each.rule == "removed-flag"
    )


def outcomes(pool: Pool, successor: Successor, rules: Iterable[Rule]) -> Iterator[Outcome]:
    found = (
        Outcome(
            rule.precondition,
            _STATUS.get(each.level, Status.SKIPPED),
            pool.reference,
            each.waiver,
            printable(each.text if str(each.of) == pool.reference else f"{each.of}: {each.text}", 900),
            is_warning=each.level is Level.WARNING,
        )
        for rule, each in judge(successor, rules)
    )
    return iter(dict.fromkeys(found))


def successor_of(context: Context, pool: Pool, means: Means) -> Successor:
    """Return the pool's next machine. Raises the errors of guards.kube.errors.

    An infrastructure template, KubeadmConfigTemplate or ServerClass that the caller may not read is left out.
    """
    own = Part(pool.kind, pool.name, written(mapping(context.object_of(pool), "spec"), NOWHERE))
    if pool.scope is Scope.CONTROL_PLANE:
        kind, owner = context.adapter_of(pool).bootstrap.name, (pool.kind, pool.name)
    else:
        named = machine_template(context.object_of(pool)).bootstrap
        kind, owner = named.kind.removesuffix("Template"), (named.kind, named.name)
    config = context.bootstrap_of(pool) if kind == "TalosConfig" or pool.scope is Scope.CONTROL_PLANE else None
    if kind == "KubeadmConfig" and config is None:
        with suppress(_Unread):  # under a Talos control plane, a run has no right to these templates
            config = _readable(lambda: context.bootstrap_of(pool))
    bootstrap = config and Part(*owner, written(config[1], NOWHERE))
    named, infrastructure, server_class = context.infrastructure_of(pool), None, None
    enabled = parse_probes(context.parameters.preconditions)
    has_rights = bool(means.talosctl) or Probe.HOSTS in enabled  # `plan` has talosctl, and the user's rights
    servers = None
    with suppress(_Unread):
        infrastructure = _part(named.kind, named.name, _readable(lambda: context.template(named)), *_TEMPLATE)
        name = infrastructure.spec.text("serverClassRef", "name") if infrastructure else ""
        is_pinned = bool(infrastructure and infrastructure.spec.at("serverRef"))  # then Sidero ignores the class
        if infrastructure and (name or is_pinned) and has_rights and kind == "TalosConfig":
            servers = talos_inputs.servers(context, pool, infrastructure)
        if (
            name and not is_pinned and (has_rights or means.look_up or Probe.IMAGES in enabled)
        ):  # only some probes come with that right
            classes = _readable(lambda: context.listed(context.cluster.discovered(SIDERO, "ServerClass"), ""))
            server_class = _part("ServerClass", name, classes.get(name), "spec")
    boots = bool(servers or server_class) and Probe.IMAGES in enabled
    oldest = min(filter(None, (each.version for each in context.snapshot.machines_in(pool))), key=numbers, default="")
    needs_provider = (
        pool.scope is Scope.CONTROL_PLANE and kind == "KubeadmConfig" and needs_binding(oldest, pool.version)
    )
    return Successor(
        own,
        pool.scope is Scope.CONTROL_PLANE,
        Node(pool.version, NOWHERE),
        kind,
        bootstrap,
        named.kind,
        infrastructure,
        server_class,
        servers,
        environments=context.once(talos_inputs.environments) if boots else {},
        network=_network(context) if means.talosctl and kind == "TalosConfig" else None,
        provider_talos=context.once(talos_inputs.provider_talos) if means.talosctl and kind == "TalosConfig" else None,
        provider=context.parameters.control_plane_provider,
        kubeadm_provider=context.once(kubeadm_provider) if needs_provider else "",
        before=Successor(own, pool.scope is Scope.CONTROL_PLANE, Node(oldest, NOWHERE)),
        means=means,
    )


class _Unread(Exception):
    """The caller may not read an object, or its kind is not installed."""


def _readable(read: Callable[[], T]) -> T:
    try:
        return read()
    except Unauthenticated:
        raise
    except (Forbidden, NotServed) as error:
        raise _Unread from error


def _part(kind: str, name: str, item: Object | None, *path: str) -> Part | None:
    return None if item is None else Part(kind, name, written(mapping(item, *path), NOWHERE))


def _network(context: Context) -> Node:
    """Return the Cluster's network, to which a JSON6902 patch may refer."""
    key = "successor", "network"
    if key not in context.kept:
        cluster = context.cluster.get(CLUSTER, context.namespace, context.snapshot.cluster.name)
        context.kept[key] = written(mapping(cluster, "spec", "clusterNetwork"), NOWHERE)
    network: Node = context.kept[key]
    return network
