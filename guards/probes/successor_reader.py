"""Describe the machine that a pool would create next (its `Successor`) from the objects in the cluster.

The rules of `guards.judge` also check files in git, so they take each object as a `ConfigObject`, whose values carry a
line number. A value from the cluster has `NO_LOCATION` instead.
"""

from dataclasses import replace

from guards.core.gate.machines.versions import members_at_next_join, parse_version_numbers
from guards.core.model import Machine, Pool
from guards.judge.kubeadm import needs_kubelet_binding
from guards.judge.successor import NO_LOCATION, Capabilities, ConfigObject, Member, Successor
from guards.judge.talos.releases import find_provider_talos
from guards.kube.access import CLUSTER
from guards.kube.capi.templates import parse_machine_template
from guards.kube.errors import NotFound
from guards.kube.fields import get_dict
from guards.parameters import Scope
from guards.probes import talos_inputs
from guards.probes.config_objects import ignore_inaccessible, to_config_object
from guards.probes.context import ProbeContext
from guards.probes.kubeadm_inputs import read_kubeadm_release
from guards.probes.sidero_inputs import read_sidero_inputs
from guards.shared.located import YamlNode, to_node
from guards.shared.values import Reference

_TEMPLATE_SPEC_PATH = ("spec", "template", "spec")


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
    sidero = read_sidero_inputs(context, pool, infrastructure, capabilities, is_talos=is_talos)

    network = None
    provider_releases: frozenset[str] = frozenset()
    if capabilities.get_talosctl and is_talos:
        network = _read_network(context)
        provider_releases = context.read_once(talos_inputs.read_provider_releases)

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
        control_plane_provider=context.parameters.control_plane_provider,
        kubeadm_provider_version=_read_kubeadm_provider(context, pool, bootstrap_kind, oldest_version),
        before_change=Successor(pool_config, is_control_plane, YamlNode(oldest_version, NO_LOCATION)),
        capabilities=capabilities,
    )


def with_members(context: ProbeContext, pool: Pool, successor: Successor) -> Successor:
    """Add the etcd members to the next machine of a Talos control plane. Raises the errors of guards.kube.errors."""
    if not (successor.is_control_plane and successor.uses_talos):
        return successor
    members = [
        Member(machine.talos_version, read_own_config(context, pool, machine))
        for machine in members_at_next_join(context.snapshot, pool)
    ]
    return replace(successor, members=tuple(members))


def read_own_config(context: ProbeContext, pool: Pool, machine: Machine) -> ConfigObject | None:
    """Return the bootstrap configuration of a control-plane machine, or None if it does not exist."""
    kind, name = context.adapter_of(pool).bootstrap, machine.bootstrap_config_name
    if not name:
        return None
    try:
        config = context.cached((kind, name), lambda: context.cluster.get(kind, context.namespace, name))
    except NotFound:
        return None
    return to_config_object(kind.name, name, config, "spec")


def _read_bootstrap(context: ProbeContext, pool: Pool) -> tuple[str, ConfigObject | None]:
    """Return the kind of the pool's bootstrap configuration, and that configuration if it was read."""
    if pool.scope is Scope.CONTROL_PLANE:
        kind = context.adapter_of(pool).bootstrap.name
        return kind, _read_bootstrap_config(context, pool, source=pool)

    template_ref = parse_machine_template(context.pool_object(pool)).bootstrap_ref
    kind = template_ref.kind.removesuffix("Template")
    if kind == "TalosConfig":
        return kind, _read_bootstrap_config(context, pool, source=template_ref)
    if kind == "KubeadmConfig":
        with ignore_inaccessible():  # under a Talos control plane, a run may not read these templates
            return kind, _read_bootstrap_config(context, pool, source=template_ref)
    return kind, None


def _read_bootstrap_config(context: ProbeContext, pool: Pool, source: Pool | Reference) -> ConfigObject | None:
    """Return the pool's bootstrap configuration, named after `source`, the object that contains it."""
    config = context.bootstrap_config_of(pool)
    if config is None:
        return None
    _, spec = config
    return ConfigObject(source.kind, source.name, to_node(spec, NO_LOCATION))


def _read_infrastructure(context: ProbeContext, reference: Reference) -> ConfigObject | None:
    template = None
    with ignore_inaccessible():
        template = context.find_template(reference)
    return to_config_object(reference.kind, reference.name, template, *_TEMPLATE_SPEC_PATH)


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
    return min(versions, key=parse_version_numbers, default="")


def _read_kubeadm_provider(context: ProbeContext, pool: Pool, bootstrap_kind: str, oldest_version: str) -> str:
    """Return the kubeadm provider's release if the upgrade needs a new ClusterRoleBinding, and otherwise ""."""
    is_kubeadm_control_plane = pool.scope is Scope.CONTROL_PLANE and bootstrap_kind == "KubeadmConfig"
    if is_kubeadm_control_plane and needs_kubelet_binding(oldest_version, pool.version):
        return context.read_once(read_kubeadm_release)
    return ""
