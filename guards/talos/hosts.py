"""The Talos API client for freed hosts, which implements `guards.talos.ports.TalosHosts`."""

import asyncio
from collections.abc import Mapping, Sequence
from ssl import SSLContext

from guards.core.evidence import NoAnswer, Unanswered, is_ip
from guards.shared.values import Installation
from guards.talos.client import OpenChannel, TalosClient, run
from guards.talos.connection import Connection, within
from guards.talos.no_answer import silent
from guards.talos.ports import BadCredential, NoCredential, NotConnected
from guards.talos.questions import installation

IDENTIFY_WITHIN = 4.0
"""The seconds in which all hosts must answer. A permit needs the poll that this is part of to be recent."""


class HostClient(TalosClient):
    def identify(self, addresses: Mapping[str, Sequence[str]]) -> dict[str, list[Installation | Unanswered]]:
        try:
            login = self._login()
        except (NoCredential, BadCredential) as error:
            return {host: [Unanswered(NoAnswer.NOT_ASKED, str(error))] for host in addresses}
        return run(self._identify_all(addresses, login.tls))

    def connect_to(self, expected: Installation) -> OpenChannel:
        async def require_same_boot(connection: Connection) -> None:
            answer = await installation(connection)
            if (answer.uuid, answer.id) != (expected.uuid, expected.id) or not answer.booted_with(expected.boot_time):
                raise NotConnected(f"{expected.address}: another host, installation or boot answers here now")

        return self._channel(expected.address, expected.version, require_same_boot)

    async def _identify_all(
        self, addresses: Mapping[str, Sequence[str]], tls: SSLContext
    ) -> dict[str, list[Installation | Unanswered]]:
        tasks = {}
        for host, candidates in addresses.items():
            ips = filter(is_ip, dict.fromkeys(candidates))
            tasks[host] = [asyncio.create_task(self._identify(address, tls)) for address in ips]
        answers = {}
        for host, of_host in tasks.items():
            answers[host] = [await task for task in of_host]
        return answers

    async def _identify(self, address: str, tls: SSLContext) -> Installation | Unanswered:
        async def ask() -> Installation:
            await connection.open()
            return await installation(connection)

        async with Connection(address, self._port, tls, self._limits) as connection:
            try:
                return await within(IDENTIFY_WITHIN, ask())
            except Exception as error:
                return silent(error, connection)
