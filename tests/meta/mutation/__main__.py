"""Mutation testing. Run it with `scripts/test --mutation`.

A mutant is a function with one small mistake. One of the tests that modules.toml names for its module must fail, or
survivors.txt must say why none can. Mutants of wording, and those that mypy rejects, are not tried.
"""

import argparse
import math
import os
import sys
import warnings
from collections.abc import Iterator, Mapping, Sequence
from contextlib import closing
from dataclasses import replace
from pathlib import Path

import pytest

from tests.meta.mutation.cache import Cache
from tests.meta.mutation.functions import Function, Mutant, functions_in
from tests.meta.mutation.operators import mutants_of
from tests.meta.mutation.suite import Suite
from tests.meta.mutation.tables import ROOT, Module, modules, survivors
from tests.meta.mutation.trial import KILLED, Trial
from tests.meta.mutation.type_check import well_typed
from tests.meta.mutation.wording import wording_in

SAMPLE = 50
"""The number of mutants to try for a module that is only sampled."""
_ROW = "{:<55} {:>7} {:>7} {:>9} {:>9}"


def choose_mutants(functions: Mapping[Module, Sequence[Function]], cache: Cache) -> dict[Module, list[Mutant]]:
    candidates = []
    of_wording = 0
    for module_functions in functions.values():
        for function in module_functions:
            wording = wording_in(function.definition)
            for mutant in mutants_of(function, cache):
                if any(span.contains(mutant.span) for span in wording):
                    of_wording += 1
                else:
                    candidates.append(mutant)
    typed = well_typed(candidates, cache)
    print(f"Not tried: {of_wording} mutants of wording, and {len(candidates) - len(typed)} that mypy rejects.")

    chosen = {}
    for module in functions:
        mutants = [mutant for mutant in typed if mutant.function.path == module.path]
        chosen[module] = mutants if module.whole else sorted(mutants, key=lambda mutant: mutant.key)[:SAMPLE]
    return chosen


class Run:
    """A pytest plugin that tries the mutants in place of running the tests, and prints a row for each module."""

    def __init__(self, chosen: Sequence[Module], cache: Cache, budget: float) -> None:
        self._functions = {module: list(functions_in(module.path, Path(module.path).read_text())) for module in chosen}
        self._mutants = choose_mutants(self._functions, cache)
        self._cache = cache
        self._budget = budget

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtestloop(self, session: pytest.Session) -> bool:
        if session.testsfailed:
            raise session.Interrupted("some tests cannot be imported")
        suite = Suite(session.items, self._functions, self._cache)
        print(_ROW.format("module", "mutants", "killed", "justified", "unsettled"), flush=True)
        for module, mutants in self._mutants.items():
            trial = Trial(module, suite, self._cache, self._budget)
            for problem in _report(module, trial.verdicts(mutants)):
                print(f"\n{problem}\n", flush=True)
                session.testsfailed += 1
        for test in suite.broken:
            print(f"{suite.items[test].nodeid} fails without a mutant")
            session.testsfailed += 1
        return True

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_makereport(self, item: pytest.Item) -> None:
        # Formatting a traceback takes longer than most tests.
        item.repr_failure = item._repr_failure_py = lambda *_, **__: "failed"


def _report(module: Module, verdicts: Mapping[Mutant, str]) -> Iterator[str]:
    """Print a module's row, and yield its problems."""
    listed = set(survivors(module.path))
    alive = [mutant for mutant, verdict in verdicts.items() if verdict != KILLED]
    unsettled = [mutant for mutant in alive if mutant.change not in listed]
    counts = (len(verdicts), len(verdicts) - len(alive), len(alive) - len(unsettled), len(unsettled))
    print(_ROW.format(module.path, *counts), flush=True)
    for mutant in unsettled:
        yield f"{module.path}: {mutant.function.name}: {verdicts[mutant]}\n{mutant.change}"
    outdated = listed - {mutant.change for mutant in alive}
    if not module.whole:  # a listed mutant need not be in the sample
        outdated &= {mutant.change for mutant in verdicts}
    for change in outdated:
        yield f"{module.path}: listed in survivors.txt, but no survivor\n{change}"


def main() -> int:
    parser = argparse.ArgumentParser(prog="scripts/test --mutation", description=__doc__)
    parser.add_argument("paths", nargs="*", metavar="PATH", help="try every mutant of the modules that begin so")
    parser.add_argument("--resume", action="store_true", help="keep the results of unchanged functions and tests")
    parser.add_argument("--budget", type=float, default=math.inf, help="give a mutant up after so many seconds")
    options = parser.parse_args()
    chosen = modules()
    if options.paths:
        chosen = [replace(module, whole=True) for module in chosen if module.path.startswith(tuple(options.paths))]
    if not chosen:
        parser.error(f"no module of tests/meta/mutation/modules.toml begins with {' or '.join(options.paths)}")

    os.chdir(ROOT)
    warnings.simplefilter("ignore", SyntaxWarning)
    tests = set()
    for module in chosen:
        tests.update(module.tests)
    with closing(Cache(ROOT / "build/mutation/cache.sqlite")) as cache:
        if not options.resume:  # these also depend on the code that a function or test calls
            cache.forget("typed", "coverage", "passed", "killed")
        arguments = ["-qq", "--assert=plain", "--capture=sys", "-p", "no:cacheprovider"]
        return pytest.main([*arguments, *sorted(tests)], plugins=[Run(chosen, cache, options.budget)])


if __name__ == "__main__":
    sys.exit(main())
