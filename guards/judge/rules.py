"""The list of rules."""

from collections.abc import Iterable, Iterator

from guards.judge import versions
from guards.judge.findings import Finding, Rule
from guards.judge.successor import Successor

RULES: tuple[Rule, ...] = (Rule(versions.talos_version_format, "talos-config", "talos-version"),)


def judge(successor: Successor, rules: Iterable[Rule] = RULES) -> Iterator[tuple[Rule, Finding]]:
    """Yield what the rules find about a pool's next machine, waived or not."""
    return ((rule, found) for rule in rules for found in rule.find(successor))
