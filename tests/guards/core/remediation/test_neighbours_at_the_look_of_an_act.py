"""Every peer must be healthy at the poll right before a remediation action, whatever earlier polls showed."""

from dataclasses import replace

import pytest

from guards.core.evidence import TalosAnswer
from guards.core.lease_state import Action
from guards.parameters import SCOPES, BudgetScope, Scope
from guards.shared.values import Ready
from tests.support.core.builders import NOON, after, deleting, starting
from tests.support.remediation.stuck_worlds import Stuck, answer, rung, stuck

EACH = pytest.mark.parametrize("action", Action)
IN_SCOPE = pytest.mark.parametrize("scope", SCOPES)

UNSEEN: dict[str, dict[str, object]] = {
    "not-ready": {"ready_status": Ready.FALSE, "ready_reason": "NotReady"},
    "unknown": {"ready_status": Ready.UNKNOWN, "ready_reason": "NodeHealthyUnknown"},
    "no-condition": {"ready_status": Ready.UNKNOWN, "ready_reason": "", "ready_since": None},
    "connection-down": {
        "ready_status": Ready.UNKNOWN, "ready_reason": "ConnectionDown",
        "is_status_stale": True, "is_connection_down": True,
    },
    "inspection-failed": {"ready_status": Ready.UNKNOWN, "ready_reason": "InspectionFailed", "is_status_stale": True},
    "stale-and-true": {"is_status_stale": True},
    "unread": {"ready_status": Ready.UNKNOWN, "has_only_legacy_conditions": True},
    "unread-and-true": {"has_only_legacy_conditions": True},
    "updating-in-place": {"in_place_update_message": "annotation update-in-progress is set"},
    "unmet-condition": {"unmet_condition_messages": ("StorageSettled is False: 3 volumes rebuild",)},
    "unmet-condition-missing": {"unmet_condition_messages": ("StorageSettled is missing",)},
    "deleting": {"deleting_since": NOON},
    "deleting-and-ready": {"deleting_since": after(-5), "ready_status": Ready.TRUE},
}  # fmt: skip


def at_the_look(scope: Scope, action: Action, number: int, **changes: object) -> tuple[Stuck, Stuck]:
    """Return the baseline scenario, and a copy in which machine `number` is changed at the last poll."""
    well = stuck(scope, action)
    return well, well.with_machine(number, **changes)


@EACH
@IN_SCOPE
def test_stuck_machine_is_remediated_when_the_other_machines_are_healthy(scope: Scope, action: Action) -> None:
    well = stuck(scope, action)
    order = well.order()
    assert order is not None
    assert order.step.action is action
    assert well.against(rung(action)) == set()
    assert well.violated(rung(action)) == ""


@EACH
@IN_SCOPE
@pytest.mark.parametrize("number", [1, 2])
@pytest.mark.parametrize("changes", UNSEEN.values(), ids=UNSEEN)
def test_remediating_a_stuck_machine_is_blocked_unless_the_other_machines_are_known_to_be_healthy(
    changes: dict[str, object], number: int, scope: Scope, action: Action
) -> None:
    """Check that both the remediation rules and the final safety check block the action when a peer is not confirmed
    healthy, regardless of the run state.
    """
    well, now = at_the_look(scope, action, number, **changes)
    assert now.against(rung(action), well.run_state) & {"R-others", "R-updating", "R-deleting"}
    assert "available-peers" in now.violated(rung(action), well.run_state)
    assert now.order() is None


@EACH
@IN_SCOPE
@pytest.mark.parametrize(
    "changes", [UNSEEN["unread"], UNSEEN["updating-in-place"], {"deleting_since": NOON}, {"paused": True}], ids=str
)
def test_stuck_machine_is_not_remediated_while_it_is_updating_deleting_paused_or_unreadable(
    changes: dict[str, object], scope: Scope, action: Action
) -> None:
    _, now = at_the_look(scope, action, 0, **changes)
    assert now.against(rung(action))
    assert now.violated(rung(action))
    assert now.order() is None


