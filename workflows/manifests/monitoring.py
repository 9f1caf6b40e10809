"""Optional alerts for the Prometheus Operator, and a dashboard for Grafana's sidecar.

The metrics come from Argo's controller, the API server (rollouts that the gate blocks) and kube-state-metrics (Leases
and Machines). kube-state-metrics reports Machines only if it is configured for Cluster API.

Every site gets the general alerts. The gate adds one alert for a run that needs attention, and one per cluster for
a rollout that the gate holds while no run is active.

The alerts infer what a run is doing from the renewal times of two Leases. An active run keeps renewing its Cluster's
Lease, so a stale one means that no run watches the Cluster. The time in the attention Lease says since when a run has
been waiting for a failing check or for a person.
"""

import json
from collections.abc import Iterator
from typing import NamedTuple

from guards.kube.capi.control_planes.kubeadm import KUBEADM
from guards.parameters import Scope
from guards.shared.argo.step_names import WAIT_STEP
from guards.shared.naming import (
    CERTIFICATE_NOTICE_PERIOD,
    WAIT_OVERDUE_AFTER,
    attention_lease_name,
    binding_name,
    lease_name,
)
from workflows.manifests.admission.policy import submit_command
from workflows.manifests.argo.metrics import (
    DURATION_METRIC,
    MACHINES_DOWN_METRIC,
    MACHINES_METRIC,
    REMEDIATIONS_METRIC,
    RUNS_METRIC,
)
from workflows.manifests.metadata import Manifest, build_manifest, build_metadata
from workflows.manifests.sizes import MAX_OBJECT_BYTES, assign_batch_names, split_by_size
from workflows.site import Cluster, Site

NAME = "capi-rollout"
_MONITORING_OBJECT_NAME = f"{NAME}-monitoring"
_ACTIVE_LEASE_SECONDS = 300  # a run counts as active if it has renewed its Lease within this time
_EXPLAIN_COMMAND = (
    "capi-rollout explain --cluster {{ $labels.cluster_name }} --cluster-namespace {{ $labels.namespace }}"
)

_ARGO_PREFIX = "argo_workflows_"
_FAILED_RUNS = f'{_ARGO_PREFIX}{RUNS_METRIC}{{exit_code!="0"}}'
_MACHINES_IN_TRANSITION = 'capi_machine_status_phase{phase=~"Pending|Provisioning|Provisioned|Deleting"} == 1'
_EXPIRY_METRIC = "capi_machine_status_certificatesexpirydate"  # zero if the Machine reports no date
_LEASE_AGE = f'time() - kube_lease_renew_time{{lease=~"{lease_name(".+")}"}}'  # a run renews its Lease every 15 s
REJECTIONS_METRIC = "apiserver_validating_admission_policy_check_total"
"""Counts the writes that an admission policy has rejected, by binding. It includes the dry runs that test the gate."""
_FORBIDDEN_REQUESTS = 'apiserver_request_total{group="cluster.x-k8s.io",resource=~"machines|machinesets",code="403"}'
"""This one does not count the dry runs that test the gate, but it cannot be limited to one workload cluster."""


def build_manifests(site: Site) -> Iterator[Manifest]:
    """Yield the PrometheusRules with the alerts, and then the ConfigMap with the dashboard."""
    unless_queued = _queue_full_clause(site)
    alerts = list(_general_alerts())
    if site.enforced:
        alerts.append(_attention_alert())
    alerts += [_held_alert(site, cluster, unless_queued) for cluster in site.enforced]

    # A large fleet has more alerts than fit into one PrometheusRule. Each alert is both the item and what is measured.
    alert_batches = split_by_size(((alert, alert) for alert in alerts), MAX_OBJECT_BYTES)
    for name, rules in assign_batch_names(_MONITORING_OBJECT_NAME, alert_batches):
        spec = {"groups": [{"name": NAME, "rules": rules}]}
        metadata = build_metadata(name, site.argo.namespace)
        yield build_manifest("monitoring.coreos.com/v1", "PrometheusRule", metadata, spec=spec)

    dashboard = {f"{NAME}.json": json.dumps(_build_dashboard(), indent=1) + "\n"}
    metadata = build_metadata(_MONITORING_OBJECT_NAME, site.argo.namespace)
    metadata["labels"]["grafana_dashboard"] = "1"  # Grafana's sidecar loads the ConfigMaps with this label
    yield build_manifest("v1", "ConfigMap", metadata, data=dashboard)


