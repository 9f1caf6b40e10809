"""Give the rules of `guards.judge` the pools of a repository, and turn their findings into those of `verify`.

Those rules ask whether the next machine of a pool would work: whether its Talos patches apply, for example. Their input
is a `Successor`, which consists of `Part`s: the specs of the pool, of its templates and of its possible Servers.
`Means` are the tools that the rules may use, such as talosctl. This module assembles that input from manifests, and
traces each problem back to the object that supplied the faulty part.
"""

import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, field, replace

from guards.judge import findings
from guards.judge.rules import OF_A_CHANGE, RULES, STEPS, judge
from guards.judge.successor import Means, NotYaml, Part, Successor
from guards.judge.talos import rules as talos
from guards.kube.access import BOOTSTRAP, CLUSTER, MACHINE_DEPLOYMENT
from guards.kube.capi.rows import skipped_checks
from guards.shared.naming import SKIP_CHECKS
from guards.talos import talosctl
from workflows.verify.appliers.model import Applier
from workflows.verify.findings import Finding, finding, warning
from workflows.verify.objects import Object, same_namespace
from workflows.verify.rules import kubeadm_inputs, parallel, talos_inputs, topology
from workflows.verify.rules.changes import both
from workflows.verify.rules.exempt import run_values
from workflows.verify.rules.pairs import cluster_of_control_plane
from workflows.verify.rules.references import TEMPLATE, Reference, cluster_of, references_of, templates_of
from workflows.verify.rules.talos import configurations
from workflows.verify.tree import Tree, closest
from workflows.yamls.located import Node

SIDERO = "metal.sidero.dev"
TALOSCTL_SECONDS = 120
"""How long talosctl may validate the configurations of one repository, which may have thousands."""


def rules(tree: Tree) -> Iterator[Finding]:
    """Return the findings about each pool's next machine, and about the Talos patches that no pool uses."""
    selected_rules = [rule for rule in RULES if rule not in STEPS]
    results: list[Finding] = []
    with _open_tools(tree) as means:
        reader = _Reader(tree, means)
        pools = [(applier, item, list(reader.successors(applier, item))) for applier, item in tree.judged]
        # A finding about a Server depends on whether any other pool can use it.
        for _, _, successors in pools:
            reader.find_servers_that_fit(successors)
        for applier, item, successors in pools:
            results += reader.findings(applier, item, successors, selected_rules)
        for applier, item in tree.judged:
            results += reader.findings(applier, item, reader.unused(item), selected_rules)
    return iter(dict.fromkeys(results))  # pools share templates


def steps(tree: Tree, before: Tree, since: str) -> Iterator[Finding]:
    """Yield the version changes that Kubernetes or Cluster API does not support."""
    reader = _Reader(tree, Means())
    old_reader = _Reader(before, Means())
    for pair in both(tree, before):
        (applier, item), (old_applier, old) = pair
        if item.is_a(MACHINE_DEPLOYMENT):
            machines = reader.successors(applier, item)
            changed = [replace(machine, rolls=True) for machine in machines if parallel.rolls(pair)]
        elif item.is_a(CLUSTER) and _chains_upgrades(topology.class_of(tree, applier, item)):
            changed = []
        else:
            pairs = zip(reader.successors(applier, item), old_reader.successors(old_applier, old), strict=False)
            changed = [replace(new, before=earlier) for new, earlier in pairs if new.is_control_plane][:1]
        yield from reader.findings(applier, item, changed, OF_A_CHANGE)


def _chains_upgrades(cluster_class: Object | None) -> bool:
    """Return whether the ClusterClass lets Cluster API upgrade through several minor versions in turn."""
    return bool(
        cluster_class
        and (cluster_class.root.at("spec", "kubernetesVersions") or cluster_class.root.at("spec", "upgrade"))
    )


