"""The note in `plan` output that lists the hooks a run would execute."""

from collections.abc import Iterator

from guards.shared.hooks import Phase, hooks_of, parse_hooks
from workflows.live.insight import Insight, Level


def hook_insights(parameter: str) -> Iterator[Insight]:
    """Yield one note that lists the hooks in the run parameter `hooks`, if there are any."""
    phases = []
    for phase in Phase:
        if names := hooks_of(parameter, phase, parse_hooks(parameter)):
            phases.append(f"{phase} {', '.join(_with_pools(parameter, phase, name) for name in names)}")
    if phases:
        yield Insight(level=Level.INFO, what=f"hooks: {'; '.join(phases)}")


def _with_pools(parameter: str, phase: Phase, name: str) -> str:
    pools = [pool for pool, phases in parse_hooks(parameter).items() if name in phases.get(phase, ())]
    return name if "" in pools else f"{name} ({', '.join(pools)})"
