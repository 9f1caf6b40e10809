"""`submit --all`: roll out the configured clusters one after another, stopping at the first run
that does not succeed.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from enum import StrEnum

from guards.core.verdict import Result
from guards.exits import Exit
from guards.kube.errors import KubeError
from guards.runner.follower import Unfinished
from guards.shared.text import printable
from workflows.submission.workflow import CreateUnconfirmed
from workflows.terminal.layout import table
from workflows.terminal.problem import Problem
from workflows.terminal.target import Target


class State(StrEnum):
    DONE = "done"
    FAILED = "failed"
    UNFINISHED = "unfinished"
    """The command stopped waiting; the run may continue."""
    NOT_STARTED = "not-started"


@dataclass
class Turn:
    """The state and result of one cluster's run in `submit --all`."""

    target: Target
    state: State = State.NOT_STARTED
    run: str = ""
    result: Result | None = None

    @property
    def cluster(self) -> str:
        return f"{self.target.parameters.cluster_namespace}/{self.target.parameters.cluster_name}"

    @property
    def label(self) -> str:
        """The state in words. In JSON, a stop is `failed`."""
        return "stopped" if self.result and self.result.is_stop else self.state

    def document(self) -> dict[str, object]:
        return {
            "cluster": self.target.parameters.cluster_name,
            "namespace": self.target.parameters.cluster_namespace,
            "state": str(self.state),
            "run": self.run or None,
            "exit": int(self.result.exit) if self.result else None,
            "reason": self.result.reason if self.result else "",
        }


def in_order(targets: Sequence[Target], roll: Callable[[Turn], Result]) -> list[Turn]:
    """Roll out the target clusters in order, and stop at the first that does not succeed. Return the state and result
    of every target.

    The function `roll` handles one cluster: it submits a run, stores the run's name in its argument, and waits for the
    result.
    """
    turns = [Turn(target) for target in targets]
    for turn in turns:
        try:
            turn.result = roll(turn)
        except (Problem, KubeError) as error:
            may_run = turn.run or isinstance(error, CreateUnconfirmed)
            turn.result = (Unfinished if may_run else Result)(error.exit, str(error))
        except KeyboardInterrupt:
            turn.result = Unfinished(Exit.CTRL_C, "interrupted; a run that was submitted continues")
        if turn.result.exit is not Exit.DONE:
            left_running = isinstance(turn.result, Unfinished) or turn.result.exit is Exit.CLI_TIMEOUT
            turn.state = State.UNFINISHED if left_running else State.FAILED
            break
        turn.state = State.DONE
    return turns


def outcome(turns: Sequence[Turn]) -> Result:
    """Return the overall result of `submit --all`: success, or the result of the first cluster that did not succeed."""
    done = sum(turn.state is State.DONE for turn in turns)
    if done == len(turns):
        return Result(Exit.DONE, f"{done} of {done} clusters")
    last = turns[done]
    assert last.result is not None
    counts = f"{done} done, {len(turns) - done - 1} not started, {last.cluster} {last.label}"
    return Result(last.result.exit, f"{counts}: {last.result.sentence}", commands=last.result.commands)


def lines(turns: Sequence[Turn], width: int) -> list[str]:
    rows = [(turn.cluster, turn.label, turn.run, *(_end(turn.result) if turn.result else ("", ""))) for turn in turns]
    return [line for row in table([("CLUSTER", "STATE", "RUN", "EXIT", ""), *rows], width) for line in row]


def _end(result: Result) -> tuple[str, str]:
    return str(int(result.exit)), printable(result.reason, 200)
