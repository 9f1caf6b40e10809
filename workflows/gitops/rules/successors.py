"""Check whether the next machine of each pool would work: whether its Talos patches apply, for example.

The rules are those of `guards.judge`, which a run evaluates too. This module evaluates them for the pools of a
repository, and traces each problem back to the manifest that caused it.

A Sidero Server is a bare-metal host with Talos patches of its own.
Suppose that the control plane and the workers may both be given a Server whose patch applies only to a control-plane
configuration. The workers may never get it, so their finding is only a warning. If the patch works for no pool, it
stays an error. `check_successors` therefore first finds the usable Servers of all pools, and then reports.

A *problem* is a rule's result. It blames a `config_object`, such as the spec of a template or a Server. Each pool gets
its own config object for a Server, so Servers are compared across pools by the identity of their manifest. The severity
also depends on the cluster's waivers.
"""

import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, field, replace

from guards.judge.findings import Rule, RuleFinding, RuleLevel, format_for_offline
from guards.judge.rules import COMPARISON_RULES, RULES, VERSION_STEP_RULES, judge
from guards.judge.successor import Capabilities, InvalidPatchYaml, Successor
from guards.judge.talos import rules as talos_rules
from guards.kube.access import CLUSTER, MACHINE_DEPLOYMENT
from guards.shared.located import YamlNode
from guards.talos import talosctl
from workflows.gitops.appliers.model import Applier
from workflows.gitops.clusters import topology
from workflows.gitops.clusters.comparison import pair_with_base_objects
from workflows.gitops.clusters.exempt import find_run_parameters
from workflows.gitops.clusters.pairs import find_cluster_name
from workflows.gitops.clusters.successor_reader import SuccessorReader
from workflows.gitops.findings import VerifyFinding, make_error, make_warning
from workflows.gitops.objects import Object
from workflows.gitops.rules import parallel
from workflows.gitops.tree import ObjectChange, Tree

_TALOSCTL_BUDGET_SECONDS = 120
"""How long talosctl may validate the configurations of one repository, which may have thousands."""


def check_successors(tree: Tree) -> Iterator[VerifyFinding]:
    """Return the findings about each pool's next machine, and about the Talos patches that no pool uses."""
    # The version step rules need the previous version, which a single commit does not show.
    selected_rules = [rule for rule in RULES if rule not in VERSION_STEP_RULES]
    findings: list[VerifyFinding] = []
    with _open_capabilities(tree) as capabilities:
        reader = SuccessorReader(tree, capabilities)
        successors_by_manifest = []
        all_successors: list[Successor] = []
        for applier, manifest in tree.readable_objects:
            successors = list(reader.successors(applier, manifest))
            successors_by_manifest.append((applier, manifest, successors))
            all_successors += successors

        evaluator = _Evaluator(reader, _find_usable_servers(reader, all_successors))
        for applier, manifest, successors in successors_by_manifest:
            findings += evaluator.evaluate(applier, manifest, successors, selected_rules)

        # Having read every pool, the reader now knows which templates and Servers none of them uses.
        for applier, manifest in tree.readable_objects:
            findings += evaluator.evaluate(applier, manifest, reader.unused_successors(manifest), selected_rules)
    return iter(dict.fromkeys(findings))  # drop duplicates, which arise when pools share a template


@contextmanager
def _open_capabilities(tree: Tree) -> Iterator[Capabilities]:
    """Provide the rules with a YAML parser and, if it is installed, with talosctl."""

    def parse_patch(text: YamlNode) -> list[YamlNode]:
        parsed, parse_error = tree.document_cache.try_parse_inline(text)
        if parse_error:
            raise InvalidPatchYaml(parse_error.message, parse_error.place)
        return parsed

    with ExitStack() as stack:
        get_talosctl = None
        with suppress(talosctl.TalosctlUnavailable):
            session = stack.enter_context(talosctl.talosctl_session())
            get_talosctl = _with_deadline(session)
        yield Capabilities(
            parse_patch, get_talosctl=get_talosctl, may_have_placeholders=True, cache=tree.talosctl_cache
        )


def _with_deadline(session: talosctl.Talosctl) -> Callable[[], talosctl.Talosctl]:
    """Return a function that provides talosctl, and raises TalosctlUnavailable once the time budget is spent."""
    deadline = time.monotonic() + _TALOSCTL_BUDGET_SECONDS

    def get_talosctl() -> talosctl.Talosctl:
        if time.monotonic() > deadline:
            raise talosctl.TalosctlUnavailable(
                f"talosctl has had its {_TALOSCTL_BUDGET_SECONDS} seconds; verify a smaller folder"
            )
        return session

    return get_talosctl


