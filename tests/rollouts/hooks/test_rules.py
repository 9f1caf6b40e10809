"""When hooks run and what they receive. The expectations come from docs/hooks.md.

Every run also checks the invariants in `Hooked.verify`.
"""

import json

import pytest

from guards.shared.argo.hooks import HOOK_INPUTS
from guards.shared.naming import DELETE_MACHINE
from guards.simulator import faults
from guards.simulator.controllers import machine_status
from tests.support.hooks.argo import AFTER, ALL, BEFORE, END, START, Hooked
from tests.support.rollouts.harness import CP, NEW, W
from tests.support.rollouts.lab import SOAK, SOAKING, STABLE
from tests.support.simulator import gaps
from workflows.manifests.hooks.values import SAMPLE_VALUES_BY_PHASE

pytestmark = [pytest.mark.thorough, pytest.mark.poll_lag(10)]


def test_all_hook_phases_run_in_order_and_receive_the_details_of_each_machine():
    lab = Hooked()
    old = {m.name: (m.node.name, m.address, m.template.version) for m in lab.machines()}
    for pool in ("cp", "w"):
        lab.change_pool_spec(pool, version=NEW)
    lab.advance(3)
    lab.run().succeeded()
    assert sorted(lab.removed) == CP + W
    assert lab.order == [(START, ""), *((phase, name) for name in lab.removed for phase in (BEFORE, AFTER)), (END, "")]
    for call in lab.calls:
        assert [call.values[key] for key in ("cluster", "namespace", "run")] == ["homelab", "default", "run-1"]
    for phase in (START, BEFORE, AFTER, END):  # `export` and `run_hook` rely on this table
        assert {key for call in lab.called(phase) for key in HOOK_INPUTS if call.values[key]} == SAMPLE_VALUES_BY_PHASE[
            phase
        ].keys()
    for call in lab.called(BEFORE) + lab.called(AFTER):
        node, address, version = old[call.machine]
        pool = "control-plane" if call.machine in CP else "w"
        assert [call.values[key] for key in ("pool", "node", "old_version", "new_version")] == [
            pool,
            node,
            version,
            NEW,
        ]
        assert address in call.values["addresses"].split(",")
    assert {(call.values["successor"], call.values["prepared"]) for call in lab.called(BEFORE)} == {("", "")}
    successors = [f"{pool}-{number}" for pool in ("cp", "w") for number in (4, 5, 6)]
    assert [(c.values["successor"], c.values["successor_node"], c.values["prepared"]) for c in lab.called(AFTER)] == [
        (new, lab.machine(new).node.name, f"disk of {gone}") for new, gone in zip(successors, lab.removed, strict=True)
    ]
    assert (lab.calls[-1].values["outcome"], lab.records) == ("succeeded", [])


@pytest.mark.parametrize(
    ("phase", "pool"),
    [
        (START, "cp"),
        (BEFORE, "w"),
        pytest.param(START, "w", marks=pytest.mark.deep),
        pytest.param(BEFORE, "cp", marks=pytest.mark.deep),
    ],
)
def test_no_permit_exists_while_a_before_hook_runs(pool, phase):
    lab = Hooked(pool)
    lab.seconds_of[phase] = 400
    lab.run(until=lambda: lab.grants)
    assert lab.grants[0].at >= lab.called(phase)[0].ended > 400
    assert lab.urgent == []


@pytest.mark.parametrize(
    ("phase", "pool"),
    [
        (START, "w"),
        (BEFORE, "cp"),
        pytest.param(START, "cp", marks=pytest.mark.deep),
        pytest.param(BEFORE, "w", marks=pytest.mark.deep),
    ],
)
def test_failed_before_hook_fails_run_with_hook_name_and_grants_no_permit(pool, phase):
    lab = Hooked(pool)
    lab.fail(phase)
    run = lab.run()
    assert run.exit == 3
    assert ALL[phase][0] in run.sentence
    assert lab.grants == []
    assert lab.records == []
    assert [(call.phase, call.values["outcome"]) for call in lab.calls[-1:]] == [(END, "failed")]
    assert bool(lab.called(BEFORE)) is (phase == BEFORE)
    lab.run().succeeded()


