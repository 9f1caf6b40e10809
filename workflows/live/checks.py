"""Evaluate health checks once from the operator's machine, for `doctor` and `plan`."""

import base64
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import cache

from guards.checks.credentials import Secrets
from guards.checks.evaluator import Evaluator
from guards.checks.outcome import Outcome, State
from guards.kube.access import SECRET
from guards.kube.api.client import Client
from guards.kube.errors import NotFound
from guards.kube.fields import mapping
from guards.kube.ports import ManagementCluster, Object
from guards.shared.check_specs import Check

AT_ONCE = 16


@dataclass(frozen=True, slots=True)
class Tried:
    """The outcome of one evaluation of a cluster's health check."""

    namespace: str
    cluster: str
    check: Check
    outcome: Outcome

    @property
    def text(self) -> str:
        verb = {
            State.PASSING: "passes now",
            State.FAILING: "does not pass",
            State.UNKNOWN: "could not be evaluated from this machine, which is not a pass",
        }[self.outcome.state]
        return f"check {self.check} {verb}: {self.outcome.seen}"


def secrets_in(cluster: ManagementCluster, run_namespace: str) -> Secrets:
    """Return a function that reads a Secret's key from the API server. A step's pod reads mounted files instead."""

    @cache
    def read_data(secret: str) -> Object:
        try:
            return mapping(cluster.get(SECRET, run_namespace, secret), "data")
        except NotFound:
            return {}

    def read(secret: str, key: str) -> bytes | None:
        return base64.b64decode(read_data(secret).get(key) or "") or None

    return read


def try_checks(client: Client, run_namespace: str, checks: Iterable[tuple[str, str, Check]]) -> tuple[Tried, ...]:
    """Evaluate (namespace, cluster name, check) entries in parallel. Their Secrets are read from `run_namespace`."""
    secrets = secrets_in(client, run_namespace)

    def evaluate(request: tuple[str, str, Check]) -> Tried:
        namespace, cluster, check = request
        evaluator = Evaluator(check, namespace, cluster, client.connection, secrets)
        return Tried(namespace=namespace, cluster=cluster, check=check, outcome=evaluator())

    with ThreadPoolExecutor(AT_ONCE) as threads:
        return tuple(threads.map(evaluate, checks))