@contextmanager
def _open_tools(tree: Tree) -> Iterator[Means]:
    """Provide the rules with a YAML parser and, if it is installed, with talosctl."""

    def documents(text: Node) -> list[Node]:
        parsed, broken = tree.sources.try_inline(text)
        if broken:
            raise NotYaml(broken.text, broken.place)
        return parsed

    with ExitStack() as stack:
        program = None
        with suppress(talosctl.Unavailable):
            program = _with_deadline(stack.enter_context(talosctl.session()))
        yield Means(documents, program, unfinished=True, kept=tree.verdicts)


def _with_deadline(program: talosctl.Talosctl) -> Callable[[], talosctl.Talosctl]:
    deadline = time.monotonic() + TALOSCTL_SECONDS

    def get() -> talosctl.Talosctl:
        if time.monotonic() > deadline:
            raise talosctl.Unavailable(f"talosctl has had its {TALOSCTL_SECONDS} seconds; verify a smaller folder")
        return program

    return get


@dataclass
class _Reader:
    """Builds the successors of a tree's pools, and remembers which object each of their parts came from."""

    tree: Tree
    means: Means
    _owners: dict[int, tuple[Part, Object]] = field(default_factory=dict)
    """The object of each Part, by the Part's identity."""
    _used_objects: set[int] = field(default_factory=set)
    _usable_servers: set[int] = field(default_factory=set)
    """The Servers whose patches work for some pool that may be given them."""

    def find_servers_that_fit(self, successors: Iterable[Successor]) -> None:
        """Record the Servers whose patches cause no error for one of these successors."""
        for successor in successors:
            if not successor.servers:
                continue
            problems = judge(successor, talos.RULES)
            broken = {id(problem.of) for _, problem in problems if problem.level is findings.Level.ERROR}
            self._usable_servers |= {
                id(self._owner(server)) for server in successor.servers if id(server) not in broken
            }

    def _owner(self, part: Part) -> Object:
        return self._owners[id(part)][1]

    def findings(
        self, applier: Applier, item: Object, successors: Iterable[Successor], selected_rules: Iterable[findings.Rule]
    ) -> Iterator[Finding]:
        """Evaluate the rules for each successor, and attribute each finding to the object with the faulty part."""
        for successor in successors:
            for rule, problem in judge(successor, selected_rules):
                waivers = self._waivers(applier, item) if problem.level is findings.Level.ERROR else []
                level, text = findings.offline(rule, problem, waivers)

                # A Server that suits another pool may never be given to this one.
                suits_other_pool = not problem.of.certain and id(self._owner(problem.of)) in self._usable_servers
                if level is findings.Level.ERROR and suits_other_pool:
                    level = findings.Level.WARNING
                    text = f"if {item.kind} {item.name} is given it: {problem.text}"

                if level is not findings.Level.NOT_CHECKED:
                    report = finding if level is findings.Level.ERROR else warning
                    yield report(rule.in_verify or rule.precondition, self._owner(problem.of), problem.at.place, text)
                elif applier.reached:
                    self.tree.not_checked.append(problem)

    def successors(self, applier: Applier, item: Object) -> Iterator[Successor]:
        """Yield the next machine of each pool that the object defines."""
        if item.is_a(CLUSTER):
            yield from self._topology_successors(applier, item)
        elif item.is_a(MACHINE_DEPLOYMENT):
            machine = self._make_successor(
                applier, item, (*TEMPLATE, "version"), references_of(item), is_control_plane=False
            )
            skipped = skipped_checks(item.plain) if item.root.text("metadata", "annotations", SKIP_CHECKS) else ()
            control_plane = None if item.is_empty else self._find_control_plane(applier, item)
            yield replace(machine, skipped_checks=skipped, control_plane=control_plane)
        elif item.is_control_plane:
            path = item.adapter.version_path if item.adapter else ("spec", "version")
            machine = self._make_successor(applier, item, path, references_of(item), is_control_plane=True)
            if item.adapter is None:
                yield machine
                return
            for spec in configurations(item) or [_node_at(item, *item.adapter.config_path)]:
                bootstrap = self._make_part(item, spec)
                kind = item.adapter.bootstrap.name
                yield replace(machine, bootstrap=bootstrap, bootstrap_kind=kind, provider=item.adapter.provider)

    def unused(self, item: Object) -> Iterator[Successor]:
        """Yield a machine without a version for a template, ServerClass or Server that no pool was seen to use."""
        if id(item) in self._used_objects:
            return

        no_version = Node("", item.root.place)
        for part in (self._make_part(item, spec) for spec in configurations(item)):
            yield Successor(part, item.group != BOOTSTRAP, no_version, "TalosConfig", part, means=self.means)
        if item.group == SIDERO and item.kind in ("ServerClass", "Server"):
            part = self._make_part(item, _node_at(item, "spec"))
            machine = Successor(part, False, no_version, "TalosConfig", means=self.means)
            yield replace(machine, servers=(part,)) if item.kind == "Server" else replace(machine, server_class=part)

    def _topology_successors(self, applier: Applier, cluster: Object) -> Iterator[Successor]:
        """Yield a successor for the control plane and for each worker class of a ClusterClass-based Cluster."""
        if cluster.root.at(*topology.TOPOLOGY) is None:
            return

        cluster_class = topology.class_of(self.tree, applier, cluster)
        templates = templates_of(cluster_class) if cluster_class else {}
        certain = not any(topology.unseen(self.tree, applier, cluster))

        roles = [("", "controlPlane", "machineInfrastructure")]
        roles += [(pool.text("class"), "bootstrap", "infrastructure") for pool in topology.pools_of(cluster)]
        for pool_class, *pool_roles in dict.fromkeys(roles):
            references = [templates[pool_class, role] for role in pool_roles if (pool_class, role) in templates]
            version_path = (*topology.TOPOLOGY, "version")
            machine = self._make_successor(
                applier, cluster, version_path, references, is_control_plane=not pool_class, certain=certain
            )
            yield machine if certain else replace(machine, infrastructure=None)

    def _make_successor(  # noqa: PLR0913
        self,
        applier: Applier,
        item: Object,
        version_path: tuple[str, ...],
        references: Iterable[Reference],
        *,
        is_control_plane: bool,
        certain: bool = True,
    ) -> Successor:
        """Assemble a pool's next machine from the templates that it refers to.

        `certain` is false if the templates may differ in the cluster, as when a ClusterClass patches them.
        """
        pool = self._make_part(item, _node_at(item, "spec"))
        machine = Successor(pool, is_control_plane, _node_at(item, *version_path), means=self.means)

        for reference in references:
            if reference.kind == CLUSTER.name:
                continue
            template = topology.there(self.tree, applier, reference)
            if reference.kind.endswith("MachineTemplate"):
                part = self._make_part(template, _node_at(template, *TEMPLATE), certain=certain) if template else None
                machine = replace(machine, infrastructure_kind=reference.kind, infrastructure=part)
            else:
                kind, spec = _find_bootstrap_config(template) or (reference.kind.removesuffix("Template"), None)
                part = self._make_part(template, spec, certain=certain) if template and spec else None
                machine = replace(machine, bootstrap_kind=kind, bootstrap=part)

        cluster = self._find_cluster(applier, item)
        return replace(
            self._with_servers(applier, machine),
            provider_talos=talos_inputs.provider_talos(self.tree, applier),
            kubeadm_provider=kubeadm_inputs.provider(self.tree, applier) if is_control_plane else "",
            network=_node_at(cluster, "spec", "clusterNetwork") if cluster else None,
        )

    def _with_servers(self, applier: Applier, machine: Successor) -> Successor:
        """Add Sidero's ServerClass, the Servers that the machine may be given, and the Environments that they boot."""
        server_class = self._find_server_class(applier, machine.infrastructure)
        servers = []
        if machine.infrastructure and machine.infrastructure_kind == "MetalMachineTemplate":
            for server, certain in talos_inputs.servers(self.tree, applier, machine.infrastructure, server_class):
                servers.append(self._make_part(server, _node_at(server, "spec"), certain=certain))

        environments = {}
        if server_class or servers:
            for environment in talos_inputs.environments(self.tree, applier):
                environments[environment.name] = self._make_part(environment, _node_at(environment, "spec"))
        return replace(machine, server_class=server_class, servers=tuple(servers) or None, environments=environments)

    def _find_server_class(self, applier: Applier, template: Part | None) -> Part | None:
        name = template.spec.text("serverClassRef", "name") if template and not template.spec.at("serverRef") else ""
        candidates = self.tree.meant(applier, name, lambda item: (item.group, item.kind) == (SIDERO, "ServerClass"))
        if not candidates:
            return None
        _, server_class = candidates[0]
        return self._make_part(server_class, _node_at(server_class, "spec"))

    def _find_cluster(self, applier: Applier, item: Object) -> Object | None:
        def is_match(other: Object) -> bool:
            return other.is_a(CLUSTER) and same_namespace(other.namespace, item.namespace)

        candidates = self.tree.meant(applier, self._cluster_name(applier, item), is_match)
        return next((cluster for _, cluster in candidates), None)

    def _cluster_name(self, applier: Applier, item: Object) -> str:
        return item.name if item.is_a(CLUSTER) else cluster_of_control_plane(self.tree, applier, item)

    def _find_control_plane(self, applier: Applier, workers: Object) -> Successor | None:
        """Return the control plane of a MachineDeployment's cluster, or None if it is missing or ambiguous."""
        cluster = self._find_cluster(applier, workers)
        name = cluster.root.text("spec", "controlPlaneRef", "name") if cluster else ""
        candidates = self.tree.meant(applier, name, lambda item: item.adapter is not None) if name else []
        # Fall back on the cluster label. "\0" matches nothing, whereas "" would match every unlabelled object.
        candidates = candidates or self.tree.around(applier, _cluster_label).get(cluster_of(workers) or "\0", [])
        candidates = [(owner, item) for owner, item in candidates if same_namespace(item.namespace, workers.namespace)]
        candidates = closest(applier, candidates)
        if len(candidates) != 1:
            return None

        _, item = candidates[0]
        if item.adapter is None:
            return None
        return Successor(
            Part(item.kind, item.name, _node_at(item, "spec")), True, _node_at(item, *item.adapter.version_path)
        )

    def _waivers(self, applier: Applier, item: Object) -> list[str]:
        namespace = item.namespace or applier.namespace
        return run_values(self.tree, applier, namespace, self._cluster_name(applier, item)).get("waive", "").split(",")

    def _make_part(self, item: Object, spec: Node, *, certain: bool = True) -> Part:
        configs = item.root.at("spec", "controlPlaneConfig")
        # With a YAML alias, both keys have the same spec.
        is_init_only = configs is not None and spec is configs.at("init") and spec is not configs.at("controlplane")
        part = Part(item.kind, item.name, spec, certain, self.tree.is_substituted(item), is_init_only)
        self._owners[id(part)] = part, item
        self._used_objects.add(id(item))
        return part


def _find_bootstrap_config(template: Object | None) -> tuple[str, Node] | None:
    """Return the kind and the spec of the bootstrap configuration in a template."""
    if template and (specs := configurations(template)):
        return "TalosConfig", specs[0]
    spec = kubeadm_inputs.configuration(template) if template else None
    return ("KubeadmConfig", spec) if spec else None


def _cluster_label(item: Object) -> str:
    return cluster_of(item) if item.adapter else ""


def _node_at(item: Object, *path: str) -> Node:
    """Return the value at the path, or an empty one where it would be."""
    return item.root.at(*path) or Node(None, item.place(*path))
