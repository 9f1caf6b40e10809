"""Optional alerts for the Prometheus Operator, and a dashboard for Grafana's sidecar.

The metrics come from Argo's controller, the API server (rollouts that the gate blocks) and kube-state-metrics (Leases
and Machines). kube-state-metrics reports Machines only if it is configured for Cluster API.

Every site gets the general alerts. Enforce mode adds one alert for a run that needs attention, and one per cluster for
a rollout that the gate holds while no run is active.
"""

import json
from collections.abc import Iterator

from workflows.manifests.dashboard import build_dashboard
from workflows.manifests.enforce_alerts import attention_alert, held_alert, queue_full_clause
from workflows.manifests.general_alerts import general_alerts
from workflows.manifests.metadata import Manifest, build_manifest, build_metadata
from workflows.manifests.monitoring_queries import NAME
from workflows.manifests.sizes import MAX_OBJECT_BYTES, assign_batch_names, split_by_size
from workflows.site import Site

MONITORING_OBJECT_NAME = f"{NAME}-monitoring"


def build_manifests(site: Site) -> Iterator[Manifest]:
    """Yield the PrometheusRules with the alerts, and then the ConfigMap with the dashboard."""
    unless_queued = queue_full_clause(site)
    alerts = list(general_alerts())
    if site.enforced:
        alerts.append(attention_alert())
    alerts += [held_alert(site, cluster, unless_queued) for cluster in site.enforced]

    # A large fleet has more alerts than fit into one PrometheusRule. Each alert is both the item and what is measured.
    alert_batches = split_by_size(((alert, alert) for alert in alerts), MAX_OBJECT_BYTES)
    for name, rules in assign_batch_names(MONITORING_OBJECT_NAME, alert_batches):
        spec = {"groups": [{"name": NAME, "rules": rules}]}
        metadata = build_metadata(name, site.argo.namespace)
        yield build_manifest("monitoring.coreos.com/v1", "PrometheusRule", metadata, spec=spec)

    dashboard = {f"{NAME}.json": json.dumps(build_dashboard(), indent=1) + "\n"}
    metadata = build_metadata(MONITORING_OBJECT_NAME, site.argo.namespace)
    metadata["labels"]["grafana_dashboard"] = "1"  # Grafana's sidecar loads the ConfigMaps with this label
    yield build_manifest("v1", "ConfigMap", metadata, data=dashboard)
