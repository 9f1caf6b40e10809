"""Find the remedies and the commands in a message, and rank them by how much they can destroy."""

import re
from dataclasses import dataclass
from enum import IntEnum

_OWN = "capi-rollout (?:submit|approve|stop|gate)"
_START = rf"(?<![\w/=.-])(?:{_OWN}|argo resume|kubectl(?: -n \S+)? (?:annotate|patch|delete)) "
_END = r";|,\s|\.\s|\.$|\s[\[(·]|\)|`|\n|\s\s"
COMMAND = re.compile(rf"""{_START}(?:'[^'\n]*'|"[^"\n]*"|\$\([^)]*\)|(?!{_END}).)*""")

SCALE = re.compile(r"[Ss]et replicas of \w+ ([\w-]+) to (\d+)")
_NEXT_REMEDY = re.compile(r"; (?:next:|or|also|details:) |\n  - |\n\n")


class Rank(IntEnum):
    """The order in which the operator tries remedies."""

    ROUTINE = 0
    """An approval, a resume, or a nudge that ends a back-off."""
    CAUSE = 1
    """A repair of what a check reports, a commit, or an annotation that selects a machine."""
    RUN = 2
    """A run, or a repair run that names no machine."""
    REPAIR = 3
    """Work on a machine that no run would replace, or on a deletion that does not end."""
    NAME = 4
    """`submit --replace`."""
    DELETE = 5
    OVERRIDE = 6
    """`gate open`, closing a replacement, or giving up heartbeats."""


RANKS = {
    Rank.ROUTINE: r"^capi-rollout approve|^argo resume|/nudge=",
    Rank.NAME: r"^capi-rollout submit .*--replace ",
    Rank.RUN: r"^capi-rollout (submit|stop|gate close)",
    Rank.REPAIR: r" patch .*finalizers",
    Rank.DELETE: r" delete machine\S* ",
    Rank.OVERRIDE: r"^capi-rollout gate (open|skip)| patch secret ",
}


@dataclass(frozen=True, slots=True)
class Printed:
    command: str
    message: str
    remedy: str = ""
    """The remedy of which the command is a step, with its conditions."""

    @property
    def rank(self) -> Rank:
        return next((rank for rank, pattern in RANKS.items() if re.search(pattern, self.command)), Rank.CAUSE)

    @property
    def machines(self) -> tuple[str, ...]:
        """The machines that the command deletes, or lets go."""
        return tuple(dict.fromkeys(re.findall(r"(?:delete machine\S*|--machine|--replace) (\S+)", self.command)))

    @property
    def marked(self) -> tuple[str, ...]:
        """The machines that the command puts first in their controller's deletion order."""
        found = re.search(r"annotate machine\S* (.*?) \S+/delete-machine=", self.command)
        return tuple(found[1].split()) if found else ()

    @property
    def gives_the_word(self) -> bool:
        return "--data-exists-elsewhere" in self.command.split()

    @property
    def is_follow_up(self) -> bool:
        """Whether the command is only for the time after something else has been done."""
        return re.search(r"(?i)\b(then|once)\b", self.remedy.partition(self.command)[0]) is not None

    @property
    def warns_of_data(self) -> bool:
        return re.search(r"\b(data|last copy)\b", self.remedy) is not None


def commands_in(message: str) -> list[Printed]:
    """Return the commands that may advance the rollout, in their printed order.

    That leaves out those that only read or pause, and a `stop` that no `submit` follows. If some commands stand on
    lines of their own, as in `explain`, those in the running text are only quotations.
    """
    found = [match for match in COMMAND.finditer(message) if "cluster.x-k8s.io/paused" not in match[0]]
    found = [each for each in found if message[: each.start()].endswith("  ") and "\n" in message] or found
    found = [match for match in found if "--after-machine" not in match[0]]  # it leaves the rollout stopped
    found = [each for each in found if " stop " not in each[0] or "capi-rollout submit" in message[each.end() :]]
    return [Printed(each[0].strip(), message, _remedy_at(each.start(), message)) for each in found]


def remedies_in(message: str) -> list[str]:
    """Return the text of each remedy with all its steps. What precedes the first one is the cause."""
    return _NEXT_REMEDY.split(message)[1:]


def _remedy_at(position: int, message: str) -> str:
    return _NEXT_REMEDY.split(message[:position])[-1] + _NEXT_REMEDY.split(message[position:])[0]
