"""The `Q-` rules, which check that etcd keeps its quorum when one control-plane machine is rebooted or deleted.

They use etcd's own member list, as reported by the other control-plane machines. Every member has a vote, even if its
machine is gone. Cluster API's EtcdClusterHealthyCondition cannot be used, because the stuck machine itself keeps it
False. If any fact is unknown, the reboot or delete counts as unsafe.
"""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from ipaddress import ip_address
from itertools import combinations
from urllib.parse import urlsplit

from guards.core.evidence import EtcdMemberInfo, EtcdView, FailedQuery, TalosAnswer, is_ip, is_same_host
from guards.core.model import Machine
from guards.core.verdict import Finding
from guards.core.wording.phrases import join_machine_names

EtcdViewsByUid = Mapping[str, EtcdView | FailedQuery]
AnswersByUid = Mapping[str, TalosAnswer | FailedQuery]
_NO_ANSWERS: AnswersByUid = {}


def quorum_size(voters: int) -> int:
    """Return the quorum size for this number of voting members."""
    return voters // 2 + 1


def find_quorum_risks(
    target: Machine,
    peers: Sequence[Machine],
    etcd: EtcdViewsByUid,
    answers: AnswersByUid = _NO_ANSWERS,
    *,
    may_be_joining: bool = False,
) -> list[Finding]:
    """Return the reasons why rebooting or deleting `target` could cost etcd its quorum. Empty if it is safe.

    `peers` are all other control-plane machines. `etcd` has what each reports about etcd, by Machine UID. `answers`
    are their Talos API responses, which supply their host names.

    The same test works for a reboot and for a delete. A delete also removes the etcd member, but a smaller etcd cluster
    never needs a larger quorum.

    With `may_be_joining`, the target's own member may be a learner or not have started. A person has given it up.
    """
    if not peers:
        return [Finding("Q-others", f"etcd: {target.name} is the only control-plane machine")]
    own_member = find_member(target, peers, etcd, answers) if may_be_joining else None
    if own_member:
        target = _with_name_of(target, own_member, answers)
    if problems := list(_peer_problems(peers, etcd, [own_member] if own_member else [])):
        return problems

    matches = _match_reported_members(target, peers, etcd, answers)
    if matches.ambiguity_reasons:
        return [Finding("Q-unmatched", f"etcd: {reason}") for reason in matches.ambiguity_reasons]

    # By now, every member except the target's is known to be healthy.
    voter_count = matches.voter_count
    remaining_count = voter_count
    if (member := matches.members_by_machine_uid.get(target.uid)) and not member.is_learner:
        remaining_count -= 1
    if voter_count < 2 or remaining_count < quorum_size(voter_count):
        return [Finding("Q-voters", f"etcd has {voter_count} voting members: without {target.name} there is no quorum")]
    return []


def is_etcd_member(
    target: Machine, peers: Sequence[Machine], etcd: EtcdViewsByUid, answers: AnswersByUid = _NO_ANSWERS
) -> bool | None:
    """Return whether the target is an etcd member, or None if the member lists are inconclusive."""
    members = _certain_members(target, peers, etcd, answers, excused=())
    return None if members is None else target.uid in members


def find_member(
    target: Machine, peers: Sequence[Machine], etcd: EtcdViewsByUid, answers: AnswersByUid
) -> EtcdMemberInfo | None:
    """Return the target's etcd member, even one that is still joining. None if it has none, or if that is uncertain."""
    views = [view for peer in peers if isinstance(view := etcd.get(peer.uid), EtcdView)]
    peer_ids = {view.member_id for view in views}
    unclaimed = [member for view in views for member in view.members if member.id not in peer_ids]
    if unclaimed:
        target = _with_name_of(target, unclaimed[0], answers)
    return (_certain_members(target, peers, etcd, answers, excused=unclaimed) or {}).get(target.uid)


def _with_name_of(target: Machine, member: EtcdMemberInfo, answers: AnswersByUid) -> Machine:
    """Give a machine that has no name yet that of the member, so that the peer URL alone decides whether they match."""
    if _identify(target, answers.get(target.uid)).hostnames:
        return target
    return replace(target, hostnames=(member.hostname,))


