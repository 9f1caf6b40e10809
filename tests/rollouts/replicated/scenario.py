"""Generate a random test scenario from a seed: a cluster, its configuration and the disturbances to inject."""

from dataclasses import dataclass, replace
from random import Random

from tests.rollouts.replicated.model.facts import Settings

WEIGHTS = {
    "pressure": 4, "reboot": 3, "outage": 3, "blip": 2, "dead-machine": 3, "delete": 2, "health-check": 3,
    "lost-host": 3, "failed-wipe": 3, "broken-source": 1, "failing-hook": 8, "broken-hook": 8,
    "config": 4, "version": 2, "bad-commit": 4, "revert": 2, "scale-up": 2, "scale-down": 3,
    "stop": 2, "suspend": 2, "lose-pod": 3, "open-machine": 2, "open-pool": 1,
}  # fmt: skip
OUTAGES = {
    "dead-machines": 4, "second-failure": 3, "lost-hosts": 4, "stuck-deletion": 3, "unbootable-pool": 3,
    "clock-step": 2, "clock-step-between-runs": 3,
}  # fmt: skip
"""The weights of the disturbances of which a scenario has at most one."""
HARDWARE_FAULTS = {
    "dead-host": 2, "dead-host-and-disk": 3, "host-lost-for-good": 3, "failed-disk": 4, "dead-etcd": 3,
    "degraded-machine": 2, "faulty-successor": 2,
}  # fmt: skip
FIRST_HARDWARE_SEED = 100_000
"""The seeds from this one on have `HARDWARE_FAULTS`."""
DELAYS = ("slow-requests", "late-writes", "late-removal", "old-pod")
LONGEST_LAG = 5.9
"""The longest delay of the admission policy's cache, in seconds."""
NEW_POOL = "c"
"""The pool that has no machine until `unbootable-pool` fills it."""
BAD_SPECS = ("never-ready", "no-node", "degraded", "dies-late")
"""The suffixes of the names of bad machine configurations."""
NO_STORAGE = "no-storage"
"""The suffix of a configuration whose Nodes are Ready, but can keep no copy of a volume."""
LONG_SOAK = 240
"""A soak time that outlasts the life of a machine with the spec `dies-late`."""


@dataclass(frozen=True, slots=True)
class Disturbance:
    kind: str
    anchor: str
    """The event that triggers the disturbance: start, approval, probe (a dry-run write), decision (a permit is being
    sent), hook, grant, question (of `submit --replace`), removal, ready (a Node) or run-ended.
    """
    occurrence: int
    """The number of times that the `anchor` event must occur to trigger the disturbance, counted from 1.

    The disturbance is dropped if the event occurs less often before the faults stop.
    """
    delay: float
    seed: int = 0
    """The random seed that selects the disturbance's target and duration."""


@dataclass(frozen=True, slots=True)
class Scenario:
    seed: int
    settings: Settings
    control_planes: int
    workers: dict[str, int]
    provider: str
    in_place: bool
    """Whether the control plane is updated in place."""
    exempt: str
    """The pool that is not gated, if any."""
    strict: bool
    """Whether `protect: true` holds the scale-downs of workers."""
    changed: tuple[str, ...]
    """The pools that the first commit changes."""
    upgrade: bool
    """The first commit changes the Kubernetes version instead of the configuration."""
    bad: tuple[str, str] | None
    """The pool for which the first commit is bad, and one of `BAD_SPECS`."""
    storage_pools: tuple[str, ...]
    copies: int
    """The number of copies of each volume. With 0 there is no data and no check."""
    rebuild: float
    replenish_after: float
    approval: str
    slow_hardware: bool
    fast_controllers: bool
    request_time: tuple[float, float]
    deletion_order: str
    back_off: bool
    """Whether the gate blocks the rollout for half an hour before the first run, so that the controllers back off."""
    reaction: float
    """The seconds between two looks of the operator."""
    reverts: bool
    """The operator reverts a bad commit instead of correcting it."""
    patient: bool
    """The operator waits for the end of an outage before submitting again."""
    disturbances: tuple[Disturbance, ...]
    unattended: bool = False
    """The operator only submits the first run, and a rollout that does not finish is observed for a day."""
    connected: bool = False
    """Whether runs require heartbeats."""
    unchecked: bool = False
    """Whether no check watches the volumes, so that only the soak time gives them time to rebuild."""
    has_spare: bool = False
    """Whether the operator gets a new host for a worker whose host is lost for good, instead of shrinking its pool."""

    @property
    def checked(self) -> bool:
        return self.copies > 0 and not self.unchecked

    provider_line: str = ""

    def undisturbed(self) -> Scenario:
        return replace(self, disturbances=(), bad=None)

    def bad_specs(self) -> tuple[str, ...]:
        return _bad_specs(self.settings)

    def options(self) -> list[str]:
        """Return the names of the options that this scenario covers."""
        settings = self.settings
        used = {
            f"budget {settings.budget} per {'cluster' if settings.shared_budget else 'scope'}": True,
            "soak": settings.soak, "check": self.checked, "skipForRepair": self.checked and settings.skip_for_repair,
            "data without a check": self.copies and self.unchecked,
            "hooks": settings.hooks, "no soak, check or hook": not settings.guarded, "window": settings.closed,
            f"approval {self.approval}": self.approval, f"exempt pool {self.exempt}": self.exempt,
            f"provider {self.provider}": True, "in-place updates": self.in_place, "version upgrade": self.upgrade,
            f"{self.control_planes} control-plane machines": True, "back-off": self.back_off,
            "protect: true": self.strict, "connected": self.connected,
            "no rollout": not self.changed, "admission lag above 1 s": settings.admission_lag > 1,
        }  # fmt: skip
        return [name for name, value in used.items() if value]


