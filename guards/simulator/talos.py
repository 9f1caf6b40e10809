"""A simulated Talos API that implements guards.talos.ports from the simulator's state.

A run uses it to reboot a stuck machine. It calls `ask` for the state of the machines and of etcd, then `connect` with
one machine's answer, and then `reboot` on the channel that it gets.

As on a real network, a request goes to an address. The *responder* is whichever machine has that address now, which
need not be the intended one.
"""

from collections.abc import Iterable
from datetime import timedelta

from guards.core.evidence import (
    Credential,
    EtcdMemberInfo,
    EtcdView,
    FailedQuery,
    NoAnswerReason,
    TalosAnswer,
    TalosAnswers,
    TalosTarget,
)
from guards.parameters import RebootMode
from guards.simulator.controllers import lifecycle
from guards.simulator.etcd import EtcdMember
from guards.simulator.records import MachineRecord, RebootFault
from guards.simulator.wire.machines import TALOS_VERSION
from guards.simulator.world import World
from guards.talos.ports import BadCredential, NotConnected, OutcomeUnknown, RequestRejected, TalosError

_REBOOTABLE_STAGES = ("booting", "running")
"""Talos stages that a reboot can interrupt. In others the sequence lock is held, and the request has no effect."""

_NO_LEADER_ID = 0
_ETCD_PEER_PORT = 2380
_ERROR_TEXTS = {
    NoAnswerReason.UNREACHABLE: "connection refused",
    NoAnswerReason.UNKNOWN_AUTHORITY: "its certificate is signed by unknown authority",
    NoAnswerReason.FOREIGN: "a plain-text server",
    NoAnswerReason.DENIED: "PermissionDenied",
    NoAnswerReason.BROKEN: "the answer is not a MachineStatus",
    NoAnswerReason.NOT_ASKED: "not asked",
}


