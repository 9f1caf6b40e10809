"""What counts as the retry of a named successor, and what it waits for."""

import pytest

from guards.core.gate.conditions.removal_checks import health_check_waits
from guards.core.gate.conditions.retries import retry_holds
from guards.core.gate.machines.prediction import predict_removals
from guards.core.gate.machines.removals import is_named_retry, is_retried
from guards.core.gate.replacements.hooks import defers_after_hooks
from guards.core.readings import CheckReading
from guards.core.rounds import Round
from guards.shared.argo.stages import Stage
from guards.shared.check_specs import encode_checks
from guards.shared.storage import Disks, StorageEntry, StorageKind, encode_storage
from tests.support.gate.builders import check
from tests.support.gate.polls import OLD, cases, make_poll, permit, pool_of, record, with_snapshot
from tests.support.hooks.polls import AFTER, hooks

RETRY = {"w": "old+marked old old", "records": [record("w", "w-1")], "repairMachines": "w-1"}


def next_removal(poll, name: str) -> tuple:
    pool = pool_of(poll, name)
    return pool, predict_removals(poll, pool)[0]


def rounds(stage: Stage, **changes) -> dict:
    return {"run_state": {"rounds": (Round(1, "w-0", "workers/w", stage, **changes),)}}


NO_RETRY = {
    "it is not named": {"repairMachines": "w-2"},
    "it is up to date": {"w": "new old old"},
    "this is a repair run": {"repair": True},
    "its predecessor still exists": {"records": [record("w", "w-1", gone_at=None)]},
}


def test_outdated_successor_is_retried_if_it_is_named():
    assert is_retried(make_poll(**RETRY), record("w", "w-1"))


@pytest.mark.parametrize("change", **cases(NO_RETRY))
def test_successor_is_not_retried_if(change):
    state = RETRY | change
    assert not is_retried(make_poll(**state), state["records"][0])


@pytest.mark.parametrize(
    ("change", "expected"),
    **cases({
        "it is marked": ({}, True),
        "it is not named": ({"repairMachines": ""}, False),
        "another machine is marked": ({"w": "old old+marked old"}, False),
        "another machine could overtake it": ({"w": "old old+off old"}, False),
    }),
)  # fmt: skip
def test_removal_is_a_retry_only_if_it_can_take_nothing_but_the_named_successor(change, expected):
    poll = make_poll(**RETRY | change)
    assert is_named_retry(poll, *next_removal(poll, "w")) is expected


HOLDS = {
    "nothing": ("w", {}, []),
    "a machine that is down": ("w", {"cp": "new+rebooting new new"}, ["cp-1", "permit"]),
    "an earlier permit": ("w", {"cp": OLD, "permits": [permit("cp-1", revoked=1)]}, ["permit"]),
    "hooks that are running": ("w", rounds(Stage.FINISH), ["w-0"]),
    "no hooks that were abandoned": ("w", rounds(Stage.FINISH, abandoned_reason="a reason"), []),
    "no round at another stage": ("w", rounds(Stage.REPLACE), []),
    "another machine waits for the retry": ("x", {"x": OLD}, ["w-1"]),
    "an empty machine does not wait for it": ("x", {"x": "old+hostless old old"}, []),
    "nothing waits without a retry": ("x", {"x": OLD, "repairMachines": ""}, []),
}


@pytest.mark.parametrize(("pool", "change", "subjects"), **cases(HOLDS))
def test_retry_goes_first_and_waits_for(pool, change, subjects):
    poll = make_poll(**RETRY | change)
    found = list(retry_holds(poll, *next_removal(poll, pool), []))
    assert [each.rule for each in found] == ["retry"] * len(subjects)
    assert all(subject in each.text for subject, each in zip(subjects, found, strict=True))


def test_retry_waits_for_a_removal_that_is_permitted_at_the_same_poll():
    poll = make_poll(**RETRY, x=OLD)
    (hold,) = retry_holds(poll, *next_removal(poll, "w"), [next_removal(poll, "x")[1]])
    assert hold.rule == "retry"
    assert "x-1" in hold.text


def test_retry_of_a_member_does_not_wait_for_its_own_permit():
    poll = make_poll(cp=OLD, records=[record("cp", "cp-1")], repairMachines="cp-1", permits=[permit("cp-1")])
    assert is_named_retry(poll, *next_removal(poll, "cp"))
    assert list(retry_holds(poll, *next_removal(poll, "cp"), [])) == []


@pytest.mark.parametrize(("state", "is_held"), [("old+marked", True), ("old+marked+broken", False)])
def test_retry_defers_no_check_that_has_passed_with_an_available_successor(state, is_held):
    checked = {"records": [record("w", "w-1", has_passed_checks=True)], "checks": encode_checks([check()])}
    poll = make_poll(**RETRY | checked | {"w": f"{state} old old"})
    poll = with_snapshot(poll, check_readings={check(): CheckReading(poll.now, "0")})
    assert any(health_check_waits(poll, *next_removal(poll, "w"))) is is_held


@pytest.mark.parametrize(
    ("names", "change", "expected"),
    **cases({
        "a storage step": (["storage-rook"], {}, True),
        "a user's hook too": (["storage-rook", "purge"], {}, False),
        "a user's hook, with the word": (["purge"], {"repairMachines": "w-1"}, True),
        "another machine is named": (["storage-rook"], {"replaceMachine": "w-2"}, False),
        "two are down": (["purge"], {"repairMachines": "w-1", "w": "new+broken new+broken new"}, False),
    }),
)  # fmt: skip
def test_hooks_of_a_named_successor_wait_for_the_next_one(names, change, expected):
    storage = encode_storage([StorageEntry(StorageKind.ROOK, Disks.WIPED)])
    state = {"replaceMachine": "w-1", "storage": storage, **hooks("workers/w", **{AFTER: names})} | change
    assert defers_after_hooks(make_poll(**state), record("w", "w-1")) is expected
