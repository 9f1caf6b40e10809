"""Give the rules of `guards.judge` a pool's live objects, and turn their findings into precondition outcomes.

Those rules also check files in git, so they take no Kubernetes objects. They take a `Successor`, a description of the
machine that the pool would create next, in which each contributing object is a `ConfigObject`. A value from a file
carries its line number, and a value from the cluster has `NO_LOCATION` instead.

A *probe* is a group of preconditions that the user can enable, such as `images`. It calls `read_successor`, and then
`evaluate_rules` with its own rules. `check_templates` is an example. The `Capabilities` are the tools that the probe
lends to the rules, such as talosctl or a way to look up images. A rule that lacks its tool reports "not checked".
"""

from collections.abc import Iterable, Iterator
from contextlib import contextmanager

from guards.core.gate.machines.versions import parse_version_numbers
from guards.core.model import Pool
from guards.core.outcomes import PreconditionOutcome, Status
from guards.judge.findings import Rule, RuleLevel
from guards.judge.kubeadm import needs_kubelet_binding
from guards.judge.rules import GATE_VERSION_RULES, RULES, judge
from guards.judge.successor import NO_LOCATION, Capabilities, ConfigObject, Successor
from guards.kube.access import CLUSTER, CLUSTER_WIDE, SIDERO_GROUP
from guards.kube.capi.templates import parse_machine_template
from guards.kube.errors import Forbidden, KubeError, NotServed, Unauthenticated, VersionRegressed
from guards.kube.fields import get_dict
from guards.kube.ports import Object
from guards.parameters import Scope
from guards.probes import talos_inputs
from guards.probes.context import ProbeContext
from guards.probes.kubeadm_inputs import read_kubeadm_release
from guards.shared.located import YamlNode, to_node
from guards.shared.preconditions import Probe, parse_probes
from guards.shared.text import printable
from guards.shared.values import Reference

IMAGE_RULES = tuple(rule for rule in RULES if rule.precondition_id == "missing-image")
CONFIGURATION_RULES = tuple(rule for rule in RULES if rule not in (*IMAGE_RULES, *GATE_VERSION_RULES))
_STATUS_BY_LEVEL = {RuleLevel.ERROR: Status.FAILED, RuleLevel.UNKNOWN: Status.UNKNOWN}
_MAX_MESSAGE_CHARS = 900
_TEMPLATE_SPEC_PATH = ("spec", "template", "spec")


def check_templates(context: ProbeContext, pool: Pool) -> Iterator[PreconditionOutcome]:
    """Yield the errors and warnings that a pool's templates show without talosctl. `export` reports the same ones."""
    try:
        successor = read_successor(
            context, pool, Capabilities(assumes_tested_provider=False, cache=context.process_cache)
        )
    except (Unauthenticated, VersionRegressed):
        raise
    except KubeError:  # the `references` or `images` probe has read the same objects, and reports the error
        return

    for outcome in evaluate_rules(pool, successor, CONFIGURATION_RULES):
        # The remaining outcomes would only tell the user that talosctl is off.
        if outcome.status is Status.FAILED or outcome.is_warning or outcome.rule == "removed-flag":
            yield outcome


def evaluate_rules(pool: Pool, successor: Successor, rules: Iterable[Rule]) -> Iterator[PreconditionOutcome]:
    """Apply the rules to the pool's next machine, and return their findings as outcomes, without duplicates."""
    outcomes = []
    for rule, finding in judge(successor, rules):
        message = finding.text
        if str(finding.config_object) != pool.reference:  # name the object at fault, unless it is the pool itself
            message = f"{finding.config_object}: {message}"
        outcome = PreconditionOutcome(
            rule=rule.precondition_id,
            status=_STATUS_BY_LEVEL.get(finding.level, Status.SKIPPED),
            pool_reference=pool.reference,
            object_name=finding.waiver_name,
            message=printable(message, _MAX_MESSAGE_CHARS),
            is_warning=finding.level is RuleLevel.WARNING,
        )
        outcomes.append(outcome)
    return iter(dict.fromkeys(outcomes))


def read_successor(context: ProbeContext, pool: Pool, capabilities: Capabilities) -> Successor:
    """Return the pool's next machine. Raises the errors of guards.kube.errors.

    An infrastructure template, KubeadmConfigTemplate or ServerClass that the caller may not read is left out.
    """
    is_control_plane = pool.scope is Scope.CONTROL_PLANE
    pool_spec = get_dict(context.pool_object(pool), "spec")
    pool_config = ConfigObject(pool.kind, pool.name, to_node(pool_spec, NO_LOCATION))
    bootstrap_kind, bootstrap = _read_bootstrap(context, pool)
    is_talos = bootstrap_kind == "TalosConfig"

    reference = context.infrastructure_ref_of(pool)
    infrastructure = _read_infrastructure(context, reference)
    servers = _read_servers(context, pool, infrastructure, capabilities) if is_talos else None
    server_class = _read_server_class(context, infrastructure, capabilities)
    environments = _read_environments(context) if servers or server_class else {}

    network = None
    provider_talos = None
    if capabilities.get_talosctl and is_talos:
        network = _read_network(context)
        provider_talos = context.read_once(talos_inputs.read_provider_talos_version)

    oldest_version = _find_oldest_version(context, pool)
    return Successor(
        pool=pool_config,
        is_control_plane=is_control_plane,
        version=YamlNode(pool.version, NO_LOCATION),
        bootstrap_kind=bootstrap_kind,
        bootstrap=bootstrap,
        infrastructure_kind=reference.kind,
        infrastructure=infrastructure,
        server_class=server_class,
        candidate_servers=servers,
        environments=environments,
        cluster_network=network,
        provider_talos_version=provider_talos,
        control_plane_provider=context.parameters.control_plane_provider,
        kubeadm_provider_version=_read_kubeadm_provider(context, pool, bootstrap_kind, oldest_version),
        before_change=Successor(pool_config, is_control_plane, YamlNode(oldest_version, NO_LOCATION)),
        capabilities=capabilities,
    )


