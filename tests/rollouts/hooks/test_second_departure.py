"""Tests that a hook's success counts only for the departure, a removal or an in-place update, that it ran for."""

import json
from random import Random

import pytest

from guards.shared.argo.hooks import parse_hooks
from guards.shared.naming import DELETE_MACHINE
from guards.simulator import METAL, faults
from tests.support.hooks.argo import AFTER, BEFORE, HookedRun
from tests.support.hooks.counted import BOTH, Counted, in_place
from tests.support.rollouts.harness import LEASE
from tests.support.rollouts.judge import available, leaving
from tests.support.rollouts.lab import HOUR, IN_PLACE, PATIENT, SOAKING
from workflows.rehearse import rounds

pytestmark = [pytest.mark.thorough, pytest.mark.usefixtures("count_updates"), pytest.mark.poll_lag(10)]
second_commits = pytest.mark.parametrize(
    ("second", "hooks", "soak"),
    [
        pytest.param("update", BOTH, SOAKING, id="update-both hooks-soak"),
        pytest.param("removal", BOTH, {}, id="removal-both hooks-no soak"),
        pytest.param("update", {BEFORE: ["prepare"]}, {}, id="update-no afterMachine-no soak"),
        pytest.param("update", BOTH, {}, id="update-both hooks-no soak", marks=pytest.mark.deep),
        pytest.param(
            "update", {BEFORE: ["prepare"]}, SOAKING, id="update-no afterMachine-soak", marks=pytest.mark.deep
        ),
        pytest.param("removal", BOTH, SOAKING, id="removal-both hooks-soak", marks=pytest.mark.deep),
        pytest.param(
            "removal", {BEFORE: ["prepare"]}, {}, id="removal-no afterMachine-no soak", marks=pytest.mark.deep
        ),
        pytest.param(
            "removal", {BEFORE: ["prepare"]}, SOAKING, id="removal-no afterMachine-soak", marks=pytest.mark.deep
        ),
    ],
)


@second_commits
def test_second_commit_during_an_update_runs_the_hooks_again(second, hooks, soak):
    lab = in_place(hooks)
    lab.on_grant(lab.commit_again, second, delay=30)
    lab.run(**IN_PLACE, **PATIENT, **soak)
    lab.finished_safely()
    assert lab.kinds("cp-1") == ["update", second]
    successors = [call.values["successor"] for call in lab.called(AFTER, "cp-1")]
    assert successors == (["cp-1", "cp-1" if second == "update" else "cp-4"] if AFTER in hooks else [])


@second_commits
def test_failing_second_before_machine_hook_holds_the_second_departure_until_the_next_run(second, hooks, soak):
    lab = in_place(hooks)
    lab.on_grant(lab.commit_again, second, delay=30)
    lab.following(BEFORE, lab.fail, BEFORE, "cp-1")
    run = lab.run(**IN_PLACE, **PATIENT, **soak)
    lab.advance(700)
    assert (run.exit, len(lab.given), lab.kinds("cp-1")) == (3, 1, ["update"]), lab.timeline()
    lab.run(**IN_PLACE, **PATIENT, **soak, acknowledge="true")
    lab.finished_safely(repeats=1)
    assert lab.kinds("cp-1") == ["update", second]


@pytest.mark.parametrize(
    ("delay", "soak", "name"),
    [
        pytest.param(5, {}, "cp-3", id="hook-last machine"),
        pytest.param(90, SOAKING, "cp-1", id="soak-first machine"),
        pytest.param(5, {}, "cp-1", id="hook-first machine", marks=pytest.mark.deep),
        pytest.param(5, SOAKING, "cp-1", id="hook, soak-first machine", marks=pytest.mark.deep),
        pytest.param(5, SOAKING, "cp-3", id="hook, soak-last machine", marks=pytest.mark.deep),
        pytest.param(90, SOAKING, "cp-3", id="soak-last machine", marks=pytest.mark.deep),
    ],
)
def test_deleting_an_updated_machine_runs_its_after_machine_hook_again(name, delay, soak):
    lab = in_place()
    lab.seconds_of[AFTER] = 30
    lab.schedule_when(lambda: bool(lab.called(AFTER, name)), lambda: lab.after(delay, lab.delete, name))
    lab.run(**IN_PLACE, **PATIENT, **soak)
    lab.finished_safely()
    assert lab.kinds(name) == ["update", "deletion"]
    assert [call.values["successor"] for call in lab.called(AFTER, name)] == [name, "cp-4"]


