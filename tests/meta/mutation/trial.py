"""Try each mutant: `python -m tests.meta.mutation.trial PLAN`, run in a copy of the repository that holds the mutants.

One pytest session imports all tests once. Each mutant gets a forked process, which runs the module's tests that call
the mutated function until one fails. Tests that have killed other mutants go first, then the quickest.
"""

import json
import os
import select
import signal
import sys
import time
from collections import Counter
from collections.abc import Callable, Sequence
from pathlib import Path

import pytest
from _pytest.runner import runtestprotocol
from mutmut.mutation import trampoline

PATIENCE = 20.0
"""The seconds added to the time limit of a mutant's tests, which is needed because a mutant may
loop or wait forever.
"""


class Trial:
    """A pytest plugin that replaces the test loop to try mutants. `plan` maps each module to its tests and mutants."""

    def __init__(self, plan: dict[str, dict[str, list[str]]]) -> None:
        self._plan = plan
        self._called: dict[str, set[str]] = {}
        """The functions that each test calls, by their mutmut names."""
        self._seconds: dict[str, float] = {}
        self._noticed: Counter[str] = Counter()
        """The number of mutants that each test was the first to kill."""

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtestloop(self, session: pytest.Session) -> bool:
        if session.testsfailed:
            raise session.Interrupted("some tests cannot be imported")
        session.config.option.tbstyle = "native"  # tracebacks are unused, and the long form parses every file
        self._learn(session.items)
        for row in self._plan.values():
            mine = [item for item in session.items if item.nodeid.startswith(tuple(row["tests"]))]
            for mutant in row["mutants"]:
                print(json.dumps(self._try(mutant, mine)), flush=True)
        return True

    def _learn(self, items: Sequence[pytest.Item]) -> None:
        """Record the functions that each test calls and its duration. Exit if a test fails without a mutant."""
        known = Path("called.jsonl")

        def learn() -> bool:
            called: set[str] = set()
            trampoline.record_trampoline_hit = lambda name, caller=None: called.add(name)
            trampoline.set_mutant_under_test("stats")
            with known.open("w") as file:
                for item, after in zip(items, [*items[1:], None], strict=True):
                    called.clear()
                    began = time.monotonic()
                    passed = _passes(item, after)
                    print(json.dumps([item.nodeid, passed, time.monotonic() - began, sorted(called)]), file=file)
            return True

        _forked(learn, float("inf"))
        rows = [json.loads(line) for line in known.read_text().splitlines()]
        failed = [name for name, passed, *_ in rows if not passed]
        if failed or len(rows) != len(items):
            sys.exit(f"without any mutant these tests fail: {', '.join(failed) or 'the last ones'}")
        self._seconds = {name: seconds for name, _, seconds, _ in rows}
        self._called = {name: set(called) for name, *_, called in rows}

    def _try(self, mutant: str, items: Sequence[pytest.Item]) -> str:
        function = mutant.rpartition("__mutmut_")[0]
        mine = [item for item in items if function in self._called[item.nodeid]]
        mine.sort(key=lambda item: (-self._noticed[item.nodeid], self._seconds[item.nodeid]))
        if not mine:
            return "no tests"
        noticed = Path("noticed.txt").absolute()
        noticed.write_text("")

        def survives() -> bool:
            trampoline.set_mutant_under_test(mutant)
            for item, after in zip(mine, [*mine[1:], None], strict=True):
                if not _passes(item, after):
                    noticed.write_text(item.nodeid)
                    return False
            return True

        verdict = _forked(survives, PATIENCE + 20 * sum(self._seconds[item.nodeid] for item in mine))
        self._noticed[noticed.read_text()] += 1
        return verdict


def _passes(item: pytest.Item, after: pytest.Item | None) -> bool:
    if worlds := sys.modules.get("tests.support.remediation.stuck_worlds"):
        worlds.stuck.cache_clear()  # a cached world was built without the mutant
    return not any(report.failed for report in runtestprotocol(item, log=False, nextitem=after))


def _forked(holds: Callable[[], bool], limit: float) -> str:
    """Call `holds` in a fork.

    Return "survived" if true, "killed" if false or it raises, "timeout" after `limit` seconds.
    """
    ended, held_open = os.pipe()  # it becomes readable when the fork exits
    pid = os.fork()
    if not pid:
        code = 1
        try:
            nowhere = os.open(os.devnull, os.O_RDWR)
            for stream in (0, 1, 2):
                os.dup2(nowhere, stream)
            code = 0 if holds() else 1
        finally:
            os._exit(code)
    os.close(held_open)
    in_time, *_ = select.select([ended], [], [], None if limit == float("inf") else limit)
    os.close(ended)
    if not in_time:
        os.kill(pid, signal.SIGKILL)
    _, status = os.waitpid(pid, 0)
    return "timeout" if not in_time else "survived" if status == 0 else "killed"


if __name__ == "__main__":
    plan = json.loads(Path(sys.argv[1]).read_text())
    files = sorted({test for row in plan.values() for test in row["tests"]})
    options = ["-s", "-p", "no:cacheprovider", "-p", "no:terminal", f"--basetemp={Path.cwd()}/tmp"]
    sys.exit(pytest.main([*options, *files], plugins=[Trial(plan)]))
