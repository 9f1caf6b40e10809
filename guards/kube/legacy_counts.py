"""Parse the machine counts that earlier releases logged.

The patterns describe what those releases wrote. Do not adapt them when a current log line is reworded.
"""

import re
from dataclasses import dataclass

_COUNTS_LINE = re.compile(
    r"(?P<scope>control-plane|workers|cluster): (?P<available>\d+)/(?P<replicas>\d+) available, "
    r"deleting \d+ \((?P<deleting>.*?)\), notReady \d+ \((?P<down>.*)\)"
)
"""A log line such as `workers: 2/3 available, deleting 1 (w-1), notReady 0 (none)`."""
_TRUNCATION_SUFFIX = re.compile(r" and \d+ more$")


@dataclass(frozen=True, slots=True)
class MachineCounts:
    """The machines of one scope: the control plane, the workers or the whole cluster."""

    scope: str
    available: int
    replicas: int
    deleting: list[str]
    down: list[str]
    is_truncated: bool
    """Whether a list ends like `and 3 more`, so that some names are missing."""

    @property
    def names(self) -> list[str]:
        return self.deleting + self.down


def parse_counts(line: str) -> MachineCounts | None:
    match = _COUNTS_LINE.fullmatch(line)
    if match is None:
        return None
    return MachineCounts(
        scope=match["scope"],
        available=int(match["available"]),
        replicas=int(match["replicas"]),
        deleting=parse_names(match["deleting"]),
        down=parse_names(match["down"]),
        is_truncated=any(_TRUNCATION_SUFFIX.search(names) for names in (match["deleting"], match["down"])),
    )


def parse_names(listed: str) -> list[str]:
    """Parse a list of names from a log line, such as `none` or `w-1, w-2 and 3 more`."""
    if listed == "none":
        return []
    return _TRUNCATION_SUFFIX.sub("", listed).split(", ")
