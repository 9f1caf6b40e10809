"""Try the mutants of one module: run the tests that reach the changed statement, until one fails.

A fork costs more than most tests, so the mutants share one. A mutant could leave something behind there that fails a
later test. So a failure counts only if the test passes again in that fork, after the last mutant is undone.
"""

import time
from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from pathlib import Path

from tests.meta.mutation.cache import Cache
from tests.meta.mutation.forks import in_fork, limit_time
from tests.meta.mutation.functions import Mutant
from tests.meta.mutation.suite import Suite
from tests.meta.mutation.tables import Module

KILLED = "killed"
_UNMUTATED = ""
"""It stands for the key of a mutant when a killer is run again."""


class Trial:
    """`budget` is the processor time after which the search for a mutant's killer is given up."""

    def __init__(self, module: Module, suite: Suite, cache: Cache, budget: float) -> None:
        self._module = module
        self._suite = suite
        self._cache = cache
        self._budget = budget
        self._untried: dict[str, set[str]] = {}
        """The tests that may yet kill each mutant, by its key."""
        self._last_killers: dict[str, str | None] = {}
        self._kills: dict[object, Counter[str]] = defaultdict(Counter)
        """How many mutants each test has killed, by function and by statement."""

    def verdicts(self, mutants: Sequence[Mutant]) -> dict[Mutant, str]:
        tests = set(self._suite.tests_of(self._module))
        alive = [mutant for mutant in mutants if self._cache.get("killed", mutant.key) not in tests]
        coverage = self._suite.coverage(self._module) if alive else {}
        for mutant in alive:
            passed = self._cache.get("passed", mutant.key) or ()
            self._untried[mutant.key] = set(coverage[mutant.statement]).difference(passed)
            self._last_killers[mutant.key] = self._cache.get("last killer", mutant.key)
        self._try([mutant for mutant in alive if self._untried[mutant.key]])

        verdicts = dict.fromkeys(mutants, KILLED)
        for mutant in alive:
            if not coverage[mutant.statement]:
                verdicts[mutant] = "not reached"
            elif self._cache.get("killed", mutant.key) not in tests:
                verdicts[mutant] = "undecided" if self._untried[mutant.key] else "survived"
        return verdicts

    def _try(self, mutants: Sequence[Mutant]) -> None:
        if not mutants:
            return
        events, looped = in_fork(self._run(mutants))
        passes = defaultdict(list)
        for key, test, passed in events:
            if passed:
                passes[key].append(test)
        killers = {key: test for key, test, passed in events if passed is False}
        last_key, last_test, last_result = events[-1]
        was_stopped = last_result is None

        doubtful = []
        for mutant in mutants:
            self._record_passes(mutant, passes[mutant.key])
            killer = killers.get(mutant.key)
            if killer in passes[_UNMUTATED]:
                self._record_kill(mutant, killer)
            elif looped and mutant.key == last_key and len(mutants) == 1:
                self._record_kill(mutant, last_test)
            elif killer or (was_stopped and self._untried[mutant.key]):
                self._last_killers[mutant.key] = self._suite.items[killer or last_test].nodeid
                doubtful.append(mutant)
        if len(mutants) > 1:
            self._try_apart(doubtful, last_key if was_stopped else _UNMUTATED)

    def _try_apart(self, mutants: Sequence[Mutant], culprit: str) -> None:
        """Give the mutant that has spoilt a fork one of its own. If that mutant is unknown, give each one its own."""
        if culprit:
            self._try([mutant for mutant in mutants if mutant.key != culprit])
        for mutant in mutants:
            if not culprit or mutant.key == culprit:
                self._try([mutant])

    def _record_passes(self, mutant: Mutant, tests: list[str]) -> None:
        self._untried[mutant.key].difference_update(tests)
        self._cache.put("passed", mutant.key, tests + (self._cache.get("passed", mutant.key) or []))

    def _record_kill(self, mutant: Mutant, test: str) -> None:
        self._cache.put("killed", mutant.key, test)
        self._cache.put("last killer", mutant.key, self._suite.items[test].nodeid)

    def _run(self, mutants: Sequence[Mutant]) -> Iterator[tuple[str, str, bool | None]]:
        """Yield a mutant's key and a test twice: with None before the test, and then with whether it has passed."""
        killers = set()
        for mutant in mutants:
            self._suite.forget_results(self._module)
            give_up_at = time.process_time() + self._budget
            with mutant.active():
                for test in self._by_promise(mutant):
                    yield mutant.key, test, None
                    passed = self._passes_in_time(test)
                    yield mutant.key, test, passed
                    if not passed:
                        killers.add(test)
                        self._kills[mutant.statement][test] += 1
                        self._kills[mutant.function.key][test] += 1
                    if not passed or time.process_time() > give_up_at:
                        break
        self._suite.forget_results(self._module)
        for test in killers:
            yield _UNMUTATED, test, None
            yield _UNMUTATED, test, self._passes_in_time(test)

    def _passes_in_time(self, test: str) -> bool:
        limit_time(1 + 10 * self._suite.seconds[test])
        return self._suite.passes(test)

    def _by_promise(self, mutant: Mutant) -> list[str]:
        """Put the mutant's last killer first, and order the others by their time and their chance of killing it."""
        namesake = f"/test_{Path(self._module.path).name}"
        cases: Counter[str] = Counter()
        costs = {}
        for test in sorted(self._untried[mutant.key]):
            name = self._suite.items[test].nodeid
            function_name = name.partition("[")[0]
            cases[function_name] += 1  # one more case of the same test is less likely to find something new
            chance = (1 if namesake in name else 0.1) / cases[function_name]
            if test not in self._suite.fresh:  # a new test was probably written for a survivor
                chance /= 100
            chance += 20 * self._kills[mutant.statement][test] + 5 * self._kills[mutant.function.key][test]
            costs[test] = -1 if name == self._last_killers[mutant.key] else self._suite.seconds[test] / chance
        return sorted(costs, key=costs.__getitem__)
