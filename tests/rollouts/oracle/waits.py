"""Seeded random rollouts that combine soak times, health checks, approvals and windows with events such as pod kills
and new commits.

The invariants follow the requirements and the manual. They use the simulator's records and none of the gate's logic.
"""

import json
import math
from collections.abc import Iterator
from dataclasses import asdict, dataclass, replace
from functools import partial
from random import Random
from types import SimpleNamespace

from guards.checks.monitor import CheckMonitor
from guards.checks.outcome import CheckOutcome
from guards.checks.prometheus import evaluate_response
from guards.core.verdict import Result
from guards.kube.api.exchange import Response
from guards.shared.check_specs import Check, PrometheusCheck, encode_checks
from guards.shared.naming import DELETE_MACHINE, UPDATE_IN_PROGRESS
from guards.simulator import LAB, faults
from guards.simulator.records import MachineRecord, PoolRecord, Template
from tests.support.driver import Killed
from tests.support.rollouts.harness import Abandoned, Cluster, Run, pages
from tests.support.rollouts.judge import available, leaving
from tests.support.simulator import extra_faults

HOUR = 3600
PERIOD = 3 * HOUR
ROUNDING = 1
"""The tolerance in seconds for Kubernetes timestamps, which have whole seconds."""
RESULT_EXPIRES, REVOCATION_GRACE, STUCK_AFTER = 30, 40, 180
LAST_START = 20 * 60
"""With less of a window left, a run may find it too short for a replacement."""
REPAIR_WITHIN = 150
"""The seconds allowed for a repair permit: 30 s to count as broken, a revoked permit's grace period, and two polls."""
POOLS = ("cp", "a", "b")
CHECK_FAULTS = ("check fails", "check errors", "check is empty", "check hangs")
EVENTS = ("kill", "stop", "commit", "revert", "node flaps", "node breaks", *CHECK_FAULTS)


@dataclass(frozen=True)
class Event:
    what: str
    after_machines: int
    delay: float
    pool: str = "a"
    lasts: float = 60


