"""Storing the run state in Lease annotations: every field declares whether it is persisted, persisted fields
round-trip, and the state fits at any cluster size.
"""

import json
import typing
import uuid
from bisect import bisect_left
from collections.abc import Mapping
from dataclasses import MISSING, Field, fields, is_dataclass, replace
from datetime import datetime, timedelta
from functools import cache
from types import UnionType
from typing import Any, get_args, get_origin, get_type_hints

import pytest

from guards.core.checkpoint import (
    RECORD_TYPES,
    VALUE_FIELDS,
    extract_persisted_state,
    is_same_state,
    restore_run_state,
    with_values,
)
from guards.core.freed import HostStage
from guards.core.lease_state import Action, ActionState, LastRun, LeaseState, RemediationRecord, ReplacementDurations
from guards.core.model import Snapshot
from guards.core.observations import LifecycleStage
from guards.core.poll import Poll
from guards.core.rollout.advance import build_poll
from guards.core.rollout.decide import decide
from guards.core.run_state import RunState
from guards.kube.lease.annotations import MAX_STATE_BYTES, encode_lease_state, fits_in_lease, parse_lease_state
from guards.parameters import Scope
from guards.shared.argo.hooks import Phase
from guards.shared.argo.stages import Stage
from guards.shared.messages.remedies import Purpose, Risk, Start
from guards.shared.runs import RunKind
from guards.shared.stored import stored_key
from tests.support.core.builders import (
    CP,
    HEALTHY_CP,
    NOON,
    WORKERS,
    after,
    down,
    machine,
    make_run_state,
    parameters,
    pool,
    snapshot,
    stale,
    value_of,
)

FIELDS = {field.name: field for field in VALUE_FIELDS}
LASTING = [name for name, field in FIELDS.items() if field.metadata["persisted"]]
OWNERS = (RunState, *RECORD_TYPES.values())
HINTS = {name: hint for owner in OWNERS for name, hint in get_type_hints(owner).items() if name not in RECORD_TYPES}


def filled(hint: Any, number: int = 1) -> Any:
    """Return a non-default value of this type, which varies with `number`."""
    origin, inner = get_origin(hint), get_args(hint)
    if origin in (typing.Union, UnionType):
        return filled(next(each for each in inner if each is not type(None)), number)
    if origin is Mapping:
        keys = list(Scope)[1:] if inner[0] is Scope else [f"uid-{number}", f"uid-{number + 1}"]
        keys = list(Phase) if inner[0] is Phase else keys
        return {key: filled(inner[1], number + n) for n, key in enumerate(keys)}
    if origin is typing.Literal:
        return inner[number]
    if origin in (frozenset, tuple):
        return origin(filled(inner[0], number + n) for n in range(2))
    if isinstance(hint, type) and is_dataclass(hint):
        return hint(**{f.name: filled(get_type_hints(hint)[f.name], number) for f in fields(hint)})
    plain = {
        datetime: after(-number), timedelta: timedelta(seconds=number), str: f"text {number}", bool: True, int: number,
        Scope: WORKERS, LifecycleStage: LifecycleStage(1 + number % 2), Phase: list(Phase)[number % 4],
        Stage: list(Stage)[number % 8],
        Risk: Risk.QUORUM, Purpose: Purpose.RUN, HostStage: list(HostStage)[number % 6], Start: Start.MANUAL,
        RunKind: RunKind.REPAIR,
    }  # fmt: skip
    return plain[hint]


@cache
def full(number: int = 1) -> RunState:
    return make_run_state(**{name: filled(hint, number) for name, hint in HINTS.items()})


def written(ledger: LeaseState) -> dict[str, str]:
    return {key: value for key, value in encode_lease_state(ledger).items() if value is not None}


def read(kept: Mapping[str, str]) -> LeaseState:
    metadata = {"name": "capi-rollout-homelab", "namespace": "default", "annotations": dict(kept)}
    return parse_lease_state({"kind": "Lease", "metadata": metadata})


def default(field: Field[Any]) -> Any:
    return field.default_factory() if field.default_factory is not MISSING else field.default


@pytest.mark.parametrize("name", HINTS)
def test_every_run_state_field_declares_whether_it_is_persisted(name: str) -> None:
    assert isinstance(FIELDS[name].metadata["persisted"], bool)


def test_no_two_records_of_the_run_state_share_a_name_or_a_key() -> None:
    assert len(FIELDS) == len({stored_key(field) for field in VALUE_FIELDS}) == len(VALUE_FIELDS)
    assert len({stored_key(field) for field in fields(RunState)}) == len(fields(RunState))


def test_lease_has_the_fields_of_all_records_side_by_side() -> None:
    progress = written(LeaseState(run_state=extract_persisted_state(full())))["capi-rollout/progress"]
    assert json.loads(progress)["memory"].keys() == {stored_key(FIELDS[name]) for name in LASTING}


