"""`submit --all`: roll out the configured clusters in turn, until a run does not succeed."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from enum import StrEnum

from guards.core.verdict import Result
from guards.exits import Exit
from guards.kube.errors import KubeError
from guards.runner.follower import Unfinished
from guards.shared.text import printable
from workflows.submission.workflow import CreateUnconfirmed
from workflows.terminal.layout import table_lines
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
    """Roll out the clusters in order until one does not succeed, and return a Turn for every target.

    `roll` submits the run of one cluster, stores its name in the Turn, and waits for its result.
    """
    turns = [Turn(target) for target in targets]
    for turn in turns:
        try:
            turn.result = roll(turn)
        except (Problem, KubeError) as error:
            if turn.run or isinstance(error, CreateUnconfirmed):
                turn.result = Unfinished(error.exit, str(error))
            else:
                turn.result = Result(error.exit, str(error))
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
    rows = [("CLUSTER", "STATE", "RUN", "EXIT", "")]
    for turn in turns:
        code = reason = ""
        if turn.result:
            code = str(int(turn.result.exit))
            reason = printable(turn.result.reason, 200)
        rows.append((turn.cluster, turn.label, turn.run, code, reason))
    return table_lines(rows, width)
