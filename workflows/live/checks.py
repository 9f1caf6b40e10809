"""Evaluate health checks once from the operator's machine, for `doctor` and `plan`."""

from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

from guards.checks.credentials import make_secret_reader
from guards.checks.evaluator import Evaluator
from guards.checks.outcome import MAX_PARALLEL_CHECKS, CheckOutcome, CheckState
from guards.kube.api.client import Client
from guards.shared.check_specs import Check


@dataclass(frozen=True, slots=True)
class CheckEvaluation:
    namespace: str
    cluster_name: str
    check: Check
    outcome: CheckOutcome

    @property
    def message(self) -> str:
        verb = {
            CheckState.PASSING: "passes now",
            CheckState.FAILING: "does not pass",
            CheckState.UNKNOWN: "could not be evaluated from this machine, which is not a pass",
        }[self.outcome.state]
        return f"check {self.check} {verb}: {self.outcome.message}"


def evaluate_checks_once(
    client: Client, run_namespace: str, checks: Iterable[tuple[str, str, Check]]
) -> tuple[CheckEvaluation, ...]:
    """Evaluate (namespace, cluster name, check) entries in parallel. Their Secrets are read from `run_namespace`."""
    secrets = make_secret_reader(client, run_namespace)

    def evaluate(request: tuple[str, str, Check]) -> CheckEvaluation:
        namespace, cluster, check = request
        evaluator = Evaluator(check, namespace, cluster, client.connection, secrets)
        return CheckEvaluation(namespace=namespace, cluster_name=cluster, check=check, outcome=evaluator())

    with ThreadPoolExecutor(MAX_PARALLEL_CHECKS) as threads:
        return tuple(threads.map(evaluate, checks))
