"""Run several pods and controllers side by side in one simulation.

Each process has a thread for its call stack, but only one thread runs at a time. The simulator's events decide which
one, so the result is deterministic.
"""

import threading
from collections.abc import Callable

from guards.simulator.engine import COALESCE_SECONDS
from tests.support.driver import Killed
from tests.support.rollouts.harness import Cluster


class Ended(BaseException):
    """Ends a process that would otherwise catch `Killed`, and retry."""


class Process:
    def __init__(self, cluster: Concurrent, body: Callable[[], object]) -> None:
        self._cluster, self._body = cluster, body
        self.has_ended = False
        self.result: object = None
        self.fate: type[BaseException] | None = None
        """The exception that the process gets in place of every further sleep."""
        self.changed: set[str] = set()
        """The kinds that have changed since the process last waited for its watches."""
        self._error: BaseException | None = None
        self._naps = 0
        self._turn, self._handed_back = threading.Lock(), threading.Lock()
        self._turn.acquire()
        self._handed_back.acquire()
        threading.Thread(target=self._main, daemon=True).start()

    def resume(self) -> None:
        """Run the process until it sleeps or ends. An exception that ends it is raised here, unless it was killed."""
        outer, self._cluster.process = self._cluster.process, self
        self._naps += 1
        self._turn.release()
        self._handed_back.acquire()
        self._cluster.process = outer
        if self._error is not None:
            raise self._error

    def sleep(self, seconds: float, wakes: Callable[[], object] | None = None) -> None:
        """Let the simulation go on for `seconds`, or until shortly after `wakes` returns true."""
        self.raise_if_killed()
        nap, engine = self._naps, self._cluster.engine

        def wake() -> None:
            if self._naps == nap:
                self.resume()

        engine.after(seconds, wake)
        if wakes:
            self._cluster.schedule_when(
                lambda: self._naps != nap or wakes(), lambda: engine.after(COALESCE_SECONDS, wake)
            )
        self._handed_back.release()
        self._turn.acquire()
        self.raise_if_killed()

    def kill(self, fate: type[BaseException] = Killed) -> None:
        self.fate = fate
        self._cluster.engine.after(0, lambda: self.has_ended or self.resume())

    def raise_if_killed(self) -> None:
        if self.fate:
            raise self.fate

    def _main(self) -> None:
        self._turn.acquire()
        try:
            self.result = self._body()
        except BaseException as error:
            self._error = None if type(error) is self.fate else error
        self.has_ended = True
        self._cluster.processes.remove(self)
        self._handed_back.release()


class Concurrent(Cluster):
    """A cluster on which a process that lets time pass only sleeps. The caller outside all processes drives time."""

    def __init__(self, *changed: str, **options) -> None:
        self.process: Process | None = None
        """The process whose code is running."""
        self.processes: list[Process] = []
        super().__init__(*changed, **options)

    def spawn(self, body: Callable[[], object]) -> Process:
        """Create a process. It begins at its first `resume`."""
        self.processes.append(Process(self, body))
        return self.processes[-1]

    def end_processes(self) -> None:
        while self.processes:
            self.processes[-1].fate = Ended
            self.processes[-1].resume()

    def advance(self, seconds, wakes=None) -> None:
        if self.process:
            self.process.sleep(seconds, wakes)
        else:
            super().advance(seconds, wakes or bool)

    def wait_for_watches(self, seconds: float) -> frozenset:
        """Do as `Simulation.wait` does, with the watches of the running process."""
        changed = self.process.changed

        def has_event() -> bool:
            for process in self.processes:
                process.changed |= self.changed
            self.changed.clear()
            return not changed.isdisjoint(self._watched)

        self.advance(seconds, has_event)
        woken = frozenset(kind for name, kind in self._watched.items() if name in changed)
        changed.clear()
        return woken
