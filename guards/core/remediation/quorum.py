"""The `Q-` rules, which check that etcd keeps its quorum when one control-plane machine is rebooted or deleted.

They use etcd's own member list, as reported by the other control-plane machines. Every member has a vote, even if its
machine is gone. Cluster API's EtcdClusterHealthyCondition cannot be used, because the stuck machine itself keeps it
False. If any fact is unknown, the reboot or delete counts as unsafe.
"""

from collections.abc import Iterator, Mapping, Sequence

from guards.core.evidence import EtcdView, FailedQuery, TalosAnswer
from guards.core.model import Machine
from guards.core.remediation.members import MemberMatches, match_members
from guards.core.verdict import Finding
from guards.core.wording import join_machine_names

EtcdViewsByUid = Mapping[str, EtcdView | FailedQuery]
AnswersByUid = Mapping[str, TalosAnswer | FailedQuery]
NO_ANSWERS: AnswersByUid = {}


def quorum_size(voters: int) -> int:
    """Return the quorum size for this number of voting members."""
    return voters // 2 + 1


def find_quorum_risks(
    target: Machine, peers: Sequence[Machine], etcd: EtcdViewsByUid, answers: AnswersByUid = NO_ANSWERS
) -> list[Finding]:
    """Return the reasons why rebooting or deleting `target` could cost etcd its quorum. Empty if it is safe.

    `peers` are all other control-plane machines. `etcd` has what each reports about etcd, by Machine UID. `answers`
    are their Talos API responses, which supply their host names.

    The same test works for a reboot and for a delete. A delete also removes the etcd member, but a smaller etcd cluster
    never needs a larger quorum.
    """
    if not peers:
        return [Finding("Q-others", f"etcd: {target.name} is the only control-plane machine")]
    if problems := list(_peer_problems(peers, etcd)):
        return problems

    matches = _match_reported_members(target, peers, etcd, answers)
    if matches.ambiguity_reasons:
        return [Finding("Q-unmatched", f"etcd: {reason}") for reason in matches.ambiguity_reasons]

    # By now, every member except the target's is known to be healthy.
    voter_count = matches.voter_count
    remaining_count = voter_count
    if target.uid in matches.members_by_machine_uid:
        remaining_count -= 1
    if voter_count < 2 or remaining_count < quorum_size(voter_count):
        return [Finding("Q-voters", f"etcd has {voter_count} voting members: without {target.name} there is no quorum")]
    return []


def is_etcd_member(
    target: Machine, peers: Sequence[Machine], etcd: EtcdViewsByUid, answers: AnswersByUid = NO_ANSWERS
) -> bool | None:
    """Return whether the target is an etcd member, or None if the member lists are inconclusive."""
    if not peers or any(_peer_problems(peers, etcd)):
        return None
    matches = _match_reported_members(target, peers, etcd, answers)
    if matches.ambiguity_reasons:
        return None
    return target.uid in matches.members_by_machine_uid


def _match_reported_members(
    target: Machine, peers: Sequence[Machine], etcd: EtcdViewsByUid, answers: AnswersByUid
) -> MemberMatches:
    """Match the members to the machines. All of `peers` must have reported the same member list."""
    views = {uid: view for uid, view in etcd.items() if isinstance(view, EtcdView)}
    reported_ids = {machine.uid: views[machine.uid].member_id for machine in peers}
    members = views[peers[0].uid].members
    return match_members(target, peers, members, reported_ids, answers)


def _peer_problems(peers: Sequence[Machine], etcd: EtcdViewsByUid) -> Iterator[Finding]:
    """Yield findings unless all these machines are healthy etcd voters that agree on the members and the leader."""
    views = []
    for machine in peers:
        view = etcd.get(machine.uid)
        subject = f"etcd on {machine.name}"
        if isinstance(view, EtcdView):
            views.append(view)
            yield from _member_problems(subject, view)
        else:
            reason = view.message if view else "it was not queried"
            yield Finding("Q-silent", f"{subject} does not answer: {reason}")

    if len({view.members for view in views}) > 1:
        yield Finding("Q-lists", f"etcd: the members of {join_machine_names(peers)} report different member lists")
    if len({view.leader_id for view in views}) > 1:
        yield Finding("Q-leader", f"etcd: the members of {join_machine_names(peers)} follow different leaders")


def _member_problems(subject: str, view: EtcdView) -> Iterator[Finding]:
    """Yield what is wrong in one member's view of etcd: a learner, no leader, an alarm or an error."""
    for member in view.members:
        if member.is_learner or not member.hostname:  # a member has no name until it has started
            name = member.hostname or hex(member.id)
            yield Finding("Q-learner", f"{subject}: member {name} is not a voting member yet")

    member_ids = {member.id for member in view.members}
    if view.is_learner or view.member_id not in member_ids:
        yield Finding("Q-member", f"{subject}: it is not a voting member in its own member list")
    if not view.leader_id or view.leader_id not in member_ids:
        yield Finding("Q-leader", f"{subject}: it has no leader")
    for problem in (*view.alarms, *view.errors):
        yield Finding("Q-alarm", f"{subject}: {problem}")