def draw(seed: int) -> Scenario:
    return draw_with_hardware_faults(seed) if seed >= FIRST_HARDWARE_SEED else draw_with_delays(seed)


def draw_with_hardware_faults(seed: int) -> Scenario:
    """Let hardware fail, more often outside a rollout than in one, and sometimes again during the replacement."""
    base, random = draw_without_outage(seed), Random(f"hardware {seed}")
    scenario = replace(base, exempt="", bad=None, connected=random.random() < 0.5)
    scenario = replace(scenario, in_place=False)  # its reboot would repair a fault
    if random.random() < 0.4:
        scenario = replace(scenario, provider="kubeadm")

    def fault(anchor: str, longest: float) -> Disturbance:
        [kind] = random.choices([*HARDWARE_FAULTS], [*HARDWARE_FAULTS.values()])
        return Disturbance(kind, anchor, 1, round(random.uniform(0, longest), 3), random.randrange(10**6))

    if random.random() < 0.6:
        scenario = replace(scenario, changed=(), upgrade=False, back_off=False)
        faults = [fault("run-ended", 60)]
        if faults[0].kind == "faulty-successor":  # some machine must be replaced first
            faults.append(replace(faults[0], kind="degraded-machine"))
    else:
        faults = [fault(random.choice(("start", "grant", "removal", "ready")), 60)]
    if random.random() < 0.4:
        faults.append(fault(random.choice(("question", "question", "removal", "ready")), random.choice((5, 60))))
    if not scenario.copies and any(each.kind == "failed-disk" for each in faults):
        settings = replace(scenario.settings, budget=1, stable_for=30, source_lag=10)
        scenario = replace(scenario, settings=settings, storage_pools=(*scenario.workers,), copies=2)
    return replace(scenario, disturbances=tuple(faults), has_spare=random.random() < 0.5)


def draw_with_delays(seed: int) -> Scenario:
    """Add delays up to the limits of docs/design/safety.md. Each begins at its anchor, or with another disturbance."""
    scenario, random = draw_without_delays(seed), Random(f"delays {seed}")
    if random.random() < 0.12:
        scenario = replace(scenario, settings=replace(scenario.settings, admission_lag=random.choice((3, LONGEST_LAG))))
    for kind in DELAYS:
        if random.random() < 0.15:
            delay = _disturbance(random, scenario.settings, scenario.approval)
            if scenario.disturbances and random.random() < 0.5:
                other = random.choice(scenario.disturbances)
                delay = replace(other, delay=max(round(other.delay - random.uniform(0, 10), 3), 0), seed=delay.seed)
            scenario = replace(scenario, disturbances=(*scenario.disturbances, replace(delay, kind=kind)))
    return scenario


def draw_without_delays(seed: int) -> Scenario:
    scenario = draw_with_talos(seed)
    # The simulated KubeadmControlPlane does not update in place.
    if not scenario.in_place and Random(f"kubeadm {seed}").random() < 0.25:
        return replace(scenario, provider="kubeadm")
    return scenario