def check_version_steps(tree: Tree, before: Tree, since: str) -> Iterator[VerifyFinding]:
    """Yield the version changes that are not supported, and the edits that new machines do not apply."""
    reader = SuccessorReader(tree, Capabilities())
    old_reader = SuccessorReader(before, Capabilities())
    evaluator = _Evaluator(reader)

    for pair in pair_with_base_objects(tree, before):
        applier, manifest = pair.after
        successors = _changed_successors(pair, reader, old_reader)
        yield from evaluator.evaluate(applier, manifest, successors, COMPARISON_RULES)


def _changed_successors(change: ObjectChange, reader: SuccessorReader, old_reader: SuccessorReader) -> list[Successor]:
    """Return the successors of a changed object whose version has to be checked.

    Workers are checked only if the change rolls them out. Each is paired with its earlier version.
    """
    applier, manifest = change.after
    pairs = zip(reader.successors(applier, manifest), old_reader.successors(*change.before), strict=False)
    if manifest.is_kind(MACHINE_DEPLOYMENT):
        if not parallel.find_rollout_fields(change):
            return []
        return [replace(new, is_rolling=True, before_change=old) for new, old in pairs]
    if manifest.is_kind(CLUSTER) and _chains_upgrades(topology.find_cluster_class(reader.tree, applier, manifest)):
        return []

    control_planes = [replace(new, before_change=old) for new, old in pairs if new.is_control_plane]
    return control_planes[:1]  # a Talos control plane can have two configurations, but they share its version


def _chains_upgrades(cluster_class: Object | None) -> bool:
    """Return whether the ClusterClass lets Cluster API upgrade through several minor versions in turn."""
    if cluster_class is None:
        return False
    return bool(cluster_class.root.at("spec", "kubernetesVersions") or cluster_class.root.at("spec", "upgrade"))


@dataclass
class _Evaluator:
    """Evaluates rules for the successors that `reader` has built, and words the results as findings of `verify`."""

    reader: SuccessorReader
    usable_server_ids: set[int] = field(default_factory=set)
    """The `id()` of the manifest of each Server whose patches work for some pool that may be given it."""

    def evaluate(
        self,
        applier: Applier,
        manifest: Object,
        successors: Iterable[Successor],
        selected_rules: Iterable[Rule],
    ) -> Iterator[VerifyFinding]:
        """Evaluate the rules for each successor, and attribute each finding to the manifest that is at fault.

        A check that could not run yields nothing. For a deployed pool, it is added to the tree's skipped checks.
        """
        for successor in successors:
            for rule, problem in judge(successor, selected_rules):
                level, text = self._level_and_text(applier, manifest, rule, problem)
                if level is not RuleLevel.NOT_CHECKED:
                    make_finding = make_error if level is RuleLevel.ERROR else make_warning
                    rule_id = rule.verify_id or rule.precondition_id
                    source = self.reader.source_manifest_of(problem.config_object)
                    yield make_finding(rule_id, source, problem.yaml_node.place, text)
                elif applier.is_deployed:
                    self.reader.tree.skipped_check_findings.append(problem)

    def _level_and_text(
        self, applier: Applier, manifest: Object, rule: Rule, problem: RuleFinding
    ) -> tuple[RuleLevel, str]:
        waivers = self._waivers(applier, manifest) if problem.level is RuleLevel.ERROR else []
        level, text = format_for_offline(rule, problem, waivers)

        if level is RuleLevel.ERROR and self._blames_server_of_other_pool(problem):
            return RuleLevel.WARNING, f"if {manifest.kind} {manifest.name} is given it: {problem.text}"
        return level, text

    def _blames_server_of_other_pool(self, problem: RuleFinding) -> bool:
        """Return whether the faulty Server works for another pool, and may never be given to this one."""
        if problem.config_object.is_certain:  # this pool is sure to get it
            return False
        source = self.reader.source_manifest_of(problem.config_object)
        return id(source) in self.usable_server_ids

    def _waivers(self, applier: Applier, manifest: Object) -> list[str]:
        namespace = manifest.namespace or applier.default_namespace
        cluster = find_cluster_name(self.reader.tree, (applier, manifest))
        parameters = find_run_parameters(self.reader.tree, applier, namespace, cluster)
        return parameters.get("waive", "").split(",")


def _find_usable_servers(reader: SuccessorReader, successors: Iterable[Successor]) -> set[int]:
    """Return the `id()` of the manifest of each Server whose patches cause no error for one of these successors."""
    manifest_ids: set[int] = set()
    for successor in successors:
        if not successor.candidate_servers:
            continue
        problems = judge(successor, talos_rules.RULES)
        faulty_config_ids = {id(problem.config_object) for _, problem in problems if problem.level is RuleLevel.ERROR}
        for server in successor.candidate_servers:
            if id(server) not in faulty_config_ids:
                manifest_ids.add(id(reader.source_manifest_of(server)))
    return manifest_ids
