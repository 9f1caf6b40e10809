"""In enforce mode, a delete by remediation obeys the rules of a repair (docs/design/decisions.md)."""

from typing import Any

import pytest

from guards.core.lease_state import Action
from guards.core.model import Machine
from tests.support.core.builders import WORKERS, pool
from tests.support.gate.builders import (
    BEHIND,
    CEPH,
    CP_2,
    CP_3,
    CP_POOL,
    FAILING,
    UPGRADING,
    W_2,
    W_3,
    ago,
    check,
    failed,
    hostless,
    make_poll,
    vacant,
)
from tests.support.gate.objections import against

BROKEN, REBOOTING = failed("w-1", 900), failed("w-1", 60)
FAILS = {"checks": {CEPH: FAILING}}
SKIPPABLE = {
    "checks": {check(skip_for_repair=True): FAILING},
    "run_state": {"check_passing_periods": {"ceph": (ago(2000), ago(0))}},
}
OPEN = "[R-data] the replacement of w-0 is open, and waits for a new Machine"


@pytest.mark.parametrize(
    ("stuck", "others", "facts", "expected"),
    [
        (BROKEN, [W_2, W_3], SKIPPABLE, []),
        (REBOOTING, [W_2, W_3], SKIPPABLE, ["[R-data] check ceph does not pass (0)"]),
        (
            BROKEN,
            [W_2],
            SKIPPABLE,
            [
                "[R-data] it is broken, but check ceph does not pass, and "
                "MachineDeployment homelab-workers lacks a machine (0)"
            ],
        ),
        (hostless("w-1"), [W_2, W_3], FAILS, []),
        (BROKEN, [W_2], {"records": [vacant()]}, [OPEN]),
        (failed("cp-1", 60), [CP_2, CP_3, W_2], {"records": [vacant()]}, [OPEN]),
        (failed("cp-1", 900), [CP_2, CP_3, W_2], {"records": [vacant()]}, []),
        (
            hostless("w-1"),
            BEHIND,
            {"pools": UPGRADING},
            ["[R-successor] Cluster API creates no successor until the control plane has its new version"],
        ),
        (failed("cp-4", 900), BEHIND, {"pools": UPGRADING}, []),
        (BROKEN, [], {**FAILS, "enforce": False}, []),
        (BROKEN, [], {**FAILS, "pools": (CP_POOL, pool(WORKERS, name="other"))}, []),
    ],
)
def test_enforce_mode_can_block_the_deletion_of_a_stuck_machine_but_not_its_reboot(
    stuck: Machine, others: list[Machine], facts: dict[str, Any], expected: list[str]
) -> None:
    poll = make_poll(stuck, *others, **facts)
    assert against(stuck, poll) == expected
    assert against(stuck, poll, Action.REBOOT) == []


@pytest.mark.parametrize(("third", "subject"), [(W_3, "w-2 is"), (failed("w-3", 60), "w-2, w-3 are")])
def test_reason_for_withholding_remediation_names_the_unavailable_peer_machines(third: Machine, subject: str) -> None:
    poll = make_poll(BROKEN, failed("w-2", 60), third)
    assert against(BROKEN, poll, rules=("R-others",)) == [f"[R-others] {subject} not confirmed available"]
