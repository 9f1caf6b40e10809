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
    return journal.end(clock.now(), _result(workflow, rows, parameters))


def _wait_for_rows(
    cluster: ManagementCluster, clock: Clock, journal: Journal, parameters: VerdictParameters
) -> tuple[Object, list[DrillRow]]:
    """Poll the Workflow until every trial is decided, and return the Workflow with the rows of the result table."""
    follows_the_drill = parameters.drill and SIDECAR not in names_in_call(parameters.call)

    def is_late_trial(node: Object) -> bool:
        late = text(node, "phase") != "Pending" or pending_for(node, clock.now()).total_seconds() > USUAL_START
        return late and text(node, "templateName").startswith(f"{TRY}-")

    while True:
        try:
            workflow = cluster.get(WORKFLOW, parameters.workflow_namespace, parameters.workflow_name)
        except Unreachable as error:
            journal.say(clock.now(), f"poll failed: {error}; retrying")
        else:
            nodes = nodes_of(with_causes(cluster, workflow, is_late_trial))
            drill_rows = _rows_of_drill_step(nodes)
            rows = trial_rows(nodes, parameters, clock.now())
            if rows is not None and (drill_rows or not follows_the_drill):
                return workflow, drill_rows + rows
            journal.say(clock.now(), *_stuck_pods(nodes))
        clock.wait(PAUSE)


def _rows_of_drill_step(nodes: list[Object]) -> list[DrillRow]:
    outputs = []
    for node in nodes:
        if text(node, "templateName") == DRILL and text(node, "phase") == "Succeeded":
            outputs.append(parse_rows(output(node, ROWS)))
    return max(outputs, key=len, default=[])


def _stuck_pods(nodes: list[Object]) -> Iterator[str]:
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


def _result(workflow: Object, rows: list[DrillRow], parameters: VerdictParameters) -> Result:
    failed = [row for row in rows if row.result == "bad"]
    cluster = parameters.cluster_name, parameters.cluster_namespace
    if not rows:
        export = safe("export and sync", EXPORT)
        return Result.failed(Exit.CONTRACT, Finding("", "preflight has not named the hooks to try", remedies=(export,)))
    if not failed:
        return Result(Exit.DONE, tally(rows))

    gist = f"{failed[0].item}: {failed[0].seen}"
    fix = safe("fix the cause", failed[0].next)
    if parameters.drill:
        return Result.failed(Exit.REFUSED, Finding("", f"{tally(rows)}; {gist}", remedies=(fix,)))
    remedies = [fix, rerun(cli_hint("submit", *cluster, *_submit_flags(workflow)))]
    if len(failed) > 1:
        gist += f" ({len(failed) - 1} more failed)"
        remedies.append(inspection("list all failures", cli_hint(DRILL, *cluster)))
    cause = Finding("", f"{gist}; this run granted no permit", remedies=tuple(remedies), gist=gist)
    if SIDECAR not in names_in_call(parameters.call):
        untried = Remedy("to roll out without trials, remove tryHooks", loss=Risk.SAFEGUARDS)
        cause = replace(cause, rule="hook", remedies=(*remedies, untried))
    return Result.failed(Exit.REFUSED, cause)
