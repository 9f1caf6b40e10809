"""The Talos API methods in use, as defined in talos.proto and cosi.proto, callable over one connection."""

from dataclasses import dataclass
from typing import Generic, TypeVar

from google.protobuf.empty_pb2 import Empty
from google.protobuf.message import Message
from grpclib.const import Cardinality

from guards.talos import cosi_pb2 as cosi
from guards.talos import talos_pb2 as talos
from guards.talos.connection import Connection, with_timeout

RequestT = TypeVar("RequestT", bound=Message)
ReplyT = TypeVar("ReplyT", bound=Message)


class InvalidResponse(Exception):
    """A response that can be parsed but violates the API contract. The message shows what was received."""


@dataclass(frozen=True, slots=True)
class GrpcMethod(Generic[RequestT, ReplyT]):
    """A unary gRPC call, sent once with a timeout.

    Raises `InvalidResponse`, TimeoutError, or socket, TLS and grpclib errors.
    """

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
SYSTEM_STAT = GrpcMethod("/machine.MachineService/SystemStat", Empty, talos.SystemStatResponse)
REBOOT = GrpcMethod("/machine.MachineService/Reboot", talos.RebootRequest, talos.RebootResponse)
ETCD_STATUS = GrpcMethod("/machine.MachineService/EtcdStatus", Empty, talos.EtcdStatusResponse)
ETCD_ALARM_LIST = GrpcMethod("/machine.MachineService/EtcdAlarmList", Empty, talos.EtcdAlarmListResponse)
ETCD_MEMBER_LIST = GrpcMethod(
    "/machine.MachineService/EtcdMemberList", talos.EtcdMemberListRequest, talos.EtcdMemberListResponse
)
GET_RESOURCE = GrpcMethod("/cosi.resource.State/Get", cosi.GetRequest, cosi.GetResponse)
