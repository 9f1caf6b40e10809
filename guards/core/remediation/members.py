"""Match etcd members to Machines, one to one. Only the machine to be remediated may have no member.

A name alone proves nothing: a member outlives its machine unless it is removed, and a reinstalled host reuses the old
name. So each machine reports its own member, and that member's name and peer URL must both match the machine.
"""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from ipaddress import ip_address
from itertools import combinations
from urllib.parse import urlsplit

from guards.core.evidence import EtcdMemberInfo, FailedQuery, TalosAnswer, is_ip, is_same_host
from guards.core.model import Machine


@dataclass(frozen=True, slots=True)
class MemberMatches:
    """The result of matching etcd members to Machines."""

    members_by_machine_uid: Mapping[str, EtcdMemberInfo]
    """The matched etcd members, by Machine UID."""
    voter_count: int
    """The number of voting members that etcd lists."""
    ambiguity_reasons: tuple[str, ...]
    """The reasons why etcd members could not be matched to Machines with certainty. Empty if they could."""


@dataclass(frozen=True, slots=True)
class _Identity:
    """A machine, and the host names by which etcd may know it."""

    machine: Machine
    hostnames: frozenset[str]

    def has_name(self, hostname: str) -> bool:
        return any(is_same_host(name, hostname) for name in self.hostnames)

    def has_name_or_ip(self, host: str) -> bool:
        """Return whether the host of a peer URL, which is a name or an IP address, refers to this machine."""
        if not is_ip(host):
            return self.has_name(host)
        machine_ips = (ip_address(address) for address in self.machine.addresses if is_ip(address))
        return ip_address(host) in machine_ips

    def has_peer_url_of(self, member: EtcdMemberInfo) -> bool:
        return any(self.has_name_or_ip(host) for host in _peer_hosts(member))


def match_members(
    target: Machine,
    other_machines: Sequence[Machine],
    members: Sequence[EtcdMemberInfo],
    reported_ids: Mapping[str, int],
    answers: Mapping[str, TalosAnswer | FailedQuery],
) -> MemberMatches:
    """Work out which etcd member belongs to which Machine.

    `target` is the stuck machine, which may have no member. `other_machines` are the rest of the control plane,
    and must each have one. `reported_ids` maps their UIDs to the member ID that each has reported for itself.
    """
    identities = [_identify(machine, answers.get(machine.uid)) for machine in (target, *other_machines)]
    target_identity, *other_identities = identities
    ambiguity_reasons = list(_find_shared_hostnames(identities))

    members_by_id = {member.id: member for member in members}
    matched: dict[str, EtcdMemberInfo] = {}
    for identity in other_identities:
        member = members_by_id[reported_ids[identity.machine.uid]]
        matched[identity.machine.uid] = member
        ambiguity_reasons += _find_contradictions(identity, member, identities)

    # The target may be unable to report its member, so it gets the one that is left over.
    unclaimed = [member for member in members if member.id not in reported_ids.values()]
    if len(unclaimed) == 1:
        matched[target.uid] = unclaimed[0]
        ambiguity_reasons += _find_contradictions(target_identity, unclaimed[0], identities)
    elif unclaimed:
        unclaimed_text = ", ".join(_describe_member(member) for member in unclaimed)
        ambiguity_reasons.append(f"{unclaimed_text} belong to no machine but {target.name}, which has one at most")
    voter_count = sum(not member.is_learner for member in members)
    return MemberMatches(matched, voter_count, tuple(ambiguity_reasons))


def _identify(machine: Machine, answer: TalosAnswer | FailedQuery | None) -> _Identity:
    """Collect the machine's Node name, its addresses of type Hostname, and the name that Talos reports."""
    hostnames = {name for name in (machine.node_name, *machine.hostnames) if name}
    if isinstance(answer, TalosAnswer):
        hostnames.add(answer.hostname)
    return _Identity(machine, frozenset(hostnames))


def _find_shared_hostnames(identities: Sequence[_Identity]) -> Iterator[str]:
    for first, second in combinations(identities, 2):
        if any(first.has_name(name) for name in second.hostnames):
            yield f"{first.machine.name} and {second.machine.name} have the same host name"


def _find_contradictions(owner: _Identity, member: EtcdMemberInfo, identities: Sequence[_Identity]) -> Iterator[str]:
    """Yield the reasons to doubt that the member belongs to its supposed owner."""
    machine = owner.machine
    if not owner.has_name(member.hostname):
        hostnames = ", ".join(sorted(owner.hostnames)) or "no name yet"
        yield f"{_describe_member(member)} cannot be matched to {machine.name} ({hostnames})"

    # A peer URL that fits another machine too, as a virtual IP can, identifies neither.
    other_owners = [other.machine.name for other in identities if other is not owner and other.has_peer_url_of(member)]
    if other_owners or not owner.has_peer_url_of(member):
        urls = ", ".join(member.peer_urls) or "no peer URL"
        if other_owners:
            urls += f", which is {' and '.join(other_owners)}'s"
        addresses = ", ".join(machine.addresses) or "no address"
        yield f"{_describe_member(member)} is reached at {urls}, and {machine.name} at {addresses}"


def _peer_hosts(member: EtcdMemberInfo) -> Iterator[str]:
    """Yield the hosts in the member's peer URLs. A malformed URL has none."""
    for url in member.peer_urls:
        with suppress(ValueError):
            if host := urlsplit(url).hostname:
                yield host


def _describe_member(member: EtcdMemberInfo) -> str:
    return f"member {member.hostname or '(not started)'} ({member.id:x})"
