"""The subcommand `verdict`, which waits for the trials of the hooks and reports their result.

A *trial* starts a hook's pod before any machine is removed. This pod runs beside the trials instead of after them,
because a trial's pod may never be scheduled. Argo enforces the timeout of such a pod only when something else in the
Workflow changes, and the end of this pod provides that change.

Trials take place in a real run with `tryHooks`, and in a *drill*: a Workflow that tests the preconditions, checks and
hooks without replacing a machine. Each test becomes a *row* of the result table. A *node* here is a step in the
Workflow's status, not a Kubernetes Node.
"""

from collections.abc import Iterator

from guards.core.verdict import Result
from guards.drill.result import build_result, is_sidecar_trial
from guards.drill.rows import DrillRow, encode_rows, format_table_lines, parse_rows
from guards.drill.trials import build_trial_rows
from guards.kube.access import WORKFLOW
from guards.kube.argo.event_output import get_output
from guards.kube.argo.nodes import list_argo_nodes
from guards.kube.argo.unstarted import CANNOT_START_PREFIX, explain_unstarted_pods, pending_duration
from guards.kube.errors import KubeError, Unreachable
from guards.kube.fields import get_str
from guards.kube.ports import Clock, ManagementCluster, Object
from guards.output.journal import Journal
from guards.shared.trials import DRILL_STEP, ROWS_OUTPUT, TRY_TEMPLATE
from guards.subcommand_parameters import VerdictParameters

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
    return journal.finish(clock.now(), build_result(workflow, rows, parameters))


def _wait_for_rows(
    cluster: ManagementCluster, clock: Clock, journal: Journal, parameters: VerdictParameters
) -> tuple[Object, list[DrillRow]]:
    """Poll the Workflow until every trial is decided, and return the Workflow with the rows of the result table."""
    expects_drill_rows = parameters.drill and not is_sidecar_trial(parameters)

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
