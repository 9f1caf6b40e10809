"""Read the workload cluster for a probe, within a time limit that all probes of one evaluation share.

An unreachable workload cluster must withhold permits, but must not fail the poll of the management cluster. So a failed
read does not raise: it returns a `FailedRead`, which the probe reports with the remedies from this module.
"""

import time
from collections.abc import Callable
from dataclasses import dataclass

from guards.checks.outcome import MissingKubeconfig, UnusableCredential
from guards.checks.session import WorkloadCluster
from guards.core.wording.commands import connect_cluster_remedy
from guards.kube.api.client import Client
from guards.kube.api.exchange import TIMEOUT_FAILURE, ConnectionFailed
from guards.kube.errors import KubeError
from guards.probes.context import ProbeContext
from guards.shared.messages.remedies import Remedy, safe_remedy
from guards.shared.workload_access import WORKLOAD_READ_SECONDS


@dataclass(frozen=True, slots=True)
class FailedRead:
    """Why the workload cluster could not be read."""

    cause: str
    is_timeout: bool = False
    lacks_kubeconfig: bool = False


def read_workload_cluster[T](context: ProbeContext, secret: str, read: Callable[[Client], T]) -> T | FailedRead:
    """Call `read` with a client for the kubeconfig in `secret`. Return its result, or the cause of a failure."""
    new_workload = WorkloadCluster(context.namespace, context.snapshot.cluster.name, context.tools.secrets)
    workload: WorkloadCluster = context.process_cache.setdefault("workload-cluster", new_workload)
    deadline = context.cached("workload-deadline", lambda: time.monotonic() + WORKLOAD_READ_SECONDS)

    try:
        with workload.session(secret, max(0.0, deadline - time.monotonic())) as client:
            return read(client)
    except MissingKubeconfig as error:
        return FailedRead(str(error), lacks_kubeconfig=True)
    except (KubeError, OSError, UnusableCredential, ValueError) as error:
        if time.monotonic() >= deadline:
            cause = f"the workload cluster gave no result within {WORKLOAD_READ_SECONDS:.0f}s"
            return FailedRead(cause, is_timeout=True)
        is_timeout = isinstance(error, ConnectionFailed) and error.failure_kind == TIMEOUT_FAILURE
        return FailedRead(str(error), is_timeout)


def timeout_remedies(failure: FailedRead) -> tuple[Remedy, ...]:
    """Return the remedy for a read that timed out, and none for any other failure."""
    if not failure.is_timeout:
        return ()
    suspects = "the load of the workload cluster's API server, the network to it, and the CPU of the run's pod"
    return (safe_remedy(f"check {suspects}; a run repeats the read by itself"),)


def failed_read_remedies(context: ProbeContext, failure: FailedRead) -> tuple[Remedy, ...]:
    """Return the remedies for a failed read: look for overload after a timeout, and otherwise renew the access."""
    if failure.is_timeout:
        return timeout_remedies(failure)
    return (connect_cluster_remedy(context.snapshot, context.parameters, lacks_kubeconfig=failure.lacks_kubeconfig),)
