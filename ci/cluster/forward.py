"""Forward the API server port from the host's loopback address into the test cluster's network namespace.

One kubeconfig then works on both sides.
"""

import asyncio
import socket
from contextlib import closing, suppress

from ci.cluster import network
from ci.cluster.settings import API_PORT

ADDRESS = ("127.0.0.1", API_PORT)


async def _copy(source: asyncio.StreamReader, target: asyncio.StreamWriter) -> None:
    with closing(target), suppress(OSError):
        while data := await source.read(1 << 16):
            target.write(data)
            await target.drain()


async def _relay(from_client: asyncio.StreamReader, to_client: asyncio.StreamWriter) -> None:
    with closing(to_client), suppress(OSError):  # while the API server is down, clients see a closed connection
        from_server, to_server = await asyncio.open_connection(*ADDRESS)
        await asyncio.gather(_copy(from_client, to_server), _copy(from_server, to_client))


async def _serve() -> None:
    server = await asyncio.start_server(_relay, *ADDRESS, family=socket.AF_INET)
    network.enter()  # the listening socket stays on the host
    print("listening", flush=True)
    await server.serve_forever()


if __name__ == "__main__":
    asyncio.run(_serve())
