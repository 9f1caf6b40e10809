"""Helpers that call a test cluster's Talos machines with both this project's Talos client and talosctl, using the same
credentials.
"""

import re
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager
from dataclasses import dataclass
from datetime import timedelta
from pathlib import Path

from guards.core.evidence import EtcdView, FailedQuery, NoAnswerReason, TalosAnswer, TalosTarget
from guards.parameters import RebootMode
from guards.talos.client import TalosClient
from tests.support.talos import pki
from tests.system.cluster.stuck_machines.remediating import fault
from tests.system.cluster.support.credentials import talosconfig
from tests.system.cluster.support.management import Management, Object, wait_for

OPERATOR = "os:operator"


@dataclass(frozen=True)
class Caller:
    """Our Talos client and talosctl, sharing one talosconfig."""

    management: Management
    config: Path
    """The path of the talosconfig file."""

    def client(self, behind: timedelta = timedelta(0)) -> TalosClient:
        """Return a Talos client whose clock is slow by `behind`."""
        return TalosClient(self.config, lambda: pki.now() - behind)

    def reboot(self, machine: TalosAnswer, mode: RebootMode) -> None:
        """Reboot the machine using our Talos client."""
        with closing(self.client().connect(machine)) as channel:
            channel.reboot(mode)

    def talosctl(self, machine: TalosTarget, *command: str) -> subprocess.CompletedProcess[str]:
        address = machine.addresses[0]
        flags = ("--talosconfig", str(self.config), "--endpoints", address, "--nodes", address)
        return self.management.run("talosctl", *flags, *command, check=False)

    def told(self, machine: TalosTarget, *command: str) -> str:
        """Run talosctl, assert that it succeeds, and return its stdout."""
        done = self.talosctl(machine, *command)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def table(self, machine: TalosTarget, *command: str) -> list[dict[str, str]]:
        """Run talosctl and return its table as rows keyed by column name."""
        lines = [re.split(r" {2,}", line.rstrip()) for line in self.told(machine, *command).splitlines()]
        return [dict(zip(lines[0], row, strict=False)) for row in lines[1:]]

    def stage(self, machine: TalosTarget) -> str:
        """Return the machine's latest stage from `talosctl events`, then stop that command, which never exits."""
        address = machine.addresses[0]
        command = ["talosctl", "--talosconfig", str(self.config), "-e", address, "-n", address]
        command += ["events", "--tail", "-1"]
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True, env=self.management.environment) as events:
            assert events.stdout is not None
            try:
                next(line for line in events.stdout if "MachineStatusEvent" in line)
                return next(events.stdout).split()[0].lower()  # each event takes two lines
            finally:
                events.terminate()

    def answer(self, machine: TalosTarget) -> TalosAnswer | FailedQuery:
        return self.client().ask([machine]).machines[machine.uid]

    def itself(self, machine: TalosTarget) -> TalosAnswer:
        found = self.answer(machine)
        assert isinstance(found, TalosAnswer), found
        return found

    def is_silent(self, machine: TalosTarget, why: NoAnswerReason, told: str) -> None:
        """Wait until our client gets no answer, with reason `why` and text `told`; then assert that
        talosctl fails too.
        """

        def silent() -> bool:
            found = self.answer(machine)
            return isinstance(found, FailedQuery) and found.reason is why and told in found.message

        wait_for(f"{machine.name} to be {why}: {told}", silent, 30)
        self.fails(machine, "version")

    def fails(self, machine: TalosTarget, *command: str, told: str = "") -> None:
        """Assert that talosctl fails with `told` in stderr. A rejected certificate may show only as a broken pipe."""
        done = self.talosctl(machine, *command)
        assert done.returncode == 1, done.stdout
        assert told in done.stderr

    def view(self, machine: TalosTarget) -> EtcdView:
        found = self.client().ask([machine]).etcd[machine.uid]
        assert isinstance(found, EtcdView), found
        return found


@dataclass(frozen=True)
class Lab:
    """The Talos machines of one test cluster, with helpers for credentials and fault injection."""

    management: Management
    cluster: str
    folder: Path
    machines: tuple[TalosTarget, ...]
    """All machines of the cluster, control plane first."""

    @property
    def control_plane(self) -> Sequence[TalosTarget]:
        return self.machines[:3]

    @property
    def worker(self) -> TalosTarget:
        return self.machines[-1]

    def caller(self, config: str) -> Caller:
        folder = self.folder / str(len(list(self.folder.iterdir())))
        folder.mkdir()
        file = folder / f"default.{self.cluster}"
        file.write_text(config)
        return Caller(self.management, file)

    def as_(self, *roles: str) -> Caller:
        return self.caller(talosconfig(self.management, self.cluster, roles))

    def notes(self, machine: TalosTarget) -> dict[str, str]:
        """Return the Machine's annotations, with the `lab.talos/` prefix removed."""
        found = self.management.get("machine", machine.name)["metadata"]["annotations"]
        return {name.removeprefix("lab.talos/"): value for name, value in found.items()}

    @contextmanager
    def marked(self, machine: TalosTarget, **notes: str) -> Iterator[None]:
        """Inject these faults for the duration of the block, then wait until the machine responds again."""
        try:
            with fault(self.management, machine.name, **notes):
                yield
        finally:
            caller = self.as_(OPERATOR)
            wait_for(f"{machine.name} to answer again", lambda: isinstance(caller.answer(machine), TalosAnswer), 60)


def target(machine: Object) -> TalosTarget:
    """Convert a Cluster API Machine into a `TalosTarget` for the Talos client."""
    metadata, status = machine["metadata"], machine["status"]
    return TalosTarget(
        uid=metadata["uid"],
        name=metadata["name"],
        node_name=status["nodeRef"]["name"],
        addresses=tuple(row["address"] for row in status["addresses"] if row["type"] == "InternalIP"),
        is_control_plane="cluster.x-k8s.io/control-plane" in metadata["labels"],
    )
