"""The subcommand `drill`, which evaluates a run's preconditions and checks once, and sends a test notification.

A drill is a Workflow that shows whether a run could work, without removing a machine. It runs in a pod so that it has a
run's network, Secrets and permissions. Each thing that it tries becomes one row of a table.

Hooks need pods of their own, so this step only prepares their inputs, and a later step tries them.
"""

from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

from guards.checks.outcome import CheckOutcome, CheckState
from guards.core.model import Snapshot
from guards.core.poll import Poll
from guards.core.rollout.messages.notifications import drill_message
from guards.core.rollout.rules.requirements import check_provider
from guards.core.run_state import RunState
from guards.core.verdict import Result
from guards.drill.calls import build_trial_call
from guards.drill.evaluators import CONNECT_COMMAND
from guards.drill.preconditions import precondition_rows
from guards.drill.rows import DrillRow, encode_rows, format_table_lines, summarize_rows
from guards.exits import Exit
from guards.kube.capi.observe import Observer
from guards.kube.errors import Forbidden, KubeError
from guards.kube.ports import Clock, ManagementCluster
from guards.output.journal import Journal
from guards.parameters import Parameters
from guards.probes.context import ProbeTools
from guards.runner.notifier import Receiver
from guards.shared.cli_hints import cli_hint
from guards.shared.hooks import CALL_PARAMETER
from guards.shared.trials import ROWS_OUTPUT

PARALLEL_CHECKS = 4


@dataclass(frozen=True, slots=True)
class Drill:
    """The first step of a drill, which tries everything except the hooks."""

    cluster: ManagementCluster
    clock: Clock
    parameters: Parameters
    tools: ProbeTools
    check_evaluators: Mapping[str, Callable[[], CheckOutcome]]
    """The function that evaluates each check, by the title of the check's row."""
    receiver: Receiver | None
    """The destination of notifications, or None if none is configured."""

    def run(self, journal: Journal) -> Result:
        """Try everything, and write two output parameters: the result rows, and the inputs for the hooks' trials.

        This step succeeds even if a row has failed. The later `verdict` step fails the drill in that case.
        """
        try:
            observer = Observer(self.cluster, self.clock, self.parameters)
            snapshot = observer.poll(observer.polled_kinds)
            rows = [
                self._cluster_row(snapshot),
                *precondition_rows(self.cluster, self.tools, self.parameters, snapshot),
            ]
            journal.write_outputs({CALL_PARAMETER: build_trial_call(snapshot, self.parameters, drill=True)})
        except KubeError as error:
            command = "capi-rollout doctor"
            if isinstance(error, Forbidden):
                command = "kubectl apply -k overlay/management/capi-rollout"
            detail = f"{error}; so no precondition or hook was tried"
            rows = [DrillRow("cluster", "bad", detail, next=command)]

        with ThreadPoolExecutor(PARALLEL_CHECKS) as threads:
            rows += threads.map(self._check_row, self.check_evaluators)
        rows.append(self._send_test_notification())

        journal.write_outputs({ROWS_OUTPUT: encode_rows(rows)})
        journal.print_table(line for line, _ in format_table_lines(rows))
        return journal.finish(self.clock.now(), Result(Exit.DONE, summarize_rows(rows)))

    def _cluster_row(self, snapshot: Snapshot) -> DrillRow:
        """Return the row that shows whether the cluster has the configured control-plane provider."""
        mode = "enforce mode" if self.parameters.enforce else "watch mode, which has no preconditions, checks or hooks"
        name = f"{snapshot.cluster.namespace}/{snapshot.cluster.name}"
        poll = Poll(snapshot, RunState(started_at=snapshot.taken_at), self.parameters)
        refusal = next(check_provider(poll), None)
        if refusal:
            return DrillRow("cluster", "bad", str(refusal), next="capi-rollout doctor")
        return DrillRow("cluster", "good", f"read {name} with {len(snapshot.machines)} machines; {mode}")

    def _check_row(self, title: str) -> DrillRow:
        outcome = self.check_evaluators[title]()
        if outcome.state is CheckState.PASSING:
            return DrillRow(title, "good", outcome.message or "passes")

        detail = outcome.message
        if outcome.state is not CheckState.FAILING:
            detail = f"cannot be evaluated from a pod: {detail}"
        command = "capi-rollout doctor"
        if CONNECT_COMMAND in detail:  # the message itself recommends it
            command = cli_hint("connect", self.parameters.cluster_name, self.parameters.cluster_namespace)
        return DrillRow(title, "bad", detail, next=command)

    def _send_test_notification(self) -> DrillRow:
        if self.receiver is None:
            detail = "none is configured, so a held or failed rollout notifies nobody; set `notify` (docs/alerts.md)"
            return DrillRow("notification", "unknown", detail, next="capi-rollout export")

        send_error = self.receiver.send(drill_message(self.parameters, self.clock.now()))
        if send_error:
            command = f"kubectl -n {self.parameters.workflow_namespace} describe secret {self.parameters.notify_secret}"
            return DrillRow("notification", "bad", send_error, next=command)
        return DrillRow("notification", "good", f"{self.receiver.form} accepted a test message")
