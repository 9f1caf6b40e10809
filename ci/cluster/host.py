"""The test cluster's changes to the host outside its own folder, and their cleanup.

Cleanup inspects the actual state instead of relying on records, so that it works after any crash.
"""

import os
import re
import shutil
import signal
from collections.abc import Iterable
from pathlib import Path

from ci.cluster import network
from ci.cluster.commands import quiet, required
from ci.cluster.processes import pause, start_time
from ci.cluster.settings import NETWORK, SOCKET, STATE, ClusterError

CNI_RESULTS = Path("/var/lib/cni/results")
CGROUPS = Path("/sys/fs/cgroup")
POD_SHARES = "20480"
"""The CPU shares of all pods together, equal to twenty busy processes.

The default equals one process, which would starve the pods on a busy host.
"""


def cgroup() -> str | None:
    """Return the parent cgroup for pods, or None on cgroup v2, where the kubelet's own layout works.

    It is below the caller's memory cgroup, so that pods are accounted to, and end with, the process that started the
    cluster.
    """
    if os.path.exists(CGROUPS / "cgroup.controllers"):
        return None
    lines = Path("/proc/self/cgroup").read_text().splitlines()
    own = next(line.split(":", 2)[2] for line in lines if line.split(":")[1] == "memory")
    return f"{own.rstrip('/')}/{NETWORK}"


def make_cgroup(parent: str) -> None:
    for controller in ("cpu", "cpuacct", "cpuset", "memory", "devices", "freezer", "blkio", "pids", "systemd"):
        if (CGROUPS / controller).is_dir():
            (CGROUPS / controller / parent.lstrip("/")).mkdir(parents=True, exist_ok=True)
    for folder in levels("cpuset", parent):  # a new cpuset is empty and takes no process until it is filled
        for name in ("cpuset.cpus", "cpuset.mems"):
            if not (folder / name).read_text().strip():
                (folder / name).write_text((folder.parent / name).read_text())
    for folder in levels("cpu", parent):
        if not (folder / "cgroup.procs").read_text():  # not used by other processes
            (folder / "cpu.shares").write_text(POD_SHARES)


def levels(controller: str, parent: str) -> list[Path]:
    """Return the existing folders on a cgroup's path, outermost first. Empty if the controller does not exist."""
    parts = Path(parent.strip("/")).parts
    folders = [(CGROUPS / controller).joinpath(*parts[:depth]) for depth in range(1, len(parts) + 1)]
    return [folder for folder in folders if folder.is_dir()]


def restore() -> None:
    """Undo all changes to the host. Each step is independent and idempotent."""
    kill_containers()
    unmount()
    remove_network()
    remove_cgroups()
    shutil.rmtree(SOCKET.parent, ignore_errors=True)


def own_cgroups() -> list[Path]:
    """Return all cgroup folders of the test cluster, whichever process started it, deepest first."""
    found = [path for path in CGROUPS.glob(f"*/**/{NETWORK}") if path.is_dir()]
    below = [path for root in found for path in root.glob("**/") if path.is_dir()]
    return sorted(set(found + below), key=lambda path: len(path.parts), reverse=True)


def shims() -> Iterable[int]:
    """Yield the PIDs of containerd shims that use the cluster's socket. containerd deliberately leaves them running."""
    for entry in Path("/proc").iterdir():
        if entry.name.isdigit():
            try:
                words = (entry / "cmdline").read_bytes().split(b"\0")
            except OSError:  # the process just exited
                continue
            if b"containerd-shim" in words[0] and os.fsencode(SOCKET) in words:
                yield int(entry.name)


def kill_containers() -> None:
    """Kill all processes in the cluster's cgroups, and their shims, because containers outlive containerd."""
    pids = set(shims())
    for folder in own_cgroups():
        procs = folder / "cgroup.procs"
        pids |= {int(pid) for pid in procs.read_text().split()} if procs.exists() else set()
    for pid in pids:
        try:
            os.kill(pid, signal.SIGKILL)
        except ProcessLookupError:
            continue
    for _ in range(100):
        if all(start_time(pid) is None for pid in pids):
            return
        pause(0.05)
    raise ClusterError(f"containers survived SIGKILL: pids {sorted(pids)}; look at `cat /proc/PID/stack`")


def unmount() -> None:
    """Unmount the pods' root file systems and volumes in the cluster's folders, deepest first."""
    points = [line.split()[1] for line in Path("/proc/mounts").read_text().splitlines()]
    for point in sorted(points, reverse=True):
        if point.startswith((f"{STATE}/", f"{SOCKET.parent}/")):
            required("umount", "-l", point)


def remove_network() -> None:
    """Delete the pods' network namespaces, found in CNI's result files, and then the cluster's."""
    for result in CNI_RESULTS.glob(f"{NETWORK}-*"):
        for namespace in set(re.findall(r"/netns/(cni-[0-9a-f-]+)", result.read_text())):
            quiet("ip", "netns", "delete", namespace)
        result.unlink(missing_ok=True)
    network.delete()


def remove_cgroups() -> None:
    """Remove the cluster's cgroups, retrying until the kernel has released their last processes."""
    for _ in range(100):
        left = own_cgroups()
        for folder in left:
            try:
                folder.rmdir()
            except OSError:
                continue
        if not left:
            return
        pause(0.05)
    raise ClusterError(f"cgroups remain: {own_cgroups()[-1]}; run `scripts/cluster down` again")
