"""Inject a scenario's disturbances (faults, commits, Argo commands) when the events that trigger them occur."""

from collections import Counter
from dataclasses import asdict
from random import Random

from guards.simulator import faults, lifecycle
from guards.simulator.records import MachineRecord, Pool
from tests.driver import Killed
from tests.replicated.cluster import Stopped, Workflow
from tests.replicated.model.facts import Interval
from tests.replicated.recorder import BAD_SPECS, Recorder, stuck_step
from tests.replicated.scenario import Disturbance


class Disturber:
    """The injector of a scenario's disturbances: machine faults, commits and Argo commands.

    Each kind of disturbance is a method that returns a description of what it did, or None if it found no target.
    """

    def __init__(self, recorder: Recorder) -> None:
        self.recorder, self.cluster = recorder, recorder.cluster
        self.impaired: set[str] = set()
        """Machines with a temporary fault."""
        self._founding = {pool.name: pool.template for pool in self.cluster.pools()}
        self._seen: Counter[str] = Counter()
        self._patch = 1
        self.cluster.listeners.append(self._on_anchor)

    def _on_anchor(self, anchor: str) -> None:
        self._seen[anchor] += 1
        for disturbance in self.cluster.scenario.disturbances:
            if (disturbance.anchor, disturbance.occurrence) == (anchor, self._seen[anchor]):
                self.cluster.after(disturbance.delay, self._apply, disturbance)

    def _apply(self, disturbance: Disturbance) -> None:
        action = getattr(self, disturbance.kind.replace("-", "_"))
        self._report(action(Random(disturbance.seed)))

    def _report(self, description: str | None) -> None:
        if description:
            self.recorder.note(f"disturbance: {description}")
            self.recorder.observe()

    # Machines

    def _machine(self, random: Random) -> MachineRecord | None:
        """Pick a healthy machine, preferably an outdated one."""
        healthy = [m for m in self.cluster.machines() if m.serving and m.booted and m.name not in self.impaired]
        return random.choices(healthy, [1 if m.up_to_date else 3 for m in healthy])[0] if healthy else None

    def _impair(self, machine: MachineRecord, seconds: float, fault: str, restore) -> str:
        def end() -> None:
            self.impaired.discard(machine.name)
            if machine.deleted is None:
                restore(self.cluster, machine.name)
                self.cluster.poke(machine.pool)
                self._report(f"end of {fault} on {machine.name}")

        self.impaired.add(machine.name)
        self.cluster.after(seconds, end)
        return f"{fault} on {machine.name} for {seconds:.0f}s"

    def pressure(self, random: Random) -> str | None:
        if machine := self._machine(random):
            faults.pressure(self.cluster, machine.name, True)
            return self._impair(machine, random.uniform(20, 900), "pressure", lambda *at: faults.pressure(*at, False))
        return None

    def reboot(self, random: Random) -> str | None:
        if machine := self._machine(random):
            seconds = random.uniform(10, 0.6 * self.cluster.scenario.settings.repair_after)
            self.cluster.plan(machine.name, reboot=seconds)
            lifecycle.reboot(self.cluster, machine)
            return self._impair(machine, seconds + machine.plan.ready + 1, "reboot", lambda *_: None)
        return None

    def outage(self, random: Random) -> str | None:
        if machine := self._machine(random):
            fault = random.choice((faults.not_ready, faults.not_ready, faults.power_loss))
            fault(self.cluster, machine.name)
            seconds = self.cluster.scenario.settings.repair_after + random.uniform(60, 400)
            return self._impair(machine, seconds, fault.__name__, faults.recover)
        return None

    def blip(self, random: Random) -> str | None:
        if machine := self._machine(random):
            faults.not_ready(self.cluster, machine.name)
            return self._impair(machine, random.uniform(3, 25), "kubelet restart", faults.recover)
        return None

    def dead_machine(self, random: Random) -> str | None:
        if machine := self._machine(random):
            fault = random.choice((faults.not_ready, faults.power_loss))
            fault(self.cluster, machine.name)
            self.recorder.dead.add(machine.name)
            return f"permanent {fault.__name__} on {machine.name}"
        return None

    def delete(self, random: Random) -> str | None:
        """Delete a healthy machine manually.

        As the docs require, spare the control plane while one of its machines is down.
        """
        machine, control_plane = self._machine(random), self.cluster.control_plane
        if machine is None or (machine.pool is control_plane and self.cluster.down_now("control-plane") > 0):
            return None
        faults.delete(self.cluster, machine.name)
        return f"manual delete of {machine.name}"

    def broken_source(self, _: Random) -> str | None:
        self.recorder.source_broken = self.cluster.scenario.copies > 0
        return "the check fails from now on" if self.recorder.source_broken else None

    # Commits

    def _pool(self, random: Random) -> Pool:
        pools = self.cluster.pools()
        return random.choices(pools, [2 if pool.name == "a" else 1 for pool in pools])[0]

    def config(self, random: Random) -> str:
        pool = self._pool(random)
        self.cluster.commit(pool.name)
        return f"configuration commit to {pool.name}"

    def version(self, random: Random) -> str:
        """Upgrade the control plane's Kubernetes version, and sometimes the workers' version just
        before or after it.
        """
        self._patch += 1
        version = f"v1.35.{self._patch}"
        workers = [*self.cluster.scenario.workers]
        first, second = random.choice(((["cp"], []), (["cp"], workers), (workers, ["cp"])))

        def wave(pools: list[str]) -> str | None:
            for name in pools:
                self.cluster.change(name, version=f"v1.35.{self._patch}")
            return f"upgrade of {', '.join(pools)} to {version}" if pools else None

        self.cluster.after(2, lambda: self._report(wave(second)))
        return wave(first)

    def bad_commit(self, random: Random) -> str:
        """Commit a bad configuration, and usually revert it some time after its first machine appears."""
        cluster, pool = self.cluster, self._pool(random)
        good, bad = pool.template.config, f"{pool.name}-{pool.generation + 1}-{random.choice([*BAD_SPECS])}"

        def revert() -> None:
            if pool.template.config == bad:
                cluster.change(pool.name, config=good)
                self._report(f"revert of {pool.name} to {good}")

        def has_machine() -> bool:
            return any(machine.template.config == bad for machine in cluster.machines(pool))

        if random.random() < 0.8 and not stuck_step(pool.template):
            delay = random.uniform(5, 900)
            cluster.once(has_machine, lambda: cluster.after(delay, revert))
        cluster.change(pool.name, config=bad)
        return f"bad commit {bad}"

    def revert(self, random: Random) -> str | None:
        """Revert a random changed pool to its configuration from before the rollout, without
        downgrading its version.
        """
        changed = [pool for pool in self.cluster.pools() if pool.template.config != self._founding[pool.name].config]
        if not changed:
            return None
        pool = random.choice(changed)
        self.cluster.change(pool.name, **asdict(self._founding[pool.name]) | {"version": pool.template.version})
        return f"revert of {pool.name} to its first configuration"

    def scale_up(self, random: Random) -> str | None:
        pool = self._pool(random)
        replicas = 5 if pool.name == "cp" else pool.replicas + 1
        return self._scale(pool, replicas) if replicas > pool.replicas else None

    def scale_down(self, random: Random) -> str | None:
        """Scale a pool down, keeping at least as many storage hosts as data copies."""
        scenario, pools = self.cluster.scenario, self.cluster.pools()
        spare = sum(pool.replicas for pool in pools if pool.name in scenario.storage_pools) - scenario.copies
        options = [
            (pool, replicas)
            for pool in pools
            if 0 < (replicas := 3 if pool.name == "cp" else pool.replicas - 1) < pool.replicas
            and (pool.name not in scenario.storage_pools or pool.replicas - replicas <= spare)
        ]
        return self._scale(*random.choice(options)) if options else None

    def _scale(self, pool: Pool, replicas: int) -> str:
        description = f"scaling {pool.name} from {pool.replicas} to {replicas}"
        self.cluster.scale(pool.name, replicas)
        return description

    # Argo

    def _workflow(self) -> Workflow | None:
        """Return the latest Workflow, or None if it is ending, suspended or stopped."""
        run = self.cluster.runs[-1]
        return run if run.exit is None and not run.spec else None

    def stop(self, random: Random) -> str | None:
        def signal() -> None:
            if self.cluster.pod not in (None, "report") and self.cluster.runs[-1] is run:
                self.cluster.end_pod(Stopped)

        if run := self._workflow():
            run.set_spec({"shutdown": "Stop"})
            self.recorder.history.halts.append(Interval(self.cluster.seconds))
            self.cluster.after(random.uniform(0.2, 3), signal)
            return f"argo stop {run.name}"
        return None

    def suspend(self, random: Random) -> str | None:
        def resume() -> None:
            run.set_spec({})
            self._report(f"argo resume {run.name}")

        if run := self._workflow():
            seconds = random.uniform(30, 900)
            run.set_spec({"suspend": True})
            self.recorder.history.halts.append(Interval(self.cluster.seconds, self.cluster.seconds + seconds))
            self.cluster.after(seconds, resume)
            return f"argo suspend {run.name} for {seconds:.0f}s"
        return None

    def lose_pod(self, _: Random) -> str | None:
        if self.cluster.pod is None or self.cluster.fate:
            return None
        self.cluster.end_pod(Killed)
        return f"loss of the {self.cluster.pod} pod"
