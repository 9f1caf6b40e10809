"""Tests that a hook's success counts only for the departure, a removal or an in-place update, that it ran for."""

import json
import math
from dataclasses import dataclass
from random import Random

import pytest

from guards.shared.naming import DELETE_MACHINE
from guards.simulator import community, faults
from guards.simulator.updates import start_update
from tests.support.hooks import argo
from tests.support.hooks.argo import AFTER, BEFORE, Call, Hooked, HookedRun
from tests.support.rollouts.harness import LEASE
from tests.support.rollouts.judge import available, leaving
from tests.support.rollouts.lab import HOUR, IN_PLACE, PATIENT, SOAKING

pytestmark = pytest.mark.thorough
SEEDS = [pytest.param(n, marks=() if n < 4 else pytest.mark.deep) for n in range(60)]
SEEN_AFTER = 15
"""The seconds within which a run learns that a hook has ended."""
BOTH = {BEFORE: ["prepare"], AFTER: ["purge"]}
soaks = pytest.mark.parametrize("soak", [{}, SOAKING], ids=["no soak", "soak"])
phases = pytest.mark.parametrize("hooks", [BOTH, {BEFORE: ["prepare"]}], ids=["both hooks", "no afterMachine"])
second_commits = pytest.mark.parametrize("second", ["update", "removal"])


@dataclass
class Departure:
    at: float
    machine: str
    kind: str
    """`update` or `removal` by a controller, or `deletion` by hand."""


@dataclass
class Permit:
    at: float
    machine: str
    healthy: bool


class Counted(Hooked):
    """A cluster with an oracle that counts departures. The Judge counts Machines, and so misses a second one."""

    def __init__(self, *changed: str, **options) -> None:
        self.departures: list[Departure] = []
        self.given: dict[tuple, Permit] = {}
        super().__init__(*changed, **options)
        self.founders = {machine.name for machine in self.machines()}
        self.result_of = lambda call: f"{call.machine} at {call.started}"
        self.each_event.append(self._note_removals)

    def _note_removals(self) -> None:
        for name, removal in self.judge.removals.items():
            if set(self.kinds(name)) <= {"update"}:
                self.departures.append(Departure(removal.at, name, "removal"))

    def update_status(self, kind, namespace, body, *, dry_run=False):
        before = len(self.grants)
        stored = super().update_status(kind, namespace, body, dry_run=dry_run)
        entries = (each for each in self.unrevoked if each["kind"] == "Machine")
        named = [(each["name"], each["grantedAt"]) for each in entries]
        workers = (each for each in self.grants[before:] if each.pool is not self.control_plane)
        for key in named + [(name, each.at) for each in workers for name in each.machines]:
            if key not in self.given:
                self.given[key] = Permit(self.seconds, key[0], available(self.machine(key[0])))
        return stored

    def kinds(self, name: str) -> list[str]:
        return [each.kind for each in self.departures if each.machine == name]

    def commit_again(self, kind: str = "update") -> None:
        self.control_plane.in_place = kind == "update"
        self.commit("cp")

    def delete(self, name: str) -> None:
        self.departures.append(Departure(self.seconds, name, "deletion"))
        faults.delete(self, name)

    def names(self, phase: str, machine: str) -> list[str]:
        pool = "control-plane" if machine.startswith("cp-") else f"workers/{machine.split('-')[0]}"
        return [name for key in ("", pool) for name in self.hooks.get(key, {}).get(phase, ())]

    def successes(self, phase: str, name: str, machine: str, since: float, until: float) -> list[Call]:
        calls = (call for call in self.called(phase, machine) if call.ok and call.name == name)
        return [call for call in calls if since <= call.started and call.ended <= until]

    def is_cut_short(self, update: Departure) -> bool:
        """Return whether the machine was deleted before this update's `afterMachine` was due.

        The update then never ends, and one `afterMachine` with the update's `prepared` serves both.
        """
        later = [each.kind for each in self.departures if each.machine == update.machine and each.at > update.at]
        calls = (call for call in self.called(AFTER, update.machine) if call.started > update.at)
        return later == ["deletion"] and all(call.values["successor"] != update.machine for call in calls)

    def objections(self):
        previous: dict[str, Departure] = {}
        used: list[Call] = []
        for each in self.departures:
            machine, earlier = each.machine, previous.get(each.machine)
            previous[machine], since = each, earlier.at if earlier else 0
            if earlier and self.is_cut_short(earlier):
                continue
            permits = [one.at for one in self.given.values() if one.machine == machine and since < one.at <= each.at]
            if not permits and each.kind != "deletion":
                yield f"{each} has no permit of its own"
            results = {}
            for name in self.names(BEFORE, machine):
                if calls := self.successes(BEFORE, name, machine, since, max(permits, default=each.at)):
                    results[name] = self.result_of(calls[-1])
                elif permits:
                    yield f"{each} was permitted without its own {BEFORE} {name}"
            others = (one.at for one in self.given.values() if one.healthy and one.machine != machine)
            deadline = min((at for at in others if at > each.at), default=math.inf)
            stays = each.kind == "update" and not self.is_cut_short(each)
            successors = {machine} if stays else {*self.removed, *(m.name for m in self.machines())} - self.founders
            for name in self.names(AFTER, machine):
                calls = self.successes(AFTER, name, machine, each.at, deadline)
                calls = [call for call in calls if (call.values["successor"] == machine) == stays and call not in used]
                if not calls or calls[0].values["successor"] not in successors:
                    yield f"{each} lacks its own {AFTER} {name} before {deadline}"
                    continue
                # The update's `prepared` is kept until the run has seen the update's hook succeed.
                unseen = (c for c in used if (c.machine, c.name) == (machine, name) and c.ended + SEEN_AFTER > each.at)
                kept = {call.values["prepared"] for call in unseen if not permits}
                used.append(calls[0])
                expected = results.get(name, next(iter(results.values())) if len(results) == 1 else "")
                if (prepared := calls[0].values["prepared"]) not in {expected, *kept} and (permits or prepared):
                    yield f"{each}: {name} got prepared={prepared!r}, not {expected!r}"

    def timeline(self) -> str:
        lines = [(each.at, f"{each.kind} of {each.machine}") for each in self.departures]
        lines += [(each.at, f"permit for {each.machine}") for each in self.given.values()]
        for call in self.calls:
            values = {key: call.values[key] for key in ("successor", "prepared") if call.values[key]}
            lines.append((call.started, f"{call.phase} {call.name} {call.machine} {values} ok={call.ok}"))
        return "\n".join(f"{at:7.1f} {text}" for at, text in sorted(lines))

    def finished_safely(self, repeats: int = 0) -> None:
        """Assert that the latest run succeeded, and each departure had its own hooks with at most `repeats` more."""
        print(self.timeline())
        self.last.succeeded()
        for phase in (BEFORE, AFTER):
            due = sum(len(self.names(phase, each.machine)) for each in self.departures)
            assert len(self.called(phase)) <= due + repeats
        assert not (objections := "; ".join(self.objections())), objections