@EACH
@IN_SCOPE
def test_remediation_is_blocked_while_another_machine_of_the_pool_is_missing_or_starting(
    scope: Scope, action: Action
) -> None:
    well = stuck(scope, action)
    last = well.others[-1]
    gone = tuple(m for m in well.snapshot.machines if m.uid != last.uid)
    new = starting(last.name, uid="uid-new", scope=scope, pool=last.pool)
    old = deleting(last.name, uid="uid-old", scope=scope, pool=last.pool)
    for machines in (gone, (*gone, new), (*gone, new, old), (*well.snapshot.machines, new)):
        now = replace(well, snapshot=replace(well.snapshot, machines=machines))
        assert now.against(rung(action), well.run_state)
        assert "available-peers" in now.violated(rung(action), well.run_state)


@EACH
@pytest.mark.parametrize(
    ("scope", "budget", "forbids"),
    [
        (Scope.WORKERS, BudgetScope.SCOPE, True),
        (Scope.WORKERS, BudgetScope.CLUSTER, True),
        (Scope.CONTROL_PLANE, BudgetScope.SCOPE, False),
        (Scope.CONTROL_PLANE, BudgetScope.CLUSTER, True),
    ],
)
@pytest.mark.parametrize("changes", [{"ready_status": Ready.FALSE}, {"deleting_since": NOON}], ids=["down", "deleting"])
def test_down_control_plane_machine_always_blocks_remediating_a_worker(
    changes: dict[str, object], scope: Scope, budget: BudgetScope, forbids: bool, action: Action
) -> None:
    """Check when an unavailable machine in the other scope blocks remediation.

    A worker waits for the control plane, which is needed to replace it. With a per-scope budget the control plane does
    not wait for workers: one may be missing only because the control plane is stuck.
    """
    well = stuck(scope, action)
    both = well.parameters.model_copy(update={"scope": Scope.ALL, "budget_scope": budget})
    others = [m for m in well.snapshot.machines if m.scope is not scope]
    heard = {m.uid: answer(m, after(-7200)) for m in others}
    answers = replace(well.answers, machines={**heard, **well.answers.machines})
    well = replace(well, parameters=both, answers=answers)
    assert well.order() is not None
    ill = tuple(replace(m, **changes) if m is others[0] else m for m in well.snapshot.machines)  # type: ignore[arg-type]
    now = replace(well, snapshot=replace(well.snapshot, machines=ill))
    assert (now.order() is None) is forbids
    assert ("available-peers" in now.violated(rung(action), well.run_state)) is forbids


@EACH
def test_remediation_is_blocked_while_another_machine_is_still_within_min_ready_seconds(action: Action) -> None:
    """Check that a peer still within `minReadySeconds` blocks remediation.

    Its storage may be rebuilding, and Cluster API removes no other machine in that time either.
    """
    now = stuck(Scope.WORKERS, action).with_machine(1, available_status=Ready.FALSE)
    assert "R-others" in now.against(rung(action))
    assert "available-peers" in now.violated(rung(action))
    assert now.order() is None


@EACH
@IN_SCOPE
@pytest.mark.parametrize("stage", ["upgrading", "rebooting", "shutting down", "resetting"])
def test_machine_is_not_remediated_while_talos_is_upgrading_or_shutting_down_another_machine(
    stage: str, scope: Scope, action: Action
) -> None:
    """Check that a peer that Talos is upgrading or shutting down blocks remediation, although its Node and etcd member
    stay healthy while it drains.
    """
    well = stuck(scope, action)
    said = replace(answer(well.others[0], after(-7200)), stage=stage)
    now = well.with_answer(1, said)
    assert "R-stage" in now.against(rung(action))
    assert "available-peers" in now.violated(rung(action))
    assert now.order() is None


@EACH
@IN_SCOPE
def test_machine_that_talos_reports_ready_is_not_remediated(scope: Scope, action: Action) -> None:
    """Check that a machine that Talos reports as ready is not remediated.

    If Cluster API's controllers died while it booted, its Machine status is never corrected.
    """
    well = stuck(scope, action)
    said = well.answers.machines[well.target.uid]
    assert isinstance(said, TalosAnswer)
    now = well.with_answer(0, replace(said, ready=True))
    assert "R-sight" in now.against(rung(action))
    assert "confirmed-down" in now.violated(rung(action))
    assert now.order() is None
