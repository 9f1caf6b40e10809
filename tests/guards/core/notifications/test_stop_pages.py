"""A stop pages only if it leaves something that cannot wait."""

from dataclasses import replace

import pytest

from guards.core.notifications.stop_pages import is_quiet_stop
from guards.core.rollout.rules.between_machines import MADE_WAY_KEY
from guards.core.verdict import Finding, Result
from guards.exits import Exit
from guards.shared.values import Ready
from tests.support.core.builders import after
from tests.support.gate.faults import during, replaced_by
from tests.support.gate.polls import cases, record, with_machine

CAUSE = Finding("stopped", "the run was stopped")
AFTER_MACHINE, AT_ONCE = Result.failed(Exit.REFUSED, CAUSE), Result.failed(Exit.INTERRUPTED, CAUSE)
BACKSTOP = {"automatic_runs": "continue"}
DOWN = {"w": "old+broken old old"}
NEVER_READY = {
    "w": "new+hostless old old",
    "records": [record("w", "w-1", successor_was_ready=False, removal_started_at=after(-3600))],
}
DELETING = {"w": "old+deleting old old", "records": [record("w", removed_machine_name="w-1", gone_at=None)]}


@pytest.mark.parametrize(
    ("poll", "result", "is_quiet"),
    **cases({
        "between two machines": (during(), AFTER_MACHINE, True),
        "a failure": (during(), Result.failed(Exit.REFUSED, Finding("workload", "web is down")), False),
        "an error": (during(), Result(Exit.BUG, "a bug"), False),
        "the rollout goes on without the run": (during(), replace(AT_ONCE, commands=("kubectl patch",)), False),
        "watch mode": (during(enforce=False, preconditions=""), AT_ONCE, False),
        "the cluster was not read": (None, AT_ONCE, False),
        "the run makes way": (None, Result.failed(Exit.REFUSED, replace(CAUSE, key=MADE_WAY_KEY)), True),
        "only a wait is left": (during(records=[replaced_by("w-1")]), AFTER_MACHINE, True),
        "a machine is leaving": (during(**DELETING, **BACKSTOP), AT_ONCE, False),
        "a successor is starting": (
            with_machine(during(**NEVER_READY, **BACKSTOP), "w-1", created_at=after(-60)), AT_ONCE, False,
        ),
        "it has failed to start": (
            with_machine(during(**NEVER_READY, **BACKSTOP), "w-1", created_at=after(-1800)), AT_ONCE, True,
        ),
        "a machine is down, and a person attends": (during(**DOWN, **BACKSTOP), AT_ONCE, True),
        "nobody may attend by now": (during(**DOWN, **BACKSTOP), AFTER_MACHINE, False),
        "no backstop would page later": (during(**DOWN, automatic_runs="trigger"), AT_ONCE, False),
        "no work is left": (during(w="new+broken new new", **BACKSTOP), AT_ONCE, False),
        "it is marked for maintenance": (with_machine(during(**DOWN), "w-1", paused=True), AFTER_MACHINE, True),
        "a machine is missing": (during(w="old old"), AFTER_MACHINE, False),
        "the Nodes are unknown": (during(cluster={"remote_connection_status": Ready.FALSE}), AFTER_MACHINE, False),
    }),
)  # fmt: skip
def test_which_stop_is_quiet(poll, result, is_quiet):
    assert is_quiet_stop(poll, result) is is_quiet
