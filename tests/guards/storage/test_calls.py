"""What a run passes to the storage steps, and to the user's hooks beside them."""

import pytest

from guards.shared.argo.hooks import (
    DATA_ELSEWHERE_INPUT,
    DISCARDING_RUN_INPUT,
    GONE_AT_INPUT,
    SKIP_COMMAND_INPUT,
    STORAGE_ENTRY_INPUT,
)
from guards.shared.messages.advised_runs import AdvisedRun
from guards.shared.storage import encode_storage
from guards.shared.stored import type_adapter
from tests.guards.storage.test_sequence import KEPT, WIPED
from tests.support.hooks.argo import AFTER, BEFORE, END, Hooked
from tests.support.hooks.typed import type_skip
from tests.support.rollouts.lab import IN_PLACE
from tests.support.rollouts.replacing import attend, replace_machine

pytestmark = pytest.mark.thorough
STORAGE, STEP = encode_storage([WIPED]), WIPED.name


def hooked() -> Hooked:
    hooks = {"": {BEFORE: ["announce", STEP], AFTER: ["confirm", STEP], END: [STEP]}}
    lab = Hooked("w", workers={"w": 1}, hooks=hooks)
    lab.result_of = lambda call: f"result of {call.name}"
    return lab


def test_storage_steps_get_their_entry_and_a_users_hook_still_gets_the_only_other_result():
    lab = hooked()
    lab.run(storage=STORAGE).succeeded()
    confirm, step = lab.called(AFTER)
    assert (confirm.values["prepared"], step.values["prepared"]) == ("result of announce", f"result of {STEP}")
    assert [call.phase for call in lab.calls if call.values.get(STORAGE_ENTRY_INPUT) == STORAGE] == [BEFORE, AFTER, END]
    assert step.values[GONE_AT_INPUT]
    assert GONE_AT_INPUT not in confirm.values


def test_storage_step_never_gets_the_result_of_a_users_hook():
    lab = hooked()
    lab.result_of = lambda call: "" if call.name == STEP else "ticket"
    lab.run(storage=STORAGE).succeeded()
    assert [call.values["prepared"] for call in lab.called(AFTER)] == ["ticket", ""]


def test_machine_that_was_updated_in_place_is_not_reported_as_gone():
    lab = Hooked(provider="talos-community", hooks={"": {AFTER: [STEP]}})
    lab.control_plane.in_place = True
    lab.change_pool_spec("cp", config="2")
    lab.advance(3)
    lab.run(until=lambda: lab.called(AFTER), storage=STORAGE, **IN_PLACE)
    (step,) = lab.called(AFTER)
    assert (step.values["successor"], step.values[GONE_AT_INPUT], step.values[DISCARDING_RUN_INPUT]) == ("cp-1", "", "")


def test_command_that_a_refusing_step_prints_lets_the_next_run_finish():
    lab = Hooked("w", workers={"w": 1}, hooks={"": {BEFORE: [STEP], AFTER: [STEP]}})
    lab.fail(AFTER, times=9)
    assert lab.run(storage=STORAGE).exit == 3
    lab.excused.add("w-1")
    assert type_skip(lab, lab.called(AFTER)[0].values[SKIP_COMMAND_INPUT])
    lab.rerun(storage=STORAGE).succeeded()


def with_kept_disks(*changed: str) -> Hooked:
    return Hooked(*changed, workers={"w": 2}, hooks={"": {BEFORE: [STEP], AFTER: [STEP]}})


def words(lab: Hooked) -> list[tuple[str, str]]:
    return [(call.machine, call.values.get(DATA_ELSEWHERE_INPUT, "")) for call in lab.called(AFTER)]


@pytest.mark.parametrize("begun_by", ["--replace", "a rollout", "a scale-down"])
def test_run_that_a_step_advises_gives_it_the_word_for_that_machine_and_finishes(begun_by):
    lab, storage = with_kept_disks(*(["w"] if begun_by == "a rollout" else [])), encode_storage([KEPT])
    lab.fail(AFTER, times=1)
    if begun_by == "a scale-down":
        lab.scale("w", 1)
        lab.advance(3)
    first = replace_machine(lab, "w-1", storage=storage) if begun_by == "--replace" else lab.run(storage=storage)
    assert first.exit == 3
    (step,) = lab.called(AFTER)
    run = type_adapter(AdvisedRun).validate_json(step.values[DISCARDING_RUN_INPUT])
    assert (run.replaced_machine, run.data_exists_elsewhere) == (step.machine, True)

    assert replace_machine(lab, step.machine, repairMachines=step.machine, storage=storage).exit == 0
    assert words(lab) == [(step.machine, ""), (step.machine, "true")]
    assert lab.removed == [step.machine]


@pytest.mark.parametrize("word", ["w-1", ""])
def test_word_counts_after_a_stop_only_if_the_repeated_command_has_it(word):
    lab, storage = with_kept_disks(), encode_storage([KEPT])
    attend(lab, "w-1")
    lab.run(until=lambda: lab.removed, replaceMachine="w-1", repairMachines="w-1", storage=storage)
    lab.last.shut_down()
    replace_machine(lab, "w-1", repairMachines=word, storage=storage).succeeded()
    assert words(lab) == [("w-1", "true" if word else "")]
