"""What a run reports while a volume holds the next machine (docs/design/decisions.md)."""

from dataclasses import replace

import pytest

from guards.core.gate.machines.prediction import predict_removals
from guards.core.gate.preconditions.volumes import MAX_LISTED_VOLUMES, data_loss_outcomes, volume_waits
from guards.core.outcomes import PreconditionOutcome, ProbeResults, Status
from guards.shared.messages.remedies import Purpose, Risk, Step
from guards.shared.preconditions import Probe
from tests.support.gate.polls import OBSERVED, OLD, cases, machine_of, make_poll, pool_of
from tests.support.gate.preconditions import with_results


def volume(machine="w-1", status=Status.FAILED, name="data"):
    return PreconditionOutcome("local-volume", status, "MachineDeployment w", name, "the cause", machine)


def with_volumes(*volumes, **state):
    poll = make_poll(**{"w": OLD} | state)
    return with_results(poll, ProbeResults(poll.now, {Probe.LOCAL_VOLUMES: volumes}))


def waits(poll):
    pool = pool_of(poll, "w")
    return list(volume_waits(poll, pool, predict_removals(poll, pool)[0]))


@pytest.mark.parametrize(("state", "expected"), [("broken", True), ("unbooted", False), ("hostless", False)])
def test_repair_run_sees_no_volume_at_stake_on_an_empty_machine(state, expected):
    poll = with_volumes(volume(), w=f"old+{state} old old", repair="true", **OBSERVED)
    assert bool(data_loss_outcomes(poll, pool_of(poll, "w"), [machine_of(poll, "w-1")])) is expected


REASONS = {
    "next-machine": (volume(), "the cause"),
    "whole-pool-unknown": (volume("", Status.UNKNOWN), "not checked: the cause"),
    "rival": (volume("w-2"), "the cause; the controller could pick w-2 instead"),
}


@pytest.mark.parametrize(("found", "reason"), **cases(REASONS))
def test_wait_gives_the_cause_and_any_other_machine_that_could_go(found, reason):
    assert [each.reason for each in waits(with_volumes(found, w="old+broken old+broken old"))] == [reason]


def test_waiver_is_offered_last_and_as_a_risk_to_data():
    (wait,) = waits(with_volumes(volume()))
    assert [each.loss for each in wait.remedies] == [Risk.NOTHING, Risk.DATA]


@pytest.mark.parametrize("excess", [1, 2])
def test_volumes_beyond_the_limit_share_one_wait_with_a_constant_key(excess):
    volumes = (volume(name=f"data-{number}") for number in range(MAX_LISTED_VOLUMES + excess))
    (rest,) = waits(with_volumes(*volumes))[MAX_LISTED_VOLUMES:]
    assert (rest.rule, rest.key) == ("local-volume", "more")
    assert rest.reason.startswith(f"{excess} more")


def test_volumes_that_were_not_read_hold_under_the_first_rule_of_their_probe():
    assert [wait.rule for wait in waits(make_poll(w=OLD, preconditions="localVolumes"))] == ["local-volume"]


def test_answer_for_an_unguarded_volume_is_installed_before_the_next_run():
    (wait,) = waits(with_volumes(replace(volume(), rule="unguarded-volume")))
    rerun = wait.remedies[-1]
    assert rerun.purpose is Purpose.RERUN
    assert rerun.command == "capi-rollout submit --cluster homelab --cluster-namespace default"
    assert rerun.loss is Risk.NOTHING
    assert rerun.first[-1] == Step("apply rollout.yaml (under GitOps, add --no-apply and sync)", "capi-rollout install")


def test_machine_without_a_node_is_skipped_and_hides_no_volume_of_another():
    poll = with_volumes(volume("w-1"), volume("w-2"), w="old+nodeless old old")
    machines = [machine_of(poll, "w-1"), machine_of(poll, "w-2")]
    assert data_loss_outcomes(poll, pool_of(poll, "w"), machines) == [volume("w-2")]


@pytest.mark.parametrize(("status", "is_failed_read"), [(Status.FAILED, False), (Status.UNKNOWN, True)])
def test_unchecked_volume_is_a_failed_read(status, is_failed_read):
    (wait,) = waits(with_volumes(volume(status=status), preconditions="localVolumes"))
    assert wait.is_failed_read is is_failed_read
