"""The Talos API client for freed hosts, which implements `guards.talos.ports.TalosHosts`.

A host is *freed* when its Machine is deleted. Without a BMC, nothing restarts it, so it keeps running its old Talos
installation and cannot be provisioned again. This client finds out what runs at a host's addresses, and opens a
connection for a reboot only if the same installation and boot still answer there.
"""

import asyncio
from collections.abc import Mapping, Sequence
from ssl import SSLContext

from guards.core.evidence import FailedQuery, NoAnswerReason, is_ip
from guards.shared.values import TalosInstallation
from guards.talos.client import OpenChannel, TalosClient, run_coroutine
from guards.talos.connection import Connection, with_timeout
from guards.talos.no_answer import classify_failure
from guards.talos.ports import BadCredential, NoCredential, NotConnected
from guards.talos.questions import query_installation

IDENTIFY_TIMEOUT_SECONDS = 4.0
"""The seconds in which all hosts must answer.

The hosts are queried during a poll, and a run grants a permit only if its poll is recent. So this must be short.
"""


class HostClient(TalosClient):
    """A Talos client that identifies a host by its UUID and installation, which needs no Machine."""

    def identify(self, addresses: Mapping[str, Sequence[str]]) -> dict[str, list[TalosInstallation | FailedQuery]]:
        """Return, for each host, the installation or the failure at each of its IP addresses."""
        try:
            login = self._login()
        except (NoCredential, BadCredential) as error:
            return {host: [FailedQuery(NoAnswerReason.NOT_ASKED, str(error))] for host in addresses}
        return run_coroutine(self._identify_all(addresses, login.ssl_context))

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
                return await with_timeout(IDENTIFY_TIMEOUT_SECONDS, ask(connection))
            except Exception as error:
                return classify_failure(error, connection)
