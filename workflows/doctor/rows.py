"""A row of `doctor`'s output: a check's result, and the command to run if it did not pass."""

from dataclasses import dataclass, replace
from enum import StrEnum


class Mark(StrEnum):
    """Whether a row is a pass, a failure or a warning. The values appear in the JSON output."""

    GOOD = "good"
    BAD = "bad"
    UNKNOWN = "unknown"
    """The check could not be made, or there is nothing to check yet. It never counts as a pass."""


@dataclass(frozen=True, slots=True)
class Row:
    """One result of a check. A check can have several, such as one for each cluster."""

    mark: Mark
    seen: str
    """What the check observed."""
    next: str = ""
    """The command that the user should run to fix or inspect the problem.

    If empty, the check's default inspection command is shown.
    """
    upgrade: str = ""
    """If a controller is too old: to which release to upgrade it, and how."""
    cluster: str = ""
    """The cluster that the row concerns, which is also the prefix of `seen`. Empty unless `about` has set it."""

    def about(self, cluster: str) -> "Row":
        """Return this row for one cluster. The table merges the warnings that differ only in their cluster."""
        return replace(self, seen=f"{cluster}: {self.seen}", cluster=cluster)

    def without_cluster(self) -> "Row":
        return replace(self, seen=self.seen.removeprefix(f"{self.cluster}: "), cluster="")


def good(seen: str) -> Row:
    """Return a passing row that says what the check observed."""
    return Row(Mark.GOOD, seen)


def bad(seen: str, next: str = "") -> Row:
    """Return a row that makes `doctor` fail. `next` is the command that fixes or shows the problem."""
    return Row(Mark.BAD, seen, next)


def unknown(seen: str, next: str = "") -> Row:
    """Return a row that is shown as a warning, and does not change the exit code."""
    return Row(Mark.UNKNOWN, seen, next)


def too_old(seen: str, upgrade: str) -> Row:
    """Return the failure for a controller that must be upgraded.

    An upgrade can set off a pending rollout, so the row points to the documented procedure and not to a bare command.
    """
    return Row(Mark.BAD, seen, "follow docs/migrating.md#upgrade-the-controllers", upgrade)
