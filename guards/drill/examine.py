"""The subcommand `drill`: evaluate once, from a pod, what a run would, and send a test notification. It only reads."""

from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace

from guards.checks.credentials import Secrets
from guards.checks.evaluator import Evaluator
from guards.checks.heartbeats import UNREADABLE, list_leases
from guards.checks.outcome import Outcome, State
from guards.checks.session import WorkloadCluster
from guards.core.gate.conditions.preconditions import RULES_OF, finding, unmet
from guards.core.model import Snapshot
from guards.core.outcomes import Outcome as Unmet
from guards.core.outcomes import Status
from guards.core.poll import Poll
from guards.core.rollout.messages.notifications import drill_message
from guards.core.rollout.rules.requirements import provider_fits
from guards.core.run_state import RunState
from guards.core.verdict import Result
from guards.drill.calls import trial_call
from guards.drill.rows import DrillRow, encode_rows, lines, tally
from guards.exits import Exit
from guards.kube.api.endpoint import Connection
from guards.kube.capi.observe import Observer
from guards.kube.errors import Forbidden, KubeError
from guards.kube.ports import Clock, ManagementCluster
from guards.output.journal import Journal
from guards.parameters import Parameters
from guards.probes.context import Tools
from guards.probes.prober import Prober
from guards.runner.notifier import Receiver
from guards.shared.check_specs import decode
from guards.shared.cli_hints import cli_hint
from guards.shared.hooks import CALL
from guards.shared.preconditions import PER_MACHINE, is_waived, parse_probes
from guards.shared.sentences import advised
from guards.shared.trials import ROWS
from guards.shared.workload_access import KUBECONFIGS, connected_key
from guards.workloads.monitor import sessions_of
from guards.workloads.reader import require_access

AT_ONCE = 4
MOST = 5
"""The number of causes that one precondition's row lists."""
CONNECT = "capi-rollout connect"


