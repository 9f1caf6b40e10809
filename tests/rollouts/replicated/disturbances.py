"""Inject a scenario's disturbances (faults, commits, Argo commands) when the events that trigger them occur."""

from collections import Counter
from collections.abc import Callable
from random import Random

from guards.simulator import faults
from guards.simulator.admission import is_remediation_due
from guards.simulator.controllers import lifecycle
from guards.simulator.controllers.health_checks import add_health_check
from guards.simulator.records import MachineRecord, PoolRecord
from tests.rollouts.replicated.cluster import Workflow
from tests.rollouts.replicated.hardware import Hardware
from tests.rollouts.replicated.model.facts import ClockStep
from tests.rollouts.replicated.recorder import Recorder
from tests.rollouts.replicated.repository import Repository, flaw_of, stores
from tests.rollouts.replicated.scenario import HARDWARE_FAULTS, NEW_POOL, Disturbance
from tests.rollouts.replicated.slow_api import LATEST_WRITE
from tests.rollouts.replicated.terminal import Terminal
from tests.support.driver import Killed
from tests.support.hooks.argo import AFTER, BEFORE, Call
from tests.support.simulator import clocks, extra_faults

CLUSTER = "--cluster homelab"


class Disturber:
    """The injector of a scenario's disturbances: machine faults, commits and Argo commands.

    Each kind of disturbance is a method that returns a description of what it did, or None if it found no target.
    """

    def __init__(self, recorder: Recorder, repository: Repository, terminal: Terminal) -> None:
        self.recorder, self.cluster = recorder, recorder.cluster
        self._repository, self._terminal = repository, terminal
        self.stopped = False
        """Set when the faults stop: no further disturbance begins, except a fault of the hardware."""
        self._hardware = Hardware(recorder, self._later)
        self.under_way = 0
        """The number of disturbances that are about to begin or to end."""
        self.injected: list[str] = []
        self.last_event = 0.0
        self._failing: list[str] = []
        self._broken_hook: str | None = None
        """The machine whose `afterMachine` hook never succeeds. Empty for the next machine."""
        self._seen: Counter[str] = Counter()
        self._patch = 1
        self.cluster.listeners.append(self._on_anchor)
        self.cluster.hook_succeeds = self._hook_succeeds

    def _on_anchor(self, anchor: str) -> None:
        self._seen[anchor] += 1
        for disturbance in self.cluster.scenario.disturbances:
            is_due = (disturbance.anchor, disturbance.occurrence) == (anchor, self._seen[anchor])
            if is_due and (disturbance.kind in HARDWARE_FAULTS or not self.stopped):
                self._later(disturbance.delay, lambda each=disturbance: self._apply(each))

    def _apply(self, disturbance: Disturbance) -> str | None:
        injector = self._hardware if disturbance.kind in HARDWARE_FAULTS else self
        description = getattr(injector, disturbance.kind.replace("-", "_"))(Random(disturbance.seed))
        self.injected += [disturbance.kind] if description else []
        return description

    def _later(self, seconds: float, action: Callable[[], str | None]) -> None:
        def act() -> None:
            self.under_way -= 1
            self._report(action())

        self.under_way += 1
        self.cluster.after(seconds, act)

    def _report(self, description: str | None) -> None:
        if description:
            self.last_event = self.cluster.seconds
            self.recorder.note(f"disturbance: {description}")
            self.recorder.observe()

    # Machines

    def _machine(self, random: Random, suits: Callable[[MachineRecord], bool] = bool) -> MachineRecord | None:
        """Pick a healthy machine of a gated pool, preferably an outdated one."""
        known = self.recorder.history.states[-1].machines
        healthy = [m for m in self.cluster.machines() if m.is_serving and m.has_finished_boot and m.name in known]
        healthy = [
            m for m in healthy if not (known[m.name].faulted or known[m.name].updating or known[m.name].bad_spec)
        ]
        healthy = [m for m in healthy if m.pool.name != self.cluster.scenario.exempt and suits(m)]
        return random.choices(healthy, [1 if m.up_to_date else 3 for m in healthy])[0] if healthy else None

    def _spares_quorum(self, machine: MachineRecord) -> bool:
        """Return whether the machine is a worker, or all other etcd members are in service."""
        state, pool = self.recorder.history.states[-1], machine.pool
        whole = not state.shortfall(pool.name) and self.cluster.count_down_replicas("control-plane") <= 0
        return pool is not self.cluster.control_plane or whole

    def _spares_data(self, machine: MachineRecord) -> bool:
        return not self.recorder.history.states[-1].last_copies([machine.name]) and self._spares_quorum(machine)

    def _impair(self, machine: MachineRecord, seconds: float, fault: str, restore) -> str:
        def end() -> str | None:
            self.recorder.faulted.discard(machine.name)
            if machine.deleted is not None:
                return None
            if not machine.is_rebooting and machine.reboot_count == boots:  # an in-place update may have rebooted it
                restore(self.cluster, machine.name)
            self.cluster.schedule_reconcile(machine.pool)
            return f"end of {fault} on {machine.name}"

        boots = machine.reboot_count
        self.recorder.faulted.add(machine.name)
        self._later(seconds, end)
        return f"{fault} on {machine.name} for {seconds:.0f}s"

    def _delete(self, machine: MachineRecord) -> None:
        self.recorder.deleted_by_hand.add(machine.name)
        faults.delete(self.cluster, machine.name)

    def pressure(self, random: Random) -> str | None:
        if machine := self._machine(random):
            extra_faults.pressure(self.cluster, machine.name, True)
            return self._impair(
                machine, random.uniform(20, 500), "pressure", lambda *at: extra_faults.pressure(*at, False)
            )
        return None

    def reboot(self, random: Random) -> str | None:
        if machine := self._machine(random, self._spares_quorum):
            seconds = random.uniform(10, 0.6 * self.cluster.scenario.settings.repair_after)
            self.cluster.plan(machine.name, reboot=seconds)
            lifecycle.reboot(self.cluster, machine)
            return self._impair(machine, seconds + machine.plan.ready + 1, "reboot", lambda *_: None)
        return None

    def outage(self, random: Random) -> str | None:
        if machine := self._machine(random, self._spares_quorum):
            fault = random.choice((faults.not_ready, faults.not_ready, faults.cut_power))
            fault(self.cluster, machine.name)
            seconds = self.cluster.scenario.settings.repair_after + random.uniform(60, 200)
            return self._impair(machine, seconds, fault.__name__, extra_faults.recover)
        return None

    def blip(self, random: Random) -> str | None:
        if machine := self._machine(random):
            faults.not_ready(self.cluster, machine.name)
            return self._impair(machine, random.uniform(3, 25), "kubelet restart", extra_faults.recover)
        return None

    def dead_machine(self, random: Random) -> str | None:
        machine = self._machine(random, self._spares_quorum)
        return machine and self._fail(machine, random.choice((faults.not_ready, faults.cut_power)))

    def _fail(self, machine: MachineRecord, fault) -> str:
        fault(self.cluster, machine.name)
        self.recorder.faulted.add(machine.name)
        self.recorder.observe()
        return f"permanent {fault.__name__} on {machine.name}"

    def dead_machines(self, random: Random) -> str:
        """Let several machines fail for good. They keep their disks, which may hold every copy of a volume."""
        return "; ".join(filter(None, (self.dead_machine(random) for _ in range(random.choice((2, 2, 3))))))

    def second_failure(self, random: Random) -> str | None:
        """Let a kubelet die, and cut another machine's power shortly before the first one counts as broken."""

        def cut_power() -> str | None:
            other = self._machine(random, self._spares_quorum)
            return other and self._fail(other, faults.cut_power)

        if machine := self._machine(random, lambda m: not m.up_to_date and self._spares_quorum(m)):
            self._later(self.cluster.scenario.settings.repair_after - random.uniform(10, 45), cut_power)
        return machine and self._fail(machine, faults.not_ready)

    def delete(self, random: Random) -> str | None:
        if machine := self._machine(random, self._spares_data):
            self._delete(machine)
            return f"manual delete of {machine.name}"
        return None

    def health_check(self, random: Random) -> str | None:
        """Let a Node fail under a MachineHealthCheck. The gate may hold it for a worker, but not for a member."""
        machine = self._machine(random, lambda m: self._spares_data(m) and (m.up_to_date or m.pool.name == "cp"))
        if machine is None:
            return None
        self._fail(machine, faults.not_ready)
        if machine.pool.name == "cp":
            self._remediate(machine, random.uniform(30, 150))
        else:
            machine.labels["checked"] = machine.name
            add_health_check(self.cluster, machine.name, {"checked": machine.name}, random.uniform(30, 150))
            self.cluster.schedule_when(lambda: machine.deleted is not None, lambda: self._judge_remediation(machine))
        return f"{machine.name} fails its MachineHealthCheck"

    def _judge_remediation(self, machine: MachineRecord) -> None:
        """A MachineHealthCheck may not wipe a worker while the copies of a machine that a run removed are missing."""
        if not is_remediation_due(machine) or machine.name in self.recorder.deleted_by_hand:
            return
        self.last_event = self.cluster.seconds
        self.recorder.note(f"disturbance: remediation deletes {machine.name}")
        state = self.recorder.history.states[-1]
        permitted = {name for each in self.recorder.history.departures if each.permit for name in each.machines}
        missing = {copy.lost_with for volume in state.volumes for copy in volume} & permitted
        is_open = (self.cluster.admission.cached_revision.status or {}).get("overrides")
        if state.checked and not is_open:  # without a check, a replacement closes before the rebuild ends
            assert not missing, f"a MachineHealthCheck has deleted {machine.name} during the rebuild of {missing}"

    def lost_host(self, random: Random) -> str | None:
        """Let a server die for good. Usually its Machine is then deleted, and the successor finds no host."""
        machine = self._machine(random, self._spares_data)
        if machine and random.random() < 0.7:
            self._remediate(machine, random.uniform(60, 150))
        return machine and self._lose_host(machine)

    def lost_hosts(self, random: Random) -> str:
        """Let the servers of several workers die for good, and leave their Machines to the operator."""
        count = random.choice((2, 2, 3))
        machines = (self._machine(random, lambda m: m.pool.name == "a" and self._spares_data(m)) for _ in range(count))
        return "; ".join(self._lose_host(each) for each in machines if each)

    def _lose_host(self, machine: MachineRecord) -> str:
        machine.server_address = ""
        self._fail(machine, faults.cut_power)
        return f"the host of {machine.name} is lost"

    def stuck_deletion(self, random: Random) -> str | None:
        if machine := self._machine(random, lambda m: not m.up_to_date):
            faults.make_deletion_hang(self.cluster, machine.name)
        return machine and f"the wipe of {machine.name} will not end"

    def failed_wipe(self, random: Random) -> str | None:
        """Let the server of an outdated machine work until the machine is deleted, and never return."""
        if machine := self._machine(random, lambda m: not m.up_to_date):
            self.cluster.schedule_when(
                lambda: machine.deleted is not None, lambda: setattr(machine, "server_address", "")
            )
        return machine and f"the host of {machine.name} will not return"

    def _remediate(self, machine: MachineRecord, seconds: float) -> None:
        def delete() -> str | None:
            others = [m for m in self.cluster.machines(machine.pool) if m is not machine]
            if machine.deleted or (machine.pool.name == "cp" and not all(m.is_serving for m in others)):
                return None
            self._delete(machine)
            return f"remediation deletes {machine.name}"

        self.recorder.faulted.add(machine.name)
        self._later(seconds, delete)

    def broken_source(self, _: Random) -> str | None:
        self.recorder.source_broken = self.cluster.scenario.checked
        return "the check fails from now on" if self.recorder.source_broken else None

    # Clocks

    def clock_step(self, random: Random) -> str:
        return self.step_clocks(random.choice((-1800, -300, -90, 90, 600, 3600, 7200)))

    def clock_step_between_runs(self, random: Random) -> str | None:
        """Stop the run. Then let a kubelet fail for less than `repairAfter`, and step the clocks ahead."""

        def strike() -> str:
            if machine := self._machine(random, lambda m: not m.up_to_date and self._spares_quorum(m)):
                faults.not_ready(self.cluster, machine.name)
                seconds = 0.9 * self.cluster.scenario.settings.repair_after
                self._report(self._impair(machine, seconds, "not_ready", extra_faults.recover))
            return self.step_clocks(random.choice((600, 3600, 7200)), other_host=random.random() < 0.5)

        stopped = self.stop(random)
        if stopped:
            self.cluster.schedule_when(lambda: self.cluster.active_run is None, lambda: self._later(0, strike))
        return stopped

    def step_clocks(self, seconds: float, *, other_host: bool = False) -> str:
        """Step the clocks. With `other_host`, the next pod runs on a host whose uptime no earlier pod has seen."""
        unseen = other_host and self.cluster.pod is None
        self.recorder.history.clock_step = ClockStep(self.cluster.seconds, seconds, unseen)
        self.cluster.boot_id = "another host" if unseen else self.cluster.boot_id
        clocks.step_server(self.cluster, seconds)
        return f"the clocks of the management cluster jump by {seconds}s"

    # Hooks

    def failing_hook(self, random: Random) -> str:
        self._failing.append(random.choice((BEFORE, AFTER)))
        return f"the next {self._failing[-1]} hook fails"

    def broken_hook(self, _: Random) -> str:
        self._broken_hook = self._broken_hook or ""
        return f"the next machine's {AFTER} hook fails every time"

    def _hook_succeeds(self, call: Call) -> bool:
        successor = self.cluster.machine(call.values["successor"]) if call.phase == AFTER else None
        if successor and not stores(successor):
            return False  # as a storage step does, the hook waits for the capacity
        if call.phase in self._failing:
            self._failing.remove(call.phase)
            self._report(f"{call.phase} fails once for {call.machine}")
            return False
        if call.phase == AFTER and self._broken_hook in ("", call.machine):
            self._broken_hook = call.machine
            return False
        return True

    # Commits

    def _pool(self, random: Random) -> PoolRecord:
        pools = [pool for pool in self.cluster.pools() if pool.name != self.cluster.scenario.exempt]
        return random.choices(pools, [3 if pool.name == "a" else 1 for pool in pools])[0]

    def config(self, random: Random) -> str:
        pool = self._pool(random)
        self._repository.commit(pool.name)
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
                self.cluster.change_pool_spec(name, version=f"v1.35.{self._patch}")
            return f"upgrade of {', '.join(pools)} to {version}" if pools else None

        self._later(2, lambda: wave(second))
        return wave(first)

    def bad_commit(self, random: Random) -> str:
        """Commit a bad configuration, and sometimes revert it unasked, a while after its first machine appears."""
        cluster, pool = self.cluster, self._pool(random)
        self._repository.commit(pool.name, bad=(pool.name, random.choice(cluster.scenario.bad_specs())))
        bad, delay = pool.template, random.uniform(5, 300)

        def revert() -> str | None:
            return self._revert(pool) if pool.template == bad else None

        def has_machine() -> bool:
            return self.stopped or any(machine.template == bad for machine in cluster.machines(pool))

        if random.random() < 0.5:
            cluster.schedule_when(has_machine, lambda: self.stopped or self._later(delay, revert))
        return f"commit to {pool.name} with the flaw {flaw_of(bad)}"

    def unbootable_pool(self, random: Random) -> str:
        """Fill the empty pool from a configuration with which no machine becomes Ready."""
        flaw = random.choice(("no-node", "never-ready"))
        self._repository.commit(NEW_POOL, bad=(NEW_POOL, flaw))
        return f"{self._scale(self.cluster.pool(NEW_POOL), random.choice((2, 3, 3)))} with the flaw {flaw}"

    def revert(self, random: Random) -> str | None:
        return self._revert(self._pool(random))

    def _revert(self, pool: PoolRecord) -> str | None:
        reverted = self._repository.revert(pool.name)
        return f"revert of {', '.join(reverted)}" if reverted else None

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
            and pool.name != scenario.exempt
            and self.cluster.accepts(pool, replicas)
            and (pool.name not in scenario.storage_pools or pool.replicas - replicas <= spare)
        ]
        return self._scale(*random.choice(options)) if options else None

    def _scale(self, pool: PoolRecord, replicas: int) -> str:
        description = f"scaling {pool.name} from {pool.replicas} to {replicas}"
        self.cluster.scale(pool.name, replicas)
        return description

    # Overrides

    def open_machine(self, random: Random) -> str | None:
        def suits(machine: MachineRecord) -> bool:
            first = self.recorder.history.states[-1].machines[machine.name].first_in_line
            return first and not machine.up_to_date and self._spares_data(machine)

        machine = self._machine(random, suits)
        return machine and self._open(f"--machine {machine.name}", machine.pool, 60)

    def open_pool(self, random: Random) -> str | None:
        machine = self._machine(random, lambda m: not m.up_to_date and m.pool.name != "cp")
        return machine and self._open(f"--pool {machine.pool.name}", machine.pool, random.uniform(10, 100))

    def _open(self, target: str, pool: PoolRecord, seconds: float) -> str | None:
        def close() -> str:
            return self._terminal.run(f"capi-rollout gate close {CLUSTER}").text

        if self._terminal.run(f"capi-rollout gate open {CLUSTER} {target} --reason urgent").exit:
            return None
        self.cluster.trigger_reconcile(pool.name)
        self._later(seconds, close)
        return f"gate open {target}"

    # Argo

    def _workflow(self) -> Workflow | None:
        """Return the active Workflow, or None if it is ending, suspended or stopped."""
        run = self.cluster.active_run
        return run if run and run.exit is None and not run.spec else None

    def stop(self, random: Random) -> str | None:
        if run := self._workflow():
            run.stop_soon(random.uniform(0.2, 3))
        return run and f"argo stop {run.name}"

    def suspend(self, random: Random) -> str | None:
        def resume() -> str | None:
            if not run.spec.get("suspend"):
                return None
            self._terminal.run(f"argo resume -n argo {run.name}")
            return f"argo resume {run.name}"

        if run := self._workflow():
            seconds = random.choice((40, 100, 300, 800))
            run.set_spec({"suspend": True})
            self._later(seconds, resume)
            return f"argo suspend {run.name} for {seconds:.0f}s"
        return None

    def lose_pod(self, _: Random) -> str | None:
        if self.cluster.pod is None or self.cluster.fate:
            return None
        self.cluster.end_pod(Killed)
        return f"loss of the {self.cluster.pod} pod"

    def old_pod(self, random: Random) -> str | None:
        """Let Argo give up a pod that lives on. Argo retries its step, or the run is stopped."""
        cluster, run, seconds = self.cluster, self._workflow(), random.uniform(20, 300)
        if cluster.pod in (None, "report") or cluster.fate or run is None:
            return None
        cluster.let_pod_live_on(seconds)
        if random.random() < 0.7:
            cluster.end_pod(Killed)
        else:
            run.stop_soon(0)
        self._later(seconds, lambda: "end of the old pod")
        return f"the {cluster.pod} pod lives on for {seconds:.0f}s{' after argo stop' if run.stopping else ''}"

    # The API server

    def slow_requests(self, random: Random) -> str:
        return self._for_a_while("slow_requests", random)

    def late_writes(self, random: Random) -> str:
        return self._for_a_while("late_writes", random)

    def _for_a_while(self, name: str, random: Random) -> str:
        seconds, words = random.uniform(20, 200), name.replace("_", " ")
        setattr(self.cluster, name, random)
        self._later(seconds, lambda: setattr(self.cluster, name, None) or f"end of {words}")
        return f"{words} for {seconds:.0f}s"

    def late_removal(self, random: Random) -> str:
        seconds = self.cluster.next_removal_delay = round(random.uniform(10, LATEST_WRITE), 3)
        return f"the next write under a permit is stored {seconds:.0f}s late"
