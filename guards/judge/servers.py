"""Apply a rule to each Sidero Server that has patches or an Environment of its own."""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import replace
from functools import wraps

from guards.judge.findings import Finding
from guards.judge.successor import SERVER_KEYS, Successor

Find = Callable[[Successor], Iterable[Finding]]


def on_each_server(find: Find) -> Find:
    """Return the rule for every machine that the pool may get. What holds only on one Server names that Server."""

    @wraps(find)
    def rule(successor: Successor) -> Iterator[Finding]:
        common = {each.identity: each for each in find(successor)}
        special = successor.once(_special)
        certain = sum(each.certain for each in successor.servers or ())
        is_overridden = 0 < certain == sum(bool(each.server and each.server.certain) for each in special)
        found = {} if is_overridden else dict(common)
        for machine in special:
            for each in find(machine):
                is_plain = each.identity in common or each.of is machine.server
                found.setdefault(
                    each.identity, each if is_plain else replace(each, text=f"on {machine.server}, {each.text}")
                )
        return iter(found.values())

    return rule


def _special(successor: Successor) -> list[Successor]:
    servers = successor.servers or ()
    return [replace(successor, server=each) for each in servers if any(map(each.spec.at, SERVER_KEYS))]
