"""Turn what the rules of `guards.judge` say about a pool's next machine, its successor, into findings of `verify`.

The severity also depends on the cluster's waivers, and on whether a faulty Sidero Server (a host) suits another pool.

A *problem* is a rule's result. It blames a `config_object`, such as the spec of a template or a Server. Each pool gets
its own config object for a Server, so Servers are compared across pools by the identity of their manifest.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field

from guards.judge.findings import Rule, RuleFinding, RuleLevel, format_for_offline
from guards.judge.rules import judge
from guards.judge.successor import Successor
from guards.judge.talos import rules as talos_rules
from workflows.verify.appliers.model import Applier
from workflows.verify.findings import VerifyFinding, make_error, make_warning
from workflows.verify.objects import Object
from workflows.verify.rules.exempt import find_run_parameters
from workflows.verify.rules.successor_reader import SuccessorReader


@dataclass
class Evaluator:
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
        """Return how to report a problem, given the cluster's waivers and the other pools."""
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
        """Return the preconditions that the cluster's `waive` parameter turns off."""
        namespace = manifest.namespace or applier.default_namespace
        cluster = self.reader.cluster_name(applier, manifest)
        parameters = find_run_parameters(self.reader.tree, applier, namespace, cluster)
        return parameters.get("waive", "").split(",")


def find_usable_servers(reader: SuccessorReader, successors: Iterable[Successor]) -> set[int]:
    """Return the `id()` of the manifest of each Server whose patches cause no error for one of these successors."""
    manifest_ids: set[int] = set()
    for successor in successors:
        if not successor.candidate_servers:
            continue
        problems = judge(successor, talos_rules.RULES)
        faulty_config_ids = {id(problem.config_object) for _, problem in problems if problem.level is RuleLevel.ERROR}
        usable = [server for server in successor.candidate_servers if id(server) not in faulty_config_ids]
        manifest_ids |= {id(reader.source_manifest_of(server)) for server in usable}
    return manifest_ids
