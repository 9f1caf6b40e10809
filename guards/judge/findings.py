"""The output of the rules, and the form of a rule.

A rule examines the machine that a pool would create next, and yields a `RuleFinding` for each fault. The same rules
serve runs and the *offline* commands, such as `verify`, which read only files. A finding's `RuleLevel` determines
whether the caller refuses the change, warns about it, or only notes that something was not checked. In that last case,
the finding's text names what was not checked.
"""

from collections.abc import Callable, Collection, Iterable, Sequence
from dataclasses import dataclass
from enum import StrEnum

from guards.core.wording.phrases import join_truncated
from guards.judge.successor import ConfigObject, Successor
from guards.shared.located import YamlNode
from guards.shared.messages.rules import RuleId
from guards.shared.preconditions import is_waived, waiver_instructions


class RuleLevel(StrEnum):
    """How serious a finding is."""

    ERROR = "error"
    """The new machine cannot work. Every command refuses, unless it is waived."""
    UNKNOWN = "unknown"
    """The inputs are at hand, but give no verdict. A run withholds permits; the other commands warn."""
    WARNING = "warning"
    """The new machine may not work, but that is uncertain. It blocks neither a command nor a run."""
    NOT_CHECKED = "not checked"
    """The command lacks an input of the rule, such as talosctl. It blocks neither a command nor a run."""


@dataclass(frozen=True, slots=True)
class RuleFinding:
    """What a rule reports about one value in a pool's configuration."""

    level: RuleLevel
    config_object: ConfigObject  # the object to correct, whose name commands put before the text
    yaml_node: YamlNode  # the value to correct, for its file and line
    text: str
    """The cause and the fix. It reaches logs and notifications, so it quotes nothing that may be secret."""
    explicit_waiver_name: str = ""  # the NAME of the waiver `RULE/NAME`; by default that of the object
    unchecked_summary: str = ""  # a short text for something that offline commands normally cannot check
    remedy: str = ""
    """The fix, if the text leaves it out. It takes the place of a run's usual advice to correct the spec."""

    @property
    def waiver_name(self) -> str:
        return self.explicit_waiver_name or self.config_object.name

    @property
    def deduplication_key(self) -> object:
        """A key for removing duplicates. It is equal for findings that say the same about the same value."""
        return id(self.config_object), self.yaml_node.place, self.text


@dataclass(frozen=True, slots=True)
class Rule:
    """A function that examines a pool's next machine, and the IDs under which its findings are reported."""

    find: Callable[[Successor], Iterable[RuleFinding]]
    precondition_id: RuleId  # under which a run reports it, and by which it is waived in every command
    verify_id: str = ""  # under which `verify` and `plan --git` report it, if that is another one

    @property
    def name(self) -> str:
        return self.find.__name__


def format_for_offline(rule: Rule, finding: RuleFinding, waivers: Collection[str]) -> tuple[RuleLevel, str]:
    """Return a finding's level and text for the commands that read files. Only ERROR refuses."""
    text = f"{finding.text}; {finding.remedy}" if finding.remedy else finding.text
    if finding.level is RuleLevel.UNKNOWN:
        return RuleLevel.WARNING, text
    if finding.level is not RuleLevel.ERROR:
        return finding.level, text
    if is_waived(waivers, rule.precondition_id, finding.waiver_name):
        return RuleLevel.WARNING, f"waived: {text}"
    return RuleLevel.ERROR, f"{text}; {waiver_instructions(rule.precondition_id, finding.waiver_name)}"


def summarize_unchecked(findings: Iterable[RuleFinding]) -> list[str]:
    """Return one line for each thing that was not checked, with the objects that it concerns."""
    names_by_text: dict[str, list[str]] = {}
    for finding in findings:
        names_by_text.setdefault(finding.text, []).append(finding.config_object.name)

    lines = []
    for text, names in names_by_text.items():
        lines.append(f"not checked: {text} [{join_truncated(dict.fromkeys(names))}]")
    return lines


def summarize_unchecked_briefly(findings: Sequence[RuleFinding]) -> list[str]:
    """Return the lines that say what was not checked.

    Findings with an `unchecked_summary` are normal offline, and share the last line. The others are given in full.
    """
    lines = summarize_unchecked(finding for finding in findings if not finding.unchecked_summary)
    topics = ", ".join(dict.fromkeys(finding.unchecked_summary for finding in findings if finding.unchecked_summary))
    if topics:
        lines.append(
            f"Not checked offline: {topics}.\nThis is normal; docs/checks.md#preconditions says what checks them."
        )
    return lines
