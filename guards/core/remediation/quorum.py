"""The rules that check whether etcd keeps its quorum when one control-plane machine is rebooted or deleted. Their IDs
start with `Q-`.

They use etcd's own member list, as reported by the other control-plane machines. Every member has a vote, even if its
machine is gone. Cluster API's EtcdClusterHealthyCondition cannot be used, because the stuck machine itself keeps it
False. If any fact is unknown, the reboot or delete counts as unsafe.
"""

from collections.abc import Iterator, Mapping, Sequence

from guards.core.evidence import Answer, EtcdView, Member, Unanswered
from guards.core.model import Machine
from guards.core.remediation.members import Matches, match
from guards.core.verdict import Finding
from guards.core.wording import names

Views = Mapping[str, EtcdView | Unanswered]
Answers = Mapping[str, Answer | Unanswered]
NOBODY: Answers = {}


def quorum(voters: int) -> int:
    """Return the quorum size for this number of voting members."""
    return voters // 2 + 1


def why_not_lose(target: Machine, others: Sequence[Machine], etcd: Views, answers: Answers = NOBODY) -> list[Finding]:
    """Return the reasons why rebooting or deleting `target` could cost etcd its quorum. Empty if it is safe.

    `others` are all other control-plane machines. `answers` are their Talos API responses, which supply their host
    names.

    The same test works for a reboot and for a delete. A delete also removes the etcd member, but a smaller etcd cluster
    never needs a larger quorum.
    """
    if not others:
        return [Finding("Q-others", f"etcd: {target.name} is the only control-plane machine")]
    if unfit := list(_unfit(others, etcd)):
        return unfit
    found = _matches(target, others, etcd, answers)
    if found.doubts:
        return [Finding("Q-unmatched", f"etcd: {doubt}") for doubt in found.doubts]
    voters, healthy = found.voters, found.voters - (target.uid in found.members)  # all other members are healthy
    if voters < 2 or healthy < quorum(voters):
        return [Finding("Q-voters", f"etcd has {voters} voting members: without {target.name} there is no quorum")]
    return []


def is_member(target: Machine, others: Sequence[Machine], etcd: Views, answers: Answers = NOBODY) -> bool | None:
    """Return whether the target is an etcd member, or None if the member lists are inconclusive."""
    if not others or list(_unfit(others, etcd)):
        return None
    found = _matches(target, others, etcd, answers)
    return None if found.doubts else target.uid in found.members


def _matches(target: Machine, others: Sequence[Machine], etcd: Views, answers: Answers) -> Matches:
    views = {uid: view for uid, view in etcd.items() if isinstance(view, EtcdView)}
    own = {m.uid: views[m.uid].member_id for m in others}
    return match(target, others, views[others[0].uid].members, own, answers)


def _unfit(others: Sequence[Machine], etcd: Views) -> Iterator[Finding]:
    """Yield a finding for each machine in `others` that is not a healthy etcd voter.

    Also yield one if they disagree on the member list or the leader.
    """
    for machine in others:
        yield from _unhealthy(machine, etcd.get(machine.uid))
    views = [view for m in others if isinstance(view := etcd.get(m.uid), EtcdView)]
    if len({view.members for view in views}) > 1:
        yield Finding("Q-lists", f"etcd: the members of {names(others)} report different member lists")
    if len({view.leader for view in views}) > 1:
        yield Finding("Q-leader", f"etcd: the members of {names(others)} follow different leaders")


def _ids(members: Sequence[Member]) -> frozenset[int]:
    return frozenset(member.id for member in members)


def _unhealthy(machine: Machine, view: EtcdView | Unanswered | None) -> Iterator[Finding]:
    who = f"etcd on {machine.name}"
    if view is None or isinstance(view, Unanswered):
        yield Finding("Q-silent", f"{who} does not answer: {view.text if view else 'it was not queried'}")
        return
    for member in view.members:
        if member.learner or not member.hostname:
            yield Finding("Q-learner", f"{who}: member {member.hostname or hex(member.id)} is not a voting member yet")
    if view.learner or view.member_id not in _ids(view.members):
        yield Finding("Q-member", f"{who}: it is not a voting member in its own member list")
    if not view.leader or view.leader not in _ids(view.members):
        yield Finding("Q-leader", f"{who}: it has no leader")
    for what in (*view.alarms, *view.errors):
        yield Finding("Q-alarm", f"{who}: {what}")
