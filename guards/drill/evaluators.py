"""Collect the checks that a drill evaluates once, to show that they would work from a run's pod."""

from collections.abc import Callable

from guards.checks.credentials import SecretReader
from guards.checks.evaluator import Evaluator
from guards.checks.heartbeats import LEASE_READ_ERRORS, list_leases
from guards.checks.outcome import CheckOutcome, CheckState
from guards.checks.session import WorkloadCluster
from guards.kube.api.endpoint import Connection
from guards.parameters import Parameters
from guards.shared.check_specs import decode_checks
from guards.shared.workload_access import KUBECONFIGS_SECRET, connected_marker_key
from guards.workloads.monitor import make_session_factory
from guards.workloads.reader import require_access

CONNECT_COMMAND = "capi-rollout connect"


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
    for check in decode_checks(parameters.checks):
        evaluators[f"check {check}"] = Evaluator(check, namespace, name, management, secrets)
    return evaluators


def _check_heartbeat_access(parameters: Parameters, secrets: SecretReader) -> CheckOutcome:
    try:
        leases = list_leases(WorkloadCluster(parameters.cluster_namespace, parameters.cluster_name, secrets))
    except LEASE_READ_ERRORS as error:
        return CheckOutcome(CheckState.UNKNOWN, str(error))
    return CheckOutcome(CheckState.PASSING, f"read {len(leases)} Node Leases")


def _check_workload_access(parameters: Parameters, secrets: SecretReader) -> CheckOutcome:
    try:
        open_session = make_session_factory(parameters, secrets)
        with open_session() as client:
            require_access(client)
    except LEASE_READ_ERRORS as error:
        return CheckOutcome(CheckState.UNKNOWN, f"{error}; if access is missing, run `{CONNECT_COMMAND}`")
    return CheckOutcome(CheckState.PASSING, "may read the pods and their owners")
