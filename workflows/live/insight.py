"""The model of a notice: one condition that needs an operator's attention, with the commands to run.

`status` prints a notice's `what`, `impact` and `commands`, or only the `cause` if `what` includes advice. `explain`
opens with the `headline` of the worst notice, and prints `details` in place of `what`. For example, the notice about a
failed run has these texts:

    what:     Run prod-x7k2p failed: CAUSE
    impact:   The next run needs --acknowledge.
    headline: The last run failed, and the rollout is unfinished
    details:  Run prod-x7k2p failed at 2026-01-05 09:30 UTC
              CAUSE

A run *completes a revert* if it replaces a machine that still has the spec of a commit which has been reverted.
"""

from collections.abc import Callable, Iterable
from datetime import datetime
from typing import Any

from pydantic import BaseModel, ConfigDict, Field, TypeAdapter, model_validator

from guards.core.gate.replacements.checks import ROUTINE_WAIT_KEY
from guards.core.model import Snapshot
from guards.core.verdict import Finding
from guards.core.verdict import Level as Level
from guards.shared.messages import sentences
from guards.shared.messages.advised_runs import AdvisedRun
from guards.shared.messages.cli_hints import cli_hint
from guards.shared.messages.remedies import Remedy, Risk, sort_by_risk
from guards.shared.messages.text import split_clauses
from workflows.live.output.findings import Remedies as Remedies


class Insight(BaseModel):
    """A notice about a condition that needs an operator's attention.

    Its text does not change while the condition lasts.
    """

    model_config = ConfigDict(
        frozen=True, use_attribute_docstrings=True, json_schema_serialization_defaults_required=True
    )

    level: Level
    what: str
    rule: str = ""
    """ID of the rule that produced this notice; empty if there is none."""
    machine: str = ""
    """Name of the affected Machine, if any."""
    since: datetime | None = None
    impact: str = ""
    """The consequence for the rollout."""
    commands: tuple[str, ...] = ()
    """Commands to run next."""
    remedies: Remedies = ()
    """What an operator can do, the least destructive first. A run that completes a revert precedes them all."""
    runs: tuple[AdvisedRun, ...] = Field(default=(), exclude=True)
    """The runs that it advises, for which `commands` has a line each."""
    headline: str = Field(default="", exclude=True)
    """The first line of `explain` if this notice is the worst. The default is the beginning of `what`."""
    avoid: tuple[str, ...] = Field(default=(), exclude=True)
    """What `explain` advises against."""
    details: tuple[str, ...] | None = Field(default=None, exclude=True)
    """The lines that `explain` prints instead of `what`."""
    cause: str = Field(default="", exclude=True)
    """`what` without any advice. If it is set, `status` prints this, and leaves a choice of remedies to `explain`."""
    choices: tuple[str, ...] = Field(default=(), exclude=True)
    """Alternatives that a terminal lists below `cause`, in place of the advice in `what`."""
    key: str = Field(default="", exclude=True)
    """A stable ID among the notices of one rule, for a notice whose text can change. Empty if the headline suffices."""
    routine: bool = Field(default=False, exclude=True)
    """Whether it is a wait that a run resolves by itself, such as for a hook or for a check's first result."""
    ended_run: str = Field(default="", exclude=True)
    """The name of the run whose ending it explains, if any."""
    is_implied_by_stop: bool = Field(default=False, exclude=True)
    """Whether it says nothing new beside the notice about a stop."""
    unchecked_object: str = Field(default="", exclude=True)
    """The object that `plan --git` could not look up, if the notice says no more than that."""

    @model_validator(mode="before")
    @classmethod
    def _with_commands(cls, fields: dict[str, Any]) -> dict[str, Any]:
        """Sort the remedies. Unless they are given, derive `commands` and `runs`."""
        remedies = sort_by_risk(_REMEDIES.validate_python(fields.get("remedies", ())))
        commands = [str(run) for run in fields.get("runs", ())]
        for remedy in remedies:
            commands += remedy.commands
        runs = tuple(remedy.run for remedy in remedies if remedy.run)
        return {"commands": tuple(commands), "runs": runs, **fields, "remedies": remedies}

    def without_remedies(self, is_dropped: Callable[[Remedy], bool]) -> Insight:
        """Return the notice without these remedies. Its text then loses all advice, which numbers the commands."""
        kept = tuple(remedy for remedy in self.remedies if not is_dropped(remedy))
        if kept == self.remedies:
            return self
        dropped = {command for each in self.remedies for command in each.commands}
        dropped -= {command for each in kept for command in each.commands}
        commands = tuple(command for command in self.commands if command not in dropped)
        runs = tuple(remedy.run for remedy in kept if remedy.run)
        advice = {"remedies": kept, "commands": commands, "runs": runs, "what": self.cause or self.what}
        return self.model_copy(update=advice)

    def without_run_commands(self) -> Insight:
        submits = {str(run) for run in self.runs}
        return self.model_copy(update={"commands": tuple(each for each in self.commands if each not in submits)})


_REMEDIES = TypeAdapter(tuple[Remedy, ...])


def notice_from_finding(level: Level, finding: Finding, **overrides: Any) -> Insight:
    """Convert a rule's finding to a notice. `overrides` sets further fields, or replaces those listed before it.

    The notice's text refers to its commands, which `plan` prints below it.
    """
    message, commands = sentences.separate_commands(finding)
    cause = format_subject_and_cause(finding)
    if finding.machine:
        cause = f"{finding.machine} {finding.text}"
    details = split_clauses(cause)
    if finding.summary:  # its first clause is the headline, which `explain` does not repeat, so the tag comes last
        cause = finding.summary
        details = split_clauses(f"{cause} [{finding.rule}]" if finding.rule else cause)
    fields: dict[str, Any] = {
        "what": message,
        "commands": commands,
        "headline": cause,
        "details": tuple(details),
        **overrides,
        "cause": cause,
        "key": f"{finding.subject} {finding.key}",
        "routine": finding.key == ROUTINE_WAIT_KEY,
    }
    return Insight(level=level, rule=finding.rule, remedies=finding.remedies, **fields)


def as_finding(notice: Insight | Finding) -> Finding:
    if isinstance(notice, Finding):
        return notice
    actions = notice.runs or notice.commands
    remedies = notice.remedies or tuple(Remedy("", action, Risk.NOTHING) for action in actions)
    key = f"unchecked {notice.unchecked_object}" if notice.unchecked_object else notice.key
    fields = {"level": notice.level, "impact": notice.impact, "since": notice.since, "key": key}
    return Finding(notice.rule, notice.cause or notice.what, remedies=remedies, **fields).about_machine(notice.machine)


def sort_by_severity(insights: Iterable[Insight]) -> tuple[Insight, ...]:
    worst_first = list(Level)
    return tuple(sorted(insights, key=lambda insight: worst_first.index(insight.level)))


def cluster_command(verb: str, snapshot: Snapshot, *flags: str) -> str:
    """Return a CLI command line that selects this Cluster explicitly, so that it works without a config file."""
    return cli_hint(verb, snapshot.cluster.name, namespace_to_name(snapshot), *flags)


def namespace_to_name(snapshot: Snapshot) -> str:
    """Return the Cluster's namespace, or "" if it is the default, which needs no flag."""
    return "" if snapshot.cluster.namespace == "default" else snapshot.cluster.namespace


def format_subject_and_cause(finding: Finding) -> str:
    """Return "SUBJECT: TEXT", or only the text if the finding has no subject."""
    return ": ".join(filter(None, (finding.subject, finding.text)))
