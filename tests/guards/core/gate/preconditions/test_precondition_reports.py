"""Which unmet preconditions are reported, in which order, and with which remedies (docs/design/decisions.md)."""

import pytest

from guards.core.gate.machines.prediction import predict_removals
from guards.core.gate.preconditions.blocking import is_precondition_wait, precondition_holds, precondition_waits
from guards.core.gate.preconditions.findings import fix_remedies, waiver_remedy
from guards.core.gate.preconditions.unmet import pools_to_replace, precondition_outcomes, unmet_preconditions
from guards.core.outcomes import PreconditionOutcome, ProbeResults, Status
from guards.core.verdict import Wait
from guards.shared.messages.remedies import Risk
from guards.shared.preconditions import Probe
from tests.support.gate.polls import OLD, make_poll, pool_of, sets
from tests.support.gate.preconditions import with_results


def outcome(rule, status=Status.FAILED, pool="w", machine=""):
    return PreconditionOutcome(rule, status, f"MachineDeployment {pool}", "thing", "the cause", machine)


def probed(*results, probe=Probe.REFERENCES, **state):
    poll = make_poll(**{"w": OLD} | state)
    return with_results(poll, ProbeResults(poll.now, {probe: results}))


def before_next_worker(find, poll):
    pool = pool_of(poll, "w")
    return list(find(poll, pool, predict_removals(poll, pool)[0]))


def test_pool_is_still_to_be_replaced_while_its_old_machine_set_has_an_unfilled_replica():
    poll = make_poll(w="new new", w_pool=sets(1, 2))
    assert pools_to_replace(poll.snapshot) == [pool_of(poll, "w")]


@pytest.mark.parametrize(("paused", "reported"), [((), True), (("MachineDeployment w",), False)])
def test_volume_on_an_outdated_machine_is_reported_unless_its_pool_is_paused(paused, reported):
    volume = outcome("local-volume", machine="w-3")
    assert (
        precondition_outcomes(probed(volume, probe=Probe.LOCAL_VOLUMES, w_pool={"paused_object_names": paused}))
        == (volume,) * reported
    )


def test_probe_without_a_result_is_reported_beside_the_failures_of_other_probes():
    found = unmet_preconditions(probed(outcome("missing-secret"), preconditions="references,hosts"))
    assert [(each.rule, each.status) for each in found] == [
        ("missing-secret", Status.FAILED),
        ("host-match", Status.UNKNOWN),
    ]


def test_failures_come_before_unknown_results():
    unknown, failed = outcome("missing-template", Status.UNKNOWN), outcome("missing-secret")
    assert unmet_preconditions(probed(unknown, failed)) == [failed, unknown]


@pytest.mark.parametrize(
    ("rule", "status", "in_git"),
    [
        ("talos-config", Status.FAILED, True),
        ("talos-config", Status.UNKNOWN, False),
        ("host-power", Status.FAILED, False),
    ],
)
def test_commit_is_advised_only_for_a_failure_that_needs_one(rule, status, in_git):
    (fix,) = fix_remedies(outcome(rule, status))
    assert ("in git" in fix.text) is in_git


@pytest.mark.parametrize(
    ("rule", "loss"), [("local-volume", Risk.DATA), ("last-copy", Risk.DATA), ("host-power", Risk.SAFEGUARDS)]
)
def test_waiver_risks_data_only_if_the_rule_protects_a_volume(rule, loss):
    assert waiver_remedy(outcome(rule)).loss is loss


@pytest.mark.parametrize(("pool", "text"), [("w", "the cause"), ("x", "MachineDeployment x: the cause")])
def test_hold_names_the_failing_pool_only_if_that_is_another_one(pool, text):
    (hold,) = before_next_worker(precondition_holds, probed(outcome("talos-config", pool=pool), x=OLD))
    assert (hold.subject, hold.text) == ("", text)


def test_wait_is_identified_by_its_waiver():
    (wait,) = before_next_worker(precondition_waits, probed(outcome("missing-secret")))
    assert wait.key == "missing-secret/thing"


def test_wait_for_a_precondition_is_told_from_other_waits():
    assert is_precondition_wait(Wait("missing-secret", "a reason"))
    assert not is_precondition_wait(Wait("soak", "a reason"))


@pytest.mark.parametrize(("state", "held"), [("broken", True), ("hostless", False)])
def test_host_problem_holds_only_a_machine_that_was_in_service(state, held):
    poll = probed(outcome("host-power", machine="w-1"), w=f"old+{state} old old")
    assert bool(before_next_worker(precondition_waits, poll)) is held


def test_probe_without_a_result_is_reported_behind_a_per_machine_probe():
    unmet = unmet_preconditions(make_poll(w=OLD, preconditions="storage,hosts"))
    assert [(result.rule, result.status) for result in unmet] == [("host-match", Status.UNKNOWN)]
