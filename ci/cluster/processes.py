"""Manage the test cluster's processes: start them detached, record them on disk, and stop them by record, not name.

One JSON file per process holds its PID, its start time and a digest of how it was started. The start time ensures that
a recycled PID is never killed; the digest detects changed flags or configuration.
"""

import contextlib
import hashlib
import json
import os
import signal
import subprocess
import sys
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from threading import Event
from time import monotonic

from ci.cluster import network
from ci.cluster.settings import LOGS, STATE, ClusterError, environment

RECORDS = STATE / "processes"
_BEGAN = monotonic()


def say(text: str) -> None:
    """Print a progress line to stderr, with the elapsed seconds."""
    print(f"{monotonic() - _BEGAN:6.1f}s  {text}", file=sys.stderr, flush=True)


def pause(seconds: float) -> None:
    """Sleep between two polls of a condition. All waiting goes through this function."""
    Event().wait(seconds)


@dataclass(frozen=True)
class Program:
    """The specification of one process. `ready` is its readiness probe; `files` are read only at its start."""

    name: str
    argv: tuple[str, ...]
    ready: Callable[[], bool]
    env: dict[str, str] = field(default_factory=dict)
    files: tuple[Path, ...] = ()
    timeout: float = 180
    wrapper: tuple[str, ...] = ()
    """A command that prepares the process and then execs `argv`."""
    on_host: bool = False
    """Whether to start the process on the host, outside the test cluster's network namespace."""

    def digest(self) -> str:
        """Return a hash of the flags, environment, configuration files and binary. A change requires a restart."""
        binary = os.stat(self.argv[0])
        parts = [*self.argv, repr(sorted(self.env.items())), str((binary.st_size, binary.st_mtime_ns))]
        parts += [path.read_text() for path in self.files]
        return hashlib.sha256("\0".join(parts).encode()).hexdigest()[:16]


@dataclass(frozen=True)
class Record:
    """The record of a started process. `started` is its start time from /proc, in clock ticks since boot."""

    name: str
    pid: int
    started: int
    boot: str
    digest: str

    def alive(self) -> bool:
        return self.boot == boot_id() and start_time(self.pid) == self.started


def boot_id() -> str:
    return Path("/proc/sys/kernel/random/boot_id").read_text().strip()


def start_time(pid: int) -> int | None:
    """Return a process's start time in ticks since boot, or None if it does not exist or is a zombie."""
    try:
        stat = Path(f"/proc/{pid}/stat").read_text()
    except FileNotFoundError, ProcessLookupError:
        return None
    fields = stat.rpartition(")")[2].split()  # the name in brackets may hold blanks
    return None if fields[0] in "ZX" else int(fields[19])


def records() -> list[Record]:
    """Return the records of all started processes, oldest first."""
    files = sorted(RECORDS.glob("*.json"), key=lambda path: path.stat().st_mtime_ns)
    return [Record(**json.loads(path.read_text())) for path in files]


NICENESS = "-10"
"""The nice value of the cluster's processes, which gives them priority over other work on the host.

With lagging caches, the Talos control-plane provider creates too many machines. Without the privilege to set it, a
process logs a warning and runs at normal priority.
"""
GO_RUNTIME = {"GOGC": "400"}
"""Trades memory for CPU time, which limits the tests: the controllers' heaps are small, and so are collected often."""
_children: list[subprocess.Popen[bytes]] = []
"""References to the started daemons, kept because Popen warns if it is garbage-collected while its process runs."""


def start(program: Program) -> None:
    """Start the program unless it is already running. Restart it if its flags or files have changed."""
    LOGS.mkdir(parents=True, exist_ok=True)
    RECORDS.mkdir(parents=True, exist_ok=True)
    known = next((record for record in records() if record.name == program.name), None)
    if known and known.alive():
        if known.digest == program.digest():
            return
        say(f"{program.name}: flags or configuration changed, restarting")
        stop(known)
    namespace = network.outside() if program.on_host else network.inside()
    with namespace, (LOGS / f"{program.name}.log").open("wb") as log:
        child = subprocess.Popen(
            ("nice", "-n", NICENESS, *program.wrapper, *program.argv),
            env={**environment(), **GO_RUNTIME, **program.env},
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=subprocess.STDOUT,
            start_new_session=True,
            cwd="/",
        )
    _children.append(child)
    with contextlib.suppress(OSError):  # with autogroup scheduling, `nice` only ranks a process within its own group
        Path(f"/proc/{child.pid}/autogroup").write_text(NICENESS)
    started = start_time(child.pid)
    if started is None:
        raise failure(program.name, "ended at once")
    record = Record(program.name, child.pid, started, boot_id(), program.digest())
    draft = RECORDS / f"{program.name}.new"  # other threads and processes read the records meanwhile
    draft.write_text(json.dumps(vars(record)))
    draft.replace(draft.with_suffix(".json"))


def wait_ready(program: Program) -> None:
    """Wait until the program is ready. Raise ClusterError with the end of its log if it exits or times out."""
    record = next(record for record in records() if record.name == program.name)
    deadline = monotonic() + program.timeout
    while not program.ready():
        if not record.alive():
            raise failure(program.name, "ended before it was ready")
        if monotonic() > deadline:
            raise failure(program.name, f"not ready within {program.timeout:.0f} s")
        pause(0.1)


def run(*programs: Program) -> None:
    """Start all programs, then wait until each is ready."""
    for program in programs:
        start(program)
    for program in programs:
        wait_ready(program)
    say(f"ready: {', '.join(program.name for program in programs)}")


def failure(name: str, what: str) -> ClusterError:
    log = LOGS / f"{name}.log"
    tail = "\n".join(log.read_text(errors="replace").splitlines()[-15:]) if log.exists() else "(no log)"
    return ClusterError(
        f"{name}: {what}; the end of {log}:\n{tail}\nnext: scripts/cluster status, scripts/cluster down"
    )


def stop(*doomed: Record, grace: float = 5) -> None:
    """Terminate these processes together, kill them after `grace` seconds, and delete their records."""
    for how in (signal.SIGTERM, signal.SIGKILL):
        for record in doomed:
            send(record, how)
        deadline = monotonic() + grace
        while any(record.alive() for record in doomed) and monotonic() < deadline:
            pause(0.05)
    for record in doomed:
        if record.alive():
            raise ClusterError(f"{record.name}: pid {record.pid} survived SIGKILL; see /proc/{record.pid}/stack")
        (RECORDS / f"{record.name}.json").unlink(missing_ok=True)
    for child in _children:
        if child.pid in {record.pid for record in doomed}:
            child.wait()  # wait for its remaining threads; reaping avoids a warning at exit


def send(record: Record, how: signal.Signals) -> None:
    """Signal the recorded process, unless another one has its PID now. conda-forge's Python has no `pidfd_open`."""
    with contextlib.suppress(ProcessLookupError):
        if record.alive():
            os.kill(record.pid, how)
