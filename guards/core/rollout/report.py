"""From a look to lines of text. Prints nothing."""

from guards.core.look import Look
from guards.core.model import Ready
from guards.core.verdict import Finding, Verdict
from guards.hooks import parse_hooks

MOST_PODS = 10
"""More than a machine needs without hooks, even with a wait before it, so that progress is never overstated."""


def lines(verdict: Verdict) -> list[str | Finding]:
    """What is seen and why it waits. Equal looks give equal lines."""
    waiting = [f"  {verdict.sentence}"] if verdict.exit is None else []  # the last word has a line of its own
    return [*verdict.counts, *verdict.findings, *waiting]


def progress(look: Look) -> tuple[int, int]:
    """Return the step's share of the Workflow's progress. Beside rounds, it stands for the pods yet to come."""
    through, total = _machines(look)
    if not (look.memory.workflow.display.active or look.memory.rounds_ended):
        return through, total
    hooks = sum(len(names) for pool in parse_hooks(look.parameters.hooks).values() for names in pool.values())
    left = max(total - through, sum(not each.finished for each in look.memory.rounds))
    return 0, (MOST_PODS + hooks) * (left + 1)


def _machines(look: Look) -> tuple[int, int]:
    """Machines that are up to date and Ready, and all slots, of the scopes of this run."""
    total = sum(pool.replicas for pool in look.pools)
    through = sum(
        not (machine.outdated or machine.updating) and machine.deleting_since is None and machine.ready is Ready.TRUE
        for pool in look.pools
        for machine in look.snapshot.machines_in(pool)
    )
    return min(through, total), total
