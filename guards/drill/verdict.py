"""The subcommand `verdict`, which waits for the trials of the hooks and reports their result.

A *trial* starts a hook's pod before any machine is removed. This pod runs beside the trials instead of after them,
because a trial's pod may never be scheduled. Argo enforces the timeout of such a pod only when something else in the
Workflow changes, and the end of this pod provides that change.

Trials take place in a real run with `tryHooks`, and in a *drill*: a Workflow that tests the preconditions, checks and
hooks without replacing a machine. Each test becomes a *row* of the result table. A *node* here is a step in the
Workflow's status, not a Kubernetes Node.
"""

import shlex
from collections.abc import Iterator

from guards.core.verdict import Finding, Result
from guards.drill.rows import DrillRow, encode_rows, format_table_lines, parse_rows, summarize_rows
from guards.drill.trials import EXPORT_COMMAND, build_trial_rows
from guards.exits import Exit
from guards.kube.access import WORKFLOW
from guards.kube.argo.event_output import get_output
from guards.kube.argo.nodes import list_argo_nodes
from guards.kube.argo.unstarted import CANNOT_START_PREFIX, explain_unstarted_pods, pending_duration
from guards.kube.errors import KubeError, Unreachable
from guards.kube.fields import get_list, get_str
from guards.kube.ports import Clock, ManagementCluster, Object
from guards.output.journal import Journal
from guards.parameters import SCOPES, VerdictParameters
from guards.shared.cli_hints import cli_hint
from guards.shared.hooks import hook_names_in_call
from guards.shared.remedies import Remedy, Risk, inspection_remedy, safe_remedy, suggest_rerun
from guards.shared.trials import DRILL_STEP, ROWS_OUTPUT, SIDECAR_TRIAL, TRY_TEMPLATE

POLL_INTERVAL_SECONDS = 2.0
USUAL_START_SECONDS = 10.0
"""The seconds that a pod may be pending before its Events are read."""


def run_verdict(cluster: ManagementCluster, clock: Clock, journal: Journal, parameters: VerdictParameters) -> Result:
    """Wait for the trials, print one row for each, and fail if any has failed. A drill's other rows come first."""
    try:
        workflow, rows = _wait_for_rows(cluster, clock, journal, parameters)
    except KubeError as error:
        return journal.finish(clock.now(), Result(error.exit, str(error)))

    journal.write_outputs({ROWS_OUTPUT: encode_rows(rows)})
    journal.print_table(line for line, _ in format_table_lines(rows))
    return journal.finish(clock.now(), _build_result(workflow, rows, parameters))


def _wait_for_rows(
    cluster: ManagementCluster, clock: Clock, journal: Journal, parameters: VerdictParameters
) -> tuple[Object, list[DrillRow]]:
    """Poll the Workflow until every trial is decided, and return the Workflow with the rows of the result table."""
    expects_drill_rows = parameters.drill and not _is_sidecar_trial(parameters)

    def may_need_explanation(node: Object) -> bool:
        """Select the trials whose pod may need an explanation: all except those that have only just been created."""
        is_pending = get_str(node, "phase") == "Pending"
        if is_pending and pending_duration(node, clock.now()).total_seconds() <= USUAL_START_SECONDS:
            return False
        return get_str(node, "templateName").startswith(f"{TRY_TEMPLATE}-")

    while True:
        try:
            workflow = cluster.get(WORKFLOW, parameters.workflow_namespace, parameters.workflow_name)
        except Unreachable as error:
            journal.log_new_lines(clock.now(), f"poll failed: {error}; retrying")
        else:
            nodes = list_argo_nodes(explain_unstarted_pods(cluster, workflow, may_need_explanation))
            drill_rows = _rows_of_drill_step(nodes)
            trial_rows = build_trial_rows(nodes, parameters, clock.now())
            awaits_drill_step = expects_drill_rows and not drill_rows
            if trial_rows is not None and not awaits_drill_step:
                return workflow, drill_rows + trial_rows
            journal.log_new_lines(clock.now(), *_describe_stuck_pods(nodes))
        clock.wait(POLL_INTERVAL_SECONDS)


