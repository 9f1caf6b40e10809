"""Turn what the rules of `guards.judge` say about a pool's next machine, its successor, into findings of `verify`.

The severity also depends on the cluster's waivers, and on whether a faulty Sidero Server (a host) suits another pool.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field

from guards.judge import findings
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
    usable_servers: set[int] = field(default_factory=set)
    """The `id()` of the manifest of each Server whose patches work for some pool that may be given it."""

    def evaluate(
        self,
        applier: Applier,
        manifest: Object,
        successors: Iterable[Successor],
        selected_rules: Iterable[findings.Rule],
    ) -> Iterator[VerifyFinding]:
        """Evaluate the rules for each successor, and attribute each finding to the object with the faulty part."""
        for successor in successors:
            for rule, problem in judge(successor, selected_rules):
                level, text = self._level_and_text(applier, manifest, rule, problem)
                if level is not findings.RuleLevel.NOT_CHECKED:
                    report = make_error if level is findings.RuleLevel.ERROR else make_warning
                    rule_id = rule.verify_id or rule.precondition_id
                    source = self.reader.source_manifest_of(problem.config_object)
                    yield report(rule_id, source, problem.yaml_node.place, text)
                elif applier.is_deployed:
                    self.reader.tree.skipped_check_findings.append(problem)

    def _level_and_text(
        self, applier: Applier, manifest: Object, rule: findings.Rule, problem: findings.RuleFinding
    ) -> tuple[findings.RuleLevel, str]:
        """Return how to report a problem, given the cluster's waivers and the other pools."""
        waivers = self._waivers(applier, manifest) if problem.level is findings.RuleLevel.ERROR else []
        level, text = findings.format_for_offline(rule, problem, waivers)

        # A Server that suits another pool may never be given to this one.
        suits_other_pool = (
            not problem.config_object.is_certain
            and id(self.reader.source_manifest_of(problem.config_object)) in self.usable_servers
        )
        if level is findings.RuleLevel.ERROR and suits_other_pool:
            return findings.RuleLevel.WARNING, f"if {manifest.kind} {manifest.name} is given it: {problem.text}"
        return level, text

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
        broken_part_ids = {
            id(problem.config_object) for _, problem in problems if problem.level is findings.RuleLevel.ERROR
        }
        usable = [server for server in successor.candidate_servers if id(server) not in broken_part_ids]
        manifest_ids |= {id(reader.source_manifest_of(server)) for server in usable}
    return manifest_ids
