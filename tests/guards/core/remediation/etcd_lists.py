"""Builders of the etcd member lists that each machine reports, including stale members and machines without one."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field

from guards.core.evidence import EtcdMemberInfo, EtcdView, FailedQuery, NoAnswerReason
from guards.core.gate.machines.quorum import find_quorum_risks
from guards.core.model import Machine
from tests.support.core.builders import machine

NOBODY = FailedQuery(NoAnswerReason.UNREACHABLE, "10.0.0.9: no answer")
DARK = frozenset({0})
"""The default set of machine numbers that do not answer etcd queries: only machine 0, the one to be remediated."""


def address(number: int) -> str:
    return f"10.0.0.{number + 1}"


def url(number: int) -> str:
    """Return the etcd peer URL of the machine with this number; numbers from 90 belong to no machine."""
    return f"https://{address(number)}:2380"


def machines(count: int) -> list[Machine]:
    """Return `count` control-plane machines from cp-0 on; the first is the remediation target in all tests."""
    return [machine(f"cp-{n}", node_name=f"node-{n}", addresses=(address(n),)) for n in range(count)]


def own(
    number: int, *, name: str | None = None, at: str = "", learner: bool = False, started: bool = True
) -> EtcdMemberInfo:
    """Return the etcd member of the machine with this number."""
    called = f"node-{number}" if name is None else name
    return EtcdMemberInfo(100 + number, called if started else "", learner, (at or url(number),))


def stale(name: str, at: str, number: int = 500) -> EtcdMemberInfo:
    """Return a voting etcd member that no machine runs any more."""
    return EtcdMemberInfo(number, name, False, (at,))


@dataclass
class Told:
    """A builder of the etcd status and member list that each machine reports.

    Machines in `silent`, and those without an etcd member, do not respond.
    """

    cps: list[Machine]
    members: tuple[EtcdMemberInfo, ...]
    silent: frozenset[int] = frozenset()
    changed: Mapping[int, dict[str, object]] = field(default_factory=dict)
    """Overrides of the fields of a machine's etcd view, by machine number."""

    def views(self) -> dict[str, EtcdView | FailedQuery]:
        return {one.uid: self._view(number) for number, one in enumerate(self.cps)}

    def _view(self, number: int) -> EtcdView | FailedQuery:
        mine = next((m for m in self.members if m.id == 100 + number and m.hostname), None)
        if number in self.silent or mine is None:
            return NOBODY
        told: dict[str, object] = {
            "member_id": mine.id,
            "leader_id": self._leader(),
            "is_learner": mine.is_learner,
            "errors": (),
            "alarms": (),
            "members": tuple(sorted(self.members, key=lambda member: member.id)),
            **self.changed.get(number, {}),
        }
        return EtcdView(**told)  # type: ignore[arg-type]

    def _leader(self) -> int:
        """Return the etcd leader's member ID, or 0 if no voter responds.

        The leader is the first responding voter other than the machine to be remediated, or else that machine.
        """
        able = [m.id for m in self.members if m.id - 100 not in self.silent and m.hostname and not m.is_learner]
        mine = [each for each in able if each - 100 in range(len(self.cps))]
        return next((each for each in mine if each != 100), mine[0] if mine else 0)


def rules(told: Told, answers: Mapping[str, object] | None = None) -> set[str]:
    """Return the rules that forbid rebooting or deleting the first machine. Empty if it is safe."""
    found = find_quorum_risks(told.cps[0], told.cps[1:], told.views(), dict(answers or {}))  # type: ignore[arg-type]
    return {finding.rule for finding in found}


def healthy(count: int, *more: EtcdMemberInfo, without: Iterable[int] = ()) -> tuple[EtcdMemberInfo, ...]:
    return (*(own(n) for n in range(count) if n not in set(without)), *more)
