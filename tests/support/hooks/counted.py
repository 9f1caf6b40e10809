"""A cluster with hooks whose oracle follows each departure. Its tests need the fixture `count_updates`."""

import math
from dataclasses import dataclass

from guards.simulator import faults
from tests.support.hooks.argo import AFTER, BEFORE, Call, Hooked
from tests.support.rollouts.judge import available

SEEN_AFTER = 15
"""The seconds within which a run learns that a hook has ended."""
BOTH = {BEFORE: ["prepare"], AFTER: ["purge"]}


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
        self.event_callbacks.append(self._note_removals)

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


def in_place(hooks: dict = BOTH, **options) -> Counted:
    lab = Counted(provider="talos-community", hooks={"": hooks}, workers={"w": 1}, **options)
    lab.commit_again()
    lab.advance(3)
    return lab
