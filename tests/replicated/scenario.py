"""Generate a random test scenario from a seed: a cluster, its configuration and the disturbances to inject."""

import math
from dataclasses import dataclass, replace
from random import Random

from tests.replicated.model.facts import Settings

WEIGHTS = {
    "pressure": 5, "reboot": 4, "outage": 4, "blip": 2, "dead-machine": 1, "delete": 3, "broken-source": 0.5,
    "config": 5, "version": 3, "bad-commit": 4, "revert": 2, "scale-up": 2, "scale-down": 2,
    "stop": 3, "suspend": 3, "lose-pod": 4,
}  # fmt: skip


@dataclass(frozen=True, slots=True)
class Disturbance:
    kind: str
    anchor: str
    """The event that triggers the disturbance: start, approval, probe (a dry-run write), decision (a permit is being
    sent), grant, removal or ready (a Node).
    """
    occurrence: int
    """The number of times that the `anchor` event must occur to trigger the disturbance, counted from 1.

    The disturbance is dropped if the event occurs less often.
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
    changed: tuple[str, ...]
    """The pools that the first commit changes."""
    upgrade: bool
    """The first commit changes the Kubernetes version instead of the configuration."""
    storage_pools: tuple[str, ...]
    copies: int
    """The number of copies of each volume. With 0 there is no data and no check, only a soak time."""
    rebuild: float
    replenish_after: float
    stable_for: int
    approval: str
    approve_after: float
    slow_hardware: bool
    fast_controllers: bool
    request_time: tuple[float, float]
    deletion_order: str
    back_off: bool
    """Whether the gate blocks the rollout for half an hour before the first run, so that the controllers back off."""
    patient: bool
    """The operator waits for the end of an outage before submitting again."""
    watch_for_a_day: bool
    """A rollout that does not finish is observed for a day instead of an hour."""
    disturbances: tuple[Disturbance, ...]

    def undisturbed(self) -> "Scenario":
        return replace(self, disturbances=(), approve_after=min(self.approve_after, 60))


def draw(seed: int) -> Scenario:
    random = Random(f"replicated {seed}")
    workers = random.choice(({"a": 2}, {"a": 3}, {"a": 3}, {"a": 4}, {"a": 2, "b": 1}, {"a": 2, "b": 2}))
    control_planes = 5 if random.random() < 0.05 else 3
    storage_pools = random.choice(((*workers,), (*workers,), ("a",), ("cp", *workers), ("cp", *workers)))
    hosts = sum(({"cp": control_planes} | workers)[pool] for pool in storage_pools)
    copies = 0 if random.random() < 0.1 else min(random.choice((2, 2, 3)), hosts)
    changed = random.choice(((*workers,), (*workers,), ("a",), ("cp",), ("cp", *workers)))
    stable_for = random.choice((30, 60, 90))
    settings = Settings(
        soak=random.choice((0, 0, 0, 240)) if copies else 240,
        repair_after=random.choice((240, 600)),
        skip_for_repair=random.random() < 0.4,
        shared_budget=random.random() < 0.35,
        source_lag=round(stable_for * random.uniform(0.1, 0.7)),
        admission_lag=random.choice((0, 0, 0.05, 1)),
    )
    approval = random.choice(("", "", "", "", "afterFirstMachine", "beforeWorkers"))
    anchors = ("start", "probe", "decision", "grant", "grant", "removal", "removal", "ready", "ready", "ready")
    anchors += ("approval",) * 3 if approval else ()
    return Scenario(
        seed=seed,
        settings=settings,
        control_planes=control_planes,
        workers=workers,
        changed=changed,
        upgrade="cp" in changed and random.random() < 0.4,
        storage_pools=storage_pools,
        copies=copies,
        rebuild=random.choice((100, 200, 400)),
        replenish_after=random.choice((60, 600)),
        stable_for=stable_for,
        approval=approval,
        approve_after=random.choice((5, 60, 60, 300, 300, 900, 900, math.inf)),
        slow_hardware=random.random() < 0.5,
        fast_controllers=random.random() < 0.6,
        request_time=random.choice(((0.01, 0.05), (0.03, 0.15), (0.1, 0.4))),
        deletion_order=random.choice(("", "Oldest", "Newest")),
        back_off=random.random() < 0.2,
        patient=random.random() < 0.6,
        watch_for_a_day=seed >= 40 and random.random() < 0.2,
        disturbances=tuple(_disturbance(random, random.choice(anchors)) for _ in range(random.randint(1, 4))),
    )


def _disturbance(random: Random, anchor: str) -> Disturbance:
    [kind] = random.choices([*WEIGHTS], [*WEIGHTS.values()])
    longest = {"start": 600, "approval": 0.3, "probe": 0.3, "decision": 0.03}.get(anchor) or random.choice(
        (0.3, 15, 150)
    )
    occurrence = 1 if anchor in ("start", "approval") else random.choice((1, 1, 2, 2, 3))
    return Disturbance(kind, anchor, occurrence, round(random.uniform(0, longest), 3), random.randrange(10**6))
