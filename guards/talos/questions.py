"""The Talos API queries sent to one machine, from talos.proto and cosi.proto, and the parsing of its responses.

Parsing is lenient: it fails only if a value is missing or impossible. Each query raises `InvalidResponse` for that, or
else socket, TLS and grpclib errors.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import timedelta

from google.protobuf.empty_pb2 import Empty
from google.protobuf.message import Message
from grpclib.const import Cardinality

from guards.core.evidence import EtcdMemberInfo, EtcdView, TalosAnswer
from guards.shared.messages.text import printable
from guards.shared.values import TalosInstallation
from guards.talos import cosi_pb2 as cosi
from guards.talos import talos_pb2 as talos
from guards.talos.connection import Connection, with_timeout
from guards.talos.cosi_pb2 import GetRequest, IdentitySpec, MachineStatusSpec, SystemInformationSpec
from guards.talos.talos_pb2 import CPUStat, EtcdMember, EtcdMemberAlarm, EtcdMemberListRequest

_MAX_BOOT_TIMESTAMP = 2**33  # the latest plausible boot time, in Unix seconds (the year 2242)

# Texts from a machine end up in messages, so they are cut to these lengths.
_MAX_HOSTNAME_CHARS = 253  # the longest DNS name
_MAX_UUID_CHARS = 64
_MAX_NODE_ID_CHARS = 128
_MAX_VERSION_CHARS = 60
_MAX_TYPE_CHARS = 60
_MAX_ERROR_CHARS = 200
_MAX_URL_CHARS = 300

_MACHINE_STATUS = GetRequest(namespace="runtime", type="MachineStatuses.runtime.talos.dev", id="machine")
_SYSTEM_INFORMATION = GetRequest(
    namespace="hardware", type="SystemInformations.hardware.talos.dev", id="systeminformation"
)
IDENTITY = GetRequest(namespace="cluster", type="Identities.cluster.talos.dev", id="local")


class InvalidResponse(Exception):
    """A response that can be parsed but violates the API contract. The message shows what was received."""


@dataclass(frozen=True, slots=True)
class GrpcMethod[RequestT: Message, ReplyT: Message]:
    """A unary gRPC call, sent once with a timeout."""

    path: str
    request_type: type[RequestT]
    reply_type: type[ReplyT]

    async def __call__(self, connection: Connection, request: RequestT) -> ReplyT:
        connection.operation = self.path.rpartition("/")[2]
        return await with_timeout(connection.limits.call_seconds, self._answer(connection, request))

    async def _answer(self, connection: Connection, request: RequestT) -> ReplyT:
        async with connection.request(self.path, Cardinality.UNARY_UNARY, self.request_type, self.reply_type) as stream:
            await stream.send_message(request)  # a unary call has one message, so this ends the request
            reply = await stream.recv_message()
        if reply is None:
            raise InvalidResponse("OK without a message")
        return reply


VERSION = GrpcMethod("/machine.MachineService/Version", Empty, talos.VersionResponse)
HOSTNAME = GrpcMethod("/machine.MachineService/Hostname", Empty, talos.HostnameResponse)
_SYSTEM_STAT = GrpcMethod("/machine.MachineService/SystemStat", Empty, talos.SystemStatResponse)
REBOOT = GrpcMethod("/machine.MachineService/Reboot", talos.RebootRequest, talos.RebootResponse)
_ETCD_STATUS = GrpcMethod("/machine.MachineService/EtcdStatus", Empty, talos.EtcdStatusResponse)
_ETCD_ALARM_LIST = GrpcMethod("/machine.MachineService/EtcdAlarmList", Empty, talos.EtcdAlarmListResponse)
_ETCD_MEMBER_LIST = GrpcMethod(
    "/machine.MachineService/EtcdMemberList", talos.EtcdMemberListRequest, talos.EtcdMemberListResponse
)
_GET_RESOURCE = GrpcMethod("/cosi.resource.State/Get", cosi.GetRequest, cosi.GetResponse)


async def query_machine(connection: Connection) -> TalosAnswer:
    hostname = await _query_hostname(connection)
    version = await _query_version(connection)
    boot_time, uptime = await _query_boot_time_and_uptime(connection)
    stage, ready = await _query_status(connection)
    return TalosAnswer(
        address=connection.address,
        hostname=hostname,
        version=version,
        boot_time=boot_time,
        uptime=uptime,
        stage=stage,
        ready=ready,
    )


async def query_hostname_and_boot_time(connection: Connection) -> tuple[str, int]:
    """Return the machine's hostname and boot time, which together identify one boot of one machine."""
    hostname = await _query_hostname(connection)
    boot_time, _ = await _query_boot_time_and_uptime(connection)
    return hostname, boot_time


async def query_installation(connection: Connection) -> TalosInstallation:
    """Query which host, installation and boot answer on this connection."""
    uuid = SystemInformationSpec.FromString(await _get_resource_spec(connection, _SYSTEM_INFORMATION)).uuid
    node_id = IdentitySpec.FromString(await _get_resource_spec(connection, IDENTITY)).node_id
    version = await _query_version(connection)
    boot_time, _ = await _query_boot_time_and_uptime(connection)

    uuid = printable(_require_value("UUID", uuid), _MAX_UUID_CHARS)
    node_id = printable(_require_value("node identity", node_id), _MAX_NODE_ID_CHARS)
    return TalosInstallation(
        address=connection.address, host_uuid=uuid, node_identity=node_id, talos_version=version, boot_time=boot_time
    )


