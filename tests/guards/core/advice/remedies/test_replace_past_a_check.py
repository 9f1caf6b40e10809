"""The advice for a dead machine that fails a check."""

import pytest

from guards.core.advice.remedies.replace_runs import find_replace_run
from guards.core.readings import CheckReading
from tests.support.gate.builders import AHEAD, W_3, ago, check, failed, make_poll, ready


@pytest.mark.parametrize("allows_repairs", [True, False])
def test_replace_is_advised_with_the_word_whether_or_not_the_check_allows_repairs(allows_repairs):
    dead = failed("w-1", 3600)
    failing = {check(skip_for_repair=allows_repairs): CheckReading(ago(1) - AHEAD, "degraded")}
    run = find_replace_run(make_poll(dead, ready("w-2", 7200), W_3, checks=failing), dead)
    assert (run and run.parameters.repair_machines) == ("w-1",)