@pytest.mark.parametrize(
    ("number", "pool"),
    [
        pytest.param(1, "cp", id="first-cp"),
        pytest.param(3, "w", id="last-w"),
        pytest.param(1, "w", id="first-w", marks=pytest.mark.deep),
        pytest.param(3, "cp", id="last-cp", marks=pytest.mark.deep),
    ],
)
def test_next_run_repeats_failed_after_machine_hook_with_original_values(pool, number):
    lab = Hooked()
    lab.change_pool_spec(pool, version=NEW if pool == "cp" else "v1.33.0")
    lab.advance(3)
    lab.fail(AFTER, f"{pool}-{number}")
    run = lab.run()
    assert run.exit == 3
    assert ALL[AFTER][0] in run.sentence
    assert len(lab.grants) == number
    assert len(lab.records) == 1
    failed = lab.called(AFTER)[-1]
    lab.advance(600)
    lab.run().succeeded()
    repeated = lab.called(AFTER, failed.machine)[-1]
    assert repeated.values == failed.values | {"run": "run-2"}
    assert all(repeated.values[key] for key in ("node", "addresses", "old_version", "prepared"))
    assert (lab.records, lab.order[-1]) == ([], (END, ""))


def test_failed_after_rollout_hook_fails_run_with_hook_name():
    lab = Hooked("w", workers={"w": 1}, hooks={"": {END: ["first", "second"]}})
    lab.fail(END)
    run = lab.run()
    assert run.exit == 3
    assert "first" in run.sentence
    assert [call.name for call in lab.calls] == ["first", "second"]
    lab.run().succeeded()


@pytest.mark.parametrize(
    ("slow", "pool"),
    [
        pytest.param({"finalize": 100}, "w", id="departure-w"),
        pytest.param({"ready": 100}, "cp", id="successor-cp"),
        pytest.param({"finalize": 100}, "cp", id="departure-cp", marks=pytest.mark.deep),
        pytest.param({"ready": 100}, "w", id="successor-w", marks=pytest.mark.deep),
    ],
)
def test_after_machine_hook_waits_until_old_machine_is_gone_and_new_node_is_ready(pool, slow):
    lab = Hooked(pool)
    lab.plan(f"{pool}-1" if "finalize" in slow else f"{pool}-4", **slow)
    seen = []
    lab.during(AFTER, lambda: seen.append((lab.machine(f"{pool}-1"), lab.machine(f"{pool}-4").is_serving)))
    lab.run(until=lambda: seen)
    assert seen == [(None, True)]


@pytest.mark.parametrize("pool", ["cp", pytest.param("w", marks=pytest.mark.deep)])
def test_after_machine_hook_does_not_wait_for_a_readiness_gate_that_depends_on_the_hook(pool, monkeypatch):
    lab, usual = Hooked(pool), machine_status.machine_conditions

    def conditions(machine, *arguments):
        closed = {"Ready": ("False", "NotReady", "* StorageReady: syncing"), "Available": ("False", "NotReady", "")}
        waits = machine.name == f"{pool}-4" and not any(call.ok for call in lab.called(AFTER))
        return usual(machine, *arguments) | (closed if waits else {})

    monkeypatch.setattr(machine_status, "machine_conditions", conditions)
    lab.following(AFTER, lab.after, 60, lab.refresh_all)
    lab.run().succeeded()


@pytest.mark.parametrize("pool", [pytest.param("cp", marks=pytest.mark.deep), "w"])
def test_after_machine_hook_runs_before_the_new_machine_meets_its_required_conditions(pool):
    lab, name = Hooked(pool), f"{pool}-4"

    def restore():
        lab.machine(name).omitted_status_parts = frozenset()
        lab.touch(lab.machine(name))

    lab.schedule_when(lambda: lab.machine(name), lambda: gaps.lose(lab, lab.machine(name), "BootstrapConfigReady"))
    lab.following(AFTER, lab.after, 60, restore)
    lab.run(requiredConditions="BootstrapConfigReady").succeeded()
    assert lab.grants[1].at > lab.called(AFTER)[0].ended + 60


