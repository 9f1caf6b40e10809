"""A builder for hand-written cluster histories, used to test the safety model without the simulator."""

from dataclasses import replace

from tests.rollouts.replicated.model import violations
from tests.rollouts.replicated.model.facts import (
    Action,
    Copy,
    Departure,
    Grant,
    History,
    HookCall,
    Machine,
    Pool,
    Run,
    Settings,
    State,
)

LAG, STABLE = 30, 60


class Script:
    """A builder for the history of three control-plane machines and three outdated workers, with one volume on the
    first `copies` workers.
    """

    def __init__(self, copies: int = 2, **settings) -> None:
        self.now = 0.0
        machines = {f"cp-{n}": Machine(f"cp-{n}", "cp", "cp", outdated=False, votes=True) for n in (1, 2, 3)}
        machines |= {f"w-{n}": Machine(f"w-{n}", "w", "old") for n in (1, 2, 3)}
        pools = {"cp": Pool("cp", 3, control_plane=True), "w": Pool("w", 3, spec="A")}
        volumes = (tuple(Copy(f"w-{n + 1}") for n in range(copies)),)
        self.history = History(
            Settings(**{"source_lag": LAG, "stable_for": STABLE} | settings),
            [State(0, machines, pools, volumes, voters=3)],
        )
        self.history.attended = False
        self.history.runs.append(Run("run-1", 0))
        self.wait(STABLE)

    @property
    def state(self) -> State:
        return self.history.states[-1]

    def wait(self, seconds: float) -> None:
        self.now += seconds

    def change(self, **fields) -> None:
        self.history.states.append(replace(self.state, at=self.now, **fields))

    def machine(self, name: str, **fields) -> None:
        self.change(machines=self.state.machines | {name: replace(self.state.machines[name], **fields)})

    def pool(self, name: str, **fields) -> None:
        self.change(pools=self.state.pools | {name: replace(self.state.pools[name], **fields)})

    def fail(self, name: str) -> None:
        self.machine(name, available=False, down_since=self.now, not_ready_since=self.now)

    def grant(self, *names: str) -> Grant:
        self.history.grants.append(Grant(self.now, self.state, names, self.state.pools["w"].spec))
        return self.history.grants[-1]

    def type(self, command: str, message: str, **effects) -> Action:
        self.history.actions.append(Action(self.now, self.state, command, f"{message}: {command}", **effects))
        return self.history.actions[-1]

    def hook(self, phase: str, machine: str, **fields) -> None:
        self.history.hook_calls.append(HookCall(phase, machine, self.now, self.now + 1, **{"ok": True} | fields))
        self.wait(2)

    def remove(self, *names: str, permit: Grant | None = None, action: Action | None = None) -> None:
        self.wait(1)
        self.history.departures.append(Departure(self.now, self.state, names, permit, action=action))
        volume = tuple(Copy(None, copy.host) if copy.host in names else copy for copy in self.state.volumes[0])
        self.change(machines={k: v for k, v in self.state.machines.items() if k not in names}, volumes=(volume,))
        self.wait(1)

    def permit(self, *names: str) -> None:
        """Record a permit for the named machines, and their immediate removal under that permit."""
        self.remove(*names, permit=self.grant(*names))

    def create(self, name: str, **fields) -> None:
        starting = {"had_node": False, "was_ready": False, "available": False, "outdated": False}
        starting |= {"created": self.now, "down_since": self.now, "not_ready_since": self.now}
        self.change(
            machines=self.state.machines | {name: Machine(name, name.partition("-")[0], "new", **starting | fields)}
        )
        self.wait(100)

    def start(self, name: str) -> None:
        """Create a machine, let it become available, and begin to rebuild a missing copy on it."""
        self.create(name)
        self.machine(name, had_node=True, was_ready=True, available=True, down_since=None, not_ready_since=None)
        self.change(volumes=(tuple(replace(copy, host=copy.host or name) for copy in self.state.volumes[0]),))
        self.wait(STABLE)

    def rebuild(self) -> None:
        self.change(volumes=(tuple(Copy(copy.host) for copy in self.state.volumes[0]),))
        self.wait(STABLE)

    def replace(self, old: str, new: str) -> None:
        self.permit(old)
        self.start(new)
        self.rebuild()

    def end_run(self, outcome: str) -> None:
        self.history.runs[-1].outcome, self.history.runs[-1].ended = outcome, self.now

    def kinds(self) -> set[str]:
        self.history.ended = self.now
        return {finding.kind for finding in violations(self.history)}

    def unsafe(self) -> set[str]:
        """Return the kinds of violation found, ignoring those that only mean that the rollout has not finished."""
        return self.kinds() - {"unfinished", "silent", "silent-deadlock"}
