"""Property tests of invariant `confirmed-down`: missing observations never allow more remediation, and the remediation
rules agree with the final safety invariants.

A failing example prints its scenario and how to reproduce it with Hypothesis.
"""

from collections.abc import Callable
from dataclasses import replace
from datetime import timedelta

import pytest
from hypothesis import HealthCheck, event, given, settings
from hypothesis import strategies as st

from guards.core.checkpoint import with_values
from guards.core.evidence import EtcdMemberInfo, EtcdView, FailedQuery, NoAnswerReason, TalosAnswer
from guards.core.lease_state import Action, ActionState
from guards.parameters import SCOPES, Scope
from guards.shared.values import Ready
from tests.support.core.builders import after
from tests.support.remediation.stuck_worlds import Stuck, answer, rung, stuck

Change = Callable[[Stuck], Stuck]


def nameless(members: tuple[EtcdMemberInfo, ...]) -> tuple[EtcdMemberInfo, ...]:
    """Return the members with the first one's host name removed."""
    return tuple(replace(m, hostname="") if m is members[0] else m for m in members)


NOT_ASKED = FailedQuery(NoAnswerReason.NOT_ASKED, "not asked")
NO_ANSWER = FailedQuery(NoAnswerReason.UNREACHABLE, "no answer")
WELL = {(scope, action): stuck(scope, action) for scope in SCOPES for action in Action}
"""The four baseline scenarios that lead to a remediation action, by scope and action."""
STALE = {
    "ready_status": Ready.UNKNOWN,
    "ready_reason": "ConnectionDown",
    "is_status_stale": True,
    "is_connection_down": True,
}


def of_etcd(number: int, **changes: object) -> Change:
    """Return a change that alters this machine's view of etcd."""

    def changed(world: Stuck) -> Stuck:
        uid = world.snapshot.machines_in_scope(world.scope)[number].uid
        seen = world.answers.etcd.get(uid)
        return world.with_etcd(number, replace(seen, **changes)) if isinstance(seen, EtcdView) else world  # type: ignore[arg-type]

    return changed


def of_members(number: int, change: Callable[[tuple[EtcdMemberInfo, ...]], tuple[EtcdMemberInfo, ...]]) -> Change:
    """Return a change that alters the etcd members that this machine lists."""

    def changed(world: Stuck) -> Stuck:
        uid = world.snapshot.machines_in_scope(world.scope)[number].uid
        seen = world.answers.etcd.get(uid)
        if not isinstance(seen, EtcdView):
            return world
        return world.with_etcd(number, replace(seen, members=change(seen.members)))

    return changed


def on_all(*changes: Change) -> Change:
    def changed(world: Stuck) -> Stuck:
        for change in changes:
            world = change(world)
        return world

    return changed


def of_machine(number: int, **changes: object) -> Change:
    return lambda world: world.with_machine(number, **changes)


def of_answer(number: int, told: TalosAnswer | FailedQuery | None) -> Change:
    return lambda world: world.with_answer(number, told)


def of_whole_etcd(number: int, told: EtcdView | FailedQuery | None) -> Change:
    return lambda world: world.with_etcd(number, told) if world.scope is Scope.CONTROL_PLANE else world


def of_run_state(**changes: object) -> Change:
    return lambda world: replace(world, before=with_values(world.before, **changes))


def of_pools(**changes: object) -> Change:
    def changed(world: Stuck) -> Stuck:
        pools = tuple(replace(p, **changes) for p in world.snapshot.pools)  # type: ignore[arg-type]
        return replace(world, snapshot=replace(world.snapshot, pools=pools))

    return changed


def of_look(**changes: object) -> Change:
    return lambda world: replace(world, snapshot=replace(world.snapshot, **changes))  # type: ignore[arg-type]


def named(number: int, hostname: str) -> Change:
    def changed(world: Stuck) -> Stuck:
        one = world.snapshot.machines_in_scope(world.scope)[number]
        return world.with_answer(number, replace(answer(one, after(-10_800)), hostname=hostname))

    return changed