class SimulatedTalos:
    """Implements TalosMachines. The faults of a single machine are in `MachineRecord.talos_api_faults`.

    Set `roles`, `not_after` or `credential_error` for credential faults.
    """

    def __init__(self, world: World) -> None:
        self.roles: tuple[str, ...] = ("os:operator",)
        self.not_after = world.now() + timedelta(days=365)
        self.credential_error: TalosError | None = None  # a NoCredential or BadCredential for `credential` to raise
        self._world = world

    def credential(self) -> Credential:
        if self.credential_error is not None:
            raise self.credential_error
        if self.not_after <= self._world.now():
            raise BadCredential(
                f"talosconfig: the client certificate has expired at {self.not_after:%Y-%m-%dT%H:%M:%SZ}"
            )
        return Credential(self.roles, self.not_after)

    def ask(self, targets: Iterable[TalosTarget]) -> TalosAnswers:
        """Return each target's Talos status and, for a control-plane machine, its view of etcd."""
        answers: dict[str, TalosAnswer | FailedQuery] = {}
        etcd_views = {}
        for target in targets:
            address, responder = self._first_responder(target)
            if isinstance(responder, FailedQuery):
                answers[target.uid] = responder
            else:
                answers[target.uid] = self._build_answer(address, responder)
            if target.is_control_plane:
                etcd_views[target.uid] = self._etcd_view(address, responder)
        return TalosAnswers(begun_at=self._world.now(), machines=answers, etcd=etcd_views)

    def connect(self, machine: TalosAnswer) -> SimulatedChannel:
        """Open a channel to a machine that has answered. Raise NotConnected if it has rebooted or changed since."""
        address = machine.address
        responder = self._responder_at(address)
        if isinstance(responder, FailedQuery):
            raise NotConnected(responder.message)
        answer = self._build_answer(address, responder)
        if (answer.hostname, answer.boot_time) != (machine.hostname, machine.boot_time):
            raise NotConnected(f"{address}: {answer.hostname} answers here now, expected {machine.hostname}")
        return SimulatedChannel(self, address, responder)

    def reboot(self, address: str, machine: MachineRecord) -> None:
        """Reboot the simulated machine, unless an injected fault or its current Talos stage prevents it."""
        if not machine.is_talos_running:
            raise OutcomeUnknown(f"{address}: Reboot: connection reset")
        match machine.talos_api_faults.reboot_fault:
            case RebootFault.REFUSED:
                raise RequestRejected(f"{address}: Reboot: PermissionDenied")
            case RebootFault.LOST_BEFORE:  # the connection drops before the request arrives
                raise OutcomeUnknown(f"{address}: no answer to Reboot: connection reset")
            case RebootFault.IGNORED:
                return
        if _talos_stage(machine) not in _REBOOTABLE_STAGES:
            return

        self._world.etcd.record_takedown(machine)
        lifecycle.reboot(self._world, machine)
        if machine.talos_api_faults.reboot_fault is RebootFault.LOST_AFTER:  # it reboots, but the answer is lost
            raise OutcomeUnknown(f"{address}: no answer to Reboot: connection reset")

    # One machine

    def _first_responder(self, target: TalosTarget) -> tuple[str, MachineRecord | FailedQuery]:
        """Return the target's first responding address and its machine, or else the last address and its failure."""
        address = ""
        failure = _failed_query("", NoAnswerReason.NOT_ASKED, "there is no address to ask")
        for address in target.addresses:
            responder = self._responder_at(address)
            if not isinstance(responder, FailedQuery):
                return address, responder
            failure = responder
        return address, failure

    def _responder_at(self, address: str) -> MachineRecord | FailedQuery:
        """Return the machine that responds at this address, or the reason why none does."""
        try:
            self.credential()
        except TalosError as error:
            return _failed_query(address, NoAnswerReason.NOT_ASKED, str(error))

        machine = self._machine_at(address)
        if machine is None:
            return _failed_query(address, NoAnswerReason.UNREACHABLE)
        has_lost_power = machine.booted_at is not None and not machine.is_talos_running
        if machine.is_rebooting or has_lost_power:
            return _failed_query(address, NoAnswerReason.UNREACHABLE)
        if machine.talos_api_faults.no_answer_reason is not None:
            return _failed_query(address, machine.talos_api_faults.no_answer_reason)
        if machine.booted_at is None:  # being wiped or installed, so it is not part of this cluster
            reason = NoAnswerReason.UNREACHABLE if machine.deleted else NoAnswerReason.UNKNOWN_AUTHORITY
            return _failed_query(address, reason)
        return machine

    def _machine_at(self, address: str) -> MachineRecord | None:
        virtual_ip_holder = self._world.virtual_ip_holders.get(address)
        for machine in self._world.machines():
            if machine.name == virtual_ip_holder or machine.server_address == address:
                return machine
        return None

    def _build_answer(self, address: str, machine: MachineRecord) -> TalosAnswer:
        assert machine.booted_at is not None
        reported_boot_time = machine.booted_at + machine.talos_api_faults.clock_offset  # the machine's clock may be off
        is_node_ready = machine.node is not None and machine.node.status == "True"
        return TalosAnswer(
            address=address,
            hostname=machine.talos_api_faults.hostname_override or machine.hostname,
            version=TALOS_VERSION,
            boot_time=int(reported_boot_time.timestamp()),
            uptime=self._world.now() - machine.booted_at,
            stage=_talos_stage(machine),
            ready=machine.has_finished_boot and is_node_ready,
        )

    def _etcd_view(self, address: str, responder: MachineRecord | FailedQuery) -> EtcdView | FailedQuery:
        """Return the etcd cluster as this machine's member reports it, or why the member does not answer."""
        if isinstance(responder, FailedQuery):
            return responder
        etcd = self._world.etcd
        etcd.update_leader_and_quorum()
        member = etcd.member_of(responder)
        if member is None or not member.is_up:
            return _failed_query(address, NoAnswerReason.UNREACHABLE, "its etcd does not answer")
        return EtcdView(
            member_id=member.id,
            leader_id=_NO_LEADER_ID if responder.talos_api_faults.reports_no_leader else etcd.leader_id,
            is_learner=member.is_learner,
            errors=responder.talos_api_faults.etcd_errors,
            alarms=tuple(etcd.alarms),
            members=_member_list(etcd.members, responder.talos_api_faults.omitted_member_name),
        )


class SimulatedChannel:
    """An open connection to one machine."""

    def __init__(self, talos: SimulatedTalos, address: str, machine: MachineRecord) -> None:
        self._talos = talos
        self._address = address
        self._machine = machine

    def reboot(self, mode: RebootMode) -> None:
        self._talos.reboot(self._address, self._machine)

    def close(self) -> None:
        pass


def _member_list(members: list[EtcdMember], omitted_machine: str) -> tuple[EtcdMemberInfo, ...]:
    """Return the members in the order of their IDs, without the member of the Machine named `omitted_machine`."""
    member_infos = []
    for member in sorted(members, key=lambda member: member.id):
        if member.machine.name != omitted_machine:
            peer_urls = (f"https://{member.address}:{_ETCD_PEER_PORT}",)
            member_infos.append(EtcdMemberInfo(member.id, member.name, member.is_learner, peer_urls))
    return tuple(member_infos)


def _talos_stage(machine: MachineRecord) -> str:
    if machine.talos_api_faults.stage_override:  # set by an injected fault
        return machine.talos_api_faults.stage_override
    return "running" if machine.has_finished_boot else "booting"


def _failed_query(address: str, reason: NoAnswerReason, detail: str = "") -> FailedQuery:
    message = f"{detail or _ERROR_TEXTS[reason]}, expected an answer of its Talos API"
    if address:
        message = f"{address}: {message}"
    return FailedQuery(reason, message)