def draw_with_talos(seed: int) -> Scenario:
    scenario, random = draw_with_sound_storage(seed), Random(f"storage {seed}")
    chance = random.random()
    if scenario.copies and chance < 0.2:
        return _with_broken_storage(scenario, random)
    if scenario.copies and chance < 0.35:
        return _without_a_check(scenario, random)
    return scenario


def _with_broken_storage(scenario: Scenario, random: Random) -> Scenario:
    """Let the first commit yield machines that are Ready, but have no working storage.

    If there are more hosts than copies, the first such machine passes the check, because its copies are rebuilt
    elsewhere. An `afterMachine` hook fails on it all the same.
    """
    pool = random.choice(scenario.storage_pools)
    changed = tuple(dict.fromkeys((*scenario.changed, pool)))
    disturbances = scenario.disturbances if random.random() < 0.6 else ()
    return replace(scenario, changed=changed, bad=(pool, NO_STORAGE), disturbances=disturbances)


def _without_a_check(scenario: Scenario, random: Random) -> Scenario:
    """Guard the volumes only with a soak time that outlasts a rebuild, and often lose a machine during one."""
    settings = replace(scenario.settings, stable_for=0, source_lag=0, soak=LONG_SOAK, budget=1)
    scenario = replace(scenario, settings=settings, unchecked=True, rebuild=60, replenish_after=60)
    if random.random() < 0.5:
        anchor, delay = random.choice(("removal", "ready")), round(random.uniform(0, 40), 3)
        failure = Disturbance("dead-machine", anchor, 1, delay, random.randrange(10**6))
        return replace(scenario, disturbances=(failure, *scenario.disturbances[1:]))
    return scenario


def draw_with_sound_storage(seed: int) -> Scenario:
    scenario, random = draw_without_outage(seed), Random(f"outage {seed}")
    scenario = replace(scenario, connected=random.random() < 0.2)
    return _with_outage(scenario, random) if random.random() < 0.45 else scenario


def _with_outage(scenario: Scenario, random: Random) -> Scenario:
    """Replace the first disturbance with one of `OUTAGES`, and give the cluster what that needs to matter."""
    [kind] = random.choices([*OUTAGES], [*OUTAGES.values()])
    anchor = "start" if kind == "stuck-deletion" else random.choice(("start", "grant", "removal", "ready"))
    outage = Disturbance(kind, anchor, 1, round(random.uniform(0, 60), 3), random.randrange(10**6))
    scenario = replace(scenario, disturbances=(outage, *scenario.disturbances[1:]))
    if kind in ("dead-machines", "lost-hosts"):
        scenario = replace(scenario, workers=scenario.workers | {"a": random.choice((3, 4))})
    if kind in ("dead-machines", "lost-hosts", "clock-step-between-runs") and random.random() < 0.6:
        # A failing check would hold every machine that may hold data.
        unchecked = replace(scenario.settings, stable_for=0, source_lag=0, soak=scenario.settings.soak or 60)
        scenario = replace(scenario, copies=0, settings=unchecked, strict=random.random() < 0.6)
    if kind == "second-failure":
        scenario = replace(scenario, connected=True, settings=replace(scenario.settings, skip_for_repair=True))
    if kind == "unbootable-pool":
        scenario = replace(scenario, workers=scenario.workers | {NEW_POOL: 0})
    return replace(scenario, patient=False, reaction=15) if kind == "clock-step-between-runs" else scenario


def draw_without_outage(seed: int) -> Scenario:
    scenario, random = _draw(seed), Random(f"revert {seed}")
    if scenario.exempt or random.random() > 0.06:
        return scenario
    # Rare by chance alone: a revert outdates the finished control plane while a new worker has failed.
    bad = "a", random.choice(("degraded", *scenario.bad_specs()))
    return replace(scenario, changed=("cp", *scenario.workers), upgrade=False, bad=bad, reverts=True)


