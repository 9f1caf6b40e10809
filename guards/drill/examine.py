"""The subcommand `drill`, which evaluates a run's preconditions and checks once, and sends a test notification.

A drill is a Workflow that shows whether a run could work, without removing a machine. It runs in a pod so that it has a
run's network, Secrets and permissions. Each thing that it tries becomes one row of a table.

A *probe* evaluates preconditions that need more than the snapshot, such as whether the images exist. Its outcomes list
only what is wrong, skipped or worth a warning, so a probe without outcomes has passed.

Hooks need pods of their own, so this step only prepares their inputs, and a later step tries them.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace

from guards.checks.credentials import SecretReader
from guards.checks.evaluator import Evaluator
from guards.checks.heartbeats import LEASE_READ_ERRORS, list_leases
from guards.checks.outcome import CheckOutcome, CheckState, NotConnected
from guards.checks.session import WorkloadCluster
from guards.core.gate.machines.order import outdated_in_deletion_order
from guards.core.gate.preconditions.findings import outcome_to_finding
from guards.core.gate.preconditions.probe_rules import RULES_BY_PROBE
from guards.core.gate.preconditions.unmet import unmet_preconditions
from guards.core.model import Snapshot
from guards.core.notifications.message import drill_message
from guards.core.outcomes import PreconditionOutcome, Status
from guards.core.poll import Poll
from guards.core.rollout.rules.requirements import check_provider
from guards.core.run_state import RunState
from guards.core.verdict import Result
from guards.drill.calls import build_trial_call
from guards.drill.rows import DrillRow, encode_rows, format_table_lines, summarize_rows
from guards.exits import Exit
from guards.kube.access import TALOS_CONTROL_PLANE
from guards.kube.api.endpoint import Connection
from guards.kube.capi.observe import Observer
from guards.kube.errors import Forbidden, KubeError
from guards.kube.ports import Clock, ManagementCluster
from guards.output.journal import Journal
from guards.parameters import Parameters
from guards.probes.context import ProbeTools
from guards.probes.prober import Prober
from guards.runner.notifier import Receiver
from guards.shared.argo.hooks import CALL_PARAMETER
from guards.shared.argo.trials import ROWS_OUTPUT
from guards.shared.messages.cli_hints import INSTALL_COMMAND, cli_hint
from guards.shared.messages.remedies import Purpose
from guards.shared.messages.sentences import format_with_remedies
from guards.shared.preconditions import PER_MACHINE_PROBES, Probe
from guards.shared.workload_access import KUBECONFIGS_SECRET, connected_marker_key
from guards.workloads.monitor import make_session_factory
from guards.workloads.reader import require_access

_PARALLEL_CHECKS = 4
_MAX_CAUSES = 5  # in one precondition's row


@dataclass(frozen=True, slots=True)
class Drill:
    """The first step of a drill, which tries everything except the hooks."""

    cluster: ManagementCluster
    clock: Clock
    parameters: Parameters
    tools: ProbeTools
    check_evaluators: Mapping[str, Callable[[], CheckOutcome]]  # by the title of the check's row
    receiver: Receiver | None

    def run(self, journal: Journal) -> Result:
        """Try everything, and write two output parameters: the result rows, and the inputs for the hooks' trials.

        This step succeeds even if a row has failed. The later `verdict` step fails the drill in that case.
        """
        try:
            observer = Observer(self.cluster, self.clock, self.parameters, reads_configs=False)
            snapshot = observer.poll(observer.polled_kinds)
            rows = [self._cluster_row(snapshot), *self._precondition_rows(snapshot)]
            journal.write_outputs({CALL_PARAMETER: build_trial_call(snapshot, self.parameters, drill=True)})
        except KubeError as error:
            command = "capi-rollout doctor"
            if isinstance(error, Forbidden):
                command = "kubectl apply -k overlay/management/capi-rollout"
            detail = f"{error}; so no precondition or hook was tried"
            rows = [DrillRow("cluster", "bad", detail, next=command)]

        with ThreadPoolExecutor(_PARALLEL_CHECKS) as threads:
            rows += threads.map(self._check_row, self.check_evaluators)
        rows.append(self._send_test_notification())

        journal.write_outputs({ROWS_OUTPUT: encode_rows(rows)})
        journal.print_table(line for line, _ in format_table_lines(rows))
        return journal.finish(self.clock.now(), Result(Exit.DONE, summarize_rows(rows)))

    def _cluster_row(self, snapshot: Snapshot) -> DrillRow:
        """Return the row that shows whether the cluster has the configured control-plane provider."""
        poll = Poll(snapshot, RunState(started_at=snapshot.taken_at), self.parameters)
        refusal = next(check_provider(poll), None)
        if refusal:
            return DrillRow("cluster", "bad", str(refusal), next="capi-rollout doctor")

        summary = f"read {snapshot.cluster.namespace}/{snapshot.cluster.name} with {len(snapshot.machines)} machines"
        if self.parameters.enforce:
            return DrillRow("cluster", "good", f"{summary}; gated")
        return DrillRow("cluster", "good", f"{summary}; watch mode, which has no preconditions, checks or hooks")

    def _precondition_rows(self, snapshot: Snapshot) -> Iterator[DrillRow]:
        """Yield a row for each enabled probe, and for each unmet precondition that needs no probe.

        The probes examine every pool, including those that are up to date.
        """
        parameters = self.parameters
        if not parameters.enforce:
            return

        probes = parameters.preconditions.probes
        prober = Prober(self.cluster, parameters, probes, self.tools, evaluates_all_pools=True, reads_configs=False)
        snapshot = prober.with_results(snapshot)
        for probe, outcomes in snapshot.probe_results.outcomes_by_probe.items():
            yield _probe_row(parameters, probe, outcomes)
        for pool in snapshot.pools:
            if pool.kind == TALOS_CONTROL_PLANE.name and outdated_in_deletion_order(snapshot, pool):
                detail = f"not checked: whether new machines of {pool} can join etcd; a drill reads no TalosConfig"
                yield DrillRow("etcd version", "unknown", detail, next=_command("plan", parameters))

        poll = Poll(snapshot, RunState(started_at=snapshot.taken_at), parameters)
        for outcome in unmet_preconditions(poll):
            has_probe = any(outcome.rule in rules for rules in RULES_BY_PROBE.values())
            if not has_probe:
                title = f"precondition {outcome.rule}"
                yield DrillRow(title, "bad", outcome_to_finding(outcome).text, next=_command("plan", parameters))

    def _check_row(self, title: str) -> DrillRow:
        outcome = self.check_evaluators[title]()
        if outcome.state is CheckState.PASSING:
            return DrillRow(title, "good", outcome.message or "passes")

        detail = outcome.message
        if outcome.state is not CheckState.FAILING:
            detail = f"cannot be evaluated from a pod: {detail}"
        command = _command("connect", self.parameters) if outcome.needs_connect else "capi-rollout doctor"
        return DrillRow(title, "bad", detail, next=command)

    def _send_test_notification(self) -> DrillRow:
        if self.receiver is None:
            detail = "none is configured, so a held or failed rollout notifies nobody; set `notify` (docs/alerts.md)"
            return DrillRow("notification", "unknown", detail, next=INSTALL_COMMAND)

        send_error = self.receiver.send(drill_message(self.parameters, self.clock.now()))
        if send_error:
            command = f"kubectl -n {self.parameters.workflow_namespace} describe secret {self.parameters.notify_secret}"
            return DrillRow("notification", "bad", send_error, next=command)
        return DrillRow("notification", "good", f"{self.receiver.form} accepted a test message")


def _probe_row(parameters: Parameters, probe: Probe, outcomes: Sequence[PreconditionOutcome]) -> DrillRow:
    """Summarize a probe's outcomes in one row. Show failures, or else skipped checks, or else warnings."""
    failures = []
    skipped = []
    warnings = []
    for outcome in outcomes:
        if outcome.is_waived(parameters.waive):
            continue
        if outcome.is_warning and probe in PER_MACHINE_PROBES:
            # A storage probe warns about a rule that it has evaluated and found met, so the row still passes.
            warnings.append(f"warning: {format_with_remedies(outcome.message, outcome.remedies)}")
        elif outcome.status is Status.SKIPPED:
            skipped.append(f"not checked: {outcome.message}")
        else:
            failures.append(outcome)

    title = f"precondition {probe}"
    if failures:
        needs_connect = any(remedy.purpose is Purpose.CONNECT for remedy in failures[0].remedies)
        causes = _list_causes([_describe_failure(failure) for failure in failures])
        return DrillRow(title, "bad", causes, next=_command("connect" if needs_connect else "plan", parameters))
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
    """Return the distinct causes, one per line, and count those beyond `_MAX_CAUSES`."""
    distinct = list(dict.fromkeys(causes))
    shown = distinct[:_MAX_CAUSES]
    if len(distinct) > _MAX_CAUSES:
        shown.append(f"and {len(distinct) - _MAX_CAUSES} more")
    return "\n".join(shown)


