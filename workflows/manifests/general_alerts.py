"""The Prometheus alerts that every installation gets.

An active run keeps renewing its Cluster's Lease, so a stale Lease means that no run watches the Cluster.
"""

from collections.abc import Iterator

from guards.shared.naming import (
    CERTIFICATE_NOTICE_PERIOD,
    lease_name,
)
from workflows.manifests.alert_rules import ACTIVE_LEASE_SECONDS, EXPIRY_METRIC, build_alert, with_cluster_label
from workflows.manifests.metadata import Manifest
from workflows.manifests.metrics import RUNS_METRIC
from workflows.manifests.monitoring_queries import ARGO_PREFIX, LEASE_AGE, MACHINES_IN_TRANSITION

FAILED_RUNS = f'{ARGO_PREFIX}{RUNS_METRIC}{{exit_code!="0"}}'


def general_alerts() -> Iterator[Manifest]:
    """Yield the alerts that apply in both watch mode and enforce mode."""
    notice_seconds = int(CERTIFICATE_NOTICE_PERIOD.total_seconds())
    changing_clusters = f"count by (namespace, cluster_name) ({MACHINES_IN_TRANSITION})"
    active_runs = with_cluster_label(f"{LEASE_AGE} < {ACTIVE_LEASE_SECONDS}", lease_name("(.+)"))
    yield build_alert(
        "CapiRolloutUnwatched",
        expression=f"{changing_clusters}\nunless on (namespace, cluster_name)\n{active_runs}",
        pending_for="10m",
        summary=(
            "Machines of {{ $labels.namespace }}/{{ $labels.cluster_name }} are being replaced and nobody watches"
        ),
        next_command="capi-rollout submit --cluster {{ $labels.cluster_name }} --watch",
    )
    yield build_alert(
        "CapiMachineStuck",
        expression=MACHINES_IN_TRANSITION,
        pending_for="1h",
        summary="Machine {{ $labels.namespace }}/{{ $labels.name }} has been {{ $labels.phase }} for an hour",
        next_command="capi-rollout explain --cluster {{ $labels.cluster_name }}",
    )
    # This alert fires whether or not the gate holds a rollout. A renewal can also be stuck behind a paused controller
    # or a queued run, and the metrics would show no hold then.
    yield build_alert(
        "CapiCertificatesExpiring",
        expression=f"min by (namespace, cluster_name) ({EXPIRY_METRIC} > 0) < time() + {notice_seconds}",
        pending_for="10m",
        summary=(
            "Certificates of {{ $labels.namespace }}/{{ $labels.cluster_name }} "
            "expire at {{ $value | humanizeTimestamp }}"
        ),
        next_command=(
            "capi-rollout explain --cluster {{ $labels.cluster_name }} --cluster-namespace {{ $labels.namespace }}"
        ),
    )
    yield build_alert(
        "CapiRolloutFailed",
        expression=_recent_failures_query(),
        pending_for="0m",
        summary=(
            "A run of {{ $labels.cluster_namespace }}/{{ $labels.cluster }} "
            "ended with exit code {{ $labels.exit_code }}"
        ),
        next_command="capi-rollout runs --cluster {{ $labels.cluster }}",
    )
    yield build_alert(
        "CapiRolloutMetricsMissing",
        expression=f'count(up) unless count({{__name__=~"{ARGO_PREFIX}.+"}})',
        pending_for="30m",
        summary="Prometheus does not scrape Argo's workflow-controller, so CapiRolloutFailed cannot fire",
        next_command="add a ServiceMonitor or PodMonitor for its metrics port, which uses TLS by default",
    )


def _recent_failures_query() -> str:
    """Return PromQL for runs that failed in the last hour.

    `increase` alone would miss the first failure, because the counter first appears with the value 1. So the query also
    matches new counters, but not those that only reappear after a gap in scraping.
    """
    recent = f"last_over_time({FAILED_RUNS}[1h])"
    earlier = f"last_over_time({FAILED_RUNS}[7d] offset 1h)"
    reset = f"(last_over_time({FAILED_RUNS}[7d]) unless {FAILED_RUNS}) and on (job, instance) up == 1"

    has_increased = f"increase({FAILED_RUNS}[1h]) > 0"
    is_new_or_changed_in_gap = f"({recent} unless {recent} == {earlier})"
    # A restart of the controller resets the counter, and a further failure can bring it back to its old value.
    is_back_after_restart = f"({FAILED_RUNS} and count_over_time(({reset})[1h:1m]))"
    return "\nor\n".join((has_increased, is_new_or_changed_in_gap, is_back_after_restart))
