"""The note in `plan` output that lists the hooks a run would execute."""

from collections.abc import Iterator

from guards.shared.hooks import Phase, parse_hooks
from workflows.live.insight import Insight, Level


def hook_insights(parameter: str) -> Iterator[Insight]:
    """Yield one note that lists the hooks in the run parameter `hooks`, if there are any."""
    levels = parse_hooks(parameter)
    names = {
        phase: [f"{name} ({pool})" if pool else name for pool, own in levels.items() for name in own.get(phase, ())]
        for phase in Phase
    }
    if listed := "; ".join(f"{phase} {', '.join(found)}" for phase, found in names.items() if found):
        yield Insight(level=Level.INFO, what=f"hooks: {listed}")