def _find_oldest_version(context: ProbeContext, pool: Pool) -> str:
    """Return the lowest Kubernetes version among the pool's machines. Empty if none has a version."""
    versions = [machine.version for machine in context.snapshot.machines_in_pool(pool) if machine.version]
    return min(versions, key=parse_version_numbers, default="")


def _read_bootstrap(context: ProbeContext, pool: Pool) -> tuple[str, ConfigObject | None]:
    """Return the kind of the pool's bootstrap configuration, and that configuration if it was read."""
    if pool.scope is Scope.CONTROL_PLANE:
        kind = context.adapter_of(pool).bootstrap.name
        source_kind, source_name = pool.kind, pool.name
    else:
        template = parse_machine_template(context.pool_object(pool)).bootstrap_ref
        kind = template.kind.removesuffix("Template")
        source_kind, source_name = template.kind, template.name

    config = None
    if kind == "TalosConfig" or pool.scope is Scope.CONTROL_PLANE:
        config = context.bootstrap_config_of(pool)
    elif kind == "KubeadmConfig":
        with _ignore_inaccessible():  # under a Talos control plane, a run may not read these templates
            config = context.bootstrap_config_of(pool)

    if config is None:
        return kind, None
    _, spec = config
    return kind, ConfigObject(source_kind, source_name, to_node(spec, NO_LOCATION))


def _read_infrastructure(context: ProbeContext, reference: Reference) -> ConfigObject | None:
    template = None
    with _ignore_inaccessible():
        template = context.find_template(reference)
    return _to_config_object(reference.kind, reference.name, template, *_TEMPLATE_SPEC_PATH)


def _read_kubeadm_provider(context: ProbeContext, pool: Pool, bootstrap_kind: str, oldest_version: str) -> str:
    """Return the kubeadm provider's release if the upgrade needs a new ClusterRoleBinding, and otherwise ""."""
    is_kubeadm_control_plane = pool.scope is Scope.CONTROL_PLANE and bootstrap_kind == "KubeadmConfig"
    if is_kubeadm_control_plane and needs_kubelet_binding(oldest_version, pool.version):
        return context.read_once(read_kubeadm_release)
    return ""


def _read_servers(
    context: ProbeContext, pool: Pool, template: ConfigObject | None, capabilities: Capabilities
) -> tuple[ConfigObject, ...] | None:
    """Return the Sidero Servers that an infrastructure template selects, or None if they are not read."""
    if template is None or not _may_read_servers(context, capabilities):
        return None
    if template.spec.text("serverClassRef", "name") or template.spec.at("serverRef"):
        return talos_inputs.read_candidate_servers(context, pool, template)
    return None


def _read_server_class(
    context: ProbeContext, template: ConfigObject | None, capabilities: Capabilities
) -> ConfigObject | None:
    """Return the ServerClass that an infrastructure template selects, or None if it is not read."""
    if template is None or not _may_read_classes(context, capabilities):
        return None

    class_name = template.spec.text("serverClassRef", "name")
    is_pinned = bool(template.spec.at("serverRef"))  # then Sidero ignores the class
    if class_name and not is_pinned:
        with _ignore_inaccessible():
            class_kind = context.cluster.discovered(SIDERO_GROUP, "ServerClass")
            classes = context.list_by_name(class_kind, CLUSTER_WIDE)
            return _to_config_object("ServerClass", class_name, classes.get(class_name), "spec")
    return None


def _read_environments(context: ProbeContext) -> dict[str, ConfigObject]:
    return context.read_once(talos_inputs.read_environments) if _has_probe(context, Probe.IMAGES) else {}


def _may_read_servers(context: ProbeContext, capabilities: Capabilities) -> bool:
    # A run has only the permissions of its probes. `plan` has talosctl, and the user's permissions.
    return bool(capabilities.get_talosctl) or _has_probe(context, Probe.HOSTS)


def _may_read_classes(context: ProbeContext, capabilities: Capabilities) -> bool:
    checks_images = bool(capabilities.look_up_image) or _has_probe(context, Probe.IMAGES)
    return checks_images or _may_read_servers(context, capabilities)


def _has_probe(context: ProbeContext, probe: Probe) -> bool:
    return probe in parse_probes(context.parameters.preconditions)


@contextmanager
def _ignore_inaccessible() -> Iterator[None]:
    """Skip the rest of the block if RBAC forbids a request, or if the requested kind is not installed."""
    try:
        yield
    except Unauthenticated:  # a subclass of Forbidden, but invalid credentials must not be ignored
        raise
    except (Forbidden, NotServed):
        pass


def _to_config_object(kind: str, name: str, resource: Object | None, *path: str) -> ConfigObject | None:
    """Wrap the part of `resource` at `path` for the rules, or return None if there is no resource."""
    if resource is None:
        return None
    spec = to_node(get_dict(resource, *path), NO_LOCATION)
    return ConfigObject(kind, name, spec)


def _read_network(context: ProbeContext) -> YamlNode:
    """Return the Cluster's network, to which a JSON6902 patch may refer."""
    key = "successor", "network"
    if key not in context.process_cache:
        cluster = context.cluster.get(CLUSTER, context.namespace, context.snapshot.cluster.name)
        context.process_cache[key] = to_node(get_dict(cluster, "spec", "clusterNetwork"), NO_LOCATION)
    network: YamlNode = context.process_cache[key]
    return network