def test_round_whose_after_machine_no_longer_counts_does_not_block_the_repair_of_the_successor():
    lab = in_place(timings=METAL)
    lab.seconds_of[AFTER] = 10
    lab.schedule_when(lambda: bool(lab.called(AFTER, "cp-1")), lambda: lab.after(5, lab.delete, "cp-1"))

    def break_and_fix() -> None:
        faults.not_ready(lab, "cp-4")
        faults.annotate_machine(lab, "cp-4", DELETE_MACHINE)
        lab.after(30, lab.commit_again, "removal")

    # cp-4 is Ready for two seconds during an API outage. It may hold data, but afterMachine is never due.
    lab.schedule_when(lambda: lab.is_ready("cp-4"), lambda: faults.cut_management_api(lab, 60))
    lab.on_ready("cp-4", break_and_fix, delay=2)
    lab.run(4 * HOUR, **IN_PLACE, **PATIENT, **SOAKING)
    assert "cp-4" in lab.removed
    assert lab.called(BEFORE, "cp-4")


@pytest.mark.parametrize("phase", [BEFORE, AFTER])
def test_hook_that_is_added_while_its_phase_runs_is_not_counted_as_done(phase):
    lab = Counted("w", workers={"w": 2, "z": 1}, hooks={"workers/w": BOTH, "workers/z": {phase: ["added"]}})
    lab.seconds_of[phase] = 60

    def add_hook() -> None:
        lab.hooks["workers/w"] = BOTH | {phase: [*BOTH[phase], "added"]}
        lab.last.parameters = lab.last.parameters.model_copy(update={"hooks": parse_hooks(json.dumps(lab.hooks))})
        lab.kill_pod()

    lab.during(phase, add_hook)
    lab.run()
    lab.finished_safely(repeats=1)
    assert [call.machine for call in lab.called(phase) if call.name == "added"] == ["w-1", "w-2"]


@pytest.mark.poll_lag(0)
@pytest.mark.parametrize("latency", [4, pytest.param(40, marks=pytest.mark.deep), 120])
def test_round_number_that_is_reused_after_lost_progress_does_not_prepare_another_machine(monkeypatch, latency):
    lab = Counted("w", hooks={"": BOTH})
    lab.latency = latency
    run_round, fail_pod = rounds.run_round, HookedRun.fail_pod

    def kill_once_a_round_is_announced(*arguments):
        result = run_round(*arguments)
        if "is next" in result.sentence:
            monkeypatch.setattr(rounds, "run_round", run_round)
            lab.kill_pod()
        return result

    def lose_progress(run):
        monkeypatch.setattr(HookedRun, "fail_pod", fail_pod)
        fail_pod(run)
        lease = lab.find("Lease", LEASE)
        del lease.annotations["capi-rollout/progress"]
        lab.touch(lease)
        faults.annotate_machine(lab, "w-3", DELETE_MACHINE)

    monkeypatch.setattr(rounds, "run_round", kill_once_a_round_is_announced)
    monkeypatch.setattr(HookedRun, "fail_pod", lose_progress)
    lab.run(**PATIENT)
    lab.finished_safely(repeats=2)
    assert (lab.called(BEFORE)[0].machine, lab.removed[0]) == ("w-1", "w-3")


@pytest.mark.poll_lag(0)
@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.deep) for seed in range(1, 60))])
def test_each_departure_has_its_own_hooks_despite_random_commits_deletions_and_killed_pods(seed):
    random = Random(seed)
    lab = in_place(random.choice((BOTH, BOTH, BOTH, {BEFORE: ["prepare"]}, {AFTER: ["purge"]})), seed=seed)
    lab.latency, lab.seconds_of = random.choice((1, 4, 12)), {phase: random.choice((1, 30)) for phase in BOTH}
    parameters = IN_PLACE | PATIENT | random.choice(({}, SOAKING))

    def delete_the_updated_machine() -> None:
        members, latest = lab.machines(lab.control_plane), lab.departures[-1:]
        for each in (each for each in latest if each.kind == "update"):
            others = [member for member in members if member.name != each.machine]
            if all(map(available, others)) and not any(map(leaving, members)):  # more would risk etcd's quorum
                lab.delete(each.machine)

    def while_running(action, *arguments) -> None:
        if lab.last.exit is None:
            action(*arguments)

    actions = [(lab.commit_again, random.choice(("update", "update", "removal"))) for _ in range(random.randint(1, 2))]
    actions += [(delete_the_updated_machine,)] * random.randint(0, 2) + [(lab.kill_pod,)] * random.randint(0, 3)
    for action in actions:
        lab.after(random.uniform(10, 450), while_running, *action)
    lab.run(4 * HOUR, **parameters)
    lab.finished_safely(repeats=len(actions))
