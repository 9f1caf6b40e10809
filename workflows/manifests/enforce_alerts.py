"""The Prometheus alerts of enforce mode: a run needs attention, or the gate holds a rollout while no run is active.

They infer what a run is doing from the renewal times of two Leases. An active run keeps renewing its Cluster's Lease.
The time in the attention Lease says since when a run has been waiting for a failing check or for a person.
"""

from guards.kube.capi.control_planes.kubeadm import KUBEADM
from guards.parameters import Scope
from guards.shared.naming import (
    WAIT_OVERDUE_AFTER,
    attention_lease_name,
    binding_name,
    lease_name,
)
from guards.shared.suspension import WAIT_STEP
from workflows.manifests.admission.policy import submit_command
from workflows.manifests.alert_rules import ACTIVE_LEASE_SECONDS, EXPIRY_METRIC, build_alert, with_cluster_label
from workflows.manifests.metadata import Manifest
from workflows.manifests.monitoring_queries import LEASE_AGE
from workflows.site import Cluster, Site

REJECTIONS_METRIC = "apiserver_validating_admission_policy_check_total"
"""The API server metric that counts the writes that an admission policy has rejected, by binding.

It includes the dry-run writes that test the gate.
"""
FORBIDDEN_REQUESTS = 'apiserver_request_total{group="cluster.x-k8s.io",resource=~"machines|machinesets",code="403"}'
"""PromQL selector for Machine and MachineSet requests that the API server rejected with 403.

It does not count the dry-run requests that test the admission gate. It cannot be limited to one workload cluster.
"""


def attention_alert() -> Manifest:
    """Return the alert for a run that has waited too long for a failing check or for a person."""
    waiting_since = f'kube_lease_renew_time{{lease=~"{attention_lease_name(".+")}"}}'
    is_overdue = f"time() - {waiting_since} > {int(WAIT_OVERDUE_AFTER.total_seconds())}"
    return build_alert(
        "CapiRolloutNeedsAttention",
        expression=with_cluster_label(is_overdue, attention_lease_name("(.+)")),
        pending_for="0m",
        summary=(
            "A run of {{ $labels.namespace }}/{{ $labels.cluster_name }} waits for a failing check or for a person"
            + _expiry_suffix("$labels.namespace $labels.cluster_name")
        ),
        next_command=(
            "capi-rollout explain --cluster {{ $labels.cluster_name }} --cluster-namespace {{ $labels.namespace }}"
        ),
    )


def held_alert(site: Site, cluster: Cluster, unless_queued: str) -> Manifest:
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

    alert = build_alert(
        "CapiRolloutHeld",
        expression=(
            f"sum(increase({rejections}[20m])) > 0\n"
            f"and sum(increase({FORBIDDEN_REQUESTS}[20m])) > 0\n"
            f"unless on () time() - {renewal_time} < {ACTIVE_LEASE_SECONDS}{unless_queued}"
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
    query = f'printf "min({EXPIRY_METRIC}{{namespace=%q,cluster_name=%q}} > 0)" {cluster} | query'
    return "{{ with " + query + " }}; its certificates expire at {{ . | first | value | humanizeTimestamp }}{{ end }}"


def queue_full_clause(site: Site) -> str:
    """Return a PromQL clause that suppresses the CapiRolloutHeld alert while `maxConcurrentClusters` runs are already
    active.

    A run that is queued behind them renews no Lease, so it would look inactive.
    """
    limit = site.max_concurrent_clusters
    if not limit:
        return ""

    active_leases = f"abs({LEASE_AGE}) < {ACTIVE_LEASE_SECONDS}"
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