def _general_alerts() -> Iterator[Manifest]:
    notice_seconds = int(CERTIFICATE_NOTICE_PERIOD.total_seconds())
    changing_clusters = f"count by (namespace, cluster_name) ({_MACHINES_IN_TRANSITION})"
    active_runs = _with_cluster_label(f"{_LEASE_AGE} < {_ACTIVE_LEASE_SECONDS}", lease_name("(.+)"))
    yield _build_alert(
        "CapiRolloutUnwatched",
        expression=f"{changing_clusters}\nunless on (namespace, cluster_name)\n{active_runs}",
        pending_for="10m",
        summary=(
            "Machines of {{ $labels.namespace }}/{{ $labels.cluster_name }} are being replaced and nobody watches"
        ),
        next_command="capi-rollout submit --cluster {{ $labels.cluster_name }} --watch",
    )
    yield _build_alert(
        "CapiMachineStuck",
        expression=_MACHINES_IN_TRANSITION,
        pending_for="1h",
        summary="Machine {{ $labels.namespace }}/{{ $labels.name }} has been {{ $labels.phase }} for an hour",
        next_command="capi-rollout explain --cluster {{ $labels.cluster_name }}",
    )
    # This alert fires whether or not the gate holds a rollout. A renewal can also be stuck behind a paused controller
    # or a queued run, and the metrics would show no hold then.
    yield _build_alert(
        "CapiCertificatesExpiring",
        expression=f"min by (namespace, cluster_name) ({_EXPIRY_METRIC} > 0) < time() + {notice_seconds}",
        pending_for="10m",
        summary=(
            "Certificates of {{ $labels.namespace }}/{{ $labels.cluster_name }} "
            "expire at {{ $value | humanizeTimestamp }}"
        ),
        next_command=_EXPLAIN_COMMAND,
    )
    yield _build_alert(
        "CapiRolloutFailed",
        expression=_recent_failures_query(),
        pending_for="0m",
        summary=(
            "A run of {{ $labels.cluster_namespace }}/{{ $labels.cluster }} "
            "ended with exit code {{ $labels.exit_code }}"
        ),
        next_command="capi-rollout runs --cluster {{ $labels.cluster }}",
    )
    yield _build_alert(
        "CapiRolloutMetricsMissing",
        expression=f'count(up) unless count({{__name__=~"{_ARGO_PREFIX}.+"}})',
        pending_for="30m",
        summary="Prometheus does not scrape Argo's workflow-controller, so CapiRolloutFailed cannot fire",
        next_command="add a ServiceMonitor or PodMonitor for its metrics port, which uses TLS by default",
    )


def _recent_failures_query() -> str:
    """Return PromQL for runs that failed in the last hour.

    `increase` alone would miss the first failure, because the counter first appears with the value 1. So the query also
    matches new counters, but not those that only reappear after a gap in scraping.
    """
    recent = f"last_over_time({_FAILED_RUNS}[1h])"
    earlier = f"last_over_time({_FAILED_RUNS}[7d] offset 1h)"
    reset = f"(last_over_time({_FAILED_RUNS}[7d]) unless {_FAILED_RUNS}) and on (job, instance) up == 1"

    has_increased = f"increase({_FAILED_RUNS}[1h]) > 0"
    is_new_or_changed_in_gap = f"({recent} unless {recent} == {earlier})"
    # A restart of the controller resets the counter, and a further failure can bring it back to its old value.
    is_back_after_restart = f"({_FAILED_RUNS} and count_over_time(({reset})[1h:1m]))"
    return "\nor\n".join((has_increased, is_new_or_changed_in_gap, is_back_after_restart))


