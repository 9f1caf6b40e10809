"""Optional alerts for the Prometheus Operator, and a dashboard for Grafana's sidecar.

The metrics come from Argo's controller, the API server (rollouts that the gate blocks) and kube-state-metrics (Leases
and Machines). kube-state-metrics reports Machines only if it is configured for Cluster API.
"""

import json
from collections.abc import Iterator

from guards.kube.capi.control_planes.kubeadm import KUBEADM
from guards.parameters import Scope
from guards.shared.naming import CERTIFICATE_NOTICE, PATIENCE, attention_lease_name, binding_name, lease_name
from guards.shared.suspension import WAIT
from workflows.manifests.admission.policy import submit_command
from workflows.manifests.metadata import Manifest, manifest, metadata
from workflows.manifests.metrics import ACTS, DOWN, MACHINES, RUNS, SECONDS
from workflows.manifests.sizes import ANNOTATION, numbered, packed
from workflows.site import Cluster, Site

NAME = "capi-rollout"
OBJECT = f"{NAME}-monitoring"
ARGO = "argo_workflows_"
IN_TRANSITION = 'capi_machine_status_phase{phase=~"Pending|Provisioning|Provisioned|Deleting"} == 1'
"""PromQL for the Machines that are being provisioned or deleted."""
LEASE_AGE = f'time() - kube_lease_renew_time{{lease=~"{lease_name(".+")}"}}'
"""PromQL for the seconds since a run last renewed its Cluster's Lease, which it does every 15 s."""
EXPIRY = "capi_machine_status_certificatesexpirydate"
"""The metric for the time at which a Machine's certificates expire. It is zero if the Machine reports none."""
FAILED = f'{ARGO}{RUNS}{{exit_code!="0"}}'
REJECTIONS = "apiserver_validating_admission_policy_check_total"
"""The API server metric that counts the writes that an admission policy has rejected, by binding.

It includes the dry-run writes that test the gate.
"""
FORBIDDEN = 'apiserver_request_total{group="cluster.x-k8s.io",resource=~"machines|machinesets",code="403"}'
"""PromQL selector for Machine and MachineSet requests that the API server rejected with 403.

It does not count the dry-run requests that test the admission gate. It cannot be limited to one workload cluster.
"""


def build(site: Site) -> Iterator[Manifest]:
    """Yield the PrometheusRules with the alerts, and then the ConfigMap with the dashboard."""
    unless_queued = _unless_queued(site)
    alerts = list(_general_alerts())
    if site.enforced:
        alerts.append(_attention_alert())
    alerts += [_held_alert(site, cluster, unless_queued) for cluster in site.enforced]
    for name, rules in numbered(OBJECT, packed(((alert, alert) for alert in alerts), ANNOTATION)):
        spec = {"groups": [{"name": NAME, "rules": rules}]}
        yield manifest("monitoring.coreos.com/v1", "PrometheusRule", metadata(name, site.argo.namespace), spec=spec)
    dashboard = {f"{NAME}.json": json.dumps(_dashboard(), indent=1) + "\n"}
    yield manifest("v1", "ConfigMap", _metadata(site, grafana_dashboard="1"), data=dashboard)


def _metadata(site: Site, **labels: str) -> Manifest:
    common = metadata(OBJECT, site.argo.namespace)
    return common | {"labels": common["labels"] | labels}


