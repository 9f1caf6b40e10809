"""A row of `doctor`'s output: a check's result, and the command to run if it did not pass."""

from dataclasses import dataclass, replace
from enum import StrEnum

FOLLOW_UPGRADE_GUIDE = "follow docs/migrating.md#upgrade-the-controllers"


class Severity(StrEnum):
    """Whether a row is a pass, a failure or a warning. The values appear in the JSON output."""

    GOOD = "good"
    BAD = "bad"
    UNKNOWN = "unknown"
    """The check could not be made, or there is nothing to check yet. It never counts as a pass."""


@dataclass(frozen=True, slots=True)
class ResultRow:
    """One result of a check. A check can have several, such as one for each cluster."""

    severity: Severity
    message: str  # what the check observed
    next_command: str = ""  # fixes or shows the problem; if empty, the check's `inspect_command` is shown
    upgrade_message: str = ""  # if a controller is too old: to which release to upgrade it, and how
    cluster_name: str = ""  # also the prefix of `message`; only `for_cluster` sets it

    def for_cluster(self, cluster: str) -> ResultRow:
        """Return this row for one cluster. The table merges the warnings that differ only in their cluster."""
        return replace(self, message=f"{cluster}: {self.message}", cluster_name=cluster)

    def without_cluster(self) -> ResultRow:
        return replace(self, message=self.message.removeprefix(f"{self.cluster_name}: "), cluster_name="")


def good(message: str) -> ResultRow:
    return ResultRow(Severity.GOOD, message)


def failure_row(message: str, next_command: str = "") -> ResultRow:
    """Return a row that makes `doctor` fail."""
    return ResultRow(Severity.BAD, message, next_command)


def warning_row(message: str, next_command: str = "") -> ResultRow:
    """Return a row that is shown as a warning, and does not change the exit code."""
    return ResultRow(Severity.UNKNOWN, message, next_command)


def upgrade_row(message: str, upgrade: str) -> ResultRow:
    """Return the failure for a controller that must be upgraded.

    An upgrade can set off a pending rollout, so the row points to the documented procedure and not to a bare command.
    """
    return ResultRow(Severity.BAD, message, next_command=FOLLOW_UPGRADE_GUIDE, upgrade_message=upgrade)
