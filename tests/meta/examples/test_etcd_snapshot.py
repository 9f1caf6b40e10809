"""The real talosctl takes a snapshot with the arguments of the example hook.

The Talos API is a stand-in on a loopback address, with mTLS and a role check. It streams a real etcd's snapshot.
"""

import base64
import hashlib
import json
import socket
import subprocess
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any
from urllib.request import ProxyHandler, build_opener

import pytest
from google.protobuf.empty_pb2 import Empty
from grpclib.const import Cardinality, Handler, Status
from grpclib.exceptions import GRPCError
from grpclib.server import Stream

from examples.hooks.etcd_snapshot import snapshot
from tests.support.export.fixtures import tool  # noqa: F401 - the fixture
from tests.support.talos.apid import Apid, Machines, context, roles
from tests.support.talos.pki import Authority, document

pytestmark = pytest.mark.thorough

HOME = "127.0.0.1"
VALUE = b"written before the snapshot"


class Snapshots(Apid):
    """A Talos API that serves only EtcdSnapshot."""

    def __init__(self, chunks: list[bytes]) -> None:
        self._chunks = chunks

    def __mapping__(self) -> Mapping[str, Handler]:
        return {"/machine.MachineService/EtcdSnapshot": Handler(self._send, Cardinality.UNARY_STREAM, Empty, Empty)}

    async def _send(self, stream: Stream[Any, Any]) -> None:
        await stream.recv_message()
        if "os:etcd:backup" not in roles(stream):
            raise GRPCError(Status.PERMISSION_DENIED, "not authorized")
        for chunk in self._chunks:
            for start in range(0, len(chunk), 127):
                part = chunk[start : start + 127]
                # Talos' `common.Data`, whose field 2 holds the bytes. A length below 128 is encoded as one byte.
                await stream.send_message(Empty.FromString(bytes([0x12, len(part)]) + part))


def free_url() -> str:
    with socket.create_server((HOME, 0)) as free:
        return f"http://{HOME}:{free.getsockname()[1]}"


@pytest.fixture
def chunks(tool: Callable[[str], str], tmp_path: Path) -> list[bytes]:  # noqa: F811
    """Return the parts of the snapshot of a new etcd that holds `VALUE`."""
    url, opener = free_url(), build_opener(ProxyHandler({}))
    flags = [f"--listen-client-urls={url}", f"--advertise-client-urls={url}", f"--listen-peer-urls={free_url()}"]
    put = json.dumps({"key": "a2V5", "value": base64.b64encode(VALUE).decode()}).encode()
    with subprocess.Popen([tool("etcd"), *flags], cwd=tmp_path, env={}, stderr=subprocess.DEVNULL) as etcd:
        try:
            for _ in range(240):
                try:
                    opener.open(f"{url}/v3/kv/put", put, 30).close()
                    break
                except OSError:
                    with suppress(subprocess.TimeoutExpired):
                        pytest.fail(f"etcd has exited with code {etcd.wait(0.25)}")
            with opener.open(f"{url}/v3/maintenance/snapshot", b"{}", 30) as lines:
                return [base64.b64decode(json.loads(line)["result"]["blob"]) for line in lines]
        finally:
            etcd.kill()


@pytest.fixture
def machines() -> Iterator[Machines]:
    servers = Machines()
    yield servers
    servers.close()


def arguments(folder: Path) -> list[str]:
    """Return the hook's arguments as Argo fills them in, with its volumes below `folder`."""
    text = json.dumps([*snapshot.command[1:], *snapshot.args])
    for name, value in {"namespace": "default", "cluster": "homelab", "run": "rollout-x7k2p"}.items():
        text = text.replace("{{inputs.parameters." + name + "}}", value)
    for volume in snapshot.volumes:
        (folder / volume.name).mkdir()
        text = text.replace(f"{volume.mount_path}/", f"{folder / volume.name}/")
    return json.loads(text)


def test_talosctl_saves_a_complete_snapshot_with_the_arguments_of_the_hook(
    tool: Callable[[str], str],  # noqa: F811
    chunks: list[bytes],
    machines: Machines,
    tmp_path: Path,
) -> None:
    authority, command = Authority(), [tool("talosctl"), *arguments(tmp_path)]
    machines.serve(Snapshots(chunks), HOME, context(authority.machine(HOME), authority))
    config: Any = document(authority.crt, authority.client(["os:etcd:backup"]))
    config["contexts"]["homelab"] |= {"endpoints": [f"{HOME}:{machines.port}"], "nodes": [HOME]}
    (tmp_path / "talos/default.homelab").write_text(json.dumps(config))

    ran = subprocess.run(command, env={}, capture_output=True, text=True, timeout=120)

    assert ran.returncode == 0, ran.stderr
    assert "snapshot info" in ran.stdout
    saved = (tmp_path / "backup/default.homelab.rollout-x7k2p.db").read_bytes()
    assert VALUE in saved
    assert hashlib.sha256(saved[:-32]).digest() == saved[-32:]


def test_hook_fails_while_its_node_is_down(tool: Callable[[str], str], tmp_path: Path) -> None:  # noqa: F811
    command = [tool("talosctl"), *arguments(tmp_path)]
    with socket.socket() as closed:
        closed.bind((HOME, 0))
        address = f"{HOME}:{closed.getsockname()[1]}"
        config = {"context": "lab", "contexts": {"lab": {"endpoints": [address], "nodes": [HOME]}}}
        (tmp_path / "talos/default.homelab").write_text(json.dumps(config))
        ran = subprocess.run(command, env={}, capture_output=True, text=True, timeout=30)
    assert ran.returncode == 1
    assert f"{address}: connect: connection refused" in ran.stderr
