"""A program that watches: what it says and when, and what it uses."""

import os
import signal
import subprocess
import threading
import time
from pathlib import Path

from tests.bench.table import ROOT

PATIENCE = 60
"""Seconds until something must have been said."""


class Program:
    """Runs until it is closed. `name`: the beginning of the User-Agent with which it asks."""

    def __init__(self, name: str, *command: str, **environment: str) -> None:
        self.name = name
        self._lines: list[tuple[float, str]] = []
        """Each with the instant at which it came."""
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
        """With everything it has started."""
        os.killpg(self._process.pid, signal.SIGKILL)
        self._process.wait()
        self._reader.join()
        assert self._process.stdout is not None
        self._process.stdout.close()

    def says(self, what: str, since: float) -> float:
        """Seconds from `since` (time.monotonic) until a line with `what`. Waits for it."""
        with self._news:
            if not self._news.wait_for(lambda: self._found(what, since), PATIENCE):
                said = "\n".join(line for _, line in self._lines[-10:])
                raise TimeoutError(f"{self.name} did not say {what!r} within {PATIENCE} s:\n{said}")
            return self._found(what, since)[0] - since

    def used(self) -> float:
        """Seconds of processor time, with the threads and children that have ended."""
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