def _attention_alert() -> Manifest:
    """Return the alert for a run that has waited too long for a failing check or for a person."""
    waiting_since = f'kube_lease_renew_time{{lease=~"{attention_lease_name(".+")}"}}'
    is_overdue = f"time() - {waiting_since} > {int(WAIT_OVERDUE_AFTER.total_seconds())}"
    return _build_alert(
        "CapiRolloutNeedsAttention",
        expression=_with_cluster_label(is_overdue, attention_lease_name("(.+)")),
        pending_for="0m",
        summary=(
            "A run of {{ $labels.namespace }}/{{ $labels.cluster_name }} waits for a failing check or for a person"
            + _expiry_suffix("$labels.namespace $labels.cluster_name")
        ),
        next_command=_EXPLAIN_COMMAND,
    )


def _held_alert(site: Site, cluster: Cluster, unless_queued: str) -> Manifest:
    """Return the alert that fires when the gate is blocking a rollout and no run is active.

    The alert detects repeated rejections by the admission policy: a blocked controller retries at least every 17
    minutes. A single rejection never fires it, because `for` is longer than the query's time range.
    """
    namespace = cluster.namespace
    name = cluster.name
    rejections = f'{REJECTIONS_METRIC}{{policy_binding="{binding_name(namespace, name)}",enforcement_action="deny"}}'
    renewal_time = f'kube_lease_renew_time{{namespace="{namespace}",lease="{lease_name(name)}"}}'
    expiry = ""
    if site.provider_of(cluster) == KUBEADM.provider:
        expiry = _expiry_suffix(f'"{namespace}" "{name}"')

    alert = _build_alert(
        "CapiRolloutHeld",
        expression=(
            f"sum(increase({rejections}[20m])) > 0\n"
            f"and sum(increase({_FORBIDDEN_REQUESTS}[20m])) > 0\n"
            f"unless on () time() - {renewal_time} < {_ACTIVE_LEASE_SECONDS}{unless_queued}"
        ),
        pending_for="25m",
        summary=f"A rollout of {namespace}/{name} is held and no run is active{expiry}",
        next_command=submit_command(site.argo.namespace, namespace, name, Scope.ALL),
    )
    alert["labels"] |= {"namespace": namespace, "cluster_name": name}  # `sum` drops all labels
    return alert


def _expiry_suffix(cluster: str) -> str:
    """Return the end of an alert's summary that gives the certificates' date, if the Machines report one.

    `cluster` is Go template text for a namespace and a name, such as `"default" "homelab"`.
    """
    query = f'printf "min({_EXPIRY_METRIC}{{namespace=%q,cluster_name=%q}} > 0)" {cluster} | query'
    return "{{ with " + query + " }}; its certificates expire at {{ . | first | value | humanizeTimestamp }}{{ end }}"


def _queue_full_clause(site: Site) -> str:
    """Return a PromQL clause that suppresses CapiRolloutHeld while `maxConcurrentClusters` runs are active.

    A run that is queued behind them renews no Lease, so it would look inactive.
    """
    limit = site.max_concurrent_clusters
    if not limit:
        return ""

    active_leases = f"abs({_LEASE_AGE}) < {_ACTIVE_LEASE_SECONDS}"
    if site.suspends:
        active_leases += f" unless on (namespace, lease) ({_waiting_leases(site)})"
    return f"\nunless on () count(count by (namespace, lease) ({active_leases})) >= {limit}"


