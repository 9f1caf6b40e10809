"""Find the commands in a message, and rank them by how much they can destroy."""

import re
from dataclasses import dataclass
from enum import IntEnum

_OWN = "capi-rollout (?:submit|approve|stop|gate)"
_START = rf"(?<![\w/=.-])(?:{_OWN}|argo resume|kubectl(?: -n \S+)? (?:annotate|patch|delete)) "
_END = r";|,\s|\.\s|\.$|\s[\[(·]|\)|`|\n|\s\s"
COMMAND = re.compile(rf"""{_START}(?:'[^'\n]*'|"[^"\n]*"|\$\([^)]*\)|(?!{_END}).)*""")


class Rank(IntEnum):
    """The order in which the operator tries remedies."""

    ROUTINE = 0
    """An approval, a resume, or a nudge that ends a back-off."""
    CAUSE = 1
    """A repair of what a check reports, a commit, or an annotation that selects a machine."""
    RUN = 2
    REPAIR = 3
    """Work on a machine that no run would replace."""
    DELETE = 4
    OVERRIDE = 5
    """`gate open`, or closing a replacement."""


@dataclass(frozen=True, slots=True)
class Printed:
    command: str
    message: str

    @property
    def rank(self) -> Rank:
        patterns = {
            Rank.ROUTINE: r"^capi-rollout approve|^argo resume|/nudge=",
            Rank.RUN: r"^capi-rollout (submit|stop|gate close)",
            Rank.DELETE: r" delete machine ",
            Rank.OVERRIDE: r"^capi-rollout gate open| patch rolloutpermit ",
        }
        return next((rank for rank, pattern in patterns.items() if re.search(pattern, self.command)), Rank.CAUSE)


def commands_in(message: str) -> list[Printed]:
    """Return the commands that may advance the rollout, in their printed order.

    That leaves out those that only read or pause, and a `stop` that no `submit` follows. If some commands stand on
    lines of their own, as in `explain`, those in the running text are only quotations.
    """
    found = [match for match in COMMAND.finditer(message) if "cluster.x-k8s.io/paused" not in match[0]]
    found = [each for each in found if message[: each.start()].endswith("  ") and "\n" in message] or found
    found = [each for each in found if " stop " not in each[0] or "capi-rollout submit" in message[each.end() :]]
    return [Printed(match[0].strip(), message) for match in found]
