"""Whether each PostgreSQL Cluster has room again for all its instances, and why it may not. No I/O.

After a wiped PostgreSQL instance is destroyed, the operator creates a new one, which needs a Node and a volume. The
replacement stays open until the new instance has bound its volumes (see `guards.storage.capacity`).
"""

from collections.abc import Collection, Iterable, Iterator

from guards.shared.remedies import Remedy, Risk, inspection_remedy
from guards.storage.capacity import Capacity
from guards.storage.cloudnativepg.model import Cluster, PostgresState, RecordedInstance
from guards.storage.volumes import Volume


def measure_capacities(
    state: PostgresState, lost: Collection[RecordedInstance], volumes: Iterable[Volume]
) -> Iterator[Capacity]:
    """Yield, for each Cluster that had one of the `lost` instances, how many instances have their volumes.

    The new instance need not be Ready. Cloning its data can take hours, so the health check waits for that instead.
    """
    bound_claims = {volume.claim_uid for volume in volumes if volume.is_bound}
    affected_clusters = {(recorded.instance.namespace, recorded.instance.cluster) for recorded in lost}
    for cluster in state.clusters:
        if (cluster.namespace, cluster.name) in affected_clusters and not cluster.is_hibernated:
            yield from _measure_cluster(state, cluster, bound_claims)


def _measure_cluster(state: PostgresState, cluster: Cluster, bound_claims: Collection[str]) -> Iterator[Capacity]:
    """Yield how many of the Cluster's instances have all their volumes, unless one of those instances is down."""
    claims = [claim for claim in state.claims if claim.cluster_uid == cluster.uid]
    unusable_claims = [claim for claim in claims if claim.is_deleting or claim.uid not in bound_claims]
    provisioned = state.instances_of(cluster) - {claim.instance for claim in unusable_claims}

    # The operator adds no instance while an existing one is down. That instance may have been on another wiped
    # machine, whose step has yet to destroy it, so waiting here could last for ever.
    if not all(state.is_serving(instance) for instance in provisioned):
        return

    unusable_names = [claim.name for claim in unusable_claims]
    lowered_count = max(len(provisioned), 1)  # a Cluster needs at least one instance
    yield Capacity(
        unit=f"instances of PostgreSQL Cluster {cluster} with their volumes",
        usable_count=len(provisioned),
        expected_count=cluster.desired_instance_count,
        shortage_remedies=tuple(_shortage_remedies(cluster, unusable_names)),
        lower_expected_remedy=Remedy(
            f"if {cluster} is to have fewer instances, lower their number",
            cluster.patch_command(instances=lowered_count),
            Risk.SAFEGUARDS,
        ),
    )


def _shortage_remedies(cluster: Cluster, claim_names: list[str]) -> Iterator[Remedy]:
    """Yield how to investigate a missing instance. `claim_names` lists the claims that have no usable volume."""
    kubectl = f"kubectl -n {cluster.namespace}"
    if claim_names:
        text = "see whether a volume is missing, because a static one must be created anew"
        yield inspection_remedy(text, f"{kubectl} describe pvc {' '.join(claim_names)}")

        text = "see whether no Node fits the new instance's affinity, tolerations or requests"
        yield inspection_remedy(text, f"{kubectl} get events --field-selector reason=FailedScheduling")
    yield inspection_remedy("see what the operator waits for", cluster.kubectl_command("describe"))
