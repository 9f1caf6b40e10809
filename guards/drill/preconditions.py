"""Evaluate a run's preconditions once, and turn them into rows of the drill's result table.

A probe evaluates preconditions that need more than the snapshot, such as whether the images exist. Its outcomes list
only what is wrong, skipped or worth a warning, so a probe without outcomes has passed.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace

from guards.core.gate.conditions.preconditions import RULES_BY_PROBE, outcome_to_finding, unmet_preconditions
from guards.core.model import Snapshot
from guards.core.outcomes import PreconditionOutcome, Status
from guards.core.poll import Poll
from guards.core.run_state import RunState
from guards.drill.evaluators import CONNECT_COMMAND
from guards.drill.rows import DrillRow
from guards.kube.ports import ManagementCluster
from guards.parameters import Parameters
from guards.probes.context import ProbeTools
from guards.probes.prober import Prober
from guards.shared.cli_hints import cli_hint
from guards.shared.preconditions import PER_MACHINE_PROBES, Probe, is_waived, parse_probes
from guards.shared.sentences import format_with_remedies

MAX_CAUSES = 5
"""The number of causes that one precondition's row lists."""


def precondition_rows(
    cluster: ManagementCluster, tools: ProbeTools, parameters: Parameters, snapshot: Snapshot
) -> Iterator[DrillRow]:
    """Yield a row for each enabled probe, and for each unmet precondition that needs no probe.

    The probes examine every pool, including those that are up to date.
    """
    if not parameters.enforce:
        return

    probes = parse_probes(parameters.preconditions)
    prober = Prober(cluster, parameters, probes, tools, evaluates_all_pools=True)
    snapshot = prober.with_results(snapshot)
    for probe, outcomes in snapshot.probe_results.outcomes_by_probe.items():
        yield _probe_row(parameters, probe, outcomes)

    poll = Poll(snapshot, RunState(started_at=snapshot.taken_at), parameters)
    for outcome in unmet_preconditions(poll):
        has_probe = any(outcome.rule in rules for rules in RULES_BY_PROBE.values())
        if not has_probe:
            title = f"precondition {outcome.rule}"
            yield DrillRow(title, "bad", outcome_to_finding(outcome).text, next=_command("plan", parameters))


def _probe_row(parameters: Parameters, probe: Probe, outcomes: Sequence[PreconditionOutcome]) -> DrillRow:
    """Summarize a probe's outcomes in one row. Show failures, or else skipped checks, or else warnings."""
    failures = []
    skipped = []
    warnings = []
    for outcome in outcomes:
        if is_waived(parameters.waive, outcome.rule, outcome.object_name):
            continue
        if outcome.is_warning and probe in PER_MACHINE_PROBES:
            # A storage probe warns about a rule that it has evaluated and found met, so the row still passes.
            warnings.append(f"warning: {format_with_remedies(outcome.message, outcome.remedies)}")
        elif outcome.status is Status.SKIPPED:
            skipped.append(f"not checked: {outcome.message}")
        else:
            failures.append(_describe_failure(outcome))

    title = f"precondition {probe}"
    if failures:
        verb = "connect" if CONNECT_COMMAND in failures[0] else "plan"  # follow the advice in the message
        return DrillRow(title, "bad", _list_causes(failures), next=_command(verb, parameters))
    if skipped:
        return DrillRow(title, "unknown", _list_causes(skipped), next=_command("plan", parameters))
    if warnings:
        return DrillRow(title, "good", f"met for every pool\n{_list_causes(warnings)}")
    if outcomes:  # none was listed above, so all are waived
        return DrillRow(title, "good", f"met for every pool; {len(outcomes)} waived")
    return DrillRow(title, "good", "met for every pool")


def _describe_failure(outcome: PreconditionOutcome) -> str:
    cause = outcome_to_finding(outcome)
    if outcome.rule == "unguarded-volume":
        # The same volume is reported for every pool. Without the pool's name, the duplicates merge into one line.
        cause = replace(cause, subject="")
    return str(cause)


def _list_causes(causes: list[str]) -> str:
    """Return the distinct causes, one per line, and count those beyond `MAX_CAUSES`."""
    distinct = list(dict.fromkeys(causes))
    shown = distinct[:MAX_CAUSES]
    if len(distinct) > MAX_CAUSES:
        shown.append(f"and {len(distinct) - MAX_CAUSES} more")
    return "\n".join(shown)


def _command(verb: str, parameters: Parameters) -> str:
    return cli_hint(verb, parameters.cluster_name, parameters.cluster_namespace)