@pytest.fixture(autouse=True)
def _count_updates(monkeypatch):
    def counted(lab, machine, template):
        lab.departures.append(Departure(lab.seconds, machine.name, "update"))
        start_update(lab, machine, template)

    monkeypatch.setattr(community, "start_update", counted)


def in_place(hooks: dict = BOTH, **options) -> Counted:
    lab = Counted(provider="talos-community", hooks={"": hooks}, workers={"w": 1}, **options)
    lab.commit_again()
    lab.advance(3)
    return lab


@soaks
@phases
@second_commits
def test_second_commit_during_an_update_runs_the_hooks_again(second, hooks, soak):
    lab = in_place(hooks)
    lab.on_grant(lab.commit_again, second, delay=30)
    lab.run(**IN_PLACE, **PATIENT, **soak)
    lab.finished_safely()
    assert lab.kinds("cp-1") == ["update", second]
    successors = [call.values["successor"] for call in lab.called(AFTER, "cp-1")]
    assert successors == (["cp-1", "cp-1" if second == "update" else "cp-4"] if AFTER in hooks else [])


@soaks
@phases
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


@pytest.mark.parametrize("name", ["cp-1", "cp-3"], ids=["first machine", "last machine"])
@pytest.mark.parametrize(("delay", "soak"), [(5, {}), (5, SOAKING), (90, SOAKING)], ids=["hook", "hook, soak", "soak"])
def test_deleting_an_updated_machine_runs_its_after_machine_hook_again(name, delay, soak):
    lab = in_place()
    lab.seconds_of[AFTER] = 30
    lab.once(lambda: bool(lab.called(AFTER, name)), lambda: lab.after(delay, lab.delete, name))
    lab.run(**IN_PLACE, **PATIENT, **soak)
    lab.finished_safely()
    assert lab.kinds(name) == ["update", "deletion"]
    assert [call.values["successor"] for call in lab.called(AFTER, name)] == [name, "cp-4"]


@pytest.mark.parametrize("phase", [BEFORE, AFTER])
def test_hook_that_is_added_while_its_phase_runs_is_not_counted_as_done(phase):
    lab = Counted("w", workers={"w": 2, "z": 1}, hooks={"workers/w": BOTH, "workers/z": {phase: ["added"]}})
    lab.seconds_of[phase] = 60

    def add_hook() -> None:
        lab.hooks["workers/w"] = BOTH | {phase: [*BOTH[phase], "added"]}
        lab.last.parameters = lab.last.parameters.model_copy(update={"hooks": json.dumps(lab.hooks)})
        lab.kill_pod()

    lab.during(phase, add_hook)
    lab.run()
    lab.finished_safely(repeats=1)
    assert [call.machine for call in lab.called(phase) if call.name == "added"] == ["w-1", "w-2"]


@pytest.mark.parametrize("latency", [4, 40, 120])
def test_round_number_that_is_reused_after_lost_progress_does_not_prepare_another_machine(monkeypatch, latency):
    lab = Counted("w", hooks={"": BOTH})
    lab.latency = latency
    run_round, fail_pod = argo.run_round, HookedRun.fail_pod

    def kill_once_a_round_is_announced(*arguments):
        result = run_round(*arguments)
        if "is next" in result.sentence:
            monkeypatch.setattr(argo, "run_round", run_round)
            lab.kill_pod()
        return result

    def lose_progress(run):
        monkeypatch.setattr(HookedRun, "fail_pod", fail_pod)
        fail_pod(run)
        lease = lab.find("Lease", LEASE)
        del lease.annotations["capi-rollout/progress"]
        lab.touch(lease)
        faults.annotate(lab, "w-3", DELETE_MACHINE)

    monkeypatch.setattr(argo, "run_round", kill_once_a_round_is_announced)
    monkeypatch.setattr(HookedRun, "fail_pod", lose_progress)
    lab.run(**PATIENT)
    lab.finished_safely(repeats=2)
    assert (lab.called(BEFORE)[0].machine, lab.removed[0]) == ("w-1", "w-3")


@pytest.mark.parametrize("seed", SEEDS)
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