@dataclass(frozen=True)
class Scenario:
    seed: int = 0
    provider: str = "talos"
    in_place: bool = False
    sizes: tuple[int, int] = (2, 1)
    changed: tuple[str, ...] = ("a", "b")
    budget: int = 1
    min_ready: int = 0
    held_for: float = 5
    """Seconds before the first run, during which the controllers back off."""
    soak: int = 0
    stable_for: int = 0
    check_pool: str = ""
    rebuild: float = 0
    """The seconds for which the health check fails after a machine is removed."""
    after_first: bool = False
    before_workers: bool = False
    window: tuple[int, int] | None = None
    """The maintenance window: the minute of every third hour at which it opens, and its length in minutes."""
    early_resume: bool = False
    events: tuple[Event, ...] = ()

    def checks(self) -> list[Check]:
        pool = {"": "", "cp": "control-plane"}.get(self.check_pool, f"workers/{self.check_pool}")
        source = PrometheusCheck("http://prometheus", "healthy")
        return [Check("storage", self.stable_for, source, pool=pool)] if self.stable_for else []

    def parameters(self) -> dict[str, str]:
        canary = {"soak": f"{self.soak}s", "afterFirstMachine": self.after_first, "beforeWorkers": self.before_workers}
        hours = range(0, 24, PERIOD // HOUR)
        windows = [f"{hour:02}:{self.window[0]:02} {self.window[1]}m" for hour in hours] if self.window else []
        return {
            "controlPlaneProvider": self.provider, "workerOrder": "a,b", "maxConcurrentUnavailable": str(self.budget),
            "stuckAfter": f"{STUCK_AFTER}s", "deadline": "90m", "canary": json.dumps({"": canary}),
            "checks": encode_checks(self.checks()) if self.stable_for else "",
            "windows": "; ".join(windows), "repairAfter": "30s",
        }  # fmt: skip

    def window_left(self, at: float) -> float:
        """Return the seconds until the maintenance window closes. Zero or negative outside a window."""
        return self.window[1] * 60 - (at - self.window[0] * 60) % PERIOD if self.window else math.inf


def generate(seed: int) -> Scenario:
    random = Random(f"waits {seed}")
    pick = random.choice
    provider = pick(("talos", "talos-community"))
    events = [
        Event(pick(EVENTS), random.randint(0, 4), random.uniform(0, pick((40, 400))), pick(POOLS), pick((8, 60, 500)))
        for _ in range(random.randint(0, 5))
    ]
    return Scenario(
        seed=seed,
        provider=provider,
        in_place=provider == "talos-community" and pick((False, True)),
        sizes=(pick((1, 2, 3)), pick((1, 2))),
        changed=pick((POOLS, POOLS, ("cp",), ("cp", "b"), ("a", "b"))),
        budget=pick((1, 1, 1, 2)),
        min_ready=pick((0, 0, 45)),
        held_for=pick((5, 5, 1300)),
        soak=pick((0, 100, 400)),
        stable_for=pick((0, 20, 60, 200)),
        check_pool=pick(("", "", "", *POOLS)),
        rebuild=pick((0, 0, 400)),
        after_first=pick((False, True)),
        before_workers=pick((False, False, True)),
        window=pick((None, (0, 22), (random.randrange(60), 22), (random.randrange(60), 30))),
        early_resume=pick((False, True)),
        events=tuple(events),
    )


@dataclass(frozen=True)
class Approval:
    """The state of the cluster when the run asked for approval."""

    specs: dict[str, Template]
    started: set[str]
    """The pools that already had a machine with the approved spec."""
    finished: set[str]


def in_service(machine: MachineRecord) -> bool:
    return available(machine) and machine.is_reported_available() and UPDATE_IN_PROGRESS not in machine.annotations


class Workflow(Run):
    def step(self, verb: str) -> Result:
        try:
            return super().step(verb)
        finally:
            self.cluster.pod_since = math.inf

    def operate(self) -> None:
        """Run the workflow to its end, as an operator who grants every approval and may resume
        early or stop the run.
        """
        cluster = self.cluster
        try:
            while (result := self._round()).suspension:
                self._suspend(result)
                cluster.suspend(result)
                if cluster.take("stop"):
                    self.stop_suspended()
                    return
                self._end_suspension("Succeeded")
        except Abandoned:
            self.stop()
            self.fail_pod()
        else:
            self.exit, self.sentence = result.exit, result.sentence
            cluster.judge_end(self)
        self.step("report")
        self.publish("Succeeded" if self.exit == 0 else "Failed")


class Rollout(Cluster):
    """A simulated cluster that runs one scenario and collects the invariants that the run violates."""

    def __init__(self, scenario: Scenario, configured: Scenario | None = None, **parameters: str) -> None:
        """Configure the runs from `configured` and `parameters`, but check the invariants against `scenario`."""
        workers = dict(zip("ab", scenario.sizes, strict=True))
        timings = replace(LAB, ready=(3, 40))
        super().__init__(seed=scenario.seed, provider=scenario.provider, workers=workers, timings=timings)
        self.scenario, self.configured = scenario, configured or scenario
        self.parameters = self.configured.parameters() | parameters
        self.random = Random(scenario.seed)
        self.violations: dict[str, str] = {}
        self.original = self.specs()
        self.run_specs = self.specs()
        self.run_since = self.pod_since = math.inf
        self.approvals: list[Approval] = []
        self.pending: set[str] = set()
        self.departures: list[tuple[float, str]] = []
        self.arrivals: list[tuple[float, MachineRecord]] = []
        self.evaluations: list[tuple[float, bool]] = []
        self.check_fault = ("", -math.inf)
        self.unreadable_since = math.inf
        self.failed: dict[str, float] = {}
        self.node_trouble = self.incomplete = -math.inf
        self._away: set[str] = set()
        self._known = {machine.name for machine in self.machines()}
        self._confirmed = 0
        """The number of machines that had been replaced when the health check last passed stably with every machine in
        service.
        """
        self._seen = self._judged = self._paged = 0
        self._monitor = CheckMonitor({}, self)
        self.receiver = SimpleNamespace(send=self._notified)
        self.control_plane.in_place = scenario.in_place
        self.change_pool_spec("a", min_ready=scenario.min_ready)
        self.commit(*scenario.changed)
        self.advance(scenario.held_for)
        self.event_callbacks.append(self._record)
        self.around_write = self._written
        self._tick()
        for event in scenario.events:
            self.schedule_when(partial(self._is_due, event), partial(self.after, event.delay, self._happen, event))

    def play(self) -> dict[str, str]:
        """Submit runs until one succeeds, allowing two extra runs per event, and return the violations."""
        for _ in range(1 + 2 * len(self.scenario.events)):
            self.approvals, self.run_specs, self.run_since = [], self.specs(), self.seconds
            run = Workflow(self, **self.parameters, acknowledge="true")
            run.operate()
            if run.exit == 0:
                return self.violations
            self.advance(600 if run.exit else 20)
        self.violate("finishes", self.runs[-1].sentence)
        return self.violations

    def specs(self) -> dict[str, Template]:
        return {pool.name: pool.template for pool in self.pools()}

    def violate(self, invariant: str, why: str) -> None:
        print(f"{self.now():%T} VIOLATED {invariant}: {why}")
        self.violations.setdefault(invariant, f"{self.now():%T} {why}")

    # Events

    def _is_due(self, event: Event) -> bool:
        return len(self.departures) >= event.after_machines

    def _happen(self, event: Event) -> None:
        print(f"{self.now():%T} {event}")
        if event.what in ("kill", "stop"):
            self.pending.add(event.what)
            self.resync()
        elif event.what == "commit":
            self.commit(event.pool)
        elif event.what == "revert":
            self.change_pool_spec(event.pool, **asdict(self.original[event.pool]))
        elif event.what in CHECK_FAULTS:
            self.check_fault = event.what, self.seconds + event.lasts
        elif not self.failed:
            self._fail_node(event)

    def _fail_node(self, event: Event) -> None:
        """Break the pool's oldest outdated machine, which every controller removes first, or make
        its newest one flap.
        """
        serving = [m for m in self.machines(self.pool(event.pool)) if m.is_serving]
        breaks = event.what == "node breaks"
        for machine in [m for m in serving if not m.up_to_date][:1] if breaks else serving[-1:]:
            faults.not_ready(self, machine.name)
            if breaks and not self.scenario.in_place:
                faults.annotate_machine(self, machine.name, DELETE_MACHINE)
            self.failed[machine.name] = self.seconds if breaks else math.inf
            self.after(900 if breaks else event.lasts, self._recover, machine)

    def _recover(self, machine: MachineRecord) -> None:
        del self.failed[machine.name]
        if not (machine.deleted or machine.is_rebooting):
            extra_faults.recover(self, machine.name)

    def take(self, event: str) -> bool:
        found = event in self.pending
        self.pending.discard(event)
        return found

    def wait(self, seconds):
        woken = super().wait(seconds)
        if self.take("kill"):
            raise Killed
        if self.take("stop"):
            raise Abandoned
        return woken

    def suspend(self, result: Result) -> None:
        if result.resume_in is None:
            new = {pool.name: [m.up_to_date for m in self.machines(pool) if not leaving(m)] for pool in self.pools()}
            started, finished = ({name for name in new if test(new[name])} for test in (any, all))
            self.approvals.append(Approval(self.specs(), started, finished))
            seconds = self.random.choice((10, 400, 2000))
        else:
            early = self.scenario.early_resume and self.random.random() < 0.5
            seconds = result.resume_in.total_seconds() * (self.random.random() if early else 1)
        self.advance(seconds)
        self.suspended_for += seconds
        assert self.seconds < 96 * HOUR, "the run never ends"

    # The check

    def readings_of_a_new_pod(self):
        self.pod_since = self.seconds
        self._monitor = CheckMonitor(dict.fromkeys(self.configured.checks(), self._query), self, self.resync)
        return self._monitor.readings

    def _fault(self) -> str:
        rebuilding = self.departures and self.seconds < self.departures[-1][0] + self.scenario.rebuild
        return self.check_fault[0] if self.seconds < self.check_fault[1] else "check fails" if rebuilding else ""

    def _query(self) -> CheckOutcome:
        fault = self._fault()
        self.evaluations.append((self.seconds, not fault))
        if fault == "check errors":
            self.unreadable_since = min(self.unreadable_since, self.seconds)
            raise ConnectionError
        self.unreadable_since = math.inf
        samples = [] if fault == "check is empty" else [{"metric": {}, "value": [0, "0" if fault else "1"]}]
        body = {"status": "success", "data": {"resultType": "vector", "result": samples}}
        return evaluate_response(Response(200, {}, json.dumps(body).encode()), "url")

    def _tick(self) -> None:
        if self.pod_since < math.inf:
            for check in self._monitor.evaluators if self._fault() != "check hangs" else ():
                self._monitor.evaluate(check)
            if not self._away.difference(self.removed) and "check" not in dict(self._unfinished_waits(checked=True)):
                self._confirmed = len(self.arrivals)
            self._judge_repair()
            self._judge_pages()
        self.after(5, self._tick)

    def _passing_for(self) -> float:
        since = self.seconds
        for at, passed in reversed(self.evaluations):
            if not passed or since - at > RESULT_EXPIRES + 5:
                break
            since = at
        return self.seconds - since

    # Ground truth

    def _record(self) -> None:
        if self.failed:
            self.node_trouble = self.seconds
        if self.latest_resource_version == self._seen:
            return
        self._seen = self.latest_resource_version
        for machine in self.machines():
            if machine.name not in self._known:
                self._known.add(machine.name)
                self._away.add(machine.name)
            gone = leaving(machine) or UPDATE_IN_PROGRESS in machine.annotations
            if gone and machine.name not in self._away:
                self._away.add(machine.name)
                self.departures.append((self.seconds, machine.pool.name))
                if self.scenario.window_left(self.seconds) <= 0:
                    self.violate("window", f"{machine.name} goes outside a window")
            elif machine.name in self._away and in_service(machine):
                self._away.remove(machine.name)
                self.arrivals.append((self.seconds, machine))

    def _since_last_replacement(self) -> float:
        """Return the seconds for which the last replacement has been available. A NotReady Node restarts the count."""
        if not self.arrivals:
            return math.inf
        at, machine = self.arrivals[-1]
        if in_service(machine):
            return (
                self.now() - machine.conditions["Ready"].last_transition_at
            ).total_seconds() - machine.pool.min_ready
        return self.seconds - at

    # The invariants

    def _written(self, body, send):
        stored = send()
        for grant in self.grants[self._judged :]:
            objections = list(self._schedule_objections(grant.pool)) if grant.machines else []
            if any(available(self.machine(name)) for name in grant.machines):
                objections += self._objections(grant.pool)
            for invariant, why in objections:
                self.violate(invariant, f"permit for {grant.machines}: {why}")
        self._judged = len(self.grants)
        return stored

    def _objections(self, pool: PoolRecord) -> Iterator[tuple[str, str]]:
        scenario = self.scenario
        previous = [name for _, name in self.departures[-1:] if self._confirmed < len(self.departures)]
        waits = self._unfinished_waits(checked=scenario.check_pool in ("", pool.name, *previous))
        yield from (each for each in waits if scenario.budget == 1 or each[0] != "soak")  # else two may be open

    def _schedule_objections(self, pool: PoolRecord) -> Iterator[tuple[str, str]]:
        """Every machine of these rollouts has been Ready, so this also applies to one that is down."""
        scenario = self.scenario
        if (left := scenario.window_left(self.seconds)) < REVOCATION_GRACE:
            yield "window", f"{left:.0f}s are left"
        approvals = [each for each in self.approvals if each.specs == self.specs()]
        if pool.scope == "workers":
            approvals = [each for each in approvals if "cp" in each.finished]
            if scenario.before_workers and not approvals:
                yield "approval", "before the workers"
        earlier = POOLS[: POOLS.index(pool.name)] if scenario.budget == 1 else ()
        singles = {m.pool.name for at, m in self.arrivals if at > self.run_since and m.pool.replicas == 1}
        for name in (pool.name, *singles.intersection(earlier)) if scenario.after_first else ():
            started = any(m.up_to_date and not leaving(m) for m in self.machines(self.pool(name)))
            if started and not any(name in each.started for each in approvals):
                yield "approval", f"after the first machine of {name}"

    def _unfinished_waits(self, *, checked: bool) -> Iterator[tuple[str, str]]:
        since, stable_for = self._since_last_replacement(), self.scenario.stable_for
        if since < self.scenario.soak - ROUNDING:
            yield "soak", f"the last replacement has been available for {since:.0f}s"
        if checked and stable_for and (passed := min(self._passing_for(), since)) < stable_for - ROUNDING:
            yield "check", f"it has passed for {passed:.0f}s"

    def _judge_repair(self) -> None:
        """Record a violation if a broken, outdated machine that is the only one down gets no permit although the soak
        time, the health check and the schedule allow one.
        """
        down = sum(pool.replicas for pool in self.pools()) - sum(map(in_service, self.machines()))
        if down > 1 or self.specs() != self.run_specs or any(self._unfinished_waits(checked=True)):
            self.incomplete = self.seconds
        for name, since in self.failed.items():
            machine = self.machine(name)
            if machine is None or machine.up_to_date or name in self._away:
                continue
            if any(self._schedule_objections(machine.pool)) or self.scenario.window_left(self.seconds) < LAST_START:
                self.incomplete = self.seconds
            permitted = any(name in grant.machines and grant.ended > since for grant in self.grants)
            if not permitted and self.seconds - max(since, self.pod_since, self.incomplete) > REPAIR_WITHIN:
                self.violate("repair", f"{name} is broken and has no permit")

    def _is_troubled(self) -> bool:
        return self.seconds - self.node_trouble < STUCK_AFTER

    def _judge_pages(self) -> None:
        """A run pages for a Node in trouble, and for a check that it has been unable to read for `stuckAfter`."""
        found = pages(self)
        is_unreadable = self.seconds - self.unreadable_since >= STUCK_AFTER - ROUNDING
        for page in found[self._paged :]:
            if not (self._is_troubled() or (is_unreadable and "[check]" in page)):
                self.violate("page", page)
        self._paged = len(found)

    def _notified(self, message) -> None:
        if message.urgent and self.runs[-1].exit == 0:
            self.violate("page", message.text)

    def judge_end(self, run: Run) -> None:
        if run.exit == 0:
            if not self.converged:
                self.violate("success", f"not converged: {run.sentence}")
            rolled = [name for at, name in self.departures if at > self.run_since]
            checked = self.scenario.check_pool in ("", *rolled[-1:]) and self._confirmed < len(self.departures)
            for invariant, why in self._unfinished_waits(checked=checked) if self.departures else ():
                self.violate("success", f"{invariant}: {why}: {run.sentence}")
        elif not (self._is_troubled() or ("[new-run]" in run.sentence and self.specs() != self.run_specs)):
            self.violate("timeout" if run.exit == 4 else "failure", run.sentence)
