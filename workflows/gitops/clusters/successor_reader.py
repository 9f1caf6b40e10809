"""Describe the next machine of each pool from a repository's manifests, as input for the rules of `guards.judge`.

Such a description is a `Successor`. Its *parts* are `ConfigObject`s: the specs of the pool, of its templates, and of
the Sidero Servers that the machine may be given. A rule blames a part, and `source_manifest_of` finds its manifest.

Call `successors` for every manifest first, and then `unused_successors`, so that templates without a pool are checked
too. A pool is defined by a MachineDeployment, a control plane, or the topology of a Cluster with a ClusterClass. All
three lead to `_make_successor`, which follows the references. With Sidero, for example:

    MachineDeployment -> TalosConfigTemplate
                      -> MetalMachineTemplate -> ServerClass -> Servers

A part is certain if the machine is sure to get it as it is written. That is not so for a Server that the pool may not
be given, or for a template that a ClusterClass may patch. The `applier` that is passed along is the pool's, and
determines which objects a reference can resolve to.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field, replace

from guards.judge.successor import Capabilities, ConfigObject, Successor
from guards.judge.talos.releases import find_provider_talos
from guards.kube.access import BOOTSTRAP_GROUP, CLUSTER, MACHINE_DEPLOYMENT, SIDERO_GROUP
from guards.kube.capi.rows import parse_skipped_checks
from guards.shared.located import YamlNode
from guards.shared.naming import SKIP_CHECKS
from workflows.gitops.appliers.model import Applier
from workflows.gitops.clusters import provider_inputs, topology
from workflows.gitops.clusters.pairs import find_cluster_name
from workflows.gitops.clusters.provider_inputs import find_talos_configs
from workflows.gitops.clusters.references import (
    NO_WORKER_CLASS,
    TEMPLATE_SPEC_PATH,
    TemplateReference,
    class_template_refs,
    declared_cluster_name,
    list_references,
)
from workflows.gitops.objects import Object, may_be_same_namespace
from workflows.gitops.tree import AppliedObject, Tree, closest_candidates


@dataclass(frozen=True)
class _Template:
    """What the tree shows of a pool's bootstrap or infrastructure template."""

    kind: str = ""  # empty if the pool refers to no such template
    part: ConfigObject | None = None  # None if the template is not in the tree, or its provider is not supported


