"""The collected tests: how to run one of them, and which of them reach a statement."""

import gc
import inspect
import shutil
import sys
import time
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import fields
from functools import cache

import pytest
from _pytest.runner import runtestprotocol

from guards.core.model import Memoizing
from tests.meta.mutation.cache import Cache, digest
from tests.meta.mutation.forks import in_fork
from tests.meta.mutation.functions import Function
from tests.meta.mutation.tables import Module

Coverage = dict[tuple[str, int], list[str]]
"""The tests that reach each statement, by the key of its function and its line."""
_source_of = cache(inspect.getsource)


class Suite:
    """A test is identified by the digest of its name and its source."""

    def __init__(self, items: Sequence[pytest.Item], functions: Mapping[Module, Sequence[Function]], cache: Cache):
        self.items = {digest(item.nodeid, _source_of(item.function)): item for item in items}
        self.seconds: dict[str, float] = {}
        self.broken: set[str] = set()
        """The tests that fail without a mutant. They kill nothing."""
        self.fresh: set[str] = set()
        """The tests of which no earlier run has left a measurement."""
        self._functions = functions
        self._versions = {module: digest(*(function.key for function in functions[module])) for module in functions}
        self._cache = cache
        self._temporary_folder = items[0].config._tmp_path_factory.getbasetemp()
        self._tables = _polls_and_snapshots()

    def tests_of(self, module: Module) -> list[str]:
        return [test for test, item in self.items.items() if item.nodeid.startswith(module.tests)]

    def passes(self, test: str) -> bool:
        for folder in self._temporary_folder.glob("test_*"):  # an earlier fork's `tmp_path` had the same name
            shutil.rmtree(folder)
        item = self.items[test]
        item._report_sections.clear()
        # Without a next item all fixtures end, so none keeps a result or a server for another test.
        return not any(report.failed for report in runtestprotocol(item, log=False, nextitem=None))

    def forget_results(self, module: Module) -> None:
        """Empty the caches that outlive a test, so that the next one runs the module as it is now."""
        for attributes, field_names in self._tables:
            if len(attributes) > len(field_names):
                for name in attributes.keys() - field_names:
                    del attributes[name]
        # A world takes long to build, and of the remediation modules only `silence` has a part in that.
        worlds = sys.modules.get("tests.support.remediation.stuck_worlds")
        if worlds and ("/remediation/" not in module.path or module.path.endswith("/silence.py")):
            worlds.stuck.cache_clear()

    def coverage(self, module: Module) -> Coverage:
        version = self._versions[module]
        tests = [test for test in self.tests_of(module) if test not in self.broken]
        unmeasured = [test for test in tests if self._cache.get("coverage", version + test) is None]
        self.fresh.update(unmeasured)
        if unmeasured:
            for key, measurement in in_fork(self._measure(module, unmeasured)).values:
                self._cache.put("coverage", key, measurement)
        coverage = defaultdict(list)
        for test in tests:
            measurement = self._cache.get("coverage", version + test)
            if measurement is None:
                self.broken.add(test)
                continue
            self.seconds[test], statements = measurement
            for function, line in statements:
                coverage[function, line].append(test)
        return coverage

    def _measure(self, wanted: Module, tests: Sequence[str]) -> Iterator[object]:
        """Yield each passing test's time and statements. One run serves all the modules that list the test."""
        reached: set[tuple[str, int]] = set()
        paths = {}
        for module, functions in self._functions.items():
            if not set(tests).isdisjoint(self.tests_of(module)):
                for function in functions:
                    function.trace(reached)
                    paths[function.key] = module.path
        for test in tests:
            reached.clear()
            self.forget_results(wanted)
            began = time.process_time()
            if not self.passes(test):
                continue
            seconds = time.process_time() - began
            statements = defaultdict(list)
            for function, line in list(reached):
                statements[paths[function]].append((function, line))
            for module, version in self._versions.items():
                if self.items[test].nodeid.startswith(module.tests):
                    yield version + test, (seconds, statements[module.path])


def _polls_and_snapshots() -> list[tuple[dict[str, object], set[str]]]:
    """Return the attributes and the field names of those that the tests' tables have built at import."""
    gc.unfreeze()
    instances = [instance for instance in gc.get_objects() if issubclass(type(instance), Memoizing)]
    gc.freeze()
    return [(vars(instance), {field.name for field in fields(instance)}) for instance in instances]
