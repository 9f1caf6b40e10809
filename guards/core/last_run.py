"""The result of the last run, as the Cluster's Lease stores it.

A newer result normally replaces the older one. But if a control-plane run fails and a workers-only run follows, the
control plane may still be broken, so that failure is kept beside the newer result.
"""

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field, replace
from datetime import datetime
from typing import Annotated

from guards.core.findings import shrink_findings
from guards.core.verdict import Finding, Result
from guards.exits import Exit
from guards.shared.stored import stored_as
from guards.shared.text import all_commands_or_none

# The bytes that the Lease has for a run's status message, the commands that pause the rollout, and its findings.
MAX_SENTENCE_BYTES = 4_000
MAX_COMMANDS_BYTES = 8_000
MAX_CAUSES_BYTES = 6_000


@dataclass(frozen=True, slots=True)
class LastRun:
    """The recorded result of a run. `exit` is None if the run started but has recorded no result."""

    run_uid: Annotated[str, stored_as("run")]
    """The Workflow's UID."""
    workflow_name: Annotated[str, stored_as("workflow")]
    """The Workflow's name, for messages."""
    pool_generations: Annotated[Mapping[str, int], stored_as("generations")]
    """Each pool's `metadata.generation` when the run last observed it, by pool UID.

    Pools that the run did not monitor are left out.
    """
    exit: int | None
    message: Annotated[str, stored_as("sentence")]
    recorded_at: Annotated[datetime, stored_as("at")]
    earlier_failed_run: Annotated["LastRun | None", stored_as("earlier")] = None
    """The result of an older, failed run.

    It is kept until a later run has supervised all the pools of that failed run.
    """
    pause_commands: Annotated[tuple[str, ...], stored_as("commands")] = ()
    """The shell commands for pausing the rollout that the run suggested. They are not part of its status message."""
    causes: tuple[Finding, ...] = field(default=(), compare=False)
    """The findings for which the run failed, with their remedies."""
    failure_label: Annotated[str, stored_as("label")] = field(default="", compare=False)
    """The kind of failure with which the status message begins, such as `refused`. Often empty."""

    @property
    def result(self) -> Result:
        """The stored parts of the run's result. A run that has stored no exit code gets `Exit.BUG`."""
        code = Exit.BUG if self.exit is None else Exit(self.exit)
        return Result(code, self.message, commands=self.pause_commands, causes=self.causes, label=self.failure_label)


def with_run_result(last: LastRun, result: Result) -> LastRun:
    """Return the record of a run with as much of its result as the Lease has room for."""
    return replace(
        last,
        exit=int(result.exit),
        message=result.reason_within(MAX_SENTENCE_BYTES),
        pause_commands=all_commands_or_none(result.commands, MAX_COMMANDS_BYTES),
        causes=shrink_findings(result.findings, MAX_CAUSES_BYTES),
        failure_label=result.label,
    )


def find_uncovered_failure(last: LastRun | None, run_uid: str, pool_uids: Collection[str]) -> LastRun | None:
    """Return the latest failed run that involved a pool outside this run's `pool_uids`, or None.

    This run cannot fix that failure, so the Lease must keep it. `last` is the result stored in the Lease, which may be
    this run's own.
    """
    if last is None:
        return None
    if last.run_uid == run_uid:
        return last.earlier_failed_run

    for stored_run in (last, last.earlier_failed_run):
        if stored_run is None:
            continue
        has_failed = stored_run.exit not in (None, Exit.DONE)
        if has_failed and any(uid not in pool_uids for uid in stored_run.pool_generations):
            return replace(stored_run, earlier_failed_run=None)
    return None
