"""The Talos API of every simulated machine, on loopback addresses at its real port: mTLS, HTTP/2, gRPC."""

import socket
import threading
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import replace
from typing import Any

from google.protobuf.message import Message
from grpclib.const import Status
from grpclib.exceptions import GRPCError
from grpclib.server import Stream

from guards.core.evidence import EtcdMemberInfo, EtcdView, FailedQuery, NoAnswerReason, TalosAnswer
from guards.simulator.records import MachineRecord
from guards.simulator.talos import SimulatedTalos
from guards.talos import cosi_pb2 as cosi
from guards.talos import talos_pb2 as talos
from guards.talos.client import APID_PORT
from guards.talos.ports import OutcomeUnknown, RequestRejected
from tests.support.talos.apid import METHODS, Apid, Machines, context, machine_status, stat
from tests.support.talos.pki import Authority

SIMULATED = "10.90."
SERVERS = 6


class Metal:
    """Talos API servers for the six control-plane and worker hosts.

    `on_reboot` is called with a Machine's UID before its reboot.
    """

    def __init__(self, machines: SimulatedTalos, lock: threading.RLock, authority: Authority) -> None:
        self.talos, self.lock = machines, lock
        self.on_reboot: Callable[[str], None] = lambda uid: None
        self.on_request: Callable[[], None] = lambda: None
        self._own, self.prefix = _free_block()
        self._apids = Machines(APID_PORT)
        for address in (f"1.{server + 1}" for server in range(SERVERS)):
            tls = context(authority.machine(self.prefix + address), authority)
            self._apids.serve(Simulated(self, SIMULATED + address), self.prefix + address, tls)

    def to_wire(self, text: str) -> str:
        return text.replace(f'"{SIMULATED}', f'"{self.prefix}')

    def reached(self, member: EtcdMemberInfo) -> EtcdMemberInfo:
        """Return the etcd member with its peer URLs rewritten to the loopback addresses."""
        return replace(member, peer_urls=tuple(url.replace(SIMULATED, self.prefix) for url in member.peer_urls))

    def close(self) -> None:
        self._apids.close()
        self._own.close()


def _free_block() -> tuple[socket.socket, str]:
    """Reserve a block of loopback addresses that no other test run uses.

    Return the socket that holds the reservation, and the block's address prefix.
    """
    for block in range(16, 250):
        with suppress(OSError):
            return socket.create_server((f"127.{block}.0.1", APID_PORT)), f"127.{block}."
    raise AssertionError(f"no loopback address with a free port {APID_PORT}")


class Simulated(Apid):
    """The Talos API of one host, which answers for the machine that the simulation currently runs on it."""

    def __init__(self, metal: Metal, address: str) -> None:
        self.seen: list[tuple[str, Message]] = []
        self._metal, self._address = metal, address
        self.answers = {name: self._answer(name) for name in METHODS}

    def _answer(self, name: str) -> Callable[[Stream[Any, Any]], Awaitable[None]]:
        async def answer(stream: Stream[Any, Any]) -> None:
            self._metal.on_request()
            with self._metal.lock:
                machine = self._metal.talos._responder_at(self._address)
                said = self._say(name, machine)
            if isinstance(said, FailedQuery):
                if said.reason is not NoAnswerReason.UNREACHABLE:
                    raise GRPCError(Status.PERMISSION_DENIED, said.message)
                stream._stream._transport.abort()  # type: ignore[attr-defined]
            else:
                await stream.send_message(said)

        return answer

    def _say(self, name: str, machine: MachineRecord | FailedQuery) -> Message | FailedQuery:
        if isinstance(machine, FailedQuery):
            return machine
        if name == "Reboot":
            return self._reboot(machine)
        found = self._metal.talos._etcd_view if name.startswith("Etcd") else self._metal.talos._build_answer
        facts: Any = found(self._address, machine)
        if isinstance(facts, EtcdView):
            facts = replace(facts, members=tuple(self._metal.reached(member) for member in facts.members))
        return facts if isinstance(facts, FailedQuery) else MESSAGES[name](facts)

    def _reboot(self, machine: MachineRecord) -> Message | FailedQuery:
        self._metal.on_reboot(machine.uid)
        try:
            self._metal.talos.reboot(self._address, machine)
        except RequestRejected as error:
            raise GRPCError(Status.PERMISSION_DENIED, str(error)) from error
        except OutcomeUnknown as error:
            return FailedQuery(NoAnswerReason.UNREACHABLE, str(error))
        return talos.RebootResponse(messages=[talos.Reboot(actor_id="a")])


def _stage(own: TalosAnswer) -> Message:
    return machine_status(cosi.MachineStatusSpec.Stage.Value(own.stage.upper().replace(" ", "_")))


def _version(own: TalosAnswer) -> Message:
    return talos.VersionResponse(messages=[talos.Version(version=talos.VersionInfo(tag=own.version))])


def _status(view: EtcdView) -> Message:
    status = talos.EtcdMemberStatus(
        leader=view.leader_id, errors=view.errors, is_learner=view.is_learner, member_id=view.member_id
    )
    return talos.EtcdStatusResponse(messages=[talos.EtcdStatus(member_status=status)])


def _members(view: EtcdView) -> Message:
    rows = [
        talos.EtcdMember(id=row.id, hostname=row.hostname, is_learner=row.is_learner, peer_urls=row.peer_urls)
        for row in view.members
    ]
    return talos.EtcdMemberListResponse(messages=[talos.EtcdMembers(members=rows)])


MESSAGES: dict[str, Callable[[Any], Message]] = {
    "Hostname": lambda own: talos.HostnameResponse(messages=[talos.Hostname(hostname=own.hostname)]),
    "Version": _version,
    "SystemStat": lambda own: talos.SystemStatResponse(messages=[stat(own.boot_time, own.uptime.total_seconds())]),
    "Get": _stage,
    "EtcdStatus": _status,
    "EtcdAlarmList": lambda _: talos.EtcdAlarmListResponse(messages=[talos.EtcdAlarm()]),
    "EtcdMemberList": _members,
}