async def query_etcd(connection: Connection) -> EtcdView:
    """Query the status, alarms and member list of this machine's etcd member."""
    status_reply = await _ETCD_STATUS(connection, Empty())
    status = _only_message(status_reply.messages).member_status
    _require_value("member id", status.member_id)

    alarm_reply = await _ETCD_ALARM_LIST(connection, Empty())
    alarms = _only_message(alarm_reply.messages).member_alarms

    # Without query_local, Talos asks whichever member responds first, so all members would seem to agree.
    member_reply = await _ETCD_MEMBER_LIST(connection, EtcdMemberListRequest(query_local=True))
    members = _only_message(member_reply.messages).members

    return EtcdView(
        member_id=status.member_id,
        leader_id=status.leader,
        is_learner=status.is_learner,
        errors=tuple(printable(error, _MAX_ERROR_CHARS) for error in status.errors),
        alarms=tuple(f"{_alarm_name(alarm)} of member {alarm.member_id:x}" for alarm in alarms),
        members=_parse_members(members),
    )


async def _query_hostname(connection: Connection) -> str:
    reply = await HOSTNAME(connection, Empty())
    hostname = _only_message(reply.messages).hostname
    return printable(_require_value("host name", hostname), _MAX_HOSTNAME_CHARS)


async def _query_version(connection: Connection) -> str:
    reply = await VERSION(connection, Empty())
    version = _only_message(reply.messages).version.tag
    return printable(_require_value("version", version), _MAX_VERSION_CHARS)


async def _get_resource_spec(connection: Connection, request: GetRequest) -> bytes:
    """Get a Talos resource, and return its spec as a serialized protobuf message."""
    resource = (await _GET_RESOURCE(connection, request)).resource
    if resource.metadata.type != request.type or not resource.HasField("spec"):
        raise InvalidResponse(f"resource of type {printable(resource.metadata.type, _MAX_TYPE_CHARS)!r}")
    return resource.spec.proto_spec


async def _query_boot_time_and_uptime(connection: Connection) -> tuple[int, timedelta]:
    """Return the machine's boot time by its own clock, and its uptime.

    The uptime is the sum of all CPU time counters, divided by the number of CPUs. These counters cover every second
    since boot and do not depend on the clock, so setting the clock does not change the uptime.
    """
    reply = await _SYSTEM_STAT(connection, Empty())
    stat = _only_message(reply.messages)
    if stat.boot_time >= _MAX_BOOT_TIMESTAMP:
        raise InvalidResponse(f"boot time {stat.boot_time}")
    boot_time = _require_value("boot time", stat.boot_time)

    counters = [float(getattr(stat.cpu_total, field.name)) for field in CPUStat.DESCRIPTOR.fields]
    cpu_seconds = _require_value("time of processors", sum(counters))
    processors = _require_value("processors", len(stat.cpu))
    return boot_time, timedelta(seconds=cpu_seconds / processors)


async def _query_status(connection: Connection) -> tuple[str, bool]:
    """Return the Talos stage, and whether the machine is running and ready.

    Talos's ready flag alone is not enough: it is always true in stages other than booting and running.
    """
    spec = MachineStatusSpec.FromString(await _get_resource_spec(connection, _MACHINE_STATUS))
    stage = "unknown"
    if spec.stage in MachineStatusSpec.Stage.values():
        stage = MachineStatusSpec.Stage.Name(spec.stage).lower().replace("_", " ")
    is_ready = spec.status.ready and spec.stage == MachineStatusSpec.Stage.RUNNING
    return stage, is_ready


def _parse_members(rows: Sequence[EtcdMember]) -> tuple[EtcdMemberInfo, ...]:
    """Return etcd's members, sorted by ID. Raise `InvalidResponse` for an empty list, or a missing or repeated ID."""
    ids = sorted(row.id for row in rows)
    has_duplicates = len(set(ids)) < len(ids)
    has_missing_id = 0 in ids  # protobuf reads an absent number as 0
    if not ids or has_missing_id or has_duplicates:
        raise InvalidResponse(f"member ids {ids}")

    members = []
    for row in sorted(rows, key=lambda row: row.id):
        hostname = printable(row.hostname, _MAX_HOSTNAME_CHARS)
        peer_urls = tuple(printable(url, _MAX_URL_CHARS) for url in row.peer_urls)
        members.append(EtcdMemberInfo(row.id, hostname, row.is_learner, peer_urls))
    return tuple(members)


def _alarm_name(row: EtcdMemberAlarm) -> str:
    if row.alarm in EtcdMemberAlarm.AlarmType.values():
        return EtcdMemberAlarm.AlarmType.Name(row.alarm)
    return f"alarm {row.alarm}"


def _only_message[T](messages: Sequence[T]) -> T:
    """Return the single entry of a reply. Talos sends one entry per machine, and only one machine was asked."""
    if len(messages) != 1:
        raise InvalidResponse(f"{len(messages)} messages instead of one")
    return messages[0]


def _require_value[T](name: str, value: T) -> T:
    """Return `value`, or raise `InvalidResponse` if it is zero or empty, which means that the field was not sent."""
    if not value:
        raise InvalidResponse(f"no {name}")
    return value