@pytest.mark.poll_lag(0)
@pytest.mark.parametrize("wait", [SOAK, STABLE], ids=["soak", "stableFor"])
def test_soak_and_health_check_timers_start_only_when_the_after_machine_hook_has_ended(wait):
    lab = Hooked("w", workers={"w": 2}, hooks={"": {AFTER: ["purge"]}})
    lab.seconds_of[AFTER] = 250
    if wait == STABLE:
        lab.check()
    lab.run(**SOAKING if wait == SOAK else {}).succeeded()
    first, last = lab.called(AFTER)
    assert lab.grants[1].at >= first.ended + wait - 1
    assert lab.seconds >= last.ended + wait - 1


@pytest.mark.parametrize("budget", [pytest.param("1", marks=pytest.mark.deep), "2"])
@pytest.mark.parametrize("changed", [("a", "b"), ("cp", "b")], ids="-".join)
def test_pending_after_machine_hook_blocks_the_next_removal_in_every_pool(changed, budget):
    pool = "control-plane" if "cp" in changed else "workers/a"
    lab = Hooked(*changed, workers={"a": 2, "b": 1}, hooks={pool: {AFTER: ["purge"]}})
    lab.seconds_of[AFTER] = 50
    lab.run(maxConcurrentUnavailable=budget).succeeded()
    assert lab.most_records == 1
    assert all(grant.at >= call.ended for call, grant in zip(lab.called(AFTER), lab.grants[1:], strict=True))


@pytest.mark.parametrize("pool", [pytest.param("cp", marks=pytest.mark.deep), "w"])
def test_slow_after_machine_hook_runs_once_for_each_machine(pool):
    lab = Hooked(pool, hooks={"": {BEFORE: ["prepare"], AFTER: ["purge"]}})
    lab.seconds_of[AFTER] = 60
    run = lab.run()
    run.succeeded()
    assert [call.machine for call in lab.called(AFTER)] == [each.machine for each in run.rounds] == lab.removed
    assert {each.phase for each in run.rounds} == {"Succeeded"}


def test_machines_are_replaced_one_at_a_time_if_a_before_machine_hook_is_configured():
    lab = Hooked("w", hooks={"": {BEFORE: ["prepare"]}})
    lab.plan("w-4", ready=100)
    lab.run(maxConcurrentUnavailable="2").succeeded()
    assert (lab.most_records, lab.judge.peak) == (1, 1)


@pytest.mark.parametrize(
    "when", ["during the hook", pytest.param("after the hook", marks=pytest.mark.deep), "unused permit"]
)
def test_before_machine_hook_runs_again_if_a_different_worker_becomes_the_next_to_be_removed(when):
    lab = Hooked("w")
    mark = (faults.annotate_machine, lab, "w-3", DELETE_MACHINE)
    if when == "unused permit":
        lab.stall("w")
        lab.on_grant(*mark, delay=20)
    else:
        (lab.during if when == "during the hook" else lab.following)(BEFORE, *mark)
    lab.run().succeeded()
    assert lab.removed == ["w-3", "w-1", "w-2"]
    assert [call.machine for call in lab.called(BEFORE)] == ["w-1", "w-3", "w-1", "w-2"]
    assert [(call.machine, call.values["prepared"]) for call in lab.called(AFTER)] == [
        (name, f"disk of {name}") for name in lab.removed
    ]
    assert [(each.machine, each.phase) for each in lab.last.rounds][:2] == [("w-1", "Failed"), ("w-3", "Succeeded")]


def test_after_machine_hook_is_called_for_the_worker_actually_removed_not_the_predicted_one():
    lab = Hooked("w")
    lab.stall("w")
    lab.races = True
    lab.on_grant(lambda: (faults.annotate_machine(lab, "w-3", DELETE_MACHINE), lab.trigger_reconcile("w")), delay=20)
    lab.run().succeeded()
    assert [call.machine for call in lab.called(AFTER)] == lab.removed
    first = lab.called(AFTER)[0]
    assert (first.machine, first.values["prepared"]) == ("w-3", "disk of w-3" if lab.called(BEFORE, "w-3") else "")


