"""Turn a poll into log lines and progress figures, without printing anything."""

from guards.core.model import Ready
from guards.core.poll import Poll
from guards.core.verdict import Finding, Verdict
from guards.shared.hooks import parse_hooks

MOST_PODS = 10
"""The maximum number of pods that the Workflow runs for one machine's replacement. This allows for one wait, such as an
approval, and excludes hook pods.

Progress estimates assume this maximum, so that they never overstate progress.
"""


def lines(verdict: Verdict) -> list[str | Finding]:
    """Return the log lines for one poll's verdict: the machine counts, the findings, and what the step is waiting for.

    Two polls that see the same state give the same lines.
    """
    waiting = [f"  {verdict.sentence}"] if verdict.exit is None else []  # the final status has its own line
    return [*verdict.counts, *verdict.findings, *waiting]


def progress(poll: Poll) -> tuple[int, int]:
    """Return the (done, total) numbers that this step reports for Argo's progress bar.

    Normally they count machines. If the Workflow starts extra pods for each machine, to run its hooks and show its
    progress, the result is (0, the estimated number of pods still to run).
    """
    through, total = _machines(poll)
    if not (poll.memory.workflow.display.active or poll.memory.rounds_ended):
        return through, total
    hooks = sum(len(names) for pool in parse_hooks(poll.parameters.hooks).values() for names in pool.values())
    left = max(total - through, sum(not each.finished for each in poll.memory.rounds))
    return 0, (MOST_PODS + hooks) * (left + 1)


def _machines(poll: Poll) -> tuple[int, int]:
    """Return the run's progress as (machines that are up to date and Ready, total replicas), over the pools that it
    covers.
    """
    total = sum(pool.replicas for pool in poll.pools)
    through = sum(
        not (machine.outdated or machine.updating) and machine.deleting_since is None and machine.ready is Ready.TRUE
        for pool in poll.pools
        for machine in poll.snapshot.machines_in(pool)
    )
    return min(through, total), total
