"""How the Talos client identifies a host and its installation, and reboots only the boot that it has verified."""

import asyncio
from contextlib import closing
from dataclasses import replace

import pytest
from grpclib.const import Status
from grpclib.exceptions import GRPCError

from guards.core.evidence import FailedQuery, NoAnswerReason
from guards.parameters import RebootMode
from guards.shared.values import TalosInstallation
from guards.talos import cosi_pb2 as cosi
from guards.talos import talos_pb2 as talos
from guards.talos.client import HostClient
from guards.talos.ports import NotConnected, OutcomeUnknown
from tests.guards.talos.conftest import PATIENT, Lab
from tests.support.talos.apid import Apid, context, stat
from tests.support.talos.pki import NOW, Authority

HOME, VIRTUAL, CLOSED = "127.0.0.1", "127.0.0.2", "127.0.0.3"
UUID, OTHER_UUID = "4c4c4544-0039-3010-8048-b7c04f384432", "4c4c4544-0039-3010-8048-000000000002"
OLD = TalosInstallation(HOME, UUID, "7x1SuC8Ege5BGXdAfTEff5iQnlWZLfv9h1LGMxA2pYkC", "v1.13.9", 1_800_000_000)

# The names and field numbers are those of pkg/machinery/resources and api/resource/definitions in Talos 1.14.
SYSTEM = ("hardware", "SystemInformations.hardware.talos.dev", "systeminformation")
IDENTITY = ("cluster", "Identities.cluster.talos.dev", "local")


def field(number: int, text: str) -> bytes:
    """Encode a string field without the .proto under test."""
    return bytes([number << 3 | 2, len(text)]) + text.encode()


def install(apid: Apid, installation: TalosInstallation) -> dict[tuple[str, str, str], bytes]:
    """Let the fake machine answer as this installation, and return its resources."""
    resources = {
        SYSTEM: field(1, "Dell Inc.")
        + field(4, "serial")
        + field(5, installation.host_uuid)
        + field(6, "Power Switch"),
        IDENTITY: field(1, installation.node_identity),
    }

    async def get(stream) -> None:
        asked = next(request for name, request in reversed(apid.seen) if name == "Get")
        if (key := (asked.namespace, asked.type, asked.id)) not in resources:
            raise GRPCError(Status.NOT_FOUND, "resource doesn't exist")
        metadata = cosi.Metadata(type=asked.type, id=asked.id)
        spec = cosi.Spec(proto_spec=resources[key])
        await stream.send_message(cosi.GetResponse(resource=cosi.Resource(metadata=metadata, spec=spec)))

    version = talos.Version(version=talos.VersionInfo(tag=installation.talos_version))
    apid.answers["Get"] = get
    apid.answers["Version"] = talos.VersionResponse(messages=[version])
    apid.answers["SystemStat"] = talos.SystemStatResponse(messages=[stat(installation.boot_time)])
    return resources


def reboots(apid: Apid) -> list[talos.RebootRequest]:
    return [request for name, request in apid.seen if name == "Reboot"]


@pytest.fixture
def client(lab: Lab) -> HostClient:
    return HostClient(lab.file, lambda: NOW, PATIENT, lab.machines.port)


@pytest.fixture
def host(lab: Lab) -> Apid:
    apid = lab.machine("w-1", HOME)
    install(apid, OLD)
    return apid


@pytest.mark.thorough
def test_host_is_identified_by_its_uuid_installation_and_boot(client: HostClient, host: Apid) -> None:
    assert client.identify({UUID: [HOME]}) == {UUID: [OLD]}
    assert reboots(host) == []


@pytest.mark.usefixtures("host")
@pytest.mark.thorough
def test_every_address_is_asked_although_another_host_answers_at_the_first(lab: Lab, client: HostClient) -> None:
    other = replace(OLD, address=VIRTUAL, host_uuid=OTHER_UUID, node_identity="other")
    install(lab.machine("cp-2", VIRTUAL), other)
    answers = client.identify({UUID: [VIRTUAL, CLOSED, HOME]})[UUID]
    assert [answer for answer in answers if isinstance(answer, TalosInstallation)] == [other, OLD]
    assert [answer.reason for answer in answers if isinstance(answer, FailedQuery)] == [NoAnswerReason.UNREACHABLE]


@pytest.mark.parametrize("resource", [SYSTEM, IDENTITY], ids=["UUID", "installation ID"])
@pytest.mark.parametrize("spec", [None, b"", b"\xff"], ids=["missing", "empty", "malformed"])
@pytest.mark.thorough
def test_host_without_one_of_its_ids_is_not_identified(
    client: HostClient, host: Apid, resource: tuple[str, str, str], spec: bytes | None
) -> None:
    resources = install(host, OLD)
    del resources[resource]
    if spec is not None:
        resources[resource] = spec
    (answer,) = client.identify({UUID: [HOME]})[UUID]
    assert isinstance(answer, FailedQuery)


@pytest.mark.thorough
def test_host_in_maintenance_mode_is_not_identified(lab: Lab, client: HostClient) -> None:
    apid = Apid("w-1")
    install(apid, OLD)
    lab.machines.serve(apid, HOME, context(Authority().machine(HOME), None))
    (answer,) = client.identify({UUID: [HOME]})[UUID]
    assert answer.reason is NoAnswerReason.UNKNOWN_AUTHORITY


@pytest.mark.parametrize(
    "change",
    [
        {"host_uuid": OTHER_UUID},
        {"node_identity": "successor"},
        {"node_identity": ""},
        {"boot_time": OLD.boot_time + 60},
    ],
    ids=["host", "installation", "no installation ID", "boot"],
)
@pytest.mark.thorough
def test_connection_is_refused_if_something_else_answers_now(client: HostClient, host: Apid, change: dict) -> None:
    install(host, replace(OLD, **change))
    with pytest.raises(NotConnected):
        client.connect_to(OLD)


def test_connection_is_refused_if_nothing_answers(client: HostClient) -> None:
    with pytest.raises(NotConnected):
        client.connect_to(OLD)


@pytest.mark.thorough
def test_clock_adjustment_is_not_taken_for_another_boot(client: HostClient, host: Apid) -> None:
    install(host, replace(OLD, boot_time=OLD.boot_time + 1))
    client.connect_to(OLD).close()
    assert reboots(host) == []


@pytest.mark.parametrize(("version", "mode"), [("v1.11.6", "POWERCYCLE"), ("v1.12.0", "FORCE"), ("v1.13.9", "FORCE")])
@pytest.mark.thorough
def test_reboot_is_forced_or_a_power_cycle_before_talos_1_12(
    client: HostClient, host: Apid, version: str, mode: str
) -> None:
    installation = replace(OLD, talos_version=version)
    install(host, installation)
    with closing(client.connect_to(installation)) as channel:
        channel.reboot(RebootMode.FORCE)
    assert reboots(host) == [talos.RebootRequest(mode=mode)]


@pytest.mark.thorough
def test_request_is_not_sent_over_a_new_connection_after_the_verified_one_has_ended(
    lab: Lab, client: HostClient, host: Apid
) -> None:
    streams, get = [], host.answers["Get"]
    host.answers["Get"] = lambda stream: (streams.append(stream), get(stream))[1]

    async def end_connection() -> None:
        streams[-1].peer._transport.abort()
        await asyncio.sleep(0)

    with closing(client.connect_to(OLD)) as channel:
        lab.machines._await(end_connection())
        install(host, replace(OLD, node_identity="successor"))
        with pytest.raises((OutcomeUnknown, NotConnected)):
            channel.reboot(RebootMode.FORCE)
    assert reboots(host) == []