def test_hooks_of_a_pool_run_for_no_other_pool_and_cluster_wide_hooks_run_first():
    hooks = {"": {BEFORE: ["common"]}, "workers/b": ALL}
    lab = Hooked("a", "b", workers={"a": 1, "b": 1}, hooks=hooks)
    lab.run(workerOrder="a,b").succeeded()
    assert [(call.name, call.machine) for call in lab.calls] == [
        ("common", "a-1"), ("snapshot", ""), ("common", "b-1"), ("prepare", "b-1"), ("purge", "b-1"), ("tidy", ""),
    ]  # fmt: skip


def test_hooks_of_an_unchanged_pool_do_not_run():
    lab = Hooked("w", workers={"w": 1}, hooks={"control-plane": ALL})
    lab.run().succeeded()
    assert lab.calls == []


def test_no_hook_runs_when_no_machine_needs_replacing():
    lab = Hooked()
    lab.run().succeeded()
    lab.scale("w", 4)
    lab.run().succeeded()
    assert (lab.calls, [run.rounds for run in lab.runs]) == ([], [[], []])


def test_after_machine_hook_gets_the_result_of_the_only_before_machine_hook_whatever_its_name():
    lab = Hooked("w", workers={"w": 1}, hooks={"": {AFTER: ["other"]}, "workers/w": {BEFORE: ["a"]}})
    lab.result_of = lambda _: "007"
    lab.run().succeeded()
    assert [call.values["prepared"] for call in lab.called(AFTER)] == ["007"]


def test_each_after_machine_hook_gets_the_result_of_the_before_machine_hook_with_the_same_name():
    lab = Hooked("w", workers={"w": 1}, hooks={"": {BEFORE: ["z", "a", "quiet"], AFTER: ["z", "quiet", "other"]}})
    odd = json.dumps({"text": "{{workflow.name}} $(HOME) ü\n"})
    lab.result_of = lambda call: {"z": odd, "a": "007"}.get(call.name, "")
    lab.run().succeeded()
    assert [call.values["prepared"] for call in lab.called(AFTER)] == [odd, "", ""]


@pytest.mark.parametrize(
    ("result", "kept"), [("x" * 4096, True), ("x" * 4097, False), ("ü" * 2049, False)], ids=["limit", "over", "bytes"]
)
def test_after_machine_hook_gets_an_empty_string_if_the_before_machine_result_exceeds_4_kib(result, kept):
    lab = Hooked("w", workers={"w": 1})
    lab.result_of = lambda call: result
    lab.run().succeeded()
    assert [call.values["prepared"] for call in lab.called(AFTER)] == [result if kept else ""]


def test_before_machine_hook_result_that_is_too_large_is_not_passed_to_the_after_machine_hooks():
    lab = Hooked("w", workers={"w": 1}, hooks={"": {BEFORE: ["ticket", "disks"], AFTER: ["disks", "other"]}})
    lab.result_of = lambda call: "x" * 5000 if call.name == "disks" else "ticket 7"
    lab.run().succeeded()
    assert [call.values["prepared"] for call in lab.called(AFTER)] == ["", ""]


@pytest.mark.parametrize("when", ["between runs", "during the hook"])
def test_after_machine_hook_is_skipped_if_an_operator_marks_the_replacement_as_finished(when):
    lab = Hooked("w", workers={"w": 2})
    if when == "between runs":
        lab.fail(AFTER, "w-1", times=9)
        assert lab.run().exit == 3
        lab.close_records()
    else:
        lab.seconds_of[AFTER] = 60
        lab.during(AFTER, lab.after, 20, lab.close_records)
    lab.excused.add("w-1")
    lab.run().succeeded()
    assert [call.machine for call in lab.called(AFTER)] == ["w-1", "w-2"]


@pytest.mark.parametrize("phase", [BEFORE, pytest.param(AFTER, marks=pytest.mark.deep)])
def test_hook_running_for_55_minutes_sends_urgent_notification(phase):
    lab = Hooked("w", workers={"w": 1})
    lab.seconds_of[phase] = 3500
    lab.run(7200, pollInterval="2m").succeeded()
    assert [3290 <= page.at - lab.called(phase)[0].started + 30 < 3500 for page in lab.urgent] == [True]
