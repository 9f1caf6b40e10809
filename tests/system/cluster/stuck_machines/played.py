"""Helpers that run a stuck-machine scenario and record the Machines while it runs."""

import re
from dataclasses import dataclass

from tests.system.cluster.stuck_machines.remediating import begin, reboots_of, roll_into_a_fault
from tests.system.cluster.support.management import Management, Object, Run
from tests.system.cluster.support.recording import Recording, recording


@dataclass
class Played:
    """The result of a stuck-machine scenario: the run, the stuck Machine's name and the recorded Machine changes."""

    run: Run
    stuck: str
    seen: Recording

    @property
    def machine(self) -> Object:
        """The last observed state of the stuck Machine."""
        return next(one for one in self.seen.seen.values() if one["metadata"]["name"] == self.stuck)

    @property
    def reboots(self) -> dict[str, int]:
        """The number of reboot calls during the scenario, by Machine name; Machines with none are omitted."""
        before = self.seen.first
        counted = {m["metadata"]["name"]: reboots_of(m) - reboots_of(before[uid]) for uid, m in self.seen.seen.items()}
        return {name: count for name, count in counted.items() if count}


def play(management: Management, lab: str, *flags: str, **faults: str) -> Played:
    """Roll out the workers with these faults on the first new machine, and return the recorded result."""
    with recording(management, lab) as seen:
        run = begin(management, lab, "--scope", "workers", *flags)
        stuck = roll_into_a_fault(management, lab, "workers", **faults)
        run.ended(600)
    return Played(run, stuck, seen)


def says(summary: str, action: str, machine: str) -> bool:
    """Return whether the run's summary reports this remediation action, its time, and that its effect was observed."""
    return bool(re.search(rf"{action} of {machine} at [-0-9: ]+ UTC \(proven\)", summary))
