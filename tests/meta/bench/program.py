"""Run a cluster-monitoring command as a subprocess for a benchmark, and record its timestamped output and CPU time."""

import os
import signal
import subprocess
import threading
import time
from pathlib import Path

from tests.meta.bench.table import ROOT

PATIENCE = 60
"""Seconds to wait for an expected line of output."""


class Program:
    """A subprocess that runs until it is closed. `name` is the prefix of its User-Agent."""

    def __init__(self, name: str, *command: str, **environment: str) -> None:
        self.name = name
        self._lines: list[tuple[float, str]] = []
        """The output lines, each with its monotonic arrival time."""
        self._news = threading.Condition()
        self._process = subprocess.Popen(
            command,
            cwd=ROOT,
            env=os.environ | environment,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            start_new_session=True,
        )
        self._reader = threading.Thread(target=self._read, daemon=True)
        self._reader.start()

    def close(self) -> None:
        """Kill the process and its whole process group."""
        os.killpg(self._process.pid, signal.SIGKILL)
        self._process.wait()
        self._reader.join()
        assert self._process.stdout is not None
        self._process.stdout.close()

    def says(self, what: str, since: float) -> float:
        """Wait for an output line that contains `what`, and return its delay in seconds after
        `since` (time.monotonic).
        """
        with self._news:
            if not self._news.wait_for(lambda: self._found(what, since), PATIENCE):
                said = "\n".join(line for _, line in self._lines[-10:])
                raise TimeoutError(f"{self.name} did not say {what!r} within {PATIENCE} s:\n{said}")
            return self._found(what, since)[0] - since

    def used(self) -> float:
        """Return the process's CPU seconds, including finished threads and children."""
        pid = self._process.pid
        own = time.clock_gettime(~pid << 3 | 2)  # clock_getcpuclockid(3) on Linux, which Python does not have
        ended = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[13:15]
        return own + sum(map(int, ended)) / os.sysconf("SC_CLK_TCK")

    def _found(self, what: str, since: float) -> list[float]:
        return [at for at, line in self._lines if at >= since and what in line]

    def _read(self) -> None:
        assert self._process.stdout is not None
        for line in self._process.stdout:
            with self._news:
                self._lines.append((time.monotonic(), line.rstrip()))
                self._news.notify_all()