@pytest.mark.parametrize("name", FIELDS)
def test_run_state_saved_to_the_lease_keeps_only_the_fields_declared_as_persistent(name: str) -> None:
    kept = value_of(extract_persisted_state(full()), name)
    assert kept == (value_of(full(), name) if name in LASTING else default(FIELDS[name]))


@pytest.mark.parametrize("name", LASTING)
def test_every_persisted_field_round_trips_through_annotations(name: str) -> None:
    ledger = LeaseState(saved_by_run_uid="run-1", saved_by_step="workers", run_state=extract_persisted_state(full()))
    again = read(written(ledger))
    assert again == ledger
    assert again.run_state is not None
    assert value_of(again.run_state, name) == value_of(full(), name)
    alone = LeaseState(run_state=with_values(RunState(started_at=NOON), **{name: value_of(full(), name)}))
    assert read(written(alone)).run_state == alone.run_state


@pytest.mark.parametrize("name", LASTING)
def test_restarted_pod_recovers_every_run_state_field_that_is_persisted_in_the_lease(name: str) -> None:
    active = with_values(full(), suspended_until=None)
    assert value_of(restore_run_state(extract_persisted_state(active), NOON, NOON), name) == value_of(active, name)


@pytest.mark.parametrize("name", LASTING)
def test_lease_is_written_when_a_persisted_field_of_the_run_state_changes(name: str) -> None:
    """Check that changing a persisted field triggers a Lease write, except for fields that change on every poll, which
    are written with the next renewal.
    """
    one, other = (
        extract_persisted_state(full()),
        extract_persisted_state(with_values(full(), **{name: filled(HINTS[name], 7)})),
    )
    if one == other:  # a type with few values
        other = with_values(one, **{name: type(value_of(one, name))()})
    assert one != other
    assert is_same_state(one, other) is FIELDS[name].metadata["volatile"]
    assert is_same_state(one, one)


# size


def uid(number: int) -> str:
    return str(uuid.UUID(int=number * 0x9E3779B97F4A7C15F39CC0605CEDC835 % 2**128))


def many(count: int, state: Any, deployments: int = 1) -> Snapshot:
    workers = [
        state(f"homelab-workers-{n:05}-abcde", uid=uid(n + 1), pool=f"homelab-workers-{n % deployments}")
        for n in range(count)
    ]
    per = count // deployments
    pools = [pool(WORKERS, name=f"homelab-workers-{n}", uid=uid(900_000 + n), replicas=per) for n in range(deployments)]
    return snapshot(*workers, *HEALTHY_CP, pools=(pool(CP), *pools))


STATES = {"healthy": machine, "down": down, "stale": stale}


def acts(count: int) -> tuple[RemediationRecord, ...]:
    one = RemediationRecord(
        Action.REBOOT, "homelab-workers-00000-abcde", "", NOON, uid(1), uid(2), 7, ActionState.PROVEN, 1_767_000_000
    )
    return tuple(
        replace(one, machine_uid=uid(n), recorded_at=after(-n * 60), evidence="because " * 40) for n in range(count)
    )


@pytest.mark.thorough
@pytest.mark.parametrize("state", STATES)
@pytest.mark.parametrize(("count", "deployments", "done"), [(13, 1, 2), (5_000, 300, 100)])
def test_lease_state_fits_size_limit_for_any_cluster_size(state: str, count: int, deployments: int, done: int) -> None:
    """Check that the state fits the Lease's size limit, given a status message already truncated to 500 characters."""
    told = parameters()
    before = many(count, machine, deployments)
    now = replace(many(count, STATES[state], deployments), taken_at=after(100))
    memory = build_poll(build_poll(RunState(started_at=NOON), before, told).run_state, now, told).run_state
    sentence = decide(Poll(now, memory, told), WORKERS).message[:500]
    generations = {each.uid: each.generation for each in now.pools}
    ledger = LeaseState(
        remediations=(*acts(done), replace(acts(1)[0], machine_uid="uid-open", state=ActionState.INTENDED)),
        last_run=LastRun(uid(3), "capi-homelab-x", generations, 3, sentence, NOON),
        saved_by_run_uid=uid(4),
        saved_by_step="workers",
        run_state=extract_persisted_state(memory),
        durations_by_pool={
            f"MachineDeployment {'w' * 63}-{n}": ReplacementDurations(timedelta(hours=1), timedelta(hours=1), 99)
            for n in range(50)
        },
    )
    kept = written(ledger)
    assert sum(len(key.encode()) + len(value.encode()) for key, value in kept.items()) <= min(
        MAX_STATE_BYTES, 64 * 1024
    )
    again = read(kept)
    facts = [replace(act, evidence="") for act in ledger.remediations]
    assert sorted(map(str, (replace(act, evidence="") for act in again.remediations))) == sorted(map(str, facts)), (
        "no act is lost"
    )
    assert again.last_run is not None
    assert (again.last_run.exit, again.last_run.run_uid) == (3, uid(3))
    assert again.last_run.pool_generations == generations


