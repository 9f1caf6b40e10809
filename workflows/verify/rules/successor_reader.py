"""Describe the next machine of each pool from a repository's manifests, as input for the rules of `guards.judge`.

Such a description is a `Successor`. Its *parts* are `ConfigObject`s: the specs of the pool, of its templates, and of
the Sidero Servers that the machine may be given. A rule blames a part, and `owner_of` leads back to that manifest.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field, replace

from guards.judge.successor import Capabilities, ConfigObject, Successor
from guards.kube.access import BOOTSTRAP_GROUP, CLUSTER, MACHINE_DEPLOYMENT, SIDERO_GROUP
from guards.kube.capi.rows import parse_skipped_checks
from guards.shared.naming import SKIP_CHECKS
from workflows.verify.appliers.model import Applier
from workflows.verify.objects import Object, may_be_same_namespace
from workflows.verify.rules import kubeadm_inputs, talos_inputs, topology
from workflows.verify.rules.pairs import cluster_of_control_plane
from workflows.verify.rules.references import (
    TEMPLATE_SPEC_PATH,
    TemplateReference,
    class_template_refs,
    declared_cluster_name,
    list_references,
)
from workflows.verify.rules.talos import find_talos_configs
from workflows.verify.tree import Tree, closest_candidates
from workflows.yamls.located import YamlNode


@dataclass
class SuccessorReader:
    """Builds the successors of a tree's pools, and remembers which object each of their parts came from."""

    tree: Tree
    capabilities: Capabilities
    """The tools that the rules may use, such as talosctl."""
    _owners: dict[int, tuple[ConfigObject, Object]] = field(default_factory=dict)
    """Each part with the manifest that it came from, by the part's `id()`."""
    _used_objects: set[int] = field(default_factory=set)
    """The `id()` of each manifest from which a part was taken."""

    def owner_of(self, part: ConfigObject) -> Object:
        """Return the manifest from which this reader took the part."""
        return self._owners[id(part)][1]

    def successors(self, applier: Applier, item: Object) -> Iterator[Successor]:
        """Yield the next machine of each pool that the object defines."""
        if item.is_a(CLUSTER):
            yield from self._topology_successors(applier, item)
        elif item.is_a(MACHINE_DEPLOYMENT):
            yield self._worker_successor(applier, item)
        elif item.is_control_plane:
            yield from self._control_plane_successors(applier, item)

    def _worker_successor(self, applier: Applier, pool: Object) -> Successor:
        """Return a MachineDeployment's next machine, with the control plane that it would join."""
        version_path = (*TEMPLATE_SPEC_PATH, "version")
        machine = self._make_successor(applier, pool, version_path, list_references(pool), is_control_plane=False)

        skipped = parse_skipped_checks(pool.plain) if pool.root.text("metadata", "annotations", SKIP_CHECKS) else ()
        control_plane = None if pool.is_scaled_to_zero else self._find_control_plane(applier, pool)
        return replace(machine, skipped_checks=skipped, control_plane=control_plane)

    def _control_plane_successors(self, applier: Applier, pool: Object) -> Iterator[Successor]:
        """Yield a machine for each bootstrap configuration. Talos can have two: `controlplane` and `init`."""
        adapter = pool.adapter
        version_path = adapter.version_path if adapter else ("spec", "version")
        machine = self._make_successor(applier, pool, version_path, list_references(pool), is_control_plane=True)
        if adapter is None:  # the configuration of an unsupported provider cannot be read
            yield machine
            return

        for spec in find_talos_configs(pool) or [_node_at(pool, *adapter.config_path)]:
            config = self._make_part(pool, spec)
            yield replace(machine, bootstrap=config, bootstrap_kind=adapter.bootstrap.name, provider=adapter.provider)

    def unused_successors(self, item: Object) -> Iterator[Successor]:
        """Yield a machine without a version for a template, ServerClass or Server that no pool was seen to use."""
        if id(item) in self._used_objects:
            return

        no_version = YamlNode("", item.root.place)
        for part in (self._make_part(item, spec) for spec in find_talos_configs(item)):
            yield Successor(
                part,
                is_control_plane=item.group != BOOTSTRAP_GROUP,
                version=no_version,
                bootstrap_kind="TalosConfig",
                bootstrap=part,
                capabilities=self.capabilities,
            )
        if item.group == SIDERO_GROUP and item.kind in ("ServerClass", "Server"):
            part = self._make_part(item, _node_at(item, "spec"))
            machine = Successor(
                part,
                is_control_plane=False,
                version=no_version,
                bootstrap_kind="TalosConfig",
                capabilities=self.capabilities,
            )
            yield replace(machine, servers=(part,)) if item.kind == "Server" else replace(machine, server_class=part)

    def _topology_successors(self, applier: Applier, cluster: Object) -> Iterator[Successor]:
        """Yield a successor for the control plane and for each worker class of a ClusterClass-based Cluster."""
        if cluster.root.at(*topology.TOPOLOGY_PATH) is None:
            return

        cluster_class = topology.find_cluster_class(self.tree, applier, cluster)
        templates = class_template_refs(cluster_class) if cluster_class else {}
        certain = not any(topology.explain_unverified(self.tree, applier, cluster))

        # A ClusterClass keys its templates by (worker class, role). For the control plane, the class is empty.
        roles = [("", "controlPlane", "machineInfrastructure")]
        roles += [(pool.text("class"), "bootstrap", "infrastructure") for pool in topology.list_worker_pools(cluster)]
        for pool_class, *pool_roles in dict.fromkeys(roles):
            references = [templates[pool_class, role] for role in pool_roles if (pool_class, role) in templates]
            version_path = (*topology.TOPOLOGY_PATH, "version")
            machine = self._make_successor(
                applier, cluster, version_path, references, is_control_plane=not pool_class, certain=certain
            )
            yield machine if certain else replace(machine, infrastructure=None)

    def _make_successor(  # noqa: PLR0913
        self,
        applier: Applier,
        item: Object,
        version_path: tuple[str, ...],
        references: Iterable[TemplateReference],
        *,
        is_control_plane: bool,
        certain: bool = True,
    ) -> Successor:
        """Assemble a pool's next machine from the templates that it refers to.

        `certain` is false if the templates may differ in the cluster, as when a ClusterClass patches them.
        """
        pool = self._make_part(item, _node_at(item, "spec"))
        machine = Successor(pool, is_control_plane, _node_at(item, *version_path), capabilities=self.capabilities)

        for reference in references:
            if reference.kind == CLUSTER.name:
                continue
            template = topology.find_target(self.tree, applier, reference)
            if reference.kind.endswith("MachineTemplate"):
                part = None
                if template:
                    part = self._make_part(template, _node_at(template, *TEMPLATE_SPEC_PATH), certain=certain)
                machine = replace(machine, infrastructure_kind=reference.kind, infrastructure=part)
            else:
                kind, spec = _find_bootstrap_config(template) or (reference.kind.removesuffix("Template"), None)
                part = self._make_part(template, spec, certain=certain) if template and spec else None
                machine = replace(machine, bootstrap_kind=kind, bootstrap=part)

        cluster = self._find_cluster(applier, item)
        return replace(
            self._with_servers(applier, machine),
            provider_talos=talos_inputs.find_provider_talos_version(self.tree, applier),
            kubeadm_provider=kubeadm_inputs.find_provider_release(self.tree, applier) if is_control_plane else "",
            network=_node_at(cluster, "spec", "clusterNetwork") if cluster else None,
        )

    def _with_servers(self, applier: Applier, machine: Successor) -> Successor:
        """Add Sidero's ServerClass, the Servers that the machine may be given, and the Environments that they boot."""
        server_class = self._find_server_class(applier, machine.infrastructure)
        servers = []
        if machine.infrastructure and machine.infrastructure_kind == "MetalMachineTemplate":
            candidates = talos_inputs.find_candidate_servers(self.tree, applier, machine.infrastructure, server_class)
            for server, certain in candidates:
                servers.append(self._make_part(server, _node_at(server, "spec"), certain=certain))

        environments = {}
        if server_class or servers:
            for environment in talos_inputs.find_environments(self.tree, applier):
                environments[environment.name] = self._make_part(environment, _node_at(environment, "spec"))
        return replace(machine, server_class=server_class, servers=tuple(servers) or None, environments=environments)

    def _find_server_class(self, applier: Applier, template: ConfigObject | None) -> ConfigObject | None:
        name = template.spec.text("serverClassRef", "name") if template and not template.spec.at("serverRef") else ""
        candidates = self.tree.resolve_reference(
            applier, name, lambda item: (item.group, item.kind) == (SIDERO_GROUP, "ServerClass")
        )
        if not candidates:
            return None
        _, server_class = candidates[0]
        return self._make_part(server_class, _node_at(server_class, "spec"))

    def _find_cluster(self, applier: Applier, item: Object) -> Object | None:
        def is_match(other: Object) -> bool:
            return other.is_a(CLUSTER) and may_be_same_namespace(other.namespace, item.namespace)

        candidates = self.tree.resolve_reference(applier, self.cluster_name(applier, item), is_match)
        return next((cluster for _, cluster in candidates), None)

    def cluster_name(self, applier: Applier, item: Object) -> str:
        return item.name if item.is_a(CLUSTER) else cluster_of_control_plane(self.tree, applier, item)

    def _find_control_plane(self, applier: Applier, workers: Object) -> Successor | None:
        """Return the control plane of a MachineDeployment's cluster, or None if it is missing or ambiguous."""
        cluster = self._find_cluster(applier, workers)
        name = cluster.root.text("spec", "controlPlaneRef", "name") if cluster else ""
        candidates = self.tree.resolve_reference(applier, name, lambda item: item.adapter is not None) if name else []
        cluster_name = declared_cluster_name(workers)
        if not candidates and cluster_name:  # fall back on the control planes' cluster label
            candidates = self.tree.index_visible_objects(applier, _cluster_label).get(cluster_name, [])

        candidates = [
            (owner, item) for owner, item in candidates if may_be_same_namespace(item.namespace, workers.namespace)
        ]
        candidates = closest_candidates(applier, candidates)
        if len(candidates) != 1:
            return None

        _, item = candidates[0]
        if item.adapter is None:
            return None
        pool = ConfigObject(item.kind, item.name, _node_at(item, "spec"))
        return Successor(pool, is_control_plane=True, version=_node_at(item, *item.adapter.version_path))

    def _make_part(self, item: Object, spec: YamlNode, *, certain: bool = True) -> ConfigObject:
        """Wrap one spec of a manifest for the rules, and remember the manifest for `owner_of`."""
        configs = item.root.at("spec", "controlPlaneConfig")
        # `init` configures only the first machine, unless a YAML alias gives `controlplane` the same spec.
        is_init_only = configs is not None and spec is configs.at("init") and spec is not configs.at("controlplane")
        part = ConfigObject(
            item.kind,
            item.name,
            spec,
            certain=certain,
            is_substituted=self.tree.is_substituted(item),
            is_init_config=is_init_only,
        )
        self._owners[id(part)] = part, item
        self._used_objects.add(id(item))
        return part


def _find_bootstrap_config(template: Object | None) -> tuple[str, YamlNode] | None:
    """Return the kind and the spec of the bootstrap configuration in a template."""
    if template and (specs := find_talos_configs(template)):
        return "TalosConfig", specs[0]
    spec = kubeadm_inputs.find_kubeadm_config(template) if template else None
    return ("KubeadmConfig", spec) if spec else None


def _cluster_label(item: Object) -> str:
    return declared_cluster_name(item) if item.adapter else ""


def _node_at(item: Object, *path: str) -> YamlNode:
    """Return the value at the path, or an empty one where it would be."""
    return item.root.at(*path) or YamlNode(None, item.place(*path))
