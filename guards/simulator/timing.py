"""Simulated durations: ranges for each lifecycle step, sampled once per machine from the seed."""

import math
from dataclasses import dataclass, fields, replace
from random import Random

NEVER = math.inf
"""An infinite duration, for a machine lifecycle step that never completes."""

SecondsRange = tuple[float, float]


@dataclass(frozen=True, slots=True)
class Timings:
    """Shortest and longest duration of each step of a machine's life, in seconds."""

    notice: SecondsRange
    """From a change of the Machine object to the Machine controller's first update of it."""
    bootstrap: SecondsRange
    """From the first update of a new Machine until its bootstrap data is ready."""
    provision: SecondsRange
    """From the assignment of a free server until the infrastructure is ready (power on, install)."""
    boot: SecondsRange
    """From ready infrastructure to the Node's registration."""
    settle: SecondsRange
    """From the Node's registration to the end of the Talos boot sequence, which includes joining etcd."""
    ready: SecondsRange
    """From the Node's registration until it is Ready (image pulls, CNI)."""
    drain: SecondsRange
    """From the Machine controller noticing a deletion until the Node is drained. Skipped if the Node object is gone."""
    shutdown: SecondsRange
    """From a drained Node to a wiped, free server."""
    finalize: SecondsRange
    """From the server's release to the removal of the Machine object."""
    reboot: SecondsRange
    """From the reboot of a running machine to the next start of its kernel."""
    latency: SecondsRange
    """From a change of a watched object to the controller's next reconcile."""

    def scaled(self, starting: float | None, deleting: float | None) -> Timings:
        """Return timings with which a machine is Ready in about `starting` seconds, and gone in about `deleting`.

        The steps after the Node has registered can be shortened but are never lengthened. A longer start is meant to
        simulate hardware that is slow to provision and boot.
        """
        start_factor = self._scale_factor(STARTUP_STEPS, starting)
        deletion_factor = self._scale_factor(DELETION_STEPS, deleting)
        factors = dict.fromkeys(STARTUP_STEPS, start_factor)
        for step in ("ready", "settle"):
            factors[step] = min(start_factor, 1)
        for step in DELETION_STEPS:
            factors[step] = deletion_factor

        ranges = {}
        for step, factor in factors.items():
            shortest, longest = getattr(self, step)
            ranges[step] = (shortest * factor, longest * factor)
        return replace(self, **ranges)

    def _scale_factor(self, steps: tuple[str, ...], seconds: float | None) -> float:
        """Return the factor with which these steps together take `seconds` on average."""
        if not seconds:
            return 1.0
        averages = [sum(getattr(self, step)) / 2 for step in steps]
        return seconds / sum(averages)


STARTUP_STEPS = ("bootstrap", "provision", "boot", "ready")
"""The steps that add up to the time until a machine is Ready. `settle` runs alongside `ready`, so it is left out."""
DELETION_STEPS = ("drain", "shutdown", "finalize")


METAL = Timings(
    notice=(0.4, 1.5),
    bootstrap=(1, 4),
    provision=(180, 270),
    boot=(120, 200),
    settle=(5, 12),
    ready=(10, 40),
    drain=(10, 40),
    shutdown=(60, 90),
    finalize=(0.5, 2),
    reboot=(90, 150),
    latency=(0.4, 2),
)
"""Bare-metal timings: one to two minutes to drain and shut down, five to eight to wipe, install and boot.

A new Node becomes Ready (at most 40 s) faster than the next control-plane machine is removed (at least 60 s). This
keeps two replicas from being unavailable at once.
"""

LAB = Timings(
    notice=(0.5, 1),
    bootstrap=(0.2, 0.5),
    provision=(3.2, 4.8),
    boot=(3, 4),
    settle=(1, 2),
    ready=(3, 4),
    drain=(0.2, 0.5),
    shutdown=(1, 2),
    finalize=(0.2, 0.5),
    reboot=(3, 5),
    latency=(0.5, 1),
)
"""Timings of the test cluster's in-memory infrastructure, where a replacement takes about 15 seconds."""


@dataclass(frozen=True, slots=True)
class MachineTimings:
    """How long each lifecycle step takes for one simulated machine, in seconds.

    The fields are those of Timings, except `latency`. A step whose duration is NEVER does not complete.
    """

    notice: float
    bootstrap: float
    provision: float
    boot: float
    settle: float
    ready: float
    drain: float
    shutdown: float
    finalize: float
    reboot: float

    def without_boot_hangs(self, defaults: MachineTimings) -> MachineTimings:
        """Return a copy in which each boot step that would hang (NEVER) takes its duration from `defaults`."""
        durations = {}
        for step in ("boot", "settle", "ready"):
            if getattr(self, step) == NEVER:
                durations[step] = getattr(defaults, step)
        return replace(self, **durations)


def sample_machine_timings(timings: Timings, seed: int, machine: str) -> MachineTimings:
    """Return one machine's durations, which depend only on the timings, the seed and its name."""
    random = Random(f"{seed}/{machine}")  # noqa: S311 - a rehearsal, not a secret; a str seed ignores PYTHONHASHSEED
    durations = {}
    for step in fields(MachineTimings):  # their order determines what a seed gives
        shortest, longest = getattr(timings, step.name)
        durations[step.name] = round(random.uniform(shortest, longest), 3)
    return MachineTimings(**durations)
