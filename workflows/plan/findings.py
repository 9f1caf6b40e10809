"""Collect the findings about a git range, and keep those that it causes or needs."""

from collections.abc import Iterator, Mapping, Sequence

from workflows.plan.accounting.accounts import Accounting
from workflows.plan.accounting.warnings import warnings
from workflows.plan.changes import Place
from workflows.plan.commit import Change
from workflows.plan.futile import futile
from workflows.plan.relevance import sorted_out
from workflows.plan.rolling import Sorted, of_rollouts, what_it_says
from workflows.plan.templates import Missing
from workflows.verify.findings import Finding
from workflows.verify.judge import OF_A_CHANGE
from workflows.verify.rules import appliers, groups, pruned, uncovered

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
    for found, concerns in of_rollouts(after, before, rolled):
        if (found.rule, found.place, found.missing) not in reported:
            every.append((found, concerns))
    explained = {each.place for each, concerns in of_the_tree if concerns and each.rule != "unread"}
    doubts = (each for each in accounting.doubts if each.at not in explained)
    kept = [*warnings(doubts, since), *accounting.findings, *(each for each, concerns in every if concerns)]
    return kept, len({each for each, _ in every} - set(kept))


def _of_the_tree(accounting: Accounting, rolled: Rolled) -> Iterator[Sorted]:
    after, before = accounting.machines.after, accounting.machines.before
    names = {(place.realm, name) for place in rolled for name in (place.cluster, *(c.pool.name for c in rolled[place]))}
    rolling = {by for by, item in after.judged if pruned.has_machines(item) and (by.realm, item.name) in names}
    yield from sorted_out(accounting, after, before, rolling)
    touched = {str(each.item) for each in accounting.differences}
    yield from ((each, True) for each in appliers.unlisted(after) if each.object in touched)
    # A cluster that rolls out may be the one that has no gate, because the config file misspells it.
    for rule, is_needed in ((groups.misspelt, False), (uncovered.misnamed, bool(rolled))):
        found = list(rule(after))
        old = {what_it_says(each) for each in rule(before)} if found else set()
        yield from ((each, is_needed or each.object in touched or what_it_says(each) not in old) for each in found)


def _is_needed(missing: Missing, rolled: Rolled) -> bool:
    """A pool that keeps its machines needs no template."""
    user = missing.reference.of
    return not user.is_pool or any(user.name == each.pool.name for each in rolled.get(missing.place, ()))
