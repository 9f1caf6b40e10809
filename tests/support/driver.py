"""The order in which Argo runs and retries the Workflow's steps, for all tests that simulate a run."""

from collections.abc import Callable, Collection

from guards.core.verdict import Decision, Result
from guards.exits import RETRIED_EXIT_CODES, Exit

POD_START = 10.0
"""Seconds from the end of one pod to the first poll of the next."""
ATTEMPTS = 1000
"""The number of pods after which a step counts as looping forever."""


class Killed(BaseException):
    """A simulated SIGKILL of a step's pod. The pod leaves no outputs, and Argo retries the step."""


def run_in_order(step: Callable[[str], Result], scope: str = "all") -> Result:
    """Run `preflight` and then each step in the scope, and return the last result.

    The sequence ends at a step that fails, suspends the run or finds nothing to roll out.
    """
    result = step("preflight")
    for name in ("control-plane", "workers"):
        proceeds = result.exit == Exit.DONE and not result.suspension and result.decision in (None, Decision.ROLL)
        if proceeds and scope in ("all", name):
            result = step(name)
    return result


def retried(
    attempt: Callable[[], Result],
    advance: Callable[[float], object],
    on_kill: Callable[[], object] = lambda: None,
    exits: Collection[Exit] = RETRIED_EXIT_CODES,
) -> Result:
    """Run a step's pod until it is not killed and its exit code is not in `exits`, and return its result.

    `advance` lets simulated time pass between two pods.
    """
    for _ in range(ATTEMPTS):
        try:
            result = attempt()
            if result.exit not in exits:
                return result
        except Killed:
            on_kill()
        advance(POD_START)
    raise AssertionError("the step never finishes")
