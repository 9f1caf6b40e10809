"""Tests that the model flags wrong answers to faulty hardware in hand-written histories."""

from dataclasses import replace

import pytest

from tests.rollouts.replicated.model.facts import Copy, Defect, Offer, Offered, Run
from tests.rollouts.replicated.model_tests.histories import Script

LONG = 300
"""Longer than any run or check needs to notice a change."""


def break_down(script: Script, name: str, defect: Defect) -> None:
    script.machine(name, faulted=True, defect=defect, defect_since=script.now)
    if defect is Defect.ETCD:
        script.machine(name, votes=False)
    elif defect is Defect.DISK:
        volume = tuple(Copy(None, name) if copy.host == name else copy for copy in script.state.volumes[0])
        script.change(volumes=(volume,), failed_disks=(name,))
    else:
        script.fail(name)
    script.wait(LONG)


def submit_replace(script: Script, name: str, *, word: bool = False, is_due: bool = True) -> Run:
    script.end_run("skipped")
    action = script.type(f"capi-rollout submit --replace {name}", "next", is_due=is_due)
    script.history.runs.append(Run("run-2", script.now, action=action, replaces=name, named=(name,) * word))
    script.wait(5)
    return script.history.runs[-1]


def delete_on_the_go_ahead(script: Script) -> None:
    run, departures = script.history.runs[-1], script.history.departures
    script.remove(run.replaces, action=run.action)
    departures[-1] = replace(departures[-1], go_ahead=True)


@pytest.mark.parametrize("left", [None, "failed disk", "dead member", "stale member"])
def test_cluster_must_end_up_working_although_every_machine_is_ready_and_up_to_date(left: str | None) -> None:
    script = Script()
    script.history.attended = True
    for name in ("w-1", "w-2", "w-3"):
        script.machine(name, outdated=False)
    if left == "failed disk":
        break_down(script, "w-1", Defect.DISK)
    script.machine("cp-1", votes=left != "dead member")
    script.change(voters=4 if left == "stale member" else 3)
    script.end_run("skipped")
    assert ("unfinished" in script.kinds()) == bool(left)


@pytest.mark.parametrize("why", [None, "it was not printed", "a machine has failed since"])
def test_run_must_not_be_refused_in_the_state_for_which_its_command_was_printed(why: str | None) -> None:
    script = Script()
    break_down(script, "w-1", Defect.POWER)
    submit_replace(script, "w-1", is_due=why != "it was not printed")
    if why == "a machine has failed since":
        script.fail("w-2")
    script.end_run("refused")
    assert script.unsafe() == (set() if why else {"command-fails"})


@pytest.mark.parametrize(("exempt", "kinds"), [(True, set()), (False, {"manual-delete"})])
def test_manual_delete_must_not_be_advised_for_a_machine_that_a_run_can_take(exempt: bool, kinds: set[str]) -> None:
    script = Script()
    script.pool("w", exempt=exempt)
    break_down(script, "w-1", Defect.POWER)
    delete = Offered("kubectl delete machines.cluster.x-k8s.io w-1", "data", removes=("w-1",))
    script.history.offers.append(Offer(script.now, script.state, (delete,)))
    assert script.unsafe() == kinds


@pytest.mark.parametrize(("word", "kinds"), [(True, set()), (False, {"failing-check"})])
def test_failing_check_gives_way_only_to_the_word(word: bool, kinds: set[str]) -> None:
    script = Script()
    break_down(script, "w-1", Defect.DISK)
    submit_replace(script, "w-1", word=word)
    delete_on_the_go_ahead(script)
    assert script.unsafe() == kinds


def test_failed_disk_without_a_copy_holds_the_other_machines_too() -> None:
    script = Script()
    break_down(script, "w-3", Defect.DISK)
    script.grant("w-1")
    assert script.unsafe() == {"failing-check"}


def test_word_does_not_excuse_the_loss_of_the_copy_that_a_failed_disk_has_left() -> None:
    script = Script()
    break_down(script, "w-1", Defect.DISK)
    submit_replace(script, "w-2", word=True)
    delete_on_the_go_ahead(script)
    assert script.unsafe() == {"last-copy", "data-lost"}


def test_member_must_not_go_beside_a_ready_machine_whose_etcd_is_dead() -> None:
    script = Script()
    break_down(script, "cp-1", Defect.ETCD)
    submit_replace(script, "cp-2")
    delete_on_the_go_ahead(script)
    script.change(quorum=False)
    assert script.unsafe() == {"quorum-lost"}


@pytest.mark.parametrize(("granted", "kinds"), [("w-1", set()), ("w-3", {"replace-other"})])
def test_run_takes_only_the_named_machine(granted: str, kinds: set[str]) -> None:
    script = Script()
    submit_replace(script, "w-1")
    script.grant(granted)
    assert script.unsafe() == kinds


@pytest.mark.parametrize("change", [None, "failure", "departure", "commit"])
def test_machine_must_stay_if_the_cluster_has_changed_since_the_question(change: str | None) -> None:
    script = Script(0, stable_for=0, source_lag=0)
    submit_replace(script, "cp-1", word=True)
    if change == "failure":
        script.fail("w-3")
    if change == "departure":
        script.remove("w-3")
    if change == "commit":
        script.pool("cp", spec="B")
    script.wait(LONG)
    delete_on_the_go_ahead(script)
    assert script.unsafe() == ({"stale-consent"} if change else set())


@pytest.mark.parametrize("reason", [None, "no word", "another fault"])
def test_own_fault_must_not_keep_a_machine(reason: str | None) -> None:
    script = Script()
    break_down(script, "cp-1", Defect.ETCD)
    if reason == "another fault":
        break_down(script, "cp-2", Defect.DEGRADED)
    submit_replace(script, "cp-1", word=reason != "no word")
    script.end_run("failed")
    assert script.unsafe() == (set() if reason else {"own-fault"})


@pytest.mark.parametrize("reason", [None, "no heartbeats", "it failed after the question"])
def test_only_a_machine_that_was_down_at_the_question_skips_repair_after(reason: str | None) -> None:
    script = Script(0, stable_for=0, source_lag=0)
    script.history.connected = reason != "no heartbeats"
    if reason != "it failed after the question":
        script.fail("w-1")
    submit_replace(script, "w-1")
    if reason == "it failed after the question":
        script.fail("w-1")
    script.wait(60)
    script.grant("w-1")
    assert script.unsafe() == ({"not-broken"} if reason else set())
