"""The hosts under the workers. Each has one data disk, a loop device, that outlives its machines."""

import os
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

from tests.system.nodes.client import Repeated
from tests.system.nodes.lab import Lab, execute, log

DISK_BYTES = 6 << 30
"""Ceph takes no disk below 5 GiB. The file behind the device is sparse."""
AWAIT_HOST = "until [ -e /run/on-host ]; do sleep 1; done"
"""The bootstrap command that keeps a new worker from joining before it has its host."""
_ATTACH = """
find /dev -type b -delete
mknod -m 660 "$1" b "$2" "$3"
mkdir -p /run/udev
sed -i "s|^KUBELET_EXTRA_ARGS=|&--node-labels=kubernetes.io/hostname=$4 |" /etc/default/kubelet
"""
"""A privileged container starts with every disk of this machine. The script leaves it only that of its host."""


@dataclass
class Host:
    disk: Path
    hostname: str
    machine: str


Change = Callable[[Host], None]


def wipe(host: Host) -> None:
    execute("blkdiscard", "--force", str(host.disk))


def rename(host: Host) -> None:
    """Give the host the name of its new machine. Otherwise it keeps its hostname label, by which storage finds it."""
    host.hostname = host.machine


class Hosts(Repeated):
    """Gives each new worker the host that its predecessor has left, as a bare-metal provider does."""

    def __init__(self, lab: Lab, hosts: list[Host], boot: str) -> None:
        super().__init__(pause=2)
        self._lab, self._boot, self.hosts = lab, boot, hosts
        self.changes: list[tuple[Change, ...]] = []
        """What happens to the host during each of the next replacements."""
        self.replaced: list[Host] = []

    def step(self) -> None:
        running = set(self._lab.containers("workers"))
        free = (each for each in self.hosts if each.machine not in running)
        for host, machine in zip(free, running.difference(each.machine for each in self.hosts), strict=False):
            host.machine = machine
            for change in self.changes.pop(0):
                change(host)
            self.attach(host)
            self.replaced.append(host)

    def attach(self, host: Host) -> None:
        device = host.disk.stat().st_rdev
        arguments = map(str, (host.disk, os.major(device), os.minor(device), host.hostname))
        script = f"{_ATTACH}{self._boot}\ntouch /run/on-host"
        execute("docker", "exec", host.machine, "sh", "-ec", script, "sh", *arguments)
        log(f"{host.machine} runs on host {host.hostname} with {host.disk}")


@contextmanager
def under_the_workers(lab: Lab, boot: str = "") -> Iterator[Hosts]:
    """Give each worker an empty disk. The shell script `boot` runs on each worker, with its disk as `$1`."""
    with ExitStack() as stack:
        machines = lab.machines("workers")
        hosts = Hosts(lab, [Host(stack.enter_context(_disk(lab.folder)), name, name) for name in machines], boot)
        for each in hosts.hosts:
            hosts.attach(each)
        yield stack.enter_context(hosts)


@contextmanager
def _disk(folder: Path) -> Iterator[Path]:
    """Yield a loop device. It ends with its last user, even if the tests are killed."""
    file = folder / "disk"
    with file.open("wb") as content:
        content.truncate(DISK_BYTES)
    device = Path(execute("losetup", "--find", "--show", str(file)).strip())
    file.unlink()
    with device.open("rb"):
        execute("losetup", "--detach", str(device))  # takes effect when the device is no longer open
        yield device