def _command(verb: str, parameters: Parameters) -> str:
    return cli_hint(verb, parameters.cluster_name, parameters.cluster_namespace)


def build_evaluators(
    parameters: Parameters, management: Connection, secrets: SecretReader
) -> dict[str, Callable[[], CheckOutcome]]:
    """Return a function for each check to try, by the title of its row.

    Besides the user's checks, these test the access to heartbeats and workloads, if a run would need it.
    """
    namespace = parameters.cluster_namespace
    name = parameters.cluster_name

    evaluators: dict[str, Callable[[], CheckOutcome]] = {}
    # A run reads heartbeats only if `connect` has marked the cluster with this key.
    if parameters.enforce and secrets(KUBECONFIGS_SECRET, connected_marker_key(namespace, name)) is not None:
        evaluators["heartbeats"] = lambda: _check_heartbeat_access(parameters, secrets)
    if parameters.compares_workloads:
        evaluators["precondition workloads"] = lambda: _check_workload_access(parameters, secrets)
    for check in parameters.checks:
        evaluators[f"check {check}"] = Evaluator(check, namespace, name, management, secrets)
    return evaluators


def _check_heartbeat_access(parameters: Parameters, secrets: SecretReader) -> CheckOutcome:
    try:
        leases = list_leases(WorkloadCluster(parameters.cluster_namespace, parameters.cluster_name, secrets))
    except LEASE_READ_ERRORS as error:
        return CheckOutcome(CheckState.UNKNOWN, str(error), needs_connect=isinstance(error, NotConnected))
    return CheckOutcome(CheckState.PASSING, f"read {len(leases)} Node Leases")


def _check_workload_access(parameters: Parameters, secrets: SecretReader) -> CheckOutcome:
    try:
        open_session = make_session_factory(parameters, secrets)
        with open_session() as client:
            require_access(client)
    except LEASE_READ_ERRORS as error:
        message = f"{error}; if access is missing, run `capi-rollout connect`"
        return CheckOutcome(CheckState.UNKNOWN, message, needs_connect=True)
    return CheckOutcome(CheckState.PASSING, "may read the pods and their owners")
