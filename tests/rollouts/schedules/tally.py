"""Count the outcomes of an exploration."""

from collections import Counter
from dataclasses import dataclass, field

from tests.rollouts.schedules.play import Outcome


@dataclass
class Tally:
    played: Counter = field(default_factory=Counter)
    """The number of schedules, by handover, number of faults, and whether they are within the assumptions."""
    violations: list[str] = field(default_factory=list)
    beyond: list[str] = field(default_factory=list)
    """The counterexamples that need a delay beyond the assumptions."""
    excused: Counter = field(default_factory=Counter)

    def add(self, outcome: Outcome) -> str:
        """Count the outcome. Return a line if it is a counterexample."""
        schedule, found = outcome.schedule, outcome.violations
        self.played[str(schedule.handover), len(schedule.faults), schedule.is_assumed] += 1
        self.excused.update({each.excuse for each in outcome.findings if each.excuse})
        if not found:
            return ""
        line = f"{schedule}: " + "; ".join(f"{each.kind}: {each.text}" for each in found)
        if schedule.is_assumed or any(each.kind == "bug" for each in found):
            self.violations.append(line)
            return f"VIOLATION {line}"
        self.beyond.append(line)
        return f"beyond the assumptions: {line}"

    def __str__(self) -> str:
        lines = [f"{'handover':<30}{'faults':>7}{'within':>8}{'beyond':>8}"]
        for handover, faults in sorted({key[:2] for key in self.played}):
            within, beyond = self.played[handover, faults, True], self.played[handover, faults, False]
            lines.append(f"{handover:<30}{faults:>7}{within:>8}{beyond:>8}")
        lines += [f"{count} schedules meet a documented limit: {name}" for name, count in self.excused.most_common()]
        lines.append(f"{len(self.beyond)} counterexamples beyond the assumptions")
        lines.append(f"{len(self.violations)} violations in {self.played.total()} schedules")
        return "\n".join(lines)
