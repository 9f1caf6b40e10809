"""Collect the findings about a git range, and keep those that it causes or needs.

A repository may have many old problems, and the plan of a pull request should not list them all. A finding is shown if
the range introduces it, or if it stands in the way of a rollout that the range starts. The others are only counted. A
`Candidate` is a finding together with that decision.
"""

from collections.abc import Hashable, Iterator, Mapping, Sequence
from dataclasses import replace

from workflows.plan.accounting.accounts import Accounting
from workflows.plan.accounting.warnings import warnings
from workflows.plan.caused import caused, fingerprint
from workflows.plan.changes import Place
from workflows.plan.commit import Change
from workflows.plan.futile import futile
from workflows.plan.relevance import build_problems
from workflows.plan.rolling import Candidate, of_rollouts
from workflows.plan.templates import Missing
from workflows.verify.appliers.model import Applier
from workflows.verify.findings import Finding, Level
from workflows.verify.judge import OF_A_CHANGE, broken
from workflows.verify.rules import appliers, gate, groups, pruned, uncovered
from workflows.verify.tree import Tree

Rolled = Mapping[Place, Sequence[Change]]


def findings(accounting: Accounting, since: str, rolled: Rolled, missing: list[Missing]) -> tuple[list[Finding], int]:
    """Return the findings that concern the range, and the number of the others."""
    after = accounting.machines.after
    before = accounting.machines.before
    tree_candidates = list(_tree_candidates(accounting, rolled))
    candidates = [*tree_candidates, *_change_candidates(after, before, since, rolled, missing)]

    rule_candidates = list(of_rollouts(after, rolled))
    rule_candidates += _newly_caused(after, before, candidates + rule_candidates)
    # A missing template is a broken reference too, and has been reported in more detail.
    duplicates = {("reference", template.finding.place, template.reference.kind) for template in missing}
    for finding, is_relevant in rule_candidates:
        if (finding.rule, finding.place, finding.missing) not in duplicates:
            candidates.append(Candidate(finding, is_relevant))

    # A doubt needs no warning if a finding at the same place gives its cause.
    explained = {finding.place for finding in _relevant(tree_candidates) if finding.rule != "unread"}
    doubts = [doubt for doubt in accounting.doubts if doubt.at not in explained]
    shown = [*warnings(doubts, since), *accounting.findings, *_relevant(candidates)]
    hidden = {_key(candidate.finding) for candidate in candidates} - {_key(finding) for finding in shown}
    return shown, len(hidden)


def _tree_candidates(accounting: Accounting, rolled: Rolled) -> Iterator[Candidate]:
    """Yield the problems of the repository as a whole, such as broken builds and pools without a gate."""
    after = accounting.machines.after
    yield from build_problems(accounting, after, accounting.machines.before, _rolling_appliers(after, rolled))

    touched = {str(difference.item) for difference in accounting.differences}
    for finding in appliers.unlisted(after):
        if finding.object in touched:
            yield Candidate(finding, is_relevant=True)
    for finding in groups.misspelt(after):
        yield Candidate(finding, is_relevant=finding.object in touched)
    # A cluster that rolls out may be the one that has no gate, because the config file misspells it.
    for finding in uncovered.misnamed(after):
        yield Candidate(finding, is_relevant=bool(rolled) or finding.object in touched)
    # A pool that the gate misses is always shown. If it were shown only once it changes, that could be too late.
    for finding in gate.ungated(after):
        yield Candidate(finding, is_relevant=True)


def _rolling_appliers(tree: Tree, rolled: Rolled) -> set[Applier]:
    """Return the appliers of the pools that roll out, and of their Clusters."""
    names = set()
    for place, changes in rolled.items():
        names.add((place.realm, place.cluster))
        names.update((place.realm, change.pool.name) for change in changes)
    return {
        applier for applier, item in tree.judged if pruned.has_machines(item) and (applier.realm, item.name) in names
    }


def _change_candidates(
    after: Tree, before: Tree, since: str, rolled: Rolled, missing: list[Missing]
) -> Iterator[Candidate]:
    """Yield the findings that come from comparing the two commits."""
    for rule in OF_A_CHANGE:
        if rule is pruned.pruned:
            continue  # the plan lists those pools itself
        for finding in rule(after, before, since):
            yield Candidate(finding, is_relevant=True)
    for template in missing:
        yield Candidate(template.finding, is_relevant=template.is_new or _is_needed(template, rolled))
    for finding in futile(after, before, rolled):
        yield Candidate(finding, is_relevant=True)


def _newly_caused(after: Tree, before: Tree, candidates: list[Candidate]) -> Iterator[Candidate]:
    """Yield the new findings that are not shown already."""
    shown = {_key(finding) for finding in _relevant(candidates)}
    build_findings = set(broken(after))
    for finding in caused(after, before):
        if _key(finding) in shown:
            continue
        if finding in build_findings:  # `build_problems` has kept each build error that can affect a machine
            finding = replace(finding, level=Level.WARNING)
        yield Candidate(finding, is_relevant=True)


def _is_needed(template: Missing, rolled: Rolled) -> bool:
    """Return whether the rollout needs the template. A pool that keeps its machines needs none."""
    referrer = template.reference.of
    if not referrer.is_pool:
        return True
    return any(change.pool.name == referrer.name for change in rolled.get(template.place, ()))


def _relevant(candidates: list[Candidate]) -> list[Finding]:
    return [candidate.finding for candidate in candidates if candidate.is_relevant]


def _key(finding: Finding) -> Hashable:
    return fingerprint(finding), finding.place
