"""What a Report shows, and in which words. The text, Markdown and HTML forms only lay it out.

A report has these parts: the outcome (exit code and duration), the verdict (the run's final message), a failed hook's
log, advice, the details of a failure, a table of machines, the waits that cost time, and notices.

The parameter `everything` is the flag `--all`, which includes what a report omits by default.

The last three parts each come from one list in the Report:

- The table, from `slots`. A `Slot` is the history of one replica: a machine and those that replaced it. Each of its
  `spans` is a period in one state. `select_slots` picks the rows, and `table_cells` words them.
- The waits, from `delays`, which `group_delays` adds up by rule.
- The notices, from `marks`. A `Mark` is an event on the run's timeline, and is `grave` if it is a failure that ended a
  step. `select_notices` picks the important events.
"""

from collections.abc import Iterator
from datetime import datetime, timedelta
from typing import NamedTuple

from guards.core.history import MachineState
from guards.core.wording.phrases import format_count, join_truncated
from guards.shared.argo.hooks import Phase
from guards.shared.durations import format_duration
from guards.shared.messages import sentences
from guards.shared.messages.cli_hints import cli_hint
from guards.shared.messages.layout import describe_causes
from guards.shared.messages.remedies import Risk
from guards.shared.messages.rules import look_up_rule
from guards.shared.messages.text import printable, split_clauses
from workflows.live.hook_log import format_hook_log
from workflows.live.output.screen import describe_initiator, format_rough_duration
from workflows.report.record import Delay, Mark, Report, Slot

TABLE_HEADINGS = ("MACHINE", "REPLACED BY", "DOWN AT", "READY AT", "DOWN FOR", "WAITED LONGEST FOR")
MAX_MESSAGE_CHARS = 2_000
_MAX_DELAY_REASON_CHARS = 300
_MAX_TABLE_REASON_CHARS = 50
_MAX_REBOOTS_NAMED = 8
REMEDIATION_RULE = "act"  # reports a reboot or a deletion by the run
_NOTABLE_RULES = (REMEDIATION_RULE, "G4", "G6")
"""The rules whose findings are shown even if they cost no time, besides those that warn.

They report a remediation, an unreliable view of the cluster, and a machine that belongs to no pool.
"""


class Advice(NamedTuple):
    """One instruction for the operator, and the commands that carry it out."""

    instruction: str
    commands: tuple[str, ...]

    @property
    def message(self) -> str:
        punctuation = ":" if self.commands else "."
        return self.instruction[:1].upper() + self.instruction[1:] + punctuation


class DelayGroup(NamedTuple):
    """The delays that one rule caused."""

    delays: tuple[Delay, ...]

    @property
    def duration(self) -> timedelta:
        return sum((delay.duration for delay in self.delays), timedelta(0))

    @property
    def summary(self) -> str:
        """The reason of the longest delay, with its time."""
        longest = max(self.delays, key=lambda delay: delay.duration)
        reason = printable(longest.what, _MAX_DELAY_REASON_CHARS)
        text = f"from {format_time(longest.since)}: {reason}"
        if longest.rule:
            text += f" [{longest.rule}]"
        if len(self.delays) > 1:
            text = f"in {len(self.delays)} waits, the longest {text}"
        return text


def outcome_symbol(report: Report) -> str:
    return "✔" if report.run.exit == 0 else "✖"


def format_outcome(report: Report) -> str:
    duration = format_rough_duration(report.ended_at - report.began_at)
    if report.run.is_stopped:
        return f"stopped with exit code {report.run.exit} after {duration}"
    return f"exit code {report.run.exit} after {duration}"


def format_verdict(report: Report) -> str:
    """Return the message of a success, or the first cause of a failure in a short line."""
    if not report.causes:
        return printable(report.run.reason, MAX_MESSAGE_CHARS)
    headline = printable(describe_causes(report.causes)[0], MAX_MESSAGE_CHARS)
    return f"{report.label}: {headline}" if report.label else headline


def list_details(report: Report) -> list[str]:
    """Return what the verdict leaves out of the causes of a failure."""
    details = describe_causes(report.causes)[1] if report.causes else []
    return [printable(detail, MAX_MESSAGE_CHARS) for detail in details]


def hook_log_lines(report: Report) -> list[str]:
    """Return a heading and the end of the failed hook's log, unless the verdict quotes it, as with `logInMessage`."""
    hook_log = report.hook_log
    if hook_log and hook_log.lines:
        verdict = "; ".join(cause.text for cause in report.causes) or report.run.reason
        last_lines = hook_log.lines[-2:]  # the verdict may quote fewer lines than were read
        if all(line.strip() in verdict for line in last_lines):
            return []
    return format_hook_log(hook_log)


def list_advice(report: Report, *, everything: bool) -> Iterator[Advice]:
    """Yield what the run advised when it failed, and how to see the report of a related run.

    Remedies that can lose something are left to `explain`, which checks that they still apply. With `everything`, only
    the outdated ones are.
    """
    if report.run.commands:
        yield Advice("to pause the rollout", _printable_commands(report.run.commands))

    outdated = report.outdated_remedies
    omits_risky_remedy = bool(outdated)
    remedies_by_cause = [[each for each in cause.remedies if each not in outdated] for cause in report.causes]
    for introduction, remedy in sentences.with_connecting_words(remedies_by_cause):
        if remedy.loss is not Risk.NOTHING and not everything:
            omits_risky_remedy = True
            continue
        for index, (text, commands) in enumerate(sentences.group_instructions(remedy)):
            if index == 0:
                text = introduction + text
            yield Advice(printable(text, MAX_MESSAGE_CHARS), _printable_commands(commands))

    if omits_risky_remedy:
        explain_command = cli_hint("explain", report.cluster, report.namespace)
        yield Advice("for the remedies that skip a safeguard or can lose data", _printable_commands((explain_command,)))
    if other := report.related_run:
        order = "later" if other.created_at > report.run.created_at else "earlier"
        command = cli_hint("report", report.cluster, report.namespace, other.name)
        yield Advice(f"for the {order} run, which ended with exit code {other.exit}", _printable_commands((command,)))


