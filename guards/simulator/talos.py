"""A simulated Talos API that implements guards.talos.ports from the simulator's state."""

from collections.abc import Iterable
from datetime import timedelta

from guards.core.evidence import Answer, Credential, EtcdView, Member, NoAnswer, Round, Target, Unanswered
from guards.parameters import RebootMode
from guards.simulator import lifecycle
from guards.simulator.etcd import EtcdMember
from guards.simulator.records import MachineRecord, RebootFault
from guards.simulator.wire_machines import TALOS
from guards.simulator.world import World
from guards.talos.ports import BadCredential, NotConnected, Refused, TalosError, Unproven

REBOOTABLE = ("booting", "running")
"""Talos stages that a reboot can interrupt.

In other stages the sequence lock is held, so the request succeeds without effect.
"""

_SEEN = {
    NoAnswer.UNREACHABLE: "connection refused",
    NoAnswer.UNKNOWN_AUTHORITY: "its certificate is signed by unknown authority",
    NoAnswer.FOREIGN: "a plain-text server",
    NoAnswer.DENIED: "PermissionDenied",
    NoAnswer.BROKEN: "the answer is not a MachineStatus",
    NoAnswer.NOT_ASKED: "not asked",
}


class SimulatedTalos:
    """A simulated Talos API client that implements the TalosMachines interface.

    Set `roles`, `not_after` or `unusable` for credential faults; per-machine faults are in `MachineRecord.apid`.
    """

    def __init__(self, world: World) -> None:
        self.roles: tuple[str, ...] = ("os:operator",)
        self.not_after = world.now() + timedelta(days=365)
        self.unusable: TalosError | None = None
        """A NoCredential or BadCredential error for `credential` to raise. None if there is no such fault."""
        self._world = world

    def credential(self) -> Credential:
        if self.unusable is not None:
            raise self.unusable
        if self.not_after <= self._world.now():
            raise BadCredential(
                f"talosconfig: the client certificate has expired at {self.not_after:%Y-%m-%dT%H:%M:%SZ}"
            )
        return Credential(self.roles, self.not_after)

    def ask(self, targets: Iterable[Target]) -> Round:
        asked = list(targets)
        found = {target.uid: self._first(target) for target in asked}
        return Round(
            begun_at=self._world.now(),
            machines={uid: m if isinstance(m, Unanswered) else self._answer(at, m) for uid, (at, m) in found.items()},
            etcd={target.uid: self._etcd(*found[target.uid]) for target in asked if target.control_plane},
        )

    def connect(self, machine: Answer) -> "SimulatedChannel":
        address = machine.address
        found = self._usable(address)
        if isinstance(found, Unanswered):
            raise NotConnected(found.text)
        answer = self._answer(address, found)
        if (answer.hostname, answer.boot_time) != (machine.hostname, machine.boot_time):
            raise NotConnected(f"{address}: {answer.hostname} answers here now, expected {machine.hostname}")
        return SimulatedChannel(self, address, found)

    def reboot(self, address: str, machine: MachineRecord) -> None:
        """Reboot the simulated machine, unless an injected fault or its current Talos stage prevents it."""
        if not machine.powered:
            raise Unproven(f"{address}: Reboot: connection reset")
        match machine.apid.reboot:
            case RebootFault.REFUSED:
                raise Refused(f"{address}: Reboot: PermissionDenied")
            case RebootFault.LOST_BEFORE:
                raise Unproven(f"{address}: no answer to Reboot: connection reset")
            case RebootFault.IGNORED:
                return
        if _stage(machine) not in REBOOTABLE:
            return
        self._world.etcd.take(machine)
        lifecycle.reboot(self._world, machine)
        if machine.apid.reboot is RebootFault.LOST_AFTER:
            raise Unproven(f"{address}: no answer to Reboot: connection reset")

    # One machine

    def _first(self, target: Target) -> tuple[str, MachineRecord | Unanswered]:
        """Return the target's first responding address and the machine there, or else the last
        address and its failure.
        """
        address, found = "", _silent("", NoAnswer.NOT_ASKED, "there is no address to ask")
        for address in target.addresses:
            answered = self._usable(address)
            if not isinstance(answered, Unanswered):
                return address, answered
            found = answered
        return address, found

    def _usable(self, address: str) -> MachineRecord | Unanswered:
        """Return the machine that responds at this address, or the reason why none does."""
        try:
            self.credential()
        except TalosError as error:
            return _silent(address, NoAnswer.NOT_ASKED, str(error))
        machine = self._at(address)
        if machine is None or machine.away or (machine.booted_at is not None and not machine.powered):
            return _silent(address, NoAnswer.UNREACHABLE)
        if machine.apid.silence is not None:
            return _silent(address, machine.apid.silence)
        if machine.booted_at is None:  # being wiped or installed, so it is not part of this cluster
            return _silent(address, NoAnswer.UNREACHABLE if machine.deleted else NoAnswer.UNKNOWN_AUTHORITY)
        return machine

    def _at(self, address: str) -> MachineRecord | None:
        """Return the machine that currently has this address, or None."""
        name = self._world.virtual.get(address)
        return next((m for m in self._world.machines() if m.name == name or m.server == address), None)

    def _answer(self, address: str, machine: MachineRecord) -> Answer:
        assert machine.booted_at is not None
        return Answer(
            address=address,
            hostname=machine.apid.hostname or machine.hostname,
            version=TALOS,
            boot_time=int((machine.booted_at + machine.apid.clock).timestamp()),
            up_for=self._world.now() - machine.booted_at,
            stage=_stage(machine),
            ready=machine.booted and machine.node is not None and machine.node.status == "True",
        )

    def _etcd(self, address: str, machine: MachineRecord | Unanswered) -> EtcdView | Unanswered:
        if isinstance(machine, Unanswered):
            return machine
        etcd = self._world.etcd
        etcd.poll()
        own = etcd.member_of(machine)
        if own is None or not own.up:
            return _silent(address, NoAnswer.UNREACHABLE, "its etcd does not answer")
        return EtcdView(
            member_id=own.id,
            leader=0 if machine.apid.leaderless else etcd.leader,
            learner=own.learner,
            errors=machine.apid.etcd_errors,
            alarms=tuple(etcd.alarms),
            members=_listed(etcd.members, machine.apid.unlisted),
        )


class SimulatedChannel:
    """An open connection to one machine."""

    def __init__(self, talos: SimulatedTalos, address: str, machine: MachineRecord) -> None:
        self._talos, self._address, self._machine = talos, address, machine

    def reboot(self, mode: RebootMode) -> None:
        self._talos.reboot(self._address, self._machine)

    def close(self) -> None:
        pass


def _listed(members: list[EtcdMember], unlisted: str) -> tuple[Member, ...]:
    ordered = sorted(members, key=lambda member: member.id)
    return tuple(
        Member(m.id, m.name, m.learner, (f"https://{m.address}:2380",)) for m in ordered if m.machine.name != unlisted
    )


def _stage(machine: MachineRecord) -> str:
    return machine.apid.stage or ("running" if machine.booted else "booting")


def _silent(address: str, why: NoAnswer, seen: str = "") -> Unanswered:
    return Unanswered(why, f"{address}: {seen or _SEEN[why]}, expected an answer of its Talos API".removeprefix(": "))
