"""The subcommand `verdict`, which waits for the trials of the hooks and reports their result.

A *trial* starts a hook's pod before any machine is removed. This pod runs beside the trials instead of after them,
because a trial's pod may never be scheduled. Argo enforces the timeout of such a pod only when something else in the
Workflow changes, and the end of this pod provides that change.
"""

import shlex
from collections.abc import Iterator
from dataclasses import replace

from guards.core.verdict import Finding, Result
from guards.drill.rows import DrillRow, encode_rows, lines, parse_rows, tally
from guards.drill.trials import EXPORT, trial_rows
from guards.exits import Exit
from guards.kube.access import WORKFLOW
from guards.kube.argo.event_output import output
from guards.kube.argo.nodes import nodes_of
from guards.kube.argo.unstarted import CANNOT_START, pending_for, with_causes
from guards.kube.errors import KubeError, Unreachable
from guards.kube.fields import items, text
from guards.kube.ports import Clock, ManagementCluster, Object
from guards.output.journal import Journal
from guards.parameters import SCOPES, VerdictParameters
from guards.shared.cli_hints import cli_hint
from guards.shared.hooks import names_in_call
from guards.shared.remedies import Remedy, Risk, inspection, rerun, safe
from guards.shared.trials import DRILL, ROWS, SIDECAR, TRY

PAUSE = 2.0
USUAL_START = 10.0
"""The seconds that a pod may be pending before its Events are read."""


def run_verdict(cluster: ManagementCluster, clock: Clock, journal: Journal, parameters: VerdictParameters) -> Result:
    """Wait for the trials, print one row for each, and fail if any has failed. A drill's other rows come first."""
    try:
        workflow, rows = _wait_for_rows(cluster, clock, journal, parameters)
    except KubeError as error:
        return journal.end(clock.now(), Result(error.exit, str(error)))

    journal.outputs({ROWS: encode_rows(rows)})
    journal.table(line for line, _ in lines(rows))
    return journal.end(clock.now(), _build_result(workflow, rows, parameters))


def _wait_for_rows(
    cluster: ManagementCluster, clock: Clock, journal: Journal, parameters: VerdictParameters
) -> tuple[Object, list[DrillRow]]:
    """Poll the Workflow until every trial is decided, and return the Workflow with the rows of the result table."""
    expects_drill_rows = parameters.drill and SIDECAR not in names_in_call(parameters.call)

    def is_late_trial(node: Object) -> bool:
        """Select the trials whose pod may need an explanation: all except those that have only just been created."""
        is_pending = text(node, "phase") == "Pending"
        if is_pending and pending_for(node, clock.now()).total_seconds() <= USUAL_START:
            return False
        return text(node, "templateName").startswith(f"{TRY}-")

    while True:
        try:
            workflow = cluster.get(WORKFLOW, parameters.workflow_namespace, parameters.workflow_name)
        except Unreachable as error:
            journal.say(clock.now(), f"poll failed: {error}; retrying")
        else:
            nodes = nodes_of(with_causes(cluster, workflow, is_late_trial))
            drill_rows = _rows_of_drill_step(nodes)
            rows = trial_rows(nodes, parameters, clock.now())
            lacks_drill_rows = expects_drill_rows and not drill_rows
            if rows is not None and not lacks_drill_rows:
                return workflow, drill_rows + rows
            journal.say(clock.now(), *_describe_stuck_pods(nodes))
        clock.wait(PAUSE)


def _rows_of_drill_step(nodes: list[Object]) -> list[DrillRow]:
    """Return the rows that the `drill` step has written. Empty until Argo has recorded that step's success."""
    outputs = []
    for node in nodes:
        if text(node, "templateName") == DRILL and text(node, "phase") == "Succeeded":
            outputs.append(parse_rows(output(node, ROWS)))
    return max(outputs, key=len, default=[])


def _describe_stuck_pods(nodes: list[Object]) -> Iterator[str]:
    """Yield a log line for each pod that cannot start."""
    for node in nodes:
        if text(node, "type") == "Pod" and text(node, "message").startswith(CANNOT_START):
            yield f"{text(node, 'displayName')}: {text(node, 'message')}"


def _submit_flags(workflow: Object) -> tuple[str, ...]:
    """Return the flags with which `submit` repeats this run."""
    arguments = {text(row, "name"): text(row, "value") for row in items(workflow, "spec", "arguments", "parameters")}

    scope = arguments.get("scope")
    flags = [f"--scope {scope}"] if scope in SCOPES else []
    flags += [f"--{switch}" for switch in ("acknowledge", "repair") if arguments.get(switch) == "true"]

    machines = arguments.get("repairMachines", "").replace(",", " ").split()
    flags += [f"--machine {shlex.quote(name)}" for name in machines]
    return tuple(flags)


def _build_result(workflow: Object, rows: list[DrillRow], parameters: VerdictParameters) -> Result:
    """Return the step's result. If any rows have failed, the message describes the first of them."""
    if not rows:
        export = safe("export and sync", EXPORT)
        finding = Finding("", "preflight has not named the hooks to try", remedies=(export,))
        return Result.failed(Exit.CONTRACT, finding)

    failed_rows = [row for row in rows if row.result == "bad"]
    if not failed_rows:
        return Result(Exit.DONE, tally(rows))

    first_failure, *other_failures = failed_rows
    summary = f"{first_failure.item}: {first_failure.seen}"
    fix = safe("fix the cause", first_failure.next)
    if parameters.drill:
        finding = Finding("", f"{tally(rows)}; {summary}", remedies=(fix,))
        return Result.failed(Exit.REFUSED, finding)

    # The trials belong to a real run, which ends here, so also tell the operator how to start it again.
    name = parameters.cluster_name
    namespace = parameters.cluster_namespace
    submit_command = cli_hint("submit", name, namespace, *_submit_flags(workflow))
    remedies = [fix, rerun(submit_command)]
    if other_failures:
        summary += f" ({len(other_failures)} more failed)"
        remedies.append(inspection("list all failures", cli_hint(DRILL, name, namespace)))

    finding = Finding("", f"{summary}; this run granted no permit", remedies=tuple(remedies), gist=summary)
    is_sidecar_trial = SIDECAR in names_in_call(parameters.call)
    if not is_sidecar_trial:
        skip_trials = Remedy("to roll out without trials, remove tryHooks", loss=Risk.SAFEGUARDS)
        finding = replace(finding, rule="hook", remedies=(*remedies, skip_trials))
    return Result.failed(Exit.REFUSED, finding)
