"""Turn a poll into log lines and progress figures, without printing anything."""

from guards.core.poll import Poll
from guards.core.rollout.rules.counts import count_budgets
from guards.core.verdict import Finding, Verdict
from guards.shared.argo.hooks import Phase, select_hook_names
from guards.shared.argo.stages import MACHINE_WEIGHT
from guards.shared.values import Ready

MAX_PODS_PER_MACHINE = 10
"""The maximum number of pods that the Workflow runs for one machine's replacement. This allows for one wait, such as an
approval, and excludes hook pods.

Progress estimates assume this maximum, so that they never overstate progress.
"""


def verdict_lines(verdict: Verdict) -> list[str | Finding]:
    """Return the log lines for one poll's verdict: the machine counts, the findings, and what the step is waiting for.

    Two polls that see the same state give the same lines.
    """
    lines: list[str | Finding] = [*verdict.machine_count_lines, *verdict.findings]
    if verdict.exit is None:  # the final status has its own line
        lines.append(f"  {verdict.message}")
    return lines


def describe_budgets(poll: Poll) -> tuple[str, ...]:
    """Return a line with the machine counts of each unavailability budget."""
    return tuple(counts.describe() for counts in count_budgets(poll))


def weighted_progress(poll: Poll) -> tuple[int, int]:
    """Return the (done, total) numbers that this step reports for Argo's progress bar.

    Argo adds 1/1 for each finished pod of the run, which would drown out a plain count of machines. Each machine
    therefore counts as MACHINE_WEIGHT units. For a finished machine, the units that its pods have added are subtracted.
    """
    done, total = count_progress(poll)
    hooks = poll.parameters.hooks
    hook_pods = sum(len(select_hook_names(hooks, phase, hooks.keys())) for phase in Phase)
    finished_machine_weight = max(MACHINE_WEIGHT - MAX_PODS_PER_MACHINE - hook_pods, 0)
    return done * finished_machine_weight, total * MACHINE_WEIGHT


def count_progress(poll: Poll) -> tuple[int, int]:
    """Return how many machines of the run's pools are up to date and Ready, and the total of their replicas."""
    total = sum(pool.replicas for pool in poll.pools)
    done = 0
    for pool in poll.pools:
        for machine in poll.snapshot.machines_in_pool(pool):
            is_up_to_date = not (machine.outdated_reasons or machine.in_place_update_message)
            if is_up_to_date and machine.deleting_since is None and machine.ready_status is Ready.TRUE:
                done += 1
    return min(done, total), total
