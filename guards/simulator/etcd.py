"""The simulated control plane's etcd cluster, from which each machine's own view is derived.

Leader election and membership changes need a quorum of voters, and follow etcd's strict reconfiguration check. Source:
etcd v3.6, server/etcdserver/server.go, mayAddMember and mayRemoveMember.

A new control-plane machine first joins as a *learner*, which has no vote (`join`), and later becomes a *voter*
(`promote`). Its member ends in one of four ways: it leaves by itself (`leave`), a peer removes it (`remove`), the
provider finds it left over (`remove_unknown_members`), or a Talos machine of the same name joins.

The first loss of quorum is recorded, so that `was_quorum_lost_by` can tell whether a client caused it, for example by
rebooting one of three voters after another had crashed.
"""

from collections.abc import Callable, Collection
from dataclasses import dataclass
from datetime import datetime

from guards.simulator.records import MachineRecord

_NO_LEADER = 0
_MEMBER_ID_HEX_DIGITS = 16  # an etcd member ID has 64 bits


@dataclass(slots=True, eq=False)
class EtcdMember:
    """One member of the simulated etcd cluster. It joins as a learner, and is then promoted to a voter."""

    id: int
    machine: MachineRecord  # stays set after the machine is deleted; the member is then called stale
    name: str  # empty until the member has started
    address: str  # the peer address, which the machine had when the member was added
    is_learner: bool = True

    @property
    def is_up(self) -> bool:
        return self.machine.is_talos_running and not self.machine.etcd_stopped


@dataclass(frozen=True, slots=True)
class QuorumLoss:
    """The state of etcd when it first lost quorum. Members are identified by Machine UID."""

    at: datetime
    voter_uids: frozenset[str]
    running_uids: frozenset[str]
    taken_down_uids: frozenset[str]
    """The voters that were healthy until an API client rebooted or deleted them, even if they have left etcd since."""


class Etcd:
    def __init__(self, uid: Callable[[str, str], str], now: Callable[[], datetime]) -> None:
        self.members: list[EtcdMember] = []
        self.leader_id = _NO_LEADER
        self.alarms: list[str] = []  # such as `NOSPACE of member 1a2b`
        self.first_quorum_loss: QuorumLoss | None = None
        self.removes_stale_members = True  # whether the provider removes the members of deleted machines
        self._uid = uid
        self._now = now
        self._taken_down_uids: set[str] = set()
        self._members_added = 0

    def member_of(self, machine: MachineRecord) -> EtcdMember | None:
        return next((member for member in self.members if member.machine is machine), None)

    @property
    def voters(self) -> list[EtcdMember]:
        return [member for member in self.members if not member.is_learner]

    @property
    def has_quorum(self) -> bool:
        return sum(member.is_up for member in self.voters) >= quorum_size(len(self.voters))

    # Membership

    def add_initial_voter(self, machine: MachineRecord) -> None:
        """Add the machine as a founding voter, without the checks that `join` makes."""
        member = self._add(machine)
        member.is_learner = False

    def join(self, machine: MachineRecord) -> bool:
        """Add the machine to etcd as a learner, provided that all voting members are running.

        Return whether it is a member now. Talos first removes any member of its own host name (addMember in its
        internal/app/machined/pkg/system/services/etcd.go).
        """
        if self.member_of(machine) is not None:
            return True
        if machine.pool.kind == "TalosControlPlane":
            for namesake in [member for member in self.members if member.name == machine.hostname]:
                self._try_remove_member(namesake)
        if not self.has_quorum or not all(member.is_up for member in self.voters):
            return False
        self._add(machine)
        return True

    def _add(self, machine: MachineRecord) -> EtcdMember:
        self._members_added += 1
        uid = self._uid("EtcdMember", str(self._members_added))
        hex_id = uid.replace("-", "")[:_MEMBER_ID_HEX_DIGITS]
        member = EtcdMember(id=int(hex_id, 16), machine=machine, name=machine.hostname, address=machine.address)
        self.members.append(member)
        return member

    def promote(self, machine: MachineRecord) -> bool:
        """Promote the machine's member to voter, adding it first if needed. Return whether it is a voter now."""
        self.join(machine)
        member = self.member_of(machine)
        if member is None:
            return False
        if self.has_quorum:
            member.is_learner = False
        return not member.is_learner

    def leave(self, machine: MachineRecord) -> bool:
        """Make the machine's etcd member leave gracefully, which requires it to be up. Return whether it is gone."""
        member = self.member_of(machine)
        if member is None:
            return True
        if not member.is_up:
            return False
        return self._try_remove_member(member)

    def remove(self, machine: MachineRecord) -> bool:
        """Remove the machine's etcd member through a peer, even if the member is down. Return whether it is gone."""
        member = self.member_of(machine)
        if member is None:
            return True
        return self._try_remove_member(member)

    def remove_unknown_members(self, names: Collection[str]) -> None:
        """Force-remove every started etcd member whose name is not in `names`.

        This imitates the Talos control-plane provider (CACPPT), which audits the member list in the same way.
        """
        if not self.removes_stale_members:
            return
        for member in list(self.members):
            if member.name and member.name not in names:
                self._try_remove_member(member)

    def _try_remove_member(self, member: EtcdMember) -> bool:
        """Remove the member unless etcd refuses, as it does if the remaining voters would lack a quorum."""
        if not self.has_quorum:
            return False
        if member.is_up and not member.is_learner:
            remaining = [voter for voter in self.voters if voter is not member]
            if sum(voter.is_up for voter in remaining) < quorum_size(len(remaining)):
                return False
        self.members.remove(member)
        return True

    # Leadership and quorum tracking

    def update_leader_and_quorum(self) -> None:
        """Elect a leader if there is none, and record the first loss of quorum."""
        voters = self.voters
        if not self.has_quorum:
            self.leader_id = _NO_LEADER
            if self.first_quorum_loss is None and voters:
                running = [member for member in voters if member.is_up]
                self.first_quorum_loss = QuorumLoss(
                    at=self._now(),
                    voter_uids=_uids(voters),
                    running_uids=_uids(running),
                    taken_down_uids=frozenset(self._taken_down_uids),
                )
        elif not any(member.is_up and member.id == self.leader_id for member in voters):
            self.leader_id = next(member.id for member in voters if member.is_up)

    def record_takedown(self, machine: MachineRecord) -> None:
        """Record that an API client reboots or deletes a healthy voter, for `was_quorum_lost_by`."""
        member = self.member_of(machine)
        if member is not None and member.is_up and not member.is_learner:
            self._taken_down_uids.add(machine.uid)

    def record_reboot_finished(self, machine: MachineRecord) -> None:
        self._taken_down_uids.discard(machine.uid)

    def was_quorum_lost_by(self, uids: Collection[str]) -> bool:
        """Return whether etcd lost its quorum only because requested reboots or deletes took healthy members down.

        If `uids` is not empty, consider only the reboots and deletes of those Machines.
        """
        if self.first_quorum_loss is None:
            return False
        taken_down = self.first_quorum_loss.taken_down_uids
        if uids:
            taken_down = taken_down.intersection(uids)

        # Would etcd have kept its quorum if those members were still running voters?
        running = self.first_quorum_loss.running_uids | taken_down
        voters = self.first_quorum_loss.voter_uids | taken_down
        return len(running) >= quorum_size(len(voters))


def quorum_size(voters: int) -> int:
    return voters // 2 + 1


def _uids(members: list[EtcdMember]) -> frozenset[str]:
    return frozenset(member.machine.uid for member in members)
