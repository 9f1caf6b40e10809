"""Check whether the next machine of each pool would work: whether its Talos patches apply, for example.

The rules are those of `guards.judge`, which a run evaluates too. This module evaluates them for the pools of a
repository, and traces each problem back to the manifest that caused it.
"""

import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, field, replace

from guards.judge import findings
from guards.judge.rules import OF_A_CHANGE, RULES, STEPS, judge
from guards.judge.successor import Means, NotYaml, Successor
from guards.judge.talos import rules as talos
from guards.kube.access import CLUSTER, MACHINE_DEPLOYMENT
from guards.talos import talosctl
from workflows.verify.appliers.model import Applier
from workflows.verify.findings import Finding, finding, warning
from workflows.verify.objects import Object
from workflows.verify.rules import parallel, topology
from workflows.verify.rules.changes import both
from workflows.verify.rules.exempt import run_values
from workflows.verify.rules.successor_reader import SuccessorReader
from workflows.verify.tree import Tree
from workflows.yamls.located import Node

TALOSCTL_SECONDS = 120
"""How long talosctl may validate the configurations of one repository, which may have thousands."""


def rules(tree: Tree) -> Iterator[Finding]:
    """Return the findings about each pool's next machine, and about the Talos patches that no pool uses."""
    selected_rules = [rule for rule in RULES if rule not in STEPS]
    results: list[Finding] = []
    with _open_tools(tree) as means:
        reader = SuccessorReader(tree, means)
        evaluator = _Evaluator(reader)
        pools = [(applier, item, list(reader.successors(applier, item))) for applier, item in tree.judged]

        # A finding about a Server depends on whether any other pool can use it.
        for _, _, successors in pools:
            evaluator.record_usable_servers(successors)

        for applier, item, successors in pools:
            results += evaluator.evaluate(applier, item, successors, selected_rules)
        for applier, item in tree.judged:
            results += evaluator.evaluate(applier, item, reader.unused_successors(item), selected_rules)
    return iter(dict.fromkeys(results))  # pools share templates


def steps(tree: Tree, before: Tree, since: str) -> Iterator[Finding]:
    """Yield the version changes that Kubernetes or Cluster API does not support."""
    reader = SuccessorReader(tree, Means())
    old_reader = SuccessorReader(before, Means())
    evaluator = _Evaluator(reader)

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
        yield from evaluator.evaluate(applier, item, changed, OF_A_CHANGE)


def _chains_upgrades(cluster_class: Object | None) -> bool:
    """Return whether the ClusterClass lets Cluster API upgrade through several minor versions in turn."""
    if cluster_class is None:
        return False
    return bool(cluster_class.root.at("spec", "kubernetesVersions") or cluster_class.root.at("spec", "upgrade"))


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
        yield Means(documents, talosctl=program, unfinished=True, kept=tree.verdicts)


def _with_deadline(program: talosctl.Talosctl) -> Callable[[], talosctl.Talosctl]:
    deadline = time.monotonic() + TALOSCTL_SECONDS

    def get() -> talosctl.Talosctl:
        if time.monotonic() > deadline:
            raise talosctl.Unavailable(f"talosctl has had its {TALOSCTL_SECONDS} seconds; verify a smaller folder")
        return program

    return get


@dataclass
class _Evaluator:
    """Evaluates rules for the successors that `reader` has built, and words the results as findings of `verify`."""

    reader: SuccessorReader
    _usable_servers: set[int] = field(default_factory=set)
    """The Servers whose patches work for some pool that may be given them."""

    def record_usable_servers(self, successors: Iterable[Successor]) -> None:
        """Record the Servers whose patches cause no error for one of these successors."""
        for successor in successors:
            if not successor.servers:
                continue
            problems = judge(successor, talos.RULES)
            broken = {id(problem.of) for _, problem in problems if problem.level is findings.Level.ERROR}
            usable = [server for server in successor.servers if id(server) not in broken]
            self._usable_servers |= {id(self.reader.owner_of(server)) for server in usable}

    def evaluate(
        self, applier: Applier, item: Object, successors: Iterable[Successor], selected_rules: Iterable[findings.Rule]
    ) -> Iterator[Finding]:
        """Evaluate the rules for each successor, and attribute each finding to the object with the faulty part."""
        for successor in successors:
            for rule, problem in judge(successor, selected_rules):
                waivers = self._waivers(applier, item) if problem.level is findings.Level.ERROR else []
                level, text = findings.offline(rule, problem, waivers)

                # A Server that suits another pool may never be given to this one.
                suits_other_pool = (
                    not problem.of.certain and id(self.reader.owner_of(problem.of)) in self._usable_servers
                )
                if level is findings.Level.ERROR and suits_other_pool:
                    level = findings.Level.WARNING
                    text = f"if {item.kind} {item.name} is given it: {problem.text}"

                if level is not findings.Level.NOT_CHECKED:
                    report = finding if level is findings.Level.ERROR else warning
                    rule_id = rule.in_verify or rule.precondition
                    yield report(rule_id, self.reader.owner_of(problem.of), problem.at.place, text)
                elif applier.reached:
                    self.reader.tree.not_checked.append(problem)

    def _waivers(self, applier: Applier, item: Object) -> list[str]:
        namespace = item.namespace or applier.namespace
        cluster = self.reader.cluster_name(applier, item)
        parameters = run_values(self.reader.tree, applier, namespace, cluster)
        return parameters.get("waive", "").split(",")
