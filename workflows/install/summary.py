"""Summarize a config file for the operator: which clusters it gates, and where the runs execute."""

from collections.abc import Iterator

from guards.kube.errors import KubeError
from workflows.doctor.checks.gate import check_namespace_label
from workflows.doctor.checks.provider_gaps import find_control_plane_gap
from workflows.doctor.facts import DoctorFacts
from workflows.site import Cluster


def summarize_config(facts: DoctorFacts) -> Iterator[str]:
    """Yield one line for each cluster, with its provider and mode, and one line for the runs."""
    site = facts.site
    for cluster in site.clusters:
        mode = _describe_mode(facts, cluster)
        yield f"cluster {cluster.namespace}/{cluster.name}: {site.provider_of(cluster)}, {mode}"
    yield f"runs in namespace {site.argo.namespace}, with the image {site.image.reference}"


def _describe_mode(facts: DoctorFacts, cluster: Cluster) -> str:
    """Return whether the gate will hold the cluster's machines, as a phrase such as "gated"."""
    if not facts.site.enforces(cluster):
        return "NOT gated (watch mode)"
    try:
        if opt_out := next(check_namespace_label(facts, cluster), None):
            return f"enforce mode, but {opt_out.message}"
        if gap := find_control_plane_gap(facts, cluster, applied=False):
            return f"enforce mode, but {gap}"
    except KubeError as error:
        return f"enforce mode, but whether the gate can hold it is unknown: {error}"
    if cluster.exempt.keys:
        return f"gated, except for {', '.join(cluster.exempt.keys)}"
    return "gated"
