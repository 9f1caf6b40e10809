"""The printed commands that discard a pending hook or a whole replacement record."""

from dataclasses import replace

import pytest

from guards.core.replacements import Cause, Departure, Replacement
from tests.support.gate.builders import NOON, WORKERS_KEY
from tests.support.hooks.argo import AFTER, Hooked
from tests.support.hooks.typed import type_skip
from tests.support.rollouts.lab import HOUR, IN_PLACE, SOAK, SOAKING
from tests.support.simulator import permit_edits

RECORD = Replacement(name="w-1", pool_key=WORKERS_KEY, cause=Cause.PERMIT, opened_at=NOON, removed_machine_name="w-1")
TWO = (Departure("w-1"), Departure("w-3"))


@pytest.mark.parametrize(
    ("changes", "text"),
    [
        ({}, "any soak time and checks of the successor of w-1"),
        ({"successor_name": "w-3"}, "any soak time and checks of w-3"),
        ({"is_scale_down": True}, "any checks after the removal of w-1"),
        (
            {"successor_name": "w-4", "departures_awaiting_hooks": TWO},
            "the afterMachine hooks of w-1, w-3 and any soak time and checks of w-4",
        ),
    ],
)
def test_closing_a_record_names_each_machine_whose_hook_or_soak_it_discards(changes, text):
    assert replace(RECORD, **changes).skip_warning_message == text


@pytest.mark.thorough
@pytest.mark.usefixtures("watched_failures")
def test_command_for_a_failed_hook_keeps_the_hook_of_another_machine_even_if_it_is_typed_twice():
    lab = Hooked("w", workers={"w": 2})
    lab.fail(AFTER, "w-1", times=9)
    lab.excused.add("w-1")
    lab.run()
    lab.revert("w")
    lab.break_node("w-3")
    failed = lab.rerun()
    assert [each["machine"] for each in permit_edits.status(lab)["replacements"]["w-1"]["pending"]] == ["w-1", "w-3"]
    assert [type_skip(lab, failed.sentence) for _ in range(2)] == [True, False]
    lab.run().succeeded()
    assert [(call.ok, call.values["prepared"]) for call in lab.called(AFTER, "w-3")] == [(True, "disk of w-3")]


@pytest.mark.thorough
def test_whole_soak_time_follows_the_command_for_a_failed_hook():
    lab = Hooked("w", workers={"w": 2})
    lab.seconds_of[AFTER] = 30
    lab.fail(AFTER, "w-1")
    lab.excused.add("w-1")
    failed = lab.run(**SOAKING)
    lab.advance(HOUR)
    assert type_skip(lab, failed.sentence)
    typed = lab.seconds
    lab.run(**SOAKING).succeeded()
    assert [call.machine for call in lab.called(AFTER)] == ["w-1", "w-2"]
    assert lab.grants[1].at >= typed + SOAK - 1


@pytest.mark.poll_lag(10)
@pytest.mark.thorough
def test_command_for_a_failed_hook_does_not_drop_the_hook_of_a_later_update_of_that_machine():
    lab, sentences = Hooked(provider="talos-community"), []
    lab.control_plane.in_place = True
    for config in ("2", "3"):
        lab.run(**IN_PLACE).succeeded()
        lab.change_pool_spec("cp", config=config)
        lab.advance(3)
        lab.fail(AFTER, "cp-1")
        sentences.append(lab.run(**IN_PLACE).sentence)
    assert [type_skip(lab, each) for each in sentences] == [False, True]


@pytest.mark.poll_lag(10)
@pytest.mark.thorough
@pytest.mark.parametrize("workers", [1, 2], ids=["last machine", "holds the next"])
def test_notification_about_a_hanging_hook_offers_to_drop_only_that_hook(workers):
    lab = Hooked("w", workers={"w": workers})
    lab.seconds_of[AFTER] = 3 * HOUR
    lab.run(2 * HOUR, until=lambda: lab.urgent, pollInterval="5m")
    assert "skip all afterMachine hooks of w-1" in lab.urgent[0].text
    assert type_skip(lab, lab.urgent[0].text.partition("; or if its hooks are not needed")[0]), (
        "the first of its remedies"
    )
    assert not permit_edits.status(lab)["replacements"]["w-1"]["pending"]


@pytest.mark.poll_lag(10)
@pytest.mark.thorough
def test_notification_that_offers_to_close_a_record_names_the_machine_whose_checks_it_discards():
    lab = Hooked("w", workers={"w": 1})
    lab.check_fails_after_a_removal()
    lab.check_interval = 20
    lab.run(2 * HOUR, until=lambda: lab.urgent, pollInterval="5m")
    assert "which discards any soak time and checks of w-2: capi-rollout gate skip" in lab.urgent[0].text