def _printable_commands(commands: tuple[str, ...]) -> tuple[str, ...]:
    return tuple(printable(command, sentences.UNLIMITED) for command in commands)


def select_slots(report: Report, *, everything: bool) -> tuple[Slot, ...]:
    """Return the rows of the table. A machine whose state was merely unknown during an outage has none by default."""
    return tuple(slot for slot in report.slots if everything or _was_seen_unavailable(slot))


def _was_seen_unavailable(slot: Slot) -> bool:
    return any(span.state is not MachineState.UNSEEN for span in slot.unavailable_spans)


def group_delays(report: Report) -> list[DelayGroup]:
    """Return the waits that cost time, the most costly first."""
    by_rule: dict[str, list[Delay]] = {}
    for delay in report.delays:
        by_rule.setdefault(delay.rule or delay.what, []).append(delay)
    groups = [DelayGroup(tuple(delays)) for delays in by_rule.values()]
    return sorted(groups, key=lambda group: group.duration, reverse=True)


def select_events(report: Report) -> tuple[Mark, ...]:
    """Return every event, except the failures of steps: the verdict has the one that ended the run."""
    return tuple(event for event in report.marks if not event.grave)


def select_notices(report: Report) -> list[Mark]:
    """Return the events that an operator must not miss, although they may have cost no time.

    These are the reboots of freed hosts, each remediation action, the first finding of each rule that warns, and the
    unfinished replacements. What the verdict or a wait already cites is left out.
    """
    cited_rules = {cause.rule for cause in report.causes} | {delay.rule for delay in report.delays}
    notices = _summarize_reboots([event for event in report.marks if event.rebooted])
    for event in select_events(report):
        if event.rule == REMEDIATION_RULE:
            notices.append(event)
        elif not event.rebooted and event.rule not in cited_rules and _is_notable(event.rule):
            cited_rules.add(event.rule)
            notices.append(event.model_copy(update={"what": _first_clause(event)}))

    left_open = [replacement.name for replacement in report.replacements if replacement.left_open]
    # Each failed afterMachine hook already names its open replacement in the verdict. Add a notice if there are more.
    failed_hook_count = sum(cause.key == Phase.AFTER_MACHINE for cause in report.causes)
    if len(left_open) > failed_hook_count:
        notices.append(Mark(at=report.ended_at, what=f"left open: replacement of {', '.join(left_open)}"))
    return sorted(notices, key=lambda notice: notice.at)


def _summarize_reboots(reboots: list[Mark]) -> list[Mark]:
    """Return one mark for all reboots, which would otherwise fill the screen of a large cluster."""
    machines = list(dict.fromkeys(reboot.rebooted for reboot in reboots))
    if len(machines) <= 1:
        return reboots[:1]
    names = join_truncated(machines, most=_MAX_REBOOTS_NAMED)
    what = f"rebooted {len(machines)} freed hosts, so that Sidero wipes them: those of {names} [freed-host]"
    return [reboots[0].model_copy(update={"what": what})]


def _is_notable(rule: str) -> bool:
    return rule in _NOTABLE_RULES or look_up_rule(rule).is_warning


def _first_clause(event: Mark) -> str:
    """Return the event's message without the advice that follows its first clause, but with its rule ID."""
    first, *later_clauses = split_clauses(event.what)
    return f"{first} [{event.rule}]" if later_clauses else first


def format_origin(report: Report) -> str:
    selection = f"pools {', '.join(report.run.pools)}" if report.run.pools else f"scope {report.run.scope}"
    if report.run.replaces:
        selection = f"machine {report.run.replaces}"
    return f"{selection}, started by {describe_initiator(report.run)}"


def format_overview(report: Report) -> str:
    """Return a line with the run's start and end, its time in the queue and its machine counts."""
    parts = [f"{report.began_at:%Y-%m-%d %H:%M} to {format_time(report.ended_at)} UTC"]
    queued = report.began_at - report.run.created_at
    if queued > timedelta(minutes=1):
        parts.append(f"queued for {format_rough_duration(queued)}")
    if report.replaced is not None:
        parts.append(f"{format_count(report.replaced, 'machine')} replaced")
    if report.run.updated:
        parts.append(f"{report.run.updated} updated in place")
    return ", ".join(parts)


def format_time(instant: datetime) -> str:
    return f"{instant:%H:%M}"


def table_cells(slot: Slot) -> tuple[str, ...]:
    """Return a replica's row of the table, in the order of `TABLE_HEADINGS`."""
    old_name = slot.original_machine or "unknown"
    new_name = slot.latest_machine if slot.latest_machine != slot.original_machine else ""
    down_at = format_time(slot.unavailable_spans[0].since)
    last_span = slot.spans[-1]
    ready_at = f"{last_span.state} at the end"
    if slot.is_ready:
        ready_at = format_time(last_span.since)
    down_for = format_rough_duration(slot.downtime)
    return old_name, new_name, down_at, ready_at, down_for, _describe_longest_wait(slot)


def _describe_longest_wait(slot: Slot) -> str:
    longest = max(slot.unavailable_spans, key=lambda span: span.duration)
    reason = longest.waits_for or longest.state
    if slot.is_ready:  # the wait is over, so drop the details after the colon instead of truncating them
        reason = reason.partition(": ")[0]
    return f"{printable(reason, _MAX_TABLE_REASON_CHARS)}, {format_duration(longest.duration)}"
