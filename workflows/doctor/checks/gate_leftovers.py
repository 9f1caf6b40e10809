"""Find the admission policy bindings that remain after a cluster has left enforce mode."""

from collections.abc import Iterator

from guards.kube.errors import NotServed
from guards.shared.naming import binding_name
from workflows.doctor.facts import DoctorFacts
from workflows.doctor.kinds import ALL_NAMESPACES, BINDING
from workflows.doctor.rows import ResultRow, failure_row, good
from workflows.manifests.admission import protection


def check_leftover_bindings(facts: DoctorFacts) -> Iterator[ResultRow]:
    """Check that no cluster in watch mode has a leftover admission policy binding.

    The binding would block the cluster's rollouts forever, because runs in watch mode grant no permits.
    """
    cluster_by_binding = {}
    for cluster in facts.site.clusters:
        if not facts.site.enforces(cluster):
            cluster_by_binding[binding_name(cluster.namespace, cluster.name)] = cluster
            cluster_by_binding[protection.binding_name(cluster.namespace, cluster.name)] = cluster
    try:
        leftover_bindings = [name for name in cluster_by_binding if facts.get(BINDING, ALL_NAMESPACES, name)]
    except NotServed:
        leftover_bindings = []  # this Kubernetes is too old to have bindings

    for name in leftover_bindings:
        cluster = cluster_by_binding[name]
        subject = f"{cluster.namespace}/{cluster.name}"
        message = f"{subject} is in watch mode but still has a binding; deleting it releases all held pools"
        yield failure_row(message, f"kubectl delete {BINDING.name.lower()} {name}")
    if not leftover_bindings:
        yield good("no watch-mode cluster has a binding")
