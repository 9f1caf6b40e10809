"""`submit --all`: roll out the configured clusters in turn, until a run does not succeed."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from enum import StrEnum

from guards.core.verdict import Result
from guards.exits import Exit
from guards.kube.errors import KubeError
from guards.runner.follower import UnfinishedResult
from guards.shared.messages.text import printable
from workflows.submission.workflow import CreateUnconfirmed
from workflows.terminal.layout import format_table
from workflows.terminal.problem import CommandError
from workflows.terminal.target import Target

_MAX_REASON_LENGTH = 200


class ClusterRunState(StrEnum):
    DONE = "done"
    FAILED = "failed"
    UNFINISHED = "unfinished"
    """The command stopped waiting; the run may continue."""
    NOT_STARTED = "not-started"


@dataclass
class ClusterRun:
    target: Target
    state: ClusterRunState = ClusterRunState.NOT_STARTED
    run_name: str = ""  # of the Workflow; empty until it has been submitted
    result: Result | None = None

    @property
    def qualified_cluster_name(self) -> str:
        return f"{self.target.parameters.cluster_namespace}/{self.target.parameters.cluster_name}"

    @property
    def state_label(self) -> str:
        """The state to show in a table. Unlike `state`, it tells a stopped run from a failed one."""
        return "stopped" if self.result and self.result.is_stop else self.state

    def to_document(self) -> dict[str, object]:
        return {
            "cluster": self.target.parameters.cluster_name,
            "namespace": self.target.parameters.cluster_namespace,
            "state": str(self.state),
            "run": self.run_name or None,
            "exit": int(self.result.exit) if self.result else None,
            "reason": self.result.reason if self.result else "",
        }


def roll_out_sequentially(targets: Sequence[Target], roll_out: Callable[[ClusterRun], Result]) -> list[ClusterRun]:
    """Roll out the clusters in order until one does not succeed, and return a `ClusterRun` for every target.

    `roll_out` submits the run of one cluster, stores its name in the `ClusterRun`, and waits for its result.
    """
    cluster_runs = [ClusterRun(target) for target in targets]
    for cluster_run in cluster_runs:
        try:
            cluster_run.result = roll_out(cluster_run)
        except (CommandError, KubeError) as error:
            may_have_started = bool(cluster_run.run_name) or isinstance(error, CreateUnconfirmed)
            if may_have_started:
                cluster_run.result = UnfinishedResult(error.exit, str(error))
            else:
                cluster_run.result = Result(error.exit, str(error))
        except KeyboardInterrupt:
            cluster_run.result = UnfinishedResult(Exit.CTRL_C, "interrupted; a run that was submitted continues")

        if cluster_run.result.exit is not Exit.DONE:
            has_timed_out = cluster_run.result.exit is Exit.CLI_TIMEOUT
            may_still_run = has_timed_out or isinstance(cluster_run.result, UnfinishedResult)
            cluster_run.state = ClusterRunState.UNFINISHED if may_still_run else ClusterRunState.FAILED
            break
        cluster_run.state = ClusterRunState.DONE
    return cluster_runs


def overall_result(cluster_runs: Sequence[ClusterRun]) -> Result:
    """Return the overall result of `submit --all`: success, or the result of the first cluster that did not succeed."""
    done_count = sum(cluster_run.state is ClusterRunState.DONE for cluster_run in cluster_runs)
    if done_count == len(cluster_runs):
        return Result(Exit.DONE, f"{done_count} of {done_count} clusters")

    unsuccessful = cluster_runs[done_count]  # all clusters before it are done
    result = unsuccessful.result
    assert result is not None
    remaining_count = len(cluster_runs) - done_count - 1
    cluster = unsuccessful.qualified_cluster_name
    counts = f"{done_count} done, {remaining_count} not started, {cluster} {unsuccessful.state_label}"
    label = f"{counts}: {result.label}" if result.label else counts
    return Result(
        result.exit, f"{counts}: {result.sentence}", commands=result.commands, causes=result.findings, label=label
    )


def format_results(cluster_runs: Sequence[ClusterRun], width: int) -> list[str]:
    rows = [("CLUSTER", "STATE", "RUN", "EXIT", "")]
    for cluster_run in cluster_runs:
        code = reason = ""
        if cluster_run.result:
            code = str(int(cluster_run.result.exit))
            reason = printable(cluster_run.result.reason, _MAX_REASON_LENGTH)
        rows.append((cluster_run.qualified_cluster_name, cluster_run.state_label, cluster_run.run_name, code, reason))
    return format_table(rows, width)
