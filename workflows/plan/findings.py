"""Collect the findings about a git range, and keep those that it causes or needs."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace

from workflows.plan.accounting.accounts import Accounting
from workflows.plan.accounting.warnings import warnings
from workflows.plan.caused import caused, what_it_says
from workflows.plan.changes import Place
from workflows.plan.commit import Change
from workflows.plan.futile import futile
from workflows.plan.relevance import sorted_out
from workflows.plan.rolling import Sorted, of_rollouts
from workflows.plan.templates import Missing
from workflows.verify.findings import Finding, Level
from workflows.verify.judge import OF_A_CHANGE, broken
from workflows.verify.rules import appliers, gate, groups, pruned, uncovered
from workflows.verify.tree import Tree

Rolled = Mapping[Place, Sequence[Change]]


def findings(accounting: Accounting, since: str, rolled: Rolled, missing: list[Missing]) -> tuple[list[Finding], int]:
    """Return the findings that concern the range, and the number of the others."""
    after, before = accounting.machines.after, accounting.machines.before
    of_the_tree = list(_of_the_tree(accounting, rolled))
    every = list(of_the_tree)
    for rule in OF_A_CHANGE:
        if rule is not pruned.pruned:  # the plan lists those pools itself
            every += [(each, True) for each in rule(after, before, since)]
    every += [(each.finding, each.is_new or _is_needed(each, rolled)) for each in missing]
    every += [(each, True) for each in futile(after, before, rolled)]
    reported = {("reference", each.finding.place, each.reference.kind) for each in missing}
    of_rules = list(of_rollouts(after, rolled))
    for found, concerns in (*of_rules, *_newly_caused(after, before, [*every, *of_rules])):
        if (found.rule, found.place, found.missing) not in reported:
            every.append((found, concerns))
    explained = {each.place for each, concerns in of_the_tree if concerns and each.rule != "unread"}
    doubts = (each for each in accounting.doubts if each.at not in explained)
    kept = [*warnings(doubts, since), *accounting.findings, *(each for each, concerns in every if concerns)]
    shown = {(what_it_says(found), found.place) for found in kept}
    return kept, len({(what_it_says(found), found.place) for found, _ in every} - shown)


def _of_the_tree(accounting: Accounting, rolled: Rolled) -> Iterator[Sorted]:
    after, before = accounting.machines.after, accounting.machines.before
    names = {(place.realm, name) for place in rolled for name in (place.cluster, *(c.pool.name for c in rolled[place]))}
    rolling = {by for by, item in after.judged if pruned.has_machines(item) and (by.realm, item.name) in names}
    yield from sorted_out(accounting, after, before, rolling)
    touched = {str(each.item) for each in accounting.differences}
    yield from ((each, True) for each in appliers.unlisted(after) if each.object in touched)
    yield from ((found, found.object in touched) for found in groups.misspelt(after))
    # A cluster that rolls out may be the one that has no gate, because the config file misspells it.
    yield from ((found, bool(rolled) or found.object in touched) for found in uncovered.misnamed(after))
    # Nobody may learn only from the next change of machines that the gate misses them.
    yield from ((finding, True) for finding in gate.ungated(after))


def _newly_caused(after: Tree, before: Tree, sorted_so_far: list[Sorted]) -> Iterator[Sorted]:
    """Yield the new findings that are not shown already."""
    shown = {(what_it_says(found), found.place) for found, concerns in sorted_so_far if concerns}
    of_builds = set(broken(after))
    for found in caused(after, before):
        if (what_it_says(found), found.place) not in shown:
            # `sorted_out` has kept each build error that can affect a machine.
            yield replace(found, level=Level.WARNING) if found in of_builds else found, True


def _is_needed(missing: Missing, rolled: Rolled) -> bool:
    """A pool that keeps its machines needs no template."""
    user = missing.reference.of
    return not user.is_pool or any(user.name == each.pool.name for each in rolled.get(missing.place, ()))