def _general_alerts() -> Iterator[Manifest]:
    watched = f'label_replace({LEASE_AGE} < 300, "cluster_name", "$1", "lease", "{lease_name("(.+)")}")'
    yield _alert(
        "CapiRolloutUnwatched",
        f"count by (namespace, cluster_name) ({IN_TRANSITION})\nunless on (namespace, cluster_name)\n{watched}",
        "10m",
        "Machines of {{ $labels.namespace }}/{{ $labels.cluster_name }} are being replaced and nobody watches",
        "capi-rollout submit --cluster {{ $labels.cluster_name }} --watch",
    )
    yield _alert(
        "CapiMachineStuck",
        IN_TRANSITION,
        "1h",
        "Machine {{ $labels.namespace }}/{{ $labels.name }} has been {{ $labels.phase }} for an hour",
        "capi-rollout explain --cluster {{ $labels.cluster_name }}",
    )
    # This alert fires whether or not the gate holds a rollout. A renewal can also be stuck behind a paused controller
    # or a queued run, and the metrics would show no hold then.
    yield _alert(
        "CapiCertificatesExpiring",
        f"min by (namespace, cluster_name) ({EXPIRY} > 0) < time() + {int(CERTIFICATE_NOTICE.total_seconds())}",
        "10m",
        "Certificates of {{ $labels.namespace }}/{{ $labels.cluster_name }} expire at {{ $value | humanizeTimestamp }}",
        "capi-rollout explain --cluster {{ $labels.cluster_name }} --cluster-namespace {{ $labels.namespace }}",
    )
    yield _alert(
        "CapiRolloutFailed",
        _failed_within_the_hour(),
        "0m",
        "A run of {{ $labels.cluster_namespace }}/{{ $labels.cluster }} ended with exit code {{ $labels.exit_code }}",
        "capi-rollout runs --cluster {{ $labels.cluster }}",
    )
    yield _alert(
        "CapiRolloutMetricsMissing",
        f'count(up) unless count({{__name__=~"{ARGO}.+"}})',
        "30m",
        "Prometheus does not scrape Argo's workflow-controller, so CapiRolloutFailed cannot fire",
        "add a ServiceMonitor or PodMonitor for its metrics port, which uses TLS by default",
    )


def _failed_within_the_hour() -> str:
    """Return PromQL for runs that failed in the last hour.

    `increase` alone would miss the first failure, because the counter first appears with the value 1. So the query also
    matches new counters, but not those that only reappear after a gap in scraping.
    """
    recent = f"last_over_time({FAILED}[1h])"
    earlier = f"last_over_time({FAILED}[7d] offset 1h)"
    reset = f"(last_over_time({FAILED}[7d]) unless {FAILED}) and on (job, instance) up == 1"
    return "\nor\n".join(
        (
            f"increase({FAILED}[1h]) > 0",
            f"({recent} unless {recent} == {earlier})",  # new, or changed during a gap
            f"({FAILED} and count_over_time(({reset})[1h:1m]))",  # back at its old value after a controller restart
        )
    )


def _attention_alert() -> Manifest:
    since = f'kube_lease_renew_time{{lease=~"{attention_lease_name(".+")}"}}'
    waited = f"time() - {since} > {int(PATIENCE.total_seconds())}"
    return _alert(
        "CapiRolloutNeedsAttention",
        f'label_replace({waited}, "cluster_name", "$1", "lease", "{attention_lease_name("(.+)")}")',
        "0m",
        "A run of {{ $labels.namespace }}/{{ $labels.cluster_name }} waits for a failing check or for a person"
        + _expiry_suffix("$labels.namespace $labels.cluster_name"),
        "capi-rollout explain --cluster {{ $labels.cluster_name }} --cluster-namespace {{ $labels.namespace }}",
    )


def _held_alert(site: Site, cluster: Cluster, unless_queued: str) -> Manifest:
    """Return the alert that fires when the gate is blocking a rollout and no run is active.

    The alert detects repeated rejections by the admission policy: a blocked controller retries at least every 17
    minutes. A single rejection never fires it, because `for` is longer than the query's time range.
    """
    namespace = cluster.namespace
    name = cluster.name
    rejected = f'{REJECTIONS}{{policy_binding="{binding_name(namespace, name)}",enforcement_action="deny"}}'
    renewed = f'kube_lease_renew_time{{namespace="{namespace}",lease="{lease_name(name)}"}}'
    expiry = _expiry_suffix(f'"{namespace}" "{name}"') if site.provider_of(cluster) == KUBEADM.provider else ""
    alert = _alert(
        "CapiRolloutHeld",
        f"sum(increase({rejected}[20m])) > 0\n"
        f"and sum(increase({FORBIDDEN}[20m])) > 0\n"
        f"unless on () time() - {renewed} < 300{unless_queued}",
        "25m",
        f"A rollout of {namespace}/{name} is held and no run is active{expiry}",
        submit_command(site.argo.namespace, namespace, name, Scope.ALL),
    )
    return alert | {"labels": alert["labels"] | {"namespace": namespace, "cluster_name": name}}


