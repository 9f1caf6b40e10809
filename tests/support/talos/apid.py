"""Fake Talos API servers on loopback addresses, with real sockets, mTLS, HTTP/2 and roles, plus misbehaving servers."""

import asyncio
import socket
import ssl
import tempfile
import threading
from collections.abc import Awaitable, Callable, Coroutine, Mapping
from contextlib import suppress
from typing import Any

from google.protobuf.message import Message
from grpclib.const import Cardinality, Handler, Status
from grpclib.exceptions import GRPCError
from grpclib.server import Server, Stream

from guards.talos import cosi_pb2 as cosi
from guards.talos import questions
from guards.talos import talos_pb2 as talos
from tests.support.talos.pki import Authority, Pair

AnyMethod = questions.GrpcMethod[Any, Any]
Answer = Message | GRPCError | Callable[[Stream[Any, Any]], Awaitable[None]]
SocketBehavior = Callable[[socket.socket, threading.Event], None]
METHODS: dict[str, AnyMethod] = {
    value.path.rpartition("/")[2]: value
    for value in vars(questions).values()
    if isinstance(value, questions.GrpcMethod)
}
MEMBERS = ((0xC1, "cp-1"), (0xC2, "cp-2"), (0xC3, "cp-3"))


class Apid:
    """A fake Talos API of one machine.

    `answers` holds the response per method; `seen` lists every request, even refused ones.
    """

    def __init__(self, hostname: str, member: int = 0xC1) -> None:
        self.seen: list[tuple[str, Message]] = []
        self.answers: dict[str, Answer] = healthy(hostname, member)

    def __mapping__(self) -> Mapping[str, Handler]:
        return {method.path: self._handler(name, method) for name, method in METHODS.items()}

    def _handler(self, name: str, method: AnyMethod) -> Handler:
        async def handle(stream: Stream[Any, Any]) -> None:
            self.seen.append((name, await stream.recv_message()))
            allowed = {"os:admin", "os:operator"} | ({"os:reader"} if name != "Reboot" else set())
            if not allowed & roles(stream):
                raise GRPCError(Status.PERMISSION_DENIED, "not authorized")
            answer = self.answers[name]
            if isinstance(answer, GRPCError):
                raise answer
            if isinstance(answer, Message):
                await stream.send_message(answer)
            else:
                await answer(stream)

        return Handler(handle, Cardinality.UNARY_UNARY, method.request_type, method.reply_type)


def roles(stream: Stream[Any, Any]) -> set[str]:
    certificate = stream.peer.cert() or {}
    return {value for row in certificate["subject"] for key, value in row if key == "organizationName"}


def healthy(hostname: str, member: int) -> dict[str, Answer]:
    status = talos.EtcdMemberStatus(member_id=member, leader=MEMBERS[0][0])
    rows = [talos.EtcdMember(id=id, hostname=name, peer_urls=[peer(name)]) for id, name in reversed(MEMBERS)]
    return {
        "Hostname": talos.HostnameResponse(messages=[talos.Hostname(hostname=hostname)]),
        "Version": talos.VersionResponse(messages=[talos.Version(version=talos.VersionInfo(tag="v1.13.9"))]),
        "SystemStat": talos.SystemStatResponse(messages=[stat()]),
        "Get": machine_status(cosi.MachineStatusSpec.RUNNING),
        "Reboot": talos.RebootResponse(messages=[talos.Reboot(actor_id="a")]),
        "EtcdStatus": talos.EtcdStatusResponse(messages=[talos.EtcdStatus(member_status=status)]),
        "EtcdAlarmList": talos.EtcdAlarmListResponse(messages=[talos.EtcdAlarm()]),
        "EtcdMemberList": talos.EtcdMemberListResponse(messages=[talos.EtcdMembers(members=rows)]),
    }


def stat(boot_time: int = 1_800_000_000, seconds: float = 3600) -> talos.SystemStat:
    """Return the SystemStat of a machine with two processors and an uptime of `seconds`."""
    spent = talos.CPUStat(user=seconds / 4, idle=seconds / 2, iowait=seconds / 8, steal=seconds / 8)
    return talos.SystemStat(boot_time=boot_time, cpu_total=talos.CPUStat(idle=2 * seconds), cpu=[spent, spent])


def peer(name: str) -> str:
    return f"https://{name}.peers:2380"


def machine_status(stage: int, *, ready: bool = False) -> Message:
    spec = cosi.MachineStatusSpec.FromString(bytes([0x08, stage]))  # also stages that the .proto does not know
    if ready:
        spec.status.ready = True
    return cosi.GetResponse(
        resource=cosi.Resource(
            metadata=cosi.Metadata(type="MachineStatuses.runtime.talos.dev", id="machine"),
            spec=cosi.Spec(proto_spec=spec.SerializeToString()),
        )
    )


def context(pair: Pair, clients: Authority | None) -> ssl.SSLContext:
    """Return a server TLS context.

    Without `clients`, it asks for no client certificate, like Talos in maintenance mode.
    """
    made = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    made.set_alpn_protocols(["h2"])
    with tempfile.NamedTemporaryFile() as file:
        file.write(pair.crt + pair.key)
        file.flush()
        made.load_cert_chain(file.name)
    if clients:
        made.verify_mode = ssl.CERT_REQUIRED
        made.load_verify_locations(cadata=clients.crt.decode())
    return made


class Machines:
    """Test servers on several loopback addresses that share one port. `close` stops them all."""

    def __init__(self, port: int = 0) -> None:
        with socket.create_server(("127.0.0.1", 0)) as free:
            self.port: int = port or free.getsockname()[1]
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._loop.run_forever)
        self._thread.start()
        self._servers: list[Server] = []
        self._listeners: list[socket.socket] = []
        self._over = threading.Event()

    def serve(self, apid: Apid, address: str, tls: ssl.SSLContext) -> None:
        """Serve `apid` over gRPC at the address."""

        async def start() -> None:
            server = Server([apid])
            await server.start(address, self.port, ssl=tls)
            self._servers.append(server)

        self._await(start())

    def misbehave(self, address: str, act: SocketBehavior, tls: ssl.SSLContext | None = None) -> None:
        """Start a server at the address that passes each raw connection to `act` instead of speaking gRPC.

        `act` also gets an event that is set when the test ends.
        """
        listener = socket.create_server((address, self.port))
        self._listeners.append(listener)

        def connected(connection: socket.socket) -> None:
            with connection, suppress(OSError):
                if tls is None:
                    act(connection, self._over)
                else:
                    with tls.wrap_socket(connection, server_side=True) as encrypted:
                        act(encrypted, self._over)

        def accept() -> None:
            with suppress(OSError):
                while True:
                    connection, _ = listener.accept()
                    threading.Thread(target=connected, args=(connection,), daemon=True).start()

        threading.Thread(target=accept, daemon=True).start()

    def close(self) -> None:
        async def stop() -> None:
            for server in self._servers:
                server.close()
                await server.wait_closed()

        self._over.set()
        for listener in self._listeners:
            with suppress(OSError):  # wakes the thread in accept
                listener.shutdown(socket.SHUT_RDWR)
            listener.close()
        self._await(stop())
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()
        self._loop.close()

    def _await(self, work: Coroutine[Any, Any, None]) -> None:
        asyncio.run_coroutine_threadsafe(work, self._loop).result(5)
