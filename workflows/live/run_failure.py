"""A failed run as the CLI reports it: its causes, and the remedies that are still valid."""

from dataclasses import dataclass
from datetime import datetime

from guards.core.poll import Poll
from guards.core.verdict import Finding, Result, collect_remedies
from guards.exits import Exit
from guards.shared import sentences
from guards.shared.remedies import Purpose, Remedy, drop_revert_priority
from guards.shared.rules import PRECONDITION_RULES, look_up_rule


@dataclass(frozen=True, slots=True)
class RunFailure:
    """The end of a run that did not succeed."""

    run_name: str
    """The name of the run's Workflow."""
    result: Result
    failed_at: datetime
    trigger_generation: str = ""
    """The control plane's generation, if that triggered the run."""
    is_repair_run: bool = False

    @property
    def exit(self) -> Exit:
        return self.result.exit

    @property
    def refusals(self) -> list[Finding]:
        """The findings of the rules that refused the run. A timeout cites rules only as context."""
        if self.exit is not Exit.REFUSED:
            return []
        return [cause for cause in self.result.causes if cause.rule]

    @property
    def refusal_rule_ids(self) -> list[str]:
        return [finding.rule for finding in self.refusals]

    @property
    def needs_commit(self) -> bool:
        return any(look_up_rule(rule).needs_spec_change for rule in self.refusal_rule_ids)

    @property
    def cause_messages(self) -> tuple[str, ...]:
        """Why the run failed, without its advice and its machine conditions, both of which may be out of date."""
        findings = self.refusals or self.result.findings[:1]
        return tuple(sentences.format_with_rule(finding.brief) for finding in findings)

    def applicable_remedies(self, poll: Poll) -> tuple[Remedy, ...]:
        """Return the remedies that the run stored when it failed, as far as they still apply.

        If a machine has changed since then, the advice could name the wrong machine. Only the remedies for hooks and
        preconditions are kept in that case, because the CLI cannot work them out again.
        """
        causes = list(self.result.causes)
        if self.predates_machine_change(poll):
            causes = [cause for cause in causes if cause.rule in ("hook", *PRECONDITION_RULES)]
        remedies = [remedy for remedy in collect_remedies(causes) if remedy.purpose is not Purpose.EXPLAIN]
        # A stored retry is not ranked first, because something else may have to be fixed before it by now.
        return tuple(drop_revert_priority(remedy) for remedy in remedies)

    def predates_machine_change(self, poll: Poll) -> bool:
        """Return whether a machine has come, gone down, recovered or begun to leave since the failure."""
        names = {machine.name for machine in poll.snapshot.machines}
        if any(cause.machine and cause.machine not in names for cause in self.result.causes):
            return True

        failed_at = self.failed_at.replace(microsecond=0)  # the times of a Machine have whole seconds
        for machine in poll.snapshot.machines:
            changes = (machine.created_at, machine.ready_since, machine.node_ready_since, machine.deleting_since)
            if any(changed_at and changed_at >= failed_at for changed_at in changes):
                return True
        return False
