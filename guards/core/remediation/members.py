"""Match etcd members to Machines, one to one. Only the machine to be remediated may have no member.

A name alone proves nothing: a member outlives its machine unless it is removed, and a reinstalled host reuses the old
name. So each machine reports its own member, and that member's name and peer URL must both match the machine.
"""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from ipaddress import ip_address
from urllib.parse import urlsplit

from guards.core.evidence import Answer, Member, Unanswered, is_ip, same_host
from guards.core.model import Machine


@dataclass(frozen=True, slots=True)
class Matches:
    """The result of matching etcd members to Machines."""

    members: Mapping[str, Member]
    """The matched etcd members, by Machine UID."""
    voters: int
    """The number of voting members that etcd lists."""
    doubts: tuple[str, ...]
    """The reasons why etcd members could not be matched to Machines with certainty. Empty if they could."""


def match(
    target: Machine,
    others: Sequence[Machine],
    members: Sequence[Member],
    own: Mapping[str, int],
    answers: Mapping[str, Answer | Unanswered],
) -> Matches:
    """Work out which etcd member belongs to which Machine.

    `target` is the stuck machine, which may have no member. `others` are the other control-plane machines, which must
    each have one. `own` maps the UID of each of them to the member ID that it reported for itself.
    """
    machines = (target, *others)
    names = {m.uid: frozenset(_names(m, answers.get(m.uid))) for m in machines}
    by_id = {member.id: member for member in members}
    doubts = [*_shared_names(machines, names)]
    found: dict[str, Member] = {}
    for machine in others:
        member = by_id[own[machine.uid]]
        found[machine.uid] = member
        doubts += _contradictions(machine, member, names, machines)
    rest = [member for member in members if member.id not in own.values()]
    if len(rest) == 1:
        found[target.uid] = rest[0]
        doubts += _contradictions(target, rest[0], names, machines)
    elif rest:
        unclaimed = ", ".join(_named(member) for member in rest)
        doubts.append(f"{unclaimed} belong to no machine but {target.name}, which has one at most")
    return Matches(found, sum(not member.learner for member in members), tuple(doubts))


def _names(machine: Machine, answer: Answer | Unanswered | None) -> Iterator[str]:
    """Yield the machine's host names: its Node name, its addresses of type Hostname, and the name
    that Talos reports.
    """
    yield from filter(None, (machine.node, *machine.hostnames))
    if isinstance(answer, Answer):
        yield answer.hostname


def _shared_names(machines: Sequence[Machine], names: Mapping[str, frozenset[str]]) -> Iterator[str]:
    for index, machine in enumerate(machines):
        for other in machines[index + 1 :]:
            if any(same_host(one, two) for one in names[machine.uid] for two in names[other.uid]):
                yield f"{machine.name} and {other.name} have the same host name"


def _contradictions(
    machine: Machine, member: Member, names: Mapping[str, frozenset[str]], machines: Sequence[Machine]
) -> Iterator[str]:
    if not any(same_host(name, member.hostname) for name in names[machine.uid]):
        known = ", ".join(sorted(names[machine.uid])) or "no name yet"
        yield f"{_named(member)} cannot be matched to {machine.name} ({known})"
    hosts = [*_hosts(member)]
    own_hosts = [host for host in hosts if _is_at(host, machine, names[machine.uid])]
    foreign = [m.name for m in machines if m is not machine and any(_is_at(h, m, names[m.uid]) for h in hosts)]
    if not own_hosts or foreign:
        seen = ", ".join(member.peer_urls) or "no peer URL"
        whose = f", which is {' and '.join(foreign)}'s" if foreign else ""
        expected = ", ".join(machine.addresses) or "no address"
        yield f"{_named(member)} is reached at {seen}{whose}, and {machine.name} at {expected}"


def _is_at(host: str, machine: Machine, names: frozenset[str]) -> bool:
    """Return whether the host of a peer URL refers to this machine."""
    if not is_ip(host):
        return any(same_host(name, host) for name in names)
    return any(ip_address(host) == ip_address(address) for address in machine.addresses if is_ip(address))


def _hosts(member: Member) -> Iterator[str]:
    """Yield the hosts in the member's peer URLs."""
    for url in member.peer_urls:
        with suppress(ValueError):
            if host := urlsplit(url).hostname:
                yield host


def _named(member: Member) -> str:
    return f"member {member.hostname or '(not started)'} ({member.id:x})"
