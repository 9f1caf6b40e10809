"""A row of `doctor`'s output: a check's result, and the command to run if it did not pass."""

from dataclasses import dataclass, replace
from enum import StrEnum


class Severity(StrEnum):
    """Whether a row is a pass, a failure or a warning. The values appear in the JSON output."""

    GOOD = "good"
    BAD = "bad"
    UNKNOWN = "unknown"
    """The check could not be made, or there is nothing to check yet. It never counts as a pass."""


@dataclass(frozen=True, slots=True)
class ResultRow:
    """One result of a check. A check can have several, such as one for each cluster."""

    mark: Severity
    message: str
    """What the check observed."""
    next_command: str = ""
    """The command that the user should run to fix or inspect the problem.

    If empty, the check's default inspection command is shown.
    """
    upgrade: str = ""
    """If a controller is too old: to which release to upgrade it, and how."""
    cluster: str = ""
    """The cluster that the row concerns, which is also the prefix of `seen`. Empty unless `for_cluster` has set it."""

    def for_cluster(self, cluster: str) -> "ResultRow":
        """Return this row for one cluster. The table merges the warnings that differ only in their cluster."""
        return replace(self, message=f"{cluster}: {self.message}", cluster=cluster)

    def without_cluster(self) -> "ResultRow":
        return replace(self, message=self.message.removeprefix(f"{self.cluster}: "), cluster="")


def good(seen: str) -> ResultRow:
    """Return a passing row that says what the check observed."""
    return ResultRow(Severity.GOOD, seen)


def failure_row(seen: str, next: str = "") -> ResultRow:
    """Return a row that makes `doctor` fail. `next` is the command that fixes or shows the problem."""
    return ResultRow(Severity.BAD, seen, next)


def warning_row(seen: str, next: str = "") -> ResultRow:
    """Return a row that is shown as a warning, and does not change the exit code."""
    return ResultRow(Severity.UNKNOWN, seen, next)


def upgrade_row(seen: str, upgrade: str) -> ResultRow:
    """Return the failure for a controller that must be upgraded.

    An upgrade can set off a pending rollout, so the row points to the documented procedure and not to a bare command.
    """
    return ResultRow(Severity.BAD, seen, "follow docs/migrating.md#upgrade-the-controllers", upgrade)
