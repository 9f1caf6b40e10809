"""What etcd itself says about a control-plane machine that `submit --replace` or a MachineHealthCheck takes.

A Talos provider checks etcd just before a removal of its own. Nothing does that for a person's DELETE, and the health
that the provider last reported can be hours old. So such a run asks the members. KubeadmControlPlane needs none of
this: its hook keeps a deleted machine running until etcd has accepted the removal of the member.

A run also asks while Sidero Labs' 0.6 tries to remediate a machine. That provider reports only the health of etcd as a
whole, which a dead member spoils, and is content with a bare quorum among the others.
"""

from collections.abc import Iterator
from datetime import timedelta

from guards.core.evidence import EtcdView, TalosAnswer, TalosAnswers
from guards.core.gate.machines.health import is_named
from guards.core.gate.machines.quorum import find_member, find_quorum_risks, quorum_size
from guards.core.model import Machine, Pool, Snapshot
from guards.core.poll import Poll
from guards.core.verdict import Finding
from guards.parameters import Scope

MAX_ANSWER_AGE = timedelta(seconds=90)
"""The members are asked before each poll, whose preconditions may take a minute."""
MIN_CONTROL_PLANE_REPLICAS = 3
"""With fewer, etcd needs the vote of each member."""


def runs_talos(pool: Pool) -> bool:
    return pool.provider.startswith("talos")


def has_talos_control_plane(snapshot: Snapshot) -> bool:
    return any(map(runs_talos, snapshot.pools_in_scope(Scope.CONTROL_PLANE)))


def may_remediate_a_member(snapshot: Snapshot) -> bool:
    """Return whether a MachineHealthCheck may come to need the members' answers."""
    if not any(pool.gates_remediation for pool in snapshot.pools):
        return False
    selected_names = {name for check in snapshot.machine_health_checks for name in check.machine_names}
    members = snapshot.machines_in_scope(Scope.CONTROL_PLANE)
    return any(member.name in selected_names or member.is_remediation_due for member in members)


def current_answers(poll: Poll) -> TalosAnswers | None:
    answers = poll.snapshot.etcd_answers
    return answers if answers and poll.now - answers.begun_at <= MAX_ANSWER_AGE else None


def objections_of_members(poll: Poll, target: Machine) -> Iterator[Finding]:
    """Yield why the other members' answers do not prove that etcd can lose `target`."""
    answers = current_answers(poll)
    if answers is None or not answers.etcd:
        yield Finding("quorum", poll.snapshot.talos_access_problem or "waiting for etcd's members to answer")
        return
    risks = find_quorum_risks(
        target, _peers(poll, target), answers.etcd, answers.machines, may_be_joining=is_named(target, poll)
    )
    for risk in sorted(risks, key=lambda risk: risk.rule != "Q-silent"):  # a silent member explains the other risks
        yield Finding("quorum", risk.text)


def are_peers_running(poll: Poll, target: Machine) -> bool:
    """Return whether Talos on every other control-plane machine reports its services as healthy."""
    answers = current_answers(poll)
    reports = [answers.machines.get(peer.uid) for peer in _peers(poll, target)] if answers else []
    return bool(reports) and all(isinstance(report, TalosAnswer) and report.ready for report in reports)


def member_id_of(poll: Poll, target: Machine) -> str:
    """Return the ID of the machine's member as talosctl prints it, or "" if it has none or that is uncertain."""
    answers = current_answers(poll)
    member = answers and find_member(target, _peers(poll, target), answers.etcd, answers.machines)
    return _format_id(member.id) if member else ""


def is_listed(poll: Poll, member_id: str) -> bool | None:
    """Return whether etcd has this member. One list can show that it does, but only a majority that it does not."""
    views = _views(poll)
    if any(_format_id(member.id) == member_id for view in views for member in view.members):
        return True
    led = {view.member_id: view for view in views if view.leader_id}
    if led and all(len(led) >= quorum_size(len(view.members)) for view in led.values()):
        return False
    return None


def has_only_answering_members(poll: Poll) -> bool:
    """Return whether each member that anyone lists has answered from a control-plane Machine that still exists."""
    views = _views(poll)
    listed_ids = {member.id for view in views for member in view.members}
    return bool(listed_ids) and listed_ids <= {view.member_id for view in views}


def _views(poll: Poll) -> list[EtcdView]:
    answers = current_answers(poll)
    machines = poll.snapshot.machines_in_scope(Scope.CONTROL_PLANE)
    views = [answers.etcd.get(machine.uid) for machine in machines] if answers else []
    return [view for view in views if isinstance(view, EtcdView)]


def _peers(poll: Poll, target: Machine) -> list[Machine]:
    return [machine for machine in poll.snapshot.machines_in_scope(Scope.CONTROL_PLANE) if machine.uid != target.uid]


def _format_id(member_id: int) -> str:
    return f"{member_id:016x}"