def _draw(seed: int) -> Scenario:
    random = Random(f"replicated {seed}")
    workers = random.choice(({"a": 2}, {"a": 2}, {"a": 3}, {"a": 1, "b": 1}, {"a": 2, "b": 1}, {"a": 2, "b": 1}))
    control_planes = 5 if random.random() < 0.04 else 3
    exempt = random.choice(("cp", *["b"] * 3 * ("b" in workers))) if random.random() < 0.12 else ""
    changed = random.choice(((*workers,), (*workers,), (*workers,), ("a",), ("cp",), ("cp", "a"), ("cp", *workers)))
    changed = tuple(dict.fromkeys((*changed, exempt, "a"))) if exempt else changed
    budget = random.choice((1, 1, 1, 2, 2, 3))
    storage_pools, copies = _storage(random, {"cp": control_planes} | workers, exempt, budget)
    settings = _settings(random, budget, checked=copies > 0)
    provider = "talos-community" if random.random() < 0.3 and exempt != "cp" else "talos"
    approval = random.choice(("", "", "", "", "", "afterFirstMachine", "beforeWorkers"))
    upgrade = "cp" in changed and random.random() < 0.3
    bad = random.choice([pool for pool in changed if pool != exempt]), random.choice(_bad_specs(settings))
    return Scenario(
        seed=seed,
        settings=settings,
        control_planes=control_planes,
        workers=workers,
        provider=provider,
        in_place=provider == "talos-community" and "cp" in changed and random.random() < 0.7,
        exempt=exempt,
        strict=settings.guarded and Random(f"strict {seed}").random() < 0.4,
        changed=changed,
        upgrade=upgrade,
        bad=bad if random.random() < 0.3 else None,
        storage_pools=storage_pools,
        copies=copies,
        rebuild=random.choice((60, 100, 200)),
        replenish_after=random.choice((60, 300)),
        approval=approval,
        slow_hardware=random.random() < 0.25,
        fast_controllers=random.random() < 0.6,
        request_time=random.choice(((0.01, 0.05), (0.03, 0.15), (0.1, 0.4))),
        deletion_order=random.choice(("", "Oldest", "Newest")),
        back_off=random.random() < 0.15,
        reaction=random.choice((15, 30, 30, 120)),
        reverts=random.random() < 0.6,
        patient=random.random() < 0.6,
        disturbances=tuple(_disturbance(random, settings, approval) for _ in range(random.choice((1, 1, 2, 2, 3)))),
    )


def _storage(random: Random, pools: dict[str, int], exempt: str, budget: int) -> tuple[tuple[str, ...], int]:
    """Return the pools that hold data and the number of copies, which the budget alone cannot all remove."""
    names = random.choice(([*pools][1:], [*pools][1:], ["a"], [*pools]))
    names = [name for name in names if name != exempt]
    copies = random.choice((2, 2, 3))
    if len(names) > 1:
        copies = max(copies, budget + 1)
    enough = copies <= sum(pools[name] for name in names)
    return tuple(names), copies if enough and random.random() < 0.9 else 0


def _settings(random: Random, budget: int, *, checked: bool) -> Settings:
    stable_for = random.choice((20, 30, 60)) if checked else 0
    closes = random.choice((0, 1200, 1500))
    return Settings(
        soak=random.choice((0, 0, 0, 60, LONG_SOAK) if checked else (0, 0, 60, LONG_SOAK, LONG_SOAK)),
        repair_after=random.choice((120, 240)),
        skip_for_repair=random.random() < 0.4,
        budget=budget,
        shared_budget=random.random() < 0.35,
        stable_for=stable_for,
        hooks=random.random() < 0.3,
        closed=(closes, closes + 300) if random.random() < 0.12 else None,
        poll_interval=random.choice((30, 60, 60, 60)),
        source_lag=round(stable_for * random.uniform(0.1, 0.6)),
        admission_lag=random.choice((0, 0, 0.05, 1)),
    )


def _bad_specs(settings: Settings) -> tuple[str, ...]:
    return (*BAD_SPECS, "dies-late") if settings.soak == LONG_SOAK else BAD_SPECS[:-1]


def _disturbance(random: Random, settings: Settings, approval: str) -> Disturbance:
    anchors = ("start", "probe", "decision", "grant", "grant", "removal", "removal", "ready", "ready", "ready")
    anchor = random.choice(anchors + ("approval",) * 3 * bool(approval) + ("hook",) * 3 * settings.hooks)
    weights = {kind: weight for kind, weight in WEIGHTS.items() if settings.hooks or not kind.endswith("-hook")}
    [kind] = random.choices([*weights], [*weights.values()])
    fixed = {"start": 200, "approval": 0.3, "probe": 0.3, "decision": 0.03, "hook": 5}
    longest = fixed.get(anchor) or random.choice((0.3, 15, 100))
    occurrence = 1 if anchor in ("start", "approval") else random.choice((1, 1, 1, 2, 2, 3))
    return Disturbance(kind, anchor, occurrence, round(random.uniform(0, longest), 3), random.randrange(10**6))