@dataclass
class SuccessorReader:
    """Builds the successors of a tree's pools, and remembers which object each of their parts came from."""

    tree: Tree
    capabilities: Capabilities  # the tools that the rules may use, such as talosctl
    _manifest_by_part_id: dict[int, tuple[ConfigObject, Object]] = field(default_factory=dict)
    """Each part with its manifest, by the part's `id()`. Keeping the part alive keeps that id from being reused."""
    _used_manifest_ids: set[int] = field(default_factory=set)  # the `id()` of each manifest from which a part was taken

    def source_manifest_of(self, part: ConfigObject) -> Object:
        _, manifest = self._manifest_by_part_id[id(part)]
        return manifest

    def successors(self, applier: Applier, manifest: Object) -> Iterator[Successor]:
        """Yield the next machine of each pool that the object defines."""
        if manifest.is_kind(CLUSTER):
            yield from self._topology_successors(applier, manifest)
        elif manifest.is_kind(MACHINE_DEPLOYMENT):
            yield self._worker_successor(applier, manifest)
        elif manifest.is_control_plane:
            yield from self._control_plane_successors(applier, manifest)

    def _worker_successor(self, applier: Applier, pool: Object) -> Successor:
        """Return a MachineDeployment's next machine, with the control plane that it would join."""
        version_path = (*TEMPLATE_SPEC_PATH, "version")
        successor = self._make_successor(applier, pool, version_path, list_references(pool), is_control_plane=False)

        skip_annotation = pool.root.text("metadata", "annotations", SKIP_CHECKS)
        skipped = parse_skipped_checks(pool.plain_data) if skip_annotation else ()
        # An empty pool has no machine that would join.
        control_plane = None if pool.is_scaled_to_zero else self._find_control_plane(applier, pool)
        return replace(successor, skipped_preflight_checks=skipped, control_plane=control_plane)

    def _control_plane_successors(self, applier: Applier, pool: Object) -> Iterator[Successor]:
        """Yield a machine for each bootstrap configuration. Talos can have two: `controlplane` and `init`."""
        adapter = pool.control_plane_adapter
        version_path = adapter.version_path if adapter else ("spec", "version")
        successor = self._make_successor(applier, pool, version_path, list_references(pool), is_control_plane=True)
        if adapter is None:  # the configuration of an unsupported provider cannot be read
            yield successor
            return

        specs = find_talos_configs(pool) or [_node_at(pool, *adapter.config_path)]
        for spec in specs:
            config = self._make_part(pool, spec)
            yield replace(
                successor,
                bootstrap=config,
                bootstrap_kind=adapter.bootstrap.name,
            )

    def unused_successors(self, manifest: Object) -> Iterator[Successor]:
        """Yield a machine without a version for a template, ServerClass or Server that no pool uses.

        Call `successors` for every pool first, because that records which manifests are used.
        """
        if id(manifest) in self._used_manifest_ids:
            return

        yield from self._unused_config_successors(manifest)
        if manifest.group == SIDERO_GROUP and manifest.kind in ("ServerClass", "Server"):
            yield self._unused_sidero_successor(manifest)

    def _unused_config_successors(self, manifest: Object) -> Iterator[Successor]:
        for spec in find_talos_configs(manifest):
            part = self._make_part(manifest, spec)
            yield Successor(
                part,
                is_control_plane=manifest.group != BOOTSTRAP_GROUP,
                version=_unknown_version(manifest),
                bootstrap_kind="TalosConfig",
                bootstrap=part,
                capabilities=self.capabilities,
            )

    def _unused_sidero_successor(self, manifest: Object) -> Successor:
        part = self._make_part(manifest, _node_at(manifest, "spec"))
        is_server = manifest.kind == "Server"
        return Successor(
            part,
            is_control_plane=False,
            version=_unknown_version(manifest),
            bootstrap_kind="TalosConfig",
            candidate_servers=(part,) if is_server else None,
            server_class=None if is_server else part,
            capabilities=self.capabilities,
        )

    def _topology_successors(self, applier: Applier, cluster: Object) -> Iterator[Successor]:
        """Yield a successor for the control plane and for each worker class of a ClusterClass-based Cluster."""
        if cluster.root.at(*topology.TOPOLOGY_PATH) is None:
            return

        cluster_class = topology.find_cluster_class(self.tree, applier, cluster)
        templates = class_template_refs(cluster_class) if cluster_class else {}
        is_certain = not any(topology.explain_unverified(self.tree, applier, cluster))
        version_path = (*topology.TOPOLOGY_PATH, "version")

        for worker_class, roles in _list_template_roles(cluster):
            references = [templates[worker_class, role] for role in roles if (worker_class, role) in templates]
            is_control_plane = worker_class == NO_WORKER_CLASS
            successor = self._make_successor(
                applier, cluster, version_path, references, is_control_plane=is_control_plane, is_certain=is_certain
            )
            if not is_certain:  # the template in git may not be the one that the machine gets
                successor = replace(successor, infrastructure=None)
            yield successor

    def _make_successor(  # noqa: PLR0913
        self,
        applier: Applier,
        manifest: Object,
        version_path: tuple[str, ...],
        references: Iterable[TemplateReference],
        *,
        is_control_plane: bool,
        is_certain: bool = True,
    ) -> Successor:
        """Assemble a pool's next machine from the templates that it refers to.

        `is_certain` is false if the templates may differ in the cluster, as when a ClusterClass patches them.
        """
        pool_part = self._make_part(manifest, _node_at(manifest, "spec"))
        infrastructure, bootstrap = self._read_templates(applier, references, is_certain=is_certain)
        cluster = self._find_cluster(applier, manifest)
        server_class = self._find_server_class(applier, infrastructure.part)
        servers = self._read_servers(applier, infrastructure, server_class)
        environments = {}
        if server_class or servers:
            environments = self._read_environments(applier)
        provider_release = ""
        if is_control_plane:
            provider_release = provider_inputs.find_provider_release(self.tree, applier)
        bootstrap_releases = provider_inputs.find_bootstrap_releases(self.tree, applier)

        return Successor(
            pool_part,
            is_control_plane=is_control_plane,
            version=_node_at(manifest, *version_path),
            bootstrap_kind=bootstrap.kind,
            bootstrap=bootstrap.part,
            infrastructure_kind=infrastructure.kind,
            infrastructure=infrastructure.part,
            server_class=server_class,
            candidate_servers=tuple(servers) or None,
            environments=environments,
            talos_provider_releases=bootstrap_releases,
            provider_talos_version=find_provider_talos(bootstrap_releases),
            kubeadm_provider_version=provider_release,
            cluster_network=_node_at(cluster, "spec", "clusterNetwork") if cluster else None,
            capabilities=self.capabilities,
        )

    def _read_templates(
        self, applier: Applier, references: Iterable[TemplateReference], *, is_certain: bool
    ) -> tuple[_Template, _Template]:
        """Return the infrastructure and the bootstrap template. A pool's only other reference is to its Cluster."""
        infrastructure = bootstrap = _Template()
        for reference in references:
            if reference.kind.endswith("MachineTemplate"):
                infrastructure = self._read_infrastructure(applier, reference, is_certain=is_certain)
            elif reference.kind != CLUSTER.name:
                bootstrap = self._read_bootstrap(applier, reference, is_certain=is_certain)
        return infrastructure, bootstrap

    def _read_infrastructure(self, applier: Applier, reference: TemplateReference, *, is_certain: bool) -> _Template:
        manifest = topology.find_referenced_object(self.tree, applier, reference)
        if manifest is None:
            return _Template(reference.kind)
        spec = _node_at(manifest, *TEMPLATE_SPEC_PATH)
        return _Template(reference.kind, self._make_part(manifest, spec, is_certain=is_certain))

    def _read_bootstrap(self, applier: Applier, reference: TemplateReference, *, is_certain: bool) -> _Template:
        if manifest := topology.find_referenced_object(self.tree, applier, reference):
            if specs := find_talos_configs(manifest):
                return _Template("TalosConfig", self._make_part(manifest, specs[0], is_certain=is_certain))
            if spec := provider_inputs.find_kubeadm_config(manifest):
                return _Template("KubeadmConfig", self._make_part(manifest, spec, is_certain=is_certain))
        return _Template(reference.kind.removesuffix("Template"))

    def _read_servers(
        self, applier: Applier, template: _Template, server_class: ConfigObject | None
    ) -> list[ConfigObject]:
        """Return the Sidero Servers that a machine of this infrastructure template may be given."""
        if template.part is None or template.kind != "MetalMachineTemplate":
            return []
        candidates = provider_inputs.find_candidate_servers(self.tree, applier, template.part, server_class)
        servers = []
        for server, is_selected in candidates:
            servers.append(self._make_part(server, _node_at(server, "spec"), is_certain=is_selected))
        return servers

    def _read_environments(self, applier: Applier) -> dict[str, ConfigObject]:
        """Return the Sidero Environments that a Server can boot, by name."""
        environments = {}
        for manifest in provider_inputs.find_objects_of_kind(self.tree, applier, SIDERO_GROUP, "Environment"):
            environments[manifest.name] = self._make_part(manifest, _node_at(manifest, "spec"))
        return environments

    def _find_server_class(self, applier: Applier, template: ConfigObject | None) -> ConfigObject | None:
        """Return the template's Sidero ServerClass. It is ignored if the template names one Server in `serverRef`."""
        name = ""
        if template and not template.spec.at("serverRef"):
            name = template.spec.text("serverClassRef", "name")
        candidates = self.tree.resolve_reference(
            applier, name, lambda manifest: (manifest.group, manifest.kind) == (SIDERO_GROUP, "ServerClass")
        )
        if not candidates:
            return None
        _, server_class = candidates[0]
        return self._make_part(server_class, _node_at(server_class, "spec"))

    def _find_cluster(self, applier: Applier, manifest: Object) -> Object | None:
        def is_cluster_in_namespace(other: Object) -> bool:
            return other.is_kind(CLUSTER) and may_be_same_namespace(other.namespace, manifest.namespace)

        name = find_cluster_name(self.tree, (applier, manifest))
        candidates = self.tree.resolve_reference(applier, name, is_cluster_in_namespace)
        return next((cluster for _, cluster in candidates), None)

    def _find_control_plane(self, applier: Applier, workers: Object) -> Successor | None:
        """Return the control plane of a MachineDeployment's cluster, or None if it is missing or ambiguous."""
        candidates = closest_candidates(applier, self._control_plane_candidates(applier, workers))
        if len(candidates) != 1:
            return None

        _, manifest = candidates[0]
        if manifest.control_plane_adapter is None or manifest.unknown_version_reason:
            return None
        part = ConfigObject(manifest.kind, manifest.name, _node_at(manifest, "spec"))
        return Successor(
            part, is_control_plane=True, version=_node_at(manifest, *manifest.control_plane_adapter.version_path)
        )

    def _control_plane_candidates(self, applier: Applier, workers: Object) -> list[AppliedObject]:
        cluster = self._find_cluster(applier, workers)
        candidates = []
        if cluster:
            name = cluster.root.text("spec", "controlPlaneRef", "name")
            if name:
                candidates = self.tree.resolve_reference(
                    applier, name, lambda manifest: manifest.control_plane_adapter is not None
                )
        cluster_name = declared_cluster_name(workers)
        if not candidates and cluster_name:  # fall back on the control planes' cluster label
            candidates = self.tree.index_visible_objects(applier, _control_plane_cluster_name).get(cluster_name, [])

        in_namespace = []
        for other_applier, manifest in candidates:
            if may_be_same_namespace(manifest.namespace, workers.namespace):
                in_namespace.append((other_applier, manifest))
        return in_namespace

    def _make_part(self, manifest: Object, spec: YamlNode, *, is_certain: bool = True) -> ConfigObject:
        """Wrap one spec of a manifest for the rules, and remember the manifest for `source_manifest_of`."""
        configs = manifest.root.at("spec", "controlPlaneConfig")
        # `init` configures only the first machine, unless a YAML alias gives `controlplane` the same spec.
        is_init_only = configs is not None and spec is configs.at("init") and spec is not configs.at("controlplane")
        part = ConfigObject(
            manifest.kind,
            manifest.name,
            spec,
            is_certain=is_certain,
            is_substituted=self.tree.may_substitute_variables(manifest),
            is_init_config=is_init_only,
        )
        self._manifest_by_part_id[id(part)] = part, manifest
        self._used_manifest_ids.add(id(manifest))
        return part


def _list_template_roles(cluster: Object) -> list[tuple[str, tuple[str, str]]]:
    """Return each class of pools that the Cluster uses, with the roles of its two templates in the ClusterClass."""
    classes = [(NO_WORKER_CLASS, ("controlPlane", "machineInfrastructure"))]
    for worker_pool in topology.list_worker_pools(cluster):
        classes.append((worker_pool.text("class"), ("bootstrap", "infrastructure")))
    return list(dict.fromkeys(classes))


def _control_plane_cluster_name(manifest: Object) -> str:
    return declared_cluster_name(manifest) if manifest.control_plane_adapter else ""


def _unknown_version(manifest: Object) -> YamlNode:
    return YamlNode("", manifest.root.place)


def _node_at(manifest: Object, *path: str) -> YamlNode:
    """Return the value at the path, or an empty one where it would be."""
    return manifest.root.at(*path) or YamlNode(None, manifest.place(*path))