def _expiry_suffix(cluster: str) -> str:
    """Return the end of a summary that gives the certificates' date, if the Machines report one.

    `cluster` has the template's two arguments for the namespace and the name.
    """
    query = f'printf "min({EXPIRY}{{namespace=%q,cluster_name=%q}} > 0)" {cluster} | query'
    return "{{ with " + query + " }}; its certificates expire at {{ . | first | value | humanizeTimestamp }}{{ end }}"


def _unless_queued(site: Site) -> str:
    """Return a PromQL clause that suppresses the CapiRolloutHeld alert while `maxConcurrentClusters` runs are already
    active.

    A run that is queued behind them renews no Lease, so it would look inactive.
    """
    limit = site.max_concurrent_clusters
    polling = f"abs({LEASE_AGE}) < 300"
    if site.suspends:
        polling += f" unless on (namespace, lease) ({_waiting_leases(site)})"
    return f"\nunless on () count(count by (namespace, lease) ({polling})) >= {limit}" if limit else ""


def _waiting_leases(site: Site) -> str:
    """Return a PromQL query that selects the Leases of runs that are in their `wait` step.

    Such a run renews its Lease, but does not count toward `maxConcurrentClusters`.

    The query matches each Lease to a running `wait` pod by the Workflow's name. That name is part of both the Lease's
    holder (NAMESPACE/WORKFLOW/UID) and the pod's name (WORKFLOW-TEMPLATE-HASH).
    """
    namespace = site.argo.namespace
    pod = f"(.+)-{WAIT}-[0-9]+"
    holders = f'kube_lease_owner{{lease=~"{lease_name(".+")}"}}'
    pods = f'kube_pod_status_phase{{namespace="{namespace}",pod=~"{pod}",phase="Running"}} == 1'
    return (
        f'label_replace({holders}, "run", "$1", "lease_holder", "{namespace}/(.+)/.+")'
        f' and on (run) label_replace({pods}, "run", "$1", "pod", "{pod}")'
    )


def _alert(name: str, expression: str, lasting: str, summary: str, next_command: str) -> Manifest:
    return {
        "alert": name,
        "expr": expression,
        "for": lasting,
        "labels": {"severity": "warning"},
        "annotations": {"summary": summary, "description": f"Next: {next_command}"},
    }


PANELS = (
    (
        "Machines that come or go",
        f"count by (cluster_name, phase) ({IN_TRANSITION})",
        "{{cluster_name}} {{phase}}",
        "",
    ),
    ("Since a run has looked", LEASE_AGE, "{{lease}}", "s"),
    ("Runs by exit code", f"sum by (cluster, exit_code) ({ARGO}{RUNS})", "{{cluster}} exit {{exit_code}}", ""),
    ("Time for one machine", f"{ARGO}{SECONDS} / ({ARGO}{MACHINES} > 0)", "{{cluster}}", "s"),
    ("Most machines down at once", f"{ARGO}{DOWN}", "{{cluster}}", ""),
    ("Reboots and deletes", f"{ARGO}{ACTS}", "{{cluster}}", ""),
)
"""The dashboard's panels as (title, expression, legend, unit). An empty unit means a plain number."""


def _dashboard() -> Manifest:
    source = {"name": "source", "label": "Prometheus", "type": "datasource", "query": "prometheus"}
    return {
        "uid": NAME,
        "title": "CAPI rollouts",
        "schemaVersion": 39,
        "time": {"from": "now-24h", "to": "now"},
        "templating": {"list": [source]},
        "panels": [_panel(number, *panel) for number, panel in enumerate(PANELS)],
    }


def _panel(number: int, title: str, expression: str, legend: str, unit: str) -> Manifest:
    """Return a Grafana time series panel, positioned by `number` in a two-column grid."""
    source = {"type": "prometheus", "uid": "$source"}  # without braces, which Flux would substitute
    return {
        "id": number + 1,
        "type": "timeseries",
        "title": title,
        "datasource": source,
        "gridPos": {"x": 12 * (number % 2), "y": 8 * (number // 2), "w": 12, "h": 8},
        "fieldConfig": {"defaults": {"unit": unit, "min": 0}, "overrides": []},
        "targets": [{"refId": "A", "datasource": source, "expr": expression, "legendFormat": legend}],
    }