LESS: dict[str, Change] = {
    **{f"{n}: no row": of_answer(n, None) for n in range(3)},
    **{f"{n}: not asked": of_answer(n, NOT_ASKED) for n in range(3)},
    **{f"{n}: no answer": of_answer(n, NO_ANSWER) for n in (1, 2)},
    **{f"{n}: no etcd row": of_whole_etcd(n, None) for n in range(3)},
    **{f"{n}: etcd silent": of_whole_etcd(n, NO_ANSWER) for n in range(3)},
    **{f"{n}: no leader": of_etcd(n, leader_id=0) for n in range(3)},
    **{f"{n}: no list": of_etcd(n, members=()) for n in (1, 2)},
    **{f"{n}: a member less": of_members(n, lambda rows: rows[:-1]) for n in (1, 2)},
    **{f"{n}: a name less": of_members(n, nameless) for n in (1, 2)},
    **{f"{n}: no addresses": of_machine(n, addresses=()) for n in range(3)},
    **{f"{n}: no host names": of_machine(n, hostnames=()) for n in range(3)},
    **{f"{n}: no node": of_machine(n, node_name="") for n in (1, 2)},
    **{f"{n}: stale": of_machine(n, **STALE) for n in (1, 2)},
    **{f"{n}: stale, True": of_machine(n, is_status_stale=True) for n in (1, 2)},
    **{f"{n}: unread": of_machine(n, ready_status=Ready.UNKNOWN, has_only_legacy_conditions=True) for n in range(3)},
    **{f"{n}: Unknown": of_machine(n, ready_status=Ready.UNKNOWN) for n in (1, 2)},
    **{f"{n}: unmet": of_machine(n, unmet_condition_messages=("StorageSettled is missing",)) for n in (1, 2)},
    "no peer urls": on_all(
        *(of_members(n, lambda rows: tuple(replace(r, peer_urls=()) for r in rows)) for n in (1, 2))
    ),
    "probe Unknown": lambda world: world.with_cluster(remote_connection_status=Ready.UNKNOWN),
    "probe False": lambda world: world.with_cluster(remote_connection_status=Ready.FALSE),
    "no sight": of_run_state(steady_poll_streak=None),
    "up to date unknown": of_pools(unknown_state_reasons=("MetalMachines are not granted",)),
    "nothing seen before": of_run_state(last_known_ready_by_uid={}),
    "infrastructure not ready": of_machine(0, infrastructure_ready=False),
    "infrastructure of a neighbour": of_machine(1, infrastructure_ready=False),
}
"""Scenario changes that each remove one observation of a machine's health, identity or connectivity."""

OTHER: dict[str, Change] = {
    **{f"{n}: updating": of_machine(n, in_place_update_message="x") for n in range(3)},
    **{f"{n}: deleting": of_machine(n, deleting_since=after(-60)) for n in range(3)},
    **{f"{n}: not ready": of_machine(n, ready_status=Ready.FALSE) for n in (1, 2)},
    **{f"{n}: another host": named(n, "somebody-else") for n in range(3)},
    **{f"{n}: learner": of_etcd(n, is_learner=True) for n in (1, 2)},
    **{f"{n}: alarm": of_etcd(n, alarms=("NOSPACE",)) for n in (1, 2)},
    **{f"{n}: errors": of_etcd(n, errors=("x",)) for n in (1, 2)},
    "outdated": of_machine(0, outdated_reasons=("version",)),
    "paused": of_machine(0, paused=True),
    "hands off": of_machine(0, remediation_blocked_reasons=("skip-remediation",)),
    "stranger": of_machine(0, orphan_reason="has no owner"),
    "hold": lambda world: world.with_cluster(rollout_annotations={"capi-rollout/hold": "x"}),
    "cluster paused": lambda world: world.with_cluster(paused=True),
    "restored": of_look(backup_restore_evidence="Machines"),
    "forgetful": of_run_state(has_lost_state=True),
    "clock ahead": of_look(server_clock_offset=timedelta(hours=1)),
    "own node": lambda w: replace(w, parameters=w.parameters.model_copy(update={"node_name": w.target.node_name})),
    "no budget": lambda w: replace(w, parameters=w.parameters.model_copy(update={"max_remediations": 0})),
    "only reboots": lambda w: replace(w, parameters=w.parameters.model_copy(update={"remediate": "reboot"})),
    "all acts refused": lambda w: replace(
        w,
        lease_state=replace(
            w.lease_state,
            remediations=tuple(replace(act, state=ActionState.REFUSED) for act in w.lease_state.remediations),
        ),
    ),
    "target unreachable": of_answer(0, NO_ANSWER),
    "target left etcd": on_all(*(of_members(n, lambda rows: rows[1:]) for n in (1, 2)), of_whole_etcd(0, NO_ANSWER)),
    "stale member": on_all(
        *(
            of_members(n, lambda rows: (*rows, EtcdMemberInfo(900, "node-cp-2", False, ("https://10.9.9.9:2380",))))
            for n in (1, 2)
        )
    ),
}
"""Scenario changes that alter the cluster's state or the run's settings, to vary the cases from which an observation is
then removed.
"""

RANK = {None: 0, Action.REBOOT: 1, Action.DELETE: 2}
KINDS = st.sampled_from(sorted(WELL))
QUICK = settings(max_examples=100, deadline=None, print_blob=True, suppress_health_check=list(HealthCheck))


