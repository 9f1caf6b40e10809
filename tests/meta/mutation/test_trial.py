"""A mutant counts as killed only if it is what made a test fail."""

import os
import signal
import sys
from collections import defaultdict
from contextlib import closing
from types import ModuleType, SimpleNamespace

import pytest

from tests.meta.mutation.cache import Cache
from tests.meta.mutation.functions import Mutant, Span, functions_in
from tests.meta.mutation.tables import Module
from tests.meta.mutation.trial import Trial

pytestmark = [pytest.mark.thorough, pytest.mark.filterwarnings("ignore:.*use of fork:DeprecationWarning")]
SOURCE = "def has_quorum(votes):\n    return votes >= 2\n"
WRONG, EQUIVALENT = "votes > 2", "votes > 1"


@pytest.fixture
def verdicts(monkeypatch, tmp_path):
    """Return a function that tries expressions in place of `votes >= 2`, against one test."""
    module = ModuleType("voting")
    vars(module).update(os=os, signal=signal, litter=[])
    exec(SOURCE, vars(module))
    monkeypatch.setitem(sys.modules, "voting", module)
    (function,) = functions_in("voting.py", SOURCE)
    suite = SimpleNamespace(
        items={"test": SimpleNamespace(nodeid="test")},
        seconds={"test": 0},
        fresh=set(),
        tests_of=lambda _: ["test"],
        coverage=lambda _: defaultdict(lambda: ["test"]),
        forget_results=lambda _: None,
        passes=lambda _: not module.litter and module.has_quorum(2),
    )

    def try_all(*expressions: str) -> list[str]:
        mutants = [Mutant(function, SOURCE.replace("votes >= 2", text), Span((2, 11), (2, 21))) for text in expressions]
        with closing(Cache(tmp_path / "cache")) as cache:
            return list(Trial(Module("voting.py", (), whole=True), suite, cache, 60).verdicts(mutants).values())

    return try_all


def test_each_mutant_is_undone_before_the_next(verdicts) -> None:
    assert verdicts(WRONG, EQUIVALENT) == ["killed", "survived"]


def test_what_one_mutant_leaves_behind_kills_no_other(verdicts) -> None:
    assert verdicts("not litter.append(1)", EQUIVALENT, WRONG) == ["survived", "survived", "killed"]


@pytest.mark.parametrize(("limit", "verdict"), [("SIGPROF", "killed"), ("SIGALRM", "undecided")])
def test_only_the_limit_on_processor_time_kills(verdicts, limit, verdict) -> None:
    assert verdicts(WRONG, f"os.kill(os.getpid(), signal.{limit})", EQUIVALENT) == ["killed", verdict, "survived"]


def test_resumed_run_tries_no_mutant_again(verdicts, monkeypatch) -> None:
    first = verdicts(WRONG, EQUIVALENT)
    monkeypatch.setattr(os, "fork", pytest.fail)
    assert verdicts(WRONG, EQUIVALENT) == first