@pytest.mark.thorough
def test_duration_estimates_are_dropped_first_when_the_state_does_not_fit_into_the_lease() -> None:
    """Check that near the Lease's size limit the estimated replacement durations are omitted, and the rest of the state
    stays intact.
    """
    paces = {"MachineDeployment w": ReplacementDurations(timedelta(minutes=9), timedelta(minutes=6), 3)}
    room = bisect_left(range(2_000), True, key=lambda count: not fits_in_lease(knowing(count)))
    assert read(written(replace(knowing(room - 1), durations_by_pool=paces))) == knowing(room - 1)
    assert read(written(replace(knowing(room - 9), durations_by_pool=paces))).durations_by_pool == paces


def knowing(count: int) -> LeaseState:
    return LeaseState(
        run_state=make_run_state(started_at=NOON, unavailable_uids=frozenset(uid(n) for n in range(count)))
    )


@pytest.mark.thorough
def test_run_state_that_is_too_large_for_the_lease_is_stored_without_per_machine_details() -> None:
    """Check that trimming oversized state keeps the fields that name no single machine, and those that rule out G3, the
    budget exception for overlapping control-plane machines.
    """
    memory = with_values(
        extract_persisted_state(full()), has_lost_state=False, unavailable_uids=frozenset(uid(n) for n in range(5_000))
    )
    again = read(written(LeaseState(saved_by_run_uid="run-1", saved_by_step="workers", run_state=memory))).run_state
    assert again is not None
    assert again.has_lost_state
    for name in (
        "started_at",
        "last_progress_by_scope",
        "outage_since",
        "clock_unstable_since",
        "handover",
        "ever_ready_uids",
        "backup_restore_evidence",
    ):
        assert value_of(again, name) == value_of(memory, name)
    for name in (
        "unavailable_uids",
        "last_reachable_at",
        "milestones",
        "down_since",
        "initially_down_uids",
        "talos_unreachable_since",
        "pinned_pools",
    ):
        assert value_of(again, name) == default(FIELDS[name]), name


@pytest.mark.parametrize(("more", "whole"), [(0, True), (1, False)])
def test_state_size_limit_is_exactly_64_kib(more: int, whole: bool) -> None:
    ended = LastRun("run-1", "capi-x", {}, 3, "", NOON)
    ledger = LeaseState(last_run=ended, run_state=extract_persisted_state(full()))
    size = sum(len(key) + len(value.encode()) for key, value in written(ledger).items())
    ledger = replace(ledger, last_run=replace(ended, message="x" * (MAX_STATE_BYTES - size + more)))
    assert fits_in_lease(ledger) is whole
    assert (read(written(ledger)).run_state == ledger.run_state) is whole


def test_default_values_are_not_serialized() -> None:
    assert set(encode_lease_state(LeaseState()).values()) == {None}
    kept = json.loads(written(LeaseState(run_state=RunState(started_at=NOON)))["capi-rollout/progress"])
    assert kept["memory"] == {"started_at": "2026-01-01T12:00:00Z"}


def test_lease_stores_the_justification_of_only_the_last_ten_remediation_actions() -> None:
    ledger = LeaseState(remediations=tuple(reversed(acts(12))))
    assert [bool(act.evidence) for act in read(written(ledger)).remediations] == [False] * 2 + [True] * 10


@pytest.mark.thorough
@pytest.mark.parametrize("scope", ["control-plane", "workers"])
def test_machines_that_the_run_does_not_roll_out_do_not_fill_up_the_lease_annotations(scope: str) -> None:
    """Check that machines outside the run's scope take no space in the Lease.

    A control-plane run reads no MachineDeployments, so 5,000 healthy workers appear orphaned to it.
    """
    other = WORKERS if scope == "control-plane" else CP
    stem = "w" if other is WORKERS else "cp"
    theirs = [
        machine(f"{stem}-{n}", uid=uid(n + 1), pool="", orphan_reason="is owned by an unknown MachineSet")
        for n in range(5_000)
    ]
    own = pool(CP if scope == "control-plane" else WORKERS)
    seen = snapshot(*theirs, pools=(own,))
    told = parameters(scope=scope)
    memory = build_poll(RunState(started_at=NOON), seen, told).run_state
    again = read(
        written(LeaseState(saved_by_run_uid="r", saved_by_step=scope, run_state=extract_persisted_state(memory)))
    ).run_state
    assert again is not None
    assert not again.has_lost_state


@pytest.mark.thorough
def test_run_state_fits_in_lease_annotations_with_thousands_of_machine_changes_or_notifications() -> None:
    before = build_poll(RunState(started_at=NOON), snapshot(), parameters()).run_state
    many = snapshot(*(down(f"homelab-workers-{number:05}-abcde") for number in range(2000)), at=after(10))
    told = replace(before, notification_delivery={f"{number:016}": True for number in range(3000)})
    for memory in (build_poll(before, many, parameters()).run_state, told):
        assert sum(map(len, written(LeaseState(run_state=extract_persisted_state(memory))).values())) <= MAX_STATE_BYTES
