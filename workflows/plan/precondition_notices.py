"""Report unmet and unchecked preconditions in a plan.

`plan` may run more probes than a run does, and with other permissions. A notice therefore also says what a run would
do: withhold its permits, evaluate the precondition itself, or miss the problem because the probe is disabled.
"""

from collections.abc import Iterable, Iterator

from guards.core.explain.unchecked import WARNING_KEY, disabled_probes, unchecked_finding, unchecked_preconditions
from guards.core.gate.conditions.preconditions import (
    RULES_BY_PROBE,
    is_outcome_waived,
    outcome_to_finding,
    pools_to_replace,
    precondition_outcomes,
    unmet_preconditions,
)
from guards.core.outcomes import PreconditionOutcome, Status
from guards.core.poll import Poll
from guards.shared.preconditions import PER_MACHINE_RULES, Probe, parse_probes
from guards.storage.unguarded.policy import UNGUARDED_RULE
from workflows.live.insight import Insight, Level, notice_from_finding
from workflows.live.notices.storage import unguarded_volume_notice


def unmet_precondition_notices(poll: Poll) -> Iterator[Insight]:
    """Yield a `plan` error or warning for each unmet precondition, and a note for those that were not checked."""
    for outcome in unmet_preconditions(poll):
        level = Level.ERROR if outcome.status is Status.FAILED else Level.WARNING
        impact = _describe_impact(poll, outcome)
        yield notice_from_finding(level, outcome_to_finding(outcome), machine=outcome.machine_name, impact=impact)
    yield from _unguarded_volume_notices(poll)
    yield from _per_machine_notices(poll)
    yield from _unchecked_precondition_notices(poll)
    yield from _disabled_probe_notices(poll)


def commit_outcome_notices(poll: Poll, outcomes: Iterable[PreconditionOutcome]) -> Iterator[Insight]:
    """Yield a notice for each precondition that would not pass once the previewed commits are applied."""
    for outcome in outcomes:
        if finding := unchecked_finding(poll, outcome):
            yield notice_from_finding(Level.WARNING if finding.key == WARNING_KEY else Level.INFO, finding)
        else:
            yield notice_from_finding(Level.ERROR, outcome_to_finding(outcome), impact=_describe_impact(poll, outcome))


def _unguarded_volume_notices(poll: Poll) -> Iterator[Insight]:
    """Ask the user what should happen to node-local volumes that nothing protects, even if no rollout is pending.

    Every pool reports the same volumes, so outcomes with the same remedies are shown once.
    """
    rollout_outcomes = precondition_outcomes(poll)
    volume_outcomes = poll.snapshot.probe_results.outcomes_by_probe.get(Probe.LOCAL_VOLUMES, ())
    shown_remedies = set()
    for outcome in (*rollout_outcomes, *volume_outcomes):
        if not _is_unguarded_volume(outcome) or is_outcome_waived(poll, outcome):
            continue
        if outcome.remedies in shown_remedies:
            continue
        shown_remedies.add(outcome.remedies)

        blocks_rollout = outcome.status is Status.FAILED and outcome in rollout_outcomes
        level = Level.ERROR if blocks_rollout else Level.WARNING
        yield unguarded_volume_notice(level, outcome)


def _per_machine_notices(poll: Poll) -> Iterator[Insight]:
    """Warn about the preconditions that would delay a single machine, and not the start of the run."""
    for outcome in precondition_outcomes(poll):
        if outcome.rule not in PER_MACHINE_RULES or _is_unguarded_volume(outcome):
            continue
        if outcome.status is Status.SKIPPED or is_outcome_waived(poll, outcome):
            continue

        impact = (
            f"A run waits before {outcome.machine_name}."
            if outcome.machine_name
            else "A run evaluates it in its own pod."
        )
        finding = outcome_to_finding(outcome)
        yield notice_from_finding(Level.WARNING, finding, machine=outcome.machine_name, impact=impact)


def _unchecked_precondition_notices(poll: Poll) -> Iterator[Insight]:
    for finding in unchecked_preconditions(poll):
        is_warning = finding.key == WARNING_KEY
        if is_warning and finding.rule == UNGUARDED_RULE:
            continue  # `_unguarded_volume_notices` reports it
        yield notice_from_finding(Level.WARNING if is_warning else Level.INFO, finding)


def _disabled_probe_notices(poll: Poll) -> Iterator[Insight]:
    """List the disabled probes by their keys in rollout.yaml, if the run has machines to replace."""
    if any(pool in poll.pools for pool in pools_to_replace(poll.snapshot)):
        config_keys = [f"preconditions.{probe}" for probe in disabled_probes(poll)]
        if config_keys:
            yield Insight(level=Level.INFO, what=f"Not checked: {', '.join(config_keys)}")


def _is_unguarded_volume(outcome: PreconditionOutcome) -> bool:
    return outcome.rule == UNGUARDED_RULE and outcome.status is not Status.UNKNOWN


def _describe_impact(poll: Poll, outcome: PreconditionOutcome) -> str:
    """Return a sentence on what a run would do about this unmet precondition."""
    if not poll.parameters.enforce:
        return "Nothing holds Cluster API in watch mode."
    if probe := _probe_to_enable(poll, outcome):
        return f"Runs do not check this, and would grant permits. Enable preconditions.{probe} in rollout.yaml."
    if outcome.status is Status.FAILED:
        return "No run grants a permit."
    return "A run evaluates it in its own pod."


def _probe_to_enable(poll: Poll, outcome: PreconditionOutcome) -> Probe | None:
    """Return the probe that runs would need in order to see the outcome, or None if they see it already."""
    enabled = parse_probes(poll.parameters.preconditions)
    outcomes_by_probe = poll.snapshot.probe_results.outcomes_by_probe
    if any(outcome in outcomes_by_probe.get(probe, ()) for probe in enabled):
        return None
    if outcome.rule == "downgrade" and outcome.object_name.endswith("/etcd"):
        reads_templates = enabled.keys() & {Probe.REFERENCES, Probe.TALOSCTL, Probe.IMAGES}
        return None if reads_templates else Probe.REFERENCES
    for probe, rules in RULES_BY_PROBE.items():
        if outcome.rule in rules:
            return None if probe in enabled else probe
    return None
