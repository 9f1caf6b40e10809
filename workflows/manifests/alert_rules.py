"""The parts from which the Prometheus alerting rules are built."""

from workflows.manifests.metadata import Manifest

ACTIVE_LEASE_SECONDS = 300
"""The alerts count a run as active if it has renewed its Lease within this time."""
EXPIRY_METRIC = "capi_machine_status_certificatesexpirydate"
"""The metric for the time at which a Machine's certificates expire. It is zero if the Machine reports none."""


def build_alert(name: str, expression: str, pending_for: str, summary: str, next_command: str) -> Manifest:
    return {
        "alert": name,
        "expr": expression,
        "for": pending_for,
        "labels": {"severity": "warning"},
        "annotations": {"summary": summary, "description": f"Next: {next_command}"},
    }


def with_cluster_label(query: str, lease_pattern: str) -> str:
    """Return PromQL that adds the label `cluster_name`, which `lease_pattern` captures from a Lease's name."""
    return f'label_replace({query}, "cluster_name", "$1", "lease", "{lease_pattern}")'
