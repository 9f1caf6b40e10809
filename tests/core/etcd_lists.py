"""etcd as its members tell it, member by member: own ones, stale ones, and machines that have none."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field

from guards.core.evidence import EtcdView, Member, NoAnswer, Unanswered
from guards.core.model import Machine
from guards.core.remediation.quorum import why_not_lose
from tests.core.builders import machine

NOBODY = Unanswered(NoAnswer.UNREACHABLE, "10.0.0.9: no answer")
DARK = frozenset({0})
"""The target says nothing: the usual case."""


def address(number: int) -> str:
    return f"10.0.0.{number + 1}"


def url(number: int) -> str:
    """Where the machine of this number is reached by its peers; from 90 on it is nobody's."""
    return f"https://{address(number)}:2380"


def machines(count: int) -> list[Machine]:
    """cp-0 … in the order of their numbers; the target of all tests is the first."""
    return [machine(f"cp-{n}", node=f"node-{n}", addresses=(address(n),)) for n in range(count)]


def own(number: int, *, name: str | None = None, at: str = "", learner: bool = False, started: bool = True) -> Member:
    """The member of the machine of this number."""
    called = f"node-{number}" if name is None else name
    return Member(100 + number, called if started else "", learner, (at or url(number),))


def stale(name: str, at: str, number: int = 500) -> Member:
    """A voting member that nobody runs any more."""
    return Member(number, name, False, (at,))


@dataclass
class Told:
    """What each machine says; `silent` ones say nothing, and who has no member cannot either."""

    cps: list[Machine]
    members: tuple[Member, ...]
    silent: frozenset[int] = frozenset()
    changed: Mapping[int, dict[str, object]] = field(default_factory=dict)
    """What of one machine's view is different, by its number."""

    def views(self) -> dict[str, EtcdView | Unanswered]:
        return {one.uid: self._view(number) for number, one in enumerate(self.cps)}

    def _view(self, number: int) -> EtcdView | Unanswered:
        mine = next((m for m in self.members if m.id == 100 + number and m.hostname), None)
        if number in self.silent or mine is None:
            return NOBODY
        told: dict[str, object] = {
            "member_id": mine.id,
            "leader": self._leader(),
            "learner": mine.learner,
            "errors": (),
            "alarms": (),
            "members": tuple(sorted(self.members, key=lambda member: member.id)),
            **self.changed.get(number, {}),
        }
        return EtcdView(**told)  # type: ignore[arg-type]

    def _leader(self) -> int:
        """The first voter after the target that talks, else the target: nobody leads who is gone."""
        able = [m.id for m in self.members if m.id - 100 not in self.silent and m.hostname and not m.learner]
        mine = [each for each in able if each - 100 in range(len(self.cps))]
        return next((each for each in mine if each != 100), mine[0] if mine else 0)


def rules(told: Told, answers: Mapping[str, object] | None = None) -> set[str]:
    """Rules that speak against rebooting or deleting the first machine; none = it may be done."""
    found = why_not_lose(told.cps[0], told.cps[1:], told.views(), dict(answers or {}))  # type: ignore[arg-type]
    return {finding.rule for finding in found}


def healthy(count: int, *more: Member, without: Iterable[int] = ()) -> tuple[Member, ...]:
    return (*(own(n) for n in range(count) if n not in set(without)), *more)
