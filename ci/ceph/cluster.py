"""Run Debian's Ceph on files, in network, PID and mount namespaces of its own. Needs root and `fetch.sh`."""

import json
import os
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any
from uuid import uuid4

ROOT = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "capi-rollout/ceph"
CONFIGURATION = """\
[global]
fsid = {fsid}
mon host = v2:127.0.0.1:3300
public addr = 127.0.0.1
ms bind msgr1 = false
mon warn on msgr2 not enabled = false
auth allow insecure global id reclaim = false
keyring = /etc/ceph/keyring
run dir = /var/lib/ceph
log file = /var/lib/ceph/$name.log
mon cluster log file = /var/lib/ceph/cluster.log
pid file = /var/lib/ceph/$name.pid
mon data avail warn = 1
mon data avail crit = 1
mon allow pool size one = true
mon allow pool delete = true
mgr initial modules = iostat
osd pool default pg autoscale mode = off
bluestore block size = 2147483648
osd mclock skip benchmark = true
osd mclock profile = high_recovery_ops
[client]
log file = /dev/null
pid file =
"""
"""Every timeout by which Ceph notices a failure keeps its default."""

_INIT = """
ip link set lo up
mount --rbind /dev "$1/dev"
mount -t proc proc "$1/proc"
mount -t sysfs -o ro sysfs "$1/sys"
mount -t tmpfs tmpfs "$1/tmp"
mount --bind "$2" "$1/var/lib/ceph"
mount --bind "$2/etc" "$1/etc/ceph"
echo ready
read -r
"""
"""The namespaces' first process. It ends, and with it every daemon, when the process that started it closes stdin."""


class Ceph:
    def __init__(self, folder: Path, holder: int) -> None:
        self.fsid, self._folder, self._holder = str(uuid4()), folder, holder

    def inside(self, *command: str) -> list[str]:
        """Return the command line that runs a command in the cluster's root folder and namespaces."""
        names = f"/proc/{self._holder}/ns"
        enter = ["nsenter", f"--net={names}/net", f"--mount={names}/mnt", f"--pid={names}/pid_for_children"]
        # Like the test cluster, Ceph has priority over the tests: its timeouts are real.
        return ["nice", "-n", "-10", *enter, "chroot", str(ROOT), "env", "-i", "PATH=/usr/bin:/usr/sbin", *command]

    def run(self, *command: str) -> str:
        line = self.inside("timeout", "-s", "KILL", "120", *command)
        done = subprocess.run(line, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
        if done.returncode:
            raise RuntimeError(f"{' '.join(command)} ended with {done.returncode}: {done.stderr[-2000:]}")
        return done.stdout

    def __call__(self, command: str) -> Any:
        """Run a `ceph` command and return its JSON."""
        return json.loads(self.run("ceph", "--format=json", *command.split()).strip() or "null")

    def bootstrap(self) -> None:
        """Start a monitor and a manager."""
        (self._folder / "etc/ceph.conf").write_text(CONFIGURATION.format(fsid=self.fsid))
        keys = ("ceph-authtool", "/etc/ceph/keyring", "--gen-key", "--name")
        everything = [word for daemon in ("mon", "osd", "mgr", "mds") for word in ("--cap", daemon, "allow *")]
        self.run(*keys, "mon.", "--create-keyring", "--cap", "mon", "allow *")
        self.run(*keys, "client.admin", *everything)
        self.run(*keys, "mgr.a", *everything)
        self.run(
            "monmaptool", "--create", "--fsid", self.fsid, "--addv", "a", "[v2:127.0.0.1:3300]", "/etc/ceph/monmap"
        )
        for name in ("mon", "mgr"):
            (self._folder / name / "ceph-a").mkdir(parents=True)
        self.run("ceph-mon", "--mkfs", "--id=a", "--monmap=/etc/ceph/monmap", "--keyring=/etc/ceph/keyring")
        self.start("mon.a")
        self.start("mgr.a")

    def add_osd(self, host: str) -> tuple[int, str]:
        """Prepare an empty disk and start its OSD. Return its number and UUID."""
        uuid, key = str(uuid4()), self.run("ceph-authtool", "--gen-print-key").strip()
        (self._folder / f"{uuid}.json").write_text(json.dumps({"cephx_secret": key}))
        number = int(self.run("ceph", "osd", "new", uuid, "-i", f"/var/lib/ceph/{uuid}.json"))
        disk = self._folder / f"osd/ceph-{number}"
        disk.mkdir(parents=True)
        (disk / "keyring").write_text(f"[osd.{number}]\nkey = {key}\n")
        self.run("ceph-osd", "--mkfs", f"--id={number}", f"--osd-uuid={uuid}", _keyring(number))
        self.start_osd(number, host)
        return number, uuid

    def start_osd(self, number: int, host: str) -> None:
        self.start(f"osd.{number}", _keyring(number), f"--crush-location=root=default host={host}")

    def wipe(self, number: int) -> None:
        shutil.rmtree(self._folder / f"osd/ceph-{number}")

    def start(self, daemon: str, *options: str) -> None:
        self.run("sh", "-c", '"$@" > /dev/null 2>&1', "sh", f"ceph-{daemon[:3]}", f"--name={daemon}", *options)

    def signal(self, daemon: str, name: str = "KILL") -> None:
        self.run("sh", "-c", f"kill -{name} $(cat /var/lib/ceph/{daemon}.pid)")


def _keyring(number: int) -> str:
    return f"--keyring=/var/lib/ceph/osd/ceph-{number}/keyring"


@contextmanager
def running(folder: Path) -> Iterator[Ceph]:
    """Yield a cluster without OSDs that keeps its files in `folder`. Afterwards only its logs are left."""
    (folder / "etc").mkdir(parents=True)
    for name in ("dev", "proc", "sys", "tmp", "var/lib/ceph", "etc/ceph"):
        (ROOT / name).mkdir(parents=True, exist_ok=True)
    unshare = ["unshare", "--net", "--pid", "--mount", "--fork", "--kill-child"]
    command = [*unshare, "bash", "-ec", _INIT, "init", str(ROOT), str(folder)]
    try:
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as holder:
            if holder.stdout is None or holder.stdout.readline() != "ready\n":
                raise RuntimeError("Ceph's namespaces could not be created; next: run the tests as root")
            ceph = Ceph(folder, holder.pid)
            ceph.bootstrap()
            yield ceph
    finally:
        for name in ("osd", "mon"):
            shutil.rmtree(folder / name, ignore_errors=True)
