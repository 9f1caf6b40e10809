"""Fixtures for the Talos client tests: fake machines on loopback addresses, a talosconfig, and a
client that uses it.
"""

from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

import pytest

from guards.core.evidence import TalosTarget
from guards.talos.client import TalosClient
from guards.talos.connection import TalosTimeouts
from tests.support.export.fixtures import tool  # noqa: F401 - the fixture
from tests.support.talos.apid import Apid, Machines, context
from tests.support.talos.pki import NOW, Authority, talosconfig

PATIENT = TalosTimeouts(
    connect_seconds=5, handshake_seconds=5, call_seconds=5, per_machine_seconds=10, all_machines_seconds=20
)
"""Talos client timeouts that are long enough never to expire in a test, even on a busy host."""
QUICK = TalosTimeouts(
    connect_seconds=0.3, handshake_seconds=0.3, call_seconds=0.6, per_machine_seconds=0.9, all_machines_seconds=5
)
"""Short timeouts for tests that expect one to expire."""


@dataclass
class Lab:
    """The fake machines and the talosconfig of the cluster `default/homelab`."""

    folder: Path
    authority: Authority
    machines: Machines = field(default_factory=Machines)

    @property
    def file(self) -> Path:
        return self.folder / "default.homelab"

    def client(self, limits: TalosTimeouts = PATIENT) -> TalosClient:
        return TalosClient(self.folder / "default.homelab", lambda: NOW, limits, self.machines.port)

    def machine(self, hostname: str, *addresses: str, member: int = 0xC1) -> Apid:
        """Start and return a healthy fake machine that listens at the given addresses, with a certificate for them."""
        made = Apid(hostname, member)
        tls = context(self.authority.machine(*addresses), self.authority)
        for address in addresses:
            self.machines.serve(made, address, tls)
        return made


@pytest.fixture(scope="session")
def authority() -> Authority:
    return Authority()


@pytest.fixture
def lab(tmp_path: Path, authority: Authority) -> Iterator[Lab]:
    made = Lab(tmp_path, authority)
    made.file.write_text(talosconfig(authority, "os:operator"))
    yield made
    made.machines.close()


def target(node: str, *addresses: str, control_plane: bool = True) -> TalosTarget:
    """Return the query target for a Node's machine, with the UID `uid-<node>`."""
    return TalosTarget(f"uid-{node}", f"machine-{node}", node, addresses, control_plane)
