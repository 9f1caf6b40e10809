"""Evaluate one check of one Cluster within a time limit, in a pod or on the operator's machine."""

from dataclasses import dataclass, field, replace
from pathlib import Path
from tempfile import TemporaryDirectory

from guards.checks import objects, prometheus
from guards.checks.credentials import SecretReader
from guards.checks.expression import CelMissing, Expression
from guards.checks.outcome import (
    CHECK_TIMEOUT_SECONDS,
    MAX_OUTCOME_LENGTH,
    CheckOutcome,
    CheckState,
    NotConnected,
    UnusableCredential,
)
from guards.checks.session import WorkloadCluster, timed_session
from guards.kube.api.endpoint import Connection
from guards.kube.errors import Forbidden, KubeError
from guards.shared.check_specs import Check, LinstorCheck, ObjectCheck, PrometheusCheck
from guards.shared.messages.text import printable


@dataclass
class Evaluator:
    """Evaluates one health check, with fresh credentials and connections on each call. Not thread-safe."""

    check: Check
    cluster_namespace: str
    cluster_name: str
    management_connection: Connection
    read_secret: SecretReader
    timeout_seconds: float = CHECK_TIMEOUT_SECONDS
    _expression: Expression | None = field(default=None, init=False)
    _workload: WorkloadCluster = field(init=False)

    def __post_init__(self) -> None:
        self._workload = WorkloadCluster(self.cluster_namespace, self.cluster_name, self.read_secret)

    def __call__(self) -> CheckOutcome:
        """Evaluate the check once. A faulty credential or expression fails it, and a failed request gives UNKNOWN."""
        source = self.check.source
        try:
            if isinstance(source, PrometheusCheck):
                with TemporaryDirectory() as folder:
                    outcome = prometheus.evaluate(source, self.read_secret, Path(folder))
            elif isinstance(source, LinstorCheck):
                outcome = self._evaluate_linstor(source)
            else:
                outcome = self._evaluate_objects(source)
        except NotConnected as error:
            outcome = CheckOutcome(CheckState.FAILING, str(error), lacks_access=True, needs_connect=True)
        except (UnusableCredential, ValueError) as error:
            outcome = CheckOutcome(CheckState.FAILING, str(error), lacks_access=isinstance(error, UnusableCredential))
        except (CelMissing, KubeError, OSError) as error:
            outcome = CheckOutcome(CheckState.UNKNOWN, str(error), lacks_access=isinstance(error, Forbidden))
        return replace(outcome, message=printable(outcome.message, MAX_OUTCOME_LENGTH))

    def _evaluate_linstor(self, source: LinstorCheck) -> CheckOutcome:
        # Imported late: building the pydantic models of LINSTOR's API takes time and memory.
        from guards.checks.linstor import health, reading

        with self._workload.session(source.secret, self.timeout_seconds) as client:
            state = reading.read_state(client, source.linstor_namespace)
            return health.evaluate(state, source.may_be_missing)

    def _evaluate_objects(self, source: ObjectCheck) -> CheckOutcome:
        """Evaluate a CEL check: in the workload cluster if it names a Secret, otherwise in the management cluster."""
        if self._expression is None:
            self._expression = Expression(source.expression)

        if source.secret:
            with self._workload.session(source.secret, self.timeout_seconds) as client:
                return objects.evaluate(source, self._expression, client, source.namespace)
        with timed_session(self.management_connection, self.timeout_seconds) as client:
            return objects.evaluate(source, self._expression, client, source.namespace or self.cluster_namespace)