def _waiting_leases(site: Site) -> str:
    """Return a PromQL query that selects the Leases of runs that are in their `wait` step.

    Such a run renews its Lease, but does not count toward `maxConcurrentClusters`.

    The query matches each Lease to a running `wait` pod by the Workflow's name. That name is part of both the Lease's
    holder (NAMESPACE/WORKFLOW/UID) and the pod's name (WORKFLOW-TEMPLATE-HASH).
    """
    namespace = site.argo.namespace
    pod = f"(.+)-{WAIT_STEP}-[0-9]+"
    holders = f'kube_lease_owner{{lease=~"{lease_name(".+")}"}}'
    pods = f'kube_pod_status_phase{{namespace="{namespace}",pod=~"{pod}",phase="Running"}} == 1'
    return (
        f'label_replace({holders}, "run", "$1", "lease_holder", "{namespace}/(.+)/.+")'
        f' and on (run) label_replace({pods}, "run", "$1", "pod", "{pod}")'
    )


def _build_alert(name: str, expression: str, pending_for: str, summary: str, next_command: str) -> Manifest:
    return {
        "alert": name,
        "expr": expression,
        "for": pending_for,
        "labels": {"severity": "warning"},
        "annotations": {"summary": summary, "description": f"Next: {next_command}"},
    }


def _with_cluster_label(query: str, lease_pattern: str) -> str:
    """Return PromQL that adds the label `cluster_name`, which `lease_pattern` captures from a Lease's name."""
    return f'label_replace({query}, "cluster_name", "$1", "lease", "{lease_pattern}")'


class _Panel(NamedTuple):
    title: str
    query: str
    legend: str
    unit: str = ""  # a Grafana unit, such as `s`; empty for a plain number


_PANELS = (
    _Panel(
        "Machines that come or go",
        query=f"count by (cluster_name, phase) ({_MACHINES_IN_TRANSITION})",
        legend="{{cluster_name}} {{phase}}",
    ),
    _Panel("Since a run has looked", query=_LEASE_AGE, legend="{{lease}}", unit="s"),
    _Panel(
        "Runs by exit code",
        query=f"sum by (cluster, exit_code) ({_ARGO_PREFIX}{RUNS_METRIC})",
        legend="{{cluster}} exit {{exit_code}}",
    ),
    _Panel(
        "Time for one machine",
        query=f"{_ARGO_PREFIX}{DURATION_METRIC} / ({_ARGO_PREFIX}{MACHINES_METRIC} > 0)",
        legend="{{cluster}}",
        unit="s",
    ),
    _Panel("Most machines down at once", query=f"{_ARGO_PREFIX}{MACHINES_DOWN_METRIC}", legend="{{cluster}}"),
    _Panel("Reboots and deletes", query=f"{_ARGO_PREFIX}{REMEDIATIONS_METRIC}", legend="{{cluster}}"),
)


def _build_dashboard() -> Manifest:
    source = {"name": "source", "label": "Prometheus", "type": "datasource", "query": "prometheus"}
    return {
        "uid": NAME,
        "title": "CAPI rollouts",
        "schemaVersion": 39,
        "time": {"from": "now-24h", "to": "now"},
        "templating": {"list": [source]},
        "panels": [_render_panel(number, panel) for number, panel in enumerate(_PANELS)],
    }


def _render_panel(number: int, panel: _Panel) -> Manifest:
    """Return a Grafana time series panel, positioned by `number` in a two-column grid."""
    row, column = divmod(number, 2)
    width = 12  # half of Grafana's grid
    height = 8
    source = {"type": "prometheus", "uid": "$source"}  # without braces, which Flux would substitute
    return {
        "id": number + 1,
        "type": "timeseries",
        "title": panel.title,
        "datasource": source,
        "gridPos": {"x": width * column, "y": height * row, "w": width, "h": height},
        "fieldConfig": {"defaults": {"unit": panel.unit, "min": 0}, "overrides": []},
        "targets": [{"refId": "A", "datasource": source, "expr": panel.query, "legendFormat": panel.legend}],
    }