def changed(world: Stuck, names: list[str]) -> Stuck:
    for name in names:
        world = {**LESS, **OTHER}[name](world)
    return world


def leads_to(world: Stuck) -> int:
    order = world.order()
    return RANK[order.step.action if order else None]


NEVER_REQUIRED = {
    *("0: no etcd row", "0: etcd silent", "0: no leader"),  # quorum is proven by the peers
    *(f"{n}: no host names" for n in range(3)),  # the Node name identifies a machine
    *("nothing seen before", "infrastructure of a neighbour"),
}
REQUIRED_FOR_QUORUM = {
    *(f"{n}: {what}" for n in (1, 2) for what in ("no etcd row", "etcd silent", "no leader", "no list")),
    *(f"{n}: {what}" for n in (1, 2) for what in ("a member less", "a name less", "no addresses")),
    "no peer urls",
}
REQUIRED_FOR_DELETE = {"up to date unknown", "infrastructure not ready"}


def is_required(name: str, scope: Scope, action: Action) -> bool:
    """Return whether this reboot or delete needs the named observation.

    One that no `NEVER_REQUIRED` or `REQUIRED_FOR_*` set lists is always needed.
    """
    if name in REQUIRED_FOR_QUORUM:
        return scope is Scope.CONTROL_PLANE
    if name in REQUIRED_FOR_DELETE:
        return action is Action.DELETE
    return name not in NEVER_REQUIRED


@pytest.mark.parametrize("name", LESS)
@pytest.mark.parametrize("kind", WELL, ids=str)
def test_reboot_or_delete_is_blocked_by_missing_health_data_only_if_its_safety_depends_on_that_data(
    kind: tuple[Scope, Action], name: str
) -> None:
    order = LESS[name](WELL[kind]).order()
    assert (order.step.action if order else None) == (None if is_required(name, *kind) else kind[1])


@pytest.mark.thorough
@QUICK
@given(
    kind=KINDS,
    names=st.lists(st.sampled_from(sorted({**LESS, **OTHER})), max_size=3),
    less=st.sampled_from(sorted(LESS)),
)
def test_knowing_less_about_the_cluster_never_leads_to_a_more_severe_remediation_action(
    kind: tuple[Scope, Action], names: list[str], less: str
) -> None:
    world = changed(WELL[kind], names)
    event(f"rank {leads_to(world)}")
    assert leads_to(LESS[less](world)) <= leads_to(world)


@pytest.mark.thorough
@QUICK
@given(kind=KINDS, names=st.lists(st.sampled_from(sorted({**LESS, **OTHER})), max_size=3))
def test_every_action_that_the_remediation_rules_allow_also_passes_the_final_safety_invariants(
    kind: tuple[Scope, Action], names: list[str]
) -> None:
    """Check that the final safety invariants allow every action that the remediation rules allow, given a nonzero
    budget.

    Both implement the same conditions, and a disagreement would end the run as a bug.
    """
    world = changed(WELL[kind], names)
    if world.parameters.max_remediations and not world.against(rung(kind[1])):
        event("allowed")
        assert world.violated(rung(kind[1])) == ""
    order = world.order()
    if order is not None:
        assert world.violated(order.step) == ""


@pytest.mark.thorough
@pytest.mark.parametrize("action", Action)
@pytest.mark.parametrize(("scope", "allowed"), [(Scope.CONTROL_PLANE, 16), (Scope.WORKERS, 38)])
def test_final_safety_invariants_accept_every_reboot_or_delete_that_the_remediation_rules_allow(
    scope: Scope, allowed: int, action: Action
) -> None:
    """Check that the safety invariants agree with the rules on the poll just before the call, which is not yet part of
    the run state and must show an unchanged target.
    """
    well, violations = WELL[scope, action], {}
    for name in sorted({**LESS, **OTHER}.keys() - {"no budget"}):
        now = changed(well, [name])
        if now.target == well.target and not now.against(rung(action), well.run_state):
            violations[name] = now.violated(rung(action), well.run_state)
    assert {name: text for name, text in violations.items() if text} == {}
    assert len(violations) == allowed, sorted(violations)


@pytest.mark.thorough
def test_generated_scenarios_cover_both_allowed_and_forbidden_remediation() -> None:
    harmless = {name for kind in WELL for name in {**LESS, **OTHER} if leads_to(changed(WELL[kind], [name]))}
    assert all(leads_to(world) == RANK[action] for (_, action), world in WELL.items())
    assert harmless >= {"0: no host names", "infrastructure of a neighbour"}
    forbidden = {name for name in LESS if not any(leads_to(LESS[name](world)) for world in WELL.values())}
    assert len(forbidden) > 20
