"""Evaluate health checks once from the operator's machine, for `doctor` and `plan`."""

import base64
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import cache

from guards.checks.credentials import SecretReader
from guards.checks.evaluator import Evaluator
from guards.checks.outcome import CheckOutcome, CheckState
from guards.kube.access import SECRET
from guards.kube.api.client import Client
from guards.kube.errors import NotFound
from guards.kube.fields import get_dict
from guards.kube.ports import ManagementCluster, Object
from guards.shared.check_specs import Check

MAX_PARALLEL_CHECKS = 16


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


def make_secret_reader(cluster: ManagementCluster, run_namespace: str) -> SecretReader:
    """Return a function that reads a Secret's key from the API server. A step's pod reads mounted files instead."""

    @cache
    def read_data(secret: str) -> Object:
        try:
            return get_dict(cluster.get(SECRET, run_namespace, secret), "data")
        except NotFound:
            return {}

    def read(secret: str, key: str) -> bytes | None:
        return base64.b64decode(read_data(secret).get(key) or "") or None

    return read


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