def _certain_members(
    target: Machine,
    peers: Sequence[Machine],
    etcd: EtcdViewsByUid,
    answers: AnswersByUid,
    excused: Sequence[EtcdMemberInfo],
) -> Mapping[str, EtcdMemberInfo] | None:
    if not peers or any(_peer_problems(peers, etcd, excused)):
        return None
    matches = _match_reported_members(target, peers, etcd, answers)
    return None if matches.ambiguity_reasons else matches.members_by_machine_uid


def _peer_problems(
    peers: Sequence[Machine], etcd: EtcdViewsByUid, excused: Sequence[EtcdMemberInfo]
) -> Iterator[Finding]:
    """Yield findings unless all these machines are healthy etcd voters that agree on the members and the leader.

    Every member that they list must have joined, except those in `excused`.
    """
    views = []
    for machine in peers:
        view = etcd.get(machine.uid)
        subject = f"etcd on {machine.name}"
        if isinstance(view, EtcdView):
            views.append(view)
            yield from _member_problems(subject, view, excused)
        else:
            reason = view.message if view else "it was not queried"
            yield Finding("Q-silent", f"{subject} does not answer: {reason}")

    if len({view.members for view in views}) > 1:
        yield Finding("Q-lists", f"etcd: the members of {join_machine_names(peers)} report different member lists")
    if len({view.leader_id for view in views}) > 1:
        yield Finding("Q-leader", f"etcd: the members of {join_machine_names(peers)} follow different leaders")


def _member_problems(subject: str, view: EtcdView, excused: Sequence[EtcdMemberInfo]) -> Iterator[Finding]:
    """Yield what is wrong in one member's view of etcd: a learner, no leader, an alarm or an error."""
    for member in view.members:
        is_joining = member.is_learner or not member.hostname  # a member has no name until it has started
        if is_joining and member not in excused:
            state = f"{member.hostname} is a learner" if member.hostname else f"{member.id:#x} has not started"
            yield Finding("Q-learner", f"{subject}: member {state}")

    member_ids = {member.id for member in view.members}
    if view.is_learner or view.member_id not in member_ids:
        yield Finding("Q-member", f"{subject}: it is not a voting member in its own member list")
    if not view.leader_id or view.leader_id not in member_ids:
        yield Finding("Q-leader", f"{subject}: it has no leader")
    for problem in (*view.alarms, *view.errors):
        yield Finding("Q-alarm", f"{subject}: {problem}")


@dataclass(frozen=True, slots=True)
class _MemberMatches:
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


def _match_reported_members(
    target: Machine, peers: Sequence[Machine], etcd: EtcdViewsByUid, answers: AnswersByUid
) -> _MemberMatches:
    """Match the members to the machines. All of `peers` must have reported the same member list."""
    views = {uid: view for uid, view in etcd.items() if isinstance(view, EtcdView)}
    reported_ids = {machine.uid: views[machine.uid].member_id for machine in peers}
    members = views[peers[0].uid].members
    return _match_members(target, peers, members, reported_ids, answers)


def _match_members(
    target: Machine,
    other_machines: Sequence[Machine],
    members: Sequence[EtcdMemberInfo],
    reported_ids: Mapping[str, int],
    answers: Mapping[str, TalosAnswer | FailedQuery],
) -> _MemberMatches:
    """Work out which etcd member belongs to which Machine.

    `target` is the stuck machine, which may have no member. `other_machines` are the rest of the control plane,
    and must each have one. `reported_ids` maps their UIDs to the member ID that each has reported for itself.

    A name alone proves nothing: a member outlives its machine unless it is removed, and a reinstalled host reuses the
    old name. So each machine reports its own member, and that member's name and peer URL must both match the machine.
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
    return _MemberMatches(matched, voter_count, tuple(ambiguity_reasons))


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
    if member.hostname and not owner.has_name(member.hostname):  # until it has started, only its URL identifies it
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
