"""The Talos API clients for one cluster's real machines and hosts, which implement `guards.talos.ports`.

Each machine is queried at its own address without forwarding, so a response always describes the machine that sent it.
If a query times out, the machine counts as unresponsive. A reboot request is sent exactly once. asyncio is confined to
this package.

A reboot takes three calls. `ask` returns each machine's status. `connect` takes one of those answers and opens a
channel, but only if the same machine still has that address and has not booted since. `OpenChannel.reboot` then sends
the request over that verified connection.

A host is *freed* when its Machine is deleted. Without a BMC, nothing restarts it, so it keeps running its old Talos
installation and cannot be provisioned again. `HostClient` finds out what runs at a host's addresses, and opens a
connection for a reboot only if the same installation and boot still answer there.
"""

import asyncio
import threading
from collections.abc import Callable, Coroutine, Iterable, Mapping, Sequence
from dataclasses import replace
from datetime import datetime
from pathlib import Path
from ssl import SSLContext
from typing import Any

from guards.core.evidence import Credential, FailedQuery, NoAnswerReason, TalosAnswer, TalosAnswers, TalosTarget, is_ip
from guards.parameters import RebootMode
from guards.shared.values import TalosInstallation
from guards.shared.versions import Version, parse_minor_version
from guards.talos.connection import Connection, TalosTimeouts, with_timeout
from guards.talos.no_answer import classify_failure, is_explicit_rejection
from guards.talos.ports import BadCredential, NoCredential, NotConnected, OutcomeUnknown, RequestRejected
from guards.talos.questions import REBOOT, query_hostname_and_boot_time, query_installation
from guards.talos.rounds import query_all_machines
from guards.talos.talos_pb2 import RebootRequest
from guards.talos.talosconfig import TalosLogin, load_talosconfig

IdentityCheck = Callable[[Connection], Coroutine[Any, Any, None]]
"""A function that raises NotConnected unless the expected machine answers on the connection."""

APID_PORT = 50000  # of the Talos API server, on every machine
_REBOOT_MODES = {
    RebootMode.DEFAULT: RebootRequest.DEFAULT,
    RebootMode.POWERCYCLE: RebootRequest.POWERCYCLE,
    RebootMode.FORCE: RebootRequest.FORCE,
}
_FIRST_VERSION_WITH_FORCE = Version(1, 12)  # older versions treat FORCE as a default reboot, which uses kexec
_IDENTIFY_TIMEOUT_SECONDS = 4.0  # for all hosts; short, because it is part of a poll, and a permit needs a recent poll


class TalosClient:
    """A Talos API client for one cluster's machines. It uses the credential in the file `talosconfig`.

    `now` returns the current time (`guards.kube.ports.Clock.now`). It is used to check certificates and to record when
    the machines were queried. Once `stop` is set, no more reboot requests are sent.
    """

    def __init__(
        self,
        talosconfig: Path,
        now: Callable[[], datetime],
        limits: TalosTimeouts | None = None,
        port: int = APID_PORT,
        stop: threading.Event | None = None,
    ) -> None:
        self._talosconfig = talosconfig
        self._now = now
        self._limits = limits or TalosTimeouts()
        self._port = port
        self._stop = stop or threading.Event()

    def credential(self) -> Credential:
        return self._login().credential

    def ask(self, targets: Iterable[TalosTarget]) -> TalosAnswers:
        """Query all targets in parallel. Without a valid credential, each target is reported as not asked."""
        begun_at = self._now()
        targets = tuple(targets)
        control_plane_uids = [target.uid for target in targets if target.is_control_plane]
        try:
            login = self._login()
        except (NoCredential, BadCredential) as error:
            not_asked = FailedQuery(NoAnswerReason.NOT_ASKED, str(error))
            unanswered = {target.uid: not_asked for target in targets}
            return TalosAnswers(begun_at, unanswered, dict.fromkeys(control_plane_uids, not_asked))

        responses = _run_coroutine(query_all_machines(targets, login.ssl_context, self._port, self._limits))
        machines = {uid: response.machine for uid, response in responses.items()}
        etcd = {uid: responses[uid].etcd for uid in control_plane_uids}
        return TalosAnswers(begun_at, machines, etcd)

    def connect(self, machine: TalosAnswer) -> OpenChannel:
        """Open a connection for a reboot. Raise NotConnected unless the hostname and boot time still match."""

        async def require_same_boot(connection: Connection) -> None:
            hostname, boot_time = await query_hostname_and_boot_time(connection)
            if hostname != machine.hostname or boot_time != machine.boot_time:
                raise NotConnected(
                    f"{machine.address}: {hostname}, booted at {boot_time}, answers here now, "
                    f"expected {machine.hostname}, booted at {machine.boot_time}"
                )

        return self._channel(machine.address, machine.version, require_same_boot)

    def _channel(self, address: str, version: str, verify: IdentityCheck) -> OpenChannel:
        """Open a connection that passes `verify`. Raises NotConnected."""
        try:
            login = self._login()
        except (NoCredential, BadCredential) as error:
            raise NotConnected(f"{address}: {error}") from error

        # Allow a reboot request more time than a query, because after a timeout its outcome would be unknown.
        reboot_limits = replace(self._limits, call_seconds=self._limits.per_machine_seconds)
        return OpenChannel(
            version, lambda: Connection(address, self._port, login.ssl_context, reboot_limits), verify, self._stop
        )

    def _login(self) -> TalosLogin:
        """Load the credential. It is reread each time, because the kubelet renews the file."""
        return load_talosconfig(self._talosconfig, self._now())