def _is_sidecar_trial(parameters: VerdictParameters) -> bool:
    """Return whether this pod waits for the trial of the talosctl sidecar, which precedes the `drill` step."""
    return SIDECAR_TRIAL in hook_names_in_call(parameters.call)


def _rows_of_drill_step(nodes: list[Object]) -> list[DrillRow]:
    """Return the rows that the `drill` step has written. Empty until Argo has recorded that step's success."""
    outputs = []
    for node in nodes:
        if get_str(node, "templateName") == DRILL_STEP and get_str(node, "phase") == "Succeeded":
            outputs.append(parse_rows(get_output(node, ROWS_OUTPUT)))
    return max(outputs, key=len, default=[])


def _describe_stuck_pods(nodes: list[Object]) -> Iterator[str]:
    """Yield a log line for each pod that cannot start."""
    for node in nodes:
        if get_str(node, "type") == "Pod" and get_str(node, "message").startswith(CANNOT_START_PREFIX):
            yield f"{get_str(node, 'displayName')}: {get_str(node, 'message')}"


def _submit_flags(workflow: Object) -> tuple[str, ...]:
    """Return the flags with which `submit` repeats this run."""
    entries = get_list(workflow, "spec", "arguments", "parameters")
    arguments = {get_str(entry, "name"): get_str(entry, "value") for entry in entries}

    scope = arguments.get("scope")
    flags = [f"--scope {scope}"] if scope in SCOPES else []
    flags += [f"--{switch}" for switch in ("acknowledge", "repair") if arguments.get(switch) == "true"]

    machines = arguments.get("repairMachines", "").replace(",", " ").split()
    flags += [f"--machine {shlex.quote(name)}" for name in machines]
    return tuple(flags)


def _build_result(workflow: Object, rows: list[DrillRow], parameters: VerdictParameters) -> Result:
    """Return the step's result. If any rows have failed, the message describes the first of them."""
    if not rows:
        export = safe_remedy("export and sync", EXPORT_COMMAND)
        finding = Finding(rule="", text="preflight has not named the hooks to try", remedies=(export,))
        return Result.failed(Exit.CONTRACT, finding)

    failed_rows = [row for row in rows if row.result == "bad"]
    if not failed_rows:
        return Result(Exit.DONE, summarize_rows(rows))

    first_failure = failed_rows[0]
    summary = f"{first_failure.item}: {first_failure.seen}"
    fix = safe_remedy("fix the cause", first_failure.next)
    if parameters.drill:
        finding = Finding(rule="", text=f"{summarize_rows(rows)}; {summary}", remedies=(fix,))
        return Result.failed(Exit.REFUSED, finding)
    return Result.failed(
        Exit.REFUSED, _refused_run_finding(workflow, parameters, summary, fix, other_failures=len(failed_rows) - 1)
    )


def _refused_run_finding(
    workflow: Object, parameters: VerdictParameters, summary: str, fix: Remedy, *, other_failures: int
) -> Finding:
    """Return the finding that ends a real run, which also tells the operator how to start it again."""
    name = parameters.cluster_name
    namespace = parameters.cluster_namespace
    submit_command = cli_hint("submit", name, namespace, *_submit_flags(workflow))
    remedies = [fix, suggest_rerun(submit_command)]
    if other_failures:
        summary += f" ({other_failures} more failed)"
        remedies.append(inspection_remedy("list all failures", cli_hint(DRILL_STEP, name, namespace)))

    text = f"{summary}; this run granted no permit"
    if _is_sidecar_trial(parameters):
        return Finding(rule="", text=text, remedies=tuple(remedies), gist=summary)
    skip_trials = Remedy("to roll out without trials, remove tryHooks", loss=Risk.SAFEGUARDS)
    return Finding(rule="hook", text=text, remedies=(*remedies, skip_trials), gist=summary)