@dataclass(frozen=True, slots=True)
class Drill:
    cluster: ManagementCluster
    clock: Clock
    parameters: Parameters
    tools: Tools
    checks: Mapping[str, Callable[[], Outcome]]
    """The evaluation of each check, by the name of its row."""
    receiver: Receiver | None

    def run(self, journal: Journal) -> Result:
        """Output the rows, and the call of the trials. The `verdict` step fails the drill if a row has failed."""
        try:
            observer = Observer(self.cluster, self.clock, self.parameters, dict)
            snapshot = observer.poll(observer.kinds)
            rows = [self._cluster(snapshot), *self._preconditions(snapshot)]
            journal.outputs({CALL: trial_call(snapshot, self.parameters, drill=True)})
        except KubeError as error:
            command = "kubectl apply -k overlay/management/capi-rollout" if isinstance(error, Forbidden) else ""
            seen = f"{error}; so no precondition or hook was tried"
            rows = [DrillRow("cluster", "bad", seen, command or "capi-rollout doctor")]
        with ThreadPoolExecutor(AT_ONCE) as threads:
            rows += threads.map(self._check, self.checks)
        rows.append(self._notification())
        journal.outputs({ROWS: encode_rows(rows)})
        journal.table(line for line, _ in lines(rows))
        return journal.end(self.clock.now(), Result(Exit.DONE, tally(rows)))

    def _cluster(self, snapshot: Snapshot) -> DrillRow:
        mode = "enforce mode" if self.parameters.enforce else "watch mode, which has no preconditions, checks or hooks"
        name = f"{snapshot.cluster.namespace}/{snapshot.cluster.name}"
        if refusal := next(
            provider_fits(Poll(snapshot, RunState(started_at=snapshot.taken_at), self.parameters)), None
        ):
            return DrillRow("cluster", "bad", str(refusal), "capi-rollout doctor")
        return DrillRow("cluster", "good", f"read {name} with {len(snapshot.machines)} machines; {mode}")

    def _preconditions(self, snapshot: Snapshot) -> Iterator[DrillRow]:
        """Yield a row for each enabled probe, as if every pool were to be replaced, and for each other unmet rule."""
        if not self.parameters.enforce:
            return
        probes = parse_probes(self.parameters.preconditions)
        probed = Prober(self.cluster, self.parameters, probes, self.tools, every_pool=True).with_results(snapshot)
        for probe, outcomes in probed.probed.outcomes.items():
            item = f"precondition {probe}"
            left = [each for each in outcomes if not is_waived(self.parameters.waive, each.rule, each.name)]
            # A warning about storage is no guess: the rule was evaluated, and is met.
            risks = [each for each in left if each.is_warning and probe in PER_MACHINE]
            left = [each for each in left if each not in risks]
            if held := [_cause(each) for each in left if each.status is not Status.SKIPPED]:
                yield DrillRow(item, "bad", _few(held), self._next(held[0], "plan"))
            elif left:
                yield DrillRow(item, "unknown", _few([f"not checked: {e.text}" for e in left]), self._next("", "plan"))
            elif risks:
                warnings = [f"warning: {advised(risk.text, risk.remedies)}" for risk in risks]
                yield DrillRow(item, "good", f"met for every pool\n{_few(warnings)}")
            else:
                yield DrillRow(item, "good", "met for every pool" + (f"; {len(outcomes)} waived" if outcomes else ""))
        of_probes = {rule for rules in RULES_OF.values() for rule in rules}
        for each in unmet(Poll(probed, RunState(started_at=snapshot.taken_at), self.parameters)):
            if each.rule not in of_probes:
                yield DrillRow(f"precondition {each.rule}", "bad", finding(each).text, self._next("", "plan"))

    def _check(self, item: str) -> DrillRow:
        outcome = self.checks[item]()
        if outcome.state is State.PASSING:
            return DrillRow(item, "good", outcome.seen or "passes")
        seen = outcome.seen if outcome.state is State.FAILING else f"cannot be evaluated from a pod: {outcome.seen}"
        return DrillRow(item, "bad", seen, self._next(seen, "doctor"))

    def _notification(self) -> DrillRow:
        if self.receiver is None:
            seen = "none is configured, so a held or failed rollout notifies nobody; set `notify` (docs/alerts.md)"
            return DrillRow("notification", "unknown", seen, "capi-rollout export")
        if why := self.receiver.send(drill_message(self.parameters, self.clock.now())):
            secret = f"kubectl -n {self.parameters.workflow_namespace} describe secret {self.parameters.notify_secret}"
            return DrillRow("notification", "bad", why, secret)
        return DrillRow("notification", "good", f"{self.receiver.form} accepted a test message")

    def _next(self, seen: str, verb: str) -> str:
        verb = "connect" if CONNECT in seen else verb
        cluster = self.parameters.cluster_name, self.parameters.cluster_namespace
        return "capi-rollout doctor" if verb == "doctor" else cli_hint(verb, *cluster)


def evaluations(parameters: Parameters, management: Connection, secrets: Secrets) -> dict[str, Callable[[], Outcome]]:
    """Return the evaluation of each check, and of the access to heartbeats and workloads where a run needs it."""
    cluster = parameters.cluster_namespace, parameters.cluster_name

    def heartbeats() -> Outcome:
        try:
            return Outcome(State.PASSING, f"read {len(list_leases(WorkloadCluster(*cluster, secrets)))} Node Leases")
        except UNREADABLE as error:
            return Outcome(State.UNKNOWN, str(error))

    def workloads() -> Outcome:
        try:
            with sessions_of(parameters, secrets)() as client:
                require_access(client)
        except UNREADABLE as error:
            return Outcome(State.UNKNOWN, f"{error}; if access is missing, run `{CONNECT}`")
        return Outcome(State.PASSING, "may read the pods and their owners")

    connected = parameters.enforce and secrets(KUBECONFIGS, connected_key(*cluster)) is not None
    found: dict[str, Callable[[], Outcome]] = {"heartbeats": heartbeats} if connected else {}
    if parameters.compares_workloads:
        found["precondition workloads"] = workloads
    return found | {f"check {e}": Evaluator(e, *cluster, management, secrets) for e in decode(parameters.checks)}


def _cause(outcome: Unmet) -> str:
    """A question about volumes holds every pool. Without the pool's name, it is listed once."""
    cause = finding(outcome)
    return str(replace(cause, subject="") if outcome.rule == "unguarded-volume" else cause)


def _few(causes: list[str]) -> str:
    causes = list(dict.fromkeys(causes))
    return "\n".join([*causes[:MOST], *([f"and {len(causes) - MOST} more"] if causes[MOST:] else [])])