class HostClient(TalosClient):
    """A Talos client that identifies a host by its UUID and installation, which needs no Machine."""

    def identify(self, addresses: Mapping[str, Sequence[str]]) -> dict[str, list[TalosInstallation | FailedQuery]]:
        """Return, for each host, the installation or the failure at each of its IP addresses."""
        try:
            login = self._login()
        except (NoCredential, BadCredential) as error:
            return {host: [FailedQuery(NoAnswerReason.NOT_ASKED, str(error))] for host in addresses}
        return _run_coroutine(self._identify_all(addresses, login.ssl_context))

    def connect_to(self, expected: TalosInstallation) -> OpenChannel:
        """Open a connection for a reboot. Raise NotConnected unless the expected installation and boot answer."""

        async def require_same_boot(connection: Connection) -> None:
            answer = await query_installation(connection)
            is_same_host = answer.host_uuid == expected.host_uuid
            is_same_installation = is_same_host and answer.node_identity == expected.node_identity
            if not is_same_installation or not answer.is_same_boot(expected.boot_time):
                raise NotConnected(f"{expected.address}: another host, installation or boot answers here now")

        return self._channel(expected.address, expected.talos_version, require_same_boot)

    async def _identify_all(
        self, addresses: Mapping[str, Sequence[str]], ssl_context: SSLContext
    ) -> dict[str, list[TalosInstallation | FailedQuery]]:
        tasks = {}
        for host, candidates in addresses.items():
            distinct_addresses = dict.fromkeys(candidates)
            ips = filter(is_ip, distinct_addresses)
            tasks[host] = [asyncio.create_task(self._identify(address, ssl_context)) for address in ips]

        answers = {}
        for host, host_tasks in tasks.items():
            answers[host] = [await task for task in host_tasks]
        return answers

    async def _identify(self, address: str, ssl_context: SSLContext) -> TalosInstallation | FailedQuery:
        async def ask(connection: Connection) -> TalosInstallation:
            await connection.open()
            return await query_installation(connection)

        async with Connection(address, self._port, ssl_context, self._limits) as connection:
            try:
                return await with_timeout(_IDENTIFY_TIMEOUT_SECONDS, ask(connection))
            except Exception as error:
                return classify_failure(error, connection)


class OpenChannel:
    """An open Talos API connection to a real machine, used to reboot it.

    It owns an asyncio event loop, which runs only during method calls. The connection is created inside that loop by
    `new_connection`. It must stay open between calls, so `close` exits it in place of an `async with` block.
    """

    def __init__(
        self, version: str, new_connection: Callable[[], Connection], verify: IdentityCheck, stop: threading.Event
    ) -> None:
        self._stop = stop
        self._version = version
        self._runner = _runner()
        try:
            self._connection = self._runner.run(_connect(new_connection, verify))
        except BaseException:
            self._runner.close()
            raise

    def reboot(self, mode: RebootMode) -> None:
        """Send one reboot request, unless the step is shutting down. Raises `RequestRejected` or `OutcomeUnknown`."""
        if self._stop.is_set():
            raise OutcomeUnknown("not rebooted: this step is shutting down")
        self._runner.run(self._reboot(_supported_mode(mode, self._version)))

    def close(self) -> None:
        self._runner.run(self._connection.__aexit__(None, None, None))
        self._runner.close()

    async def _reboot(self, mode: RebootMode) -> None:
        try:
            await REBOOT(self._connection, RebootRequest(mode=_REBOOT_MODES[mode]))
        except Exception as error:
            text = classify_failure(error, self._connection).message
            if is_explicit_rejection(error):
                raise RequestRejected(f"not rebooted: {text}") from error
            raise OutcomeUnknown(f"whether it reboots is unknown: {text}") from error


def _supported_mode(mode: RebootMode, version: str) -> RebootMode:
    """Return the reboot mode to send. If Talos is too old for FORCE, a power cycle is the most thorough fallback."""
    minor_version = parse_minor_version(version)
    too_old = minor_version is not None and minor_version < _FIRST_VERSION_WITH_FORCE
    if mode is RebootMode.FORCE and too_old:
        return RebootMode.POWERCYCLE
    return mode


async def _connect(new_connection: Callable[[], Connection], verify: IdentityCheck) -> Connection:
    """Connect to a machine in the running event loop. Raises NotConnected."""
    connection = new_connection()
    try:
        await with_timeout(connection.limits.per_machine_seconds, _open_and_verify(connection, verify))
    except BaseException as error:
        await connection.__aexit__(None, None, None)
        if not isinstance(error, Exception):
            raise  # a cancellation or Ctrl-C
        if isinstance(error, NotConnected):
            raise
        raise NotConnected(classify_failure(error, connection).message) from error
    return connection


async def _open_and_verify(connection: Connection, verify: IdentityCheck) -> None:
    await connection.open()
    await verify(connection)


def _run_coroutine[T](coroutine: Coroutine[Any, Any, T]) -> T:
    with _runner() as runner:
        return runner.run(coroutine)


def _runner() -> asyncio.Runner:
    runner = asyncio.Runner()
    # Connection errors already surface as failed calls; asyncio would also print them with a traceback.
    runner.get_loop().set_exception_handler(_ignore_error)
    return runner


def _ignore_error(_loop: asyncio.AbstractEventLoop, _context: object) -> None:
    pass
