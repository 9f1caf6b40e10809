"""Whether each Cluster has room again for all its instances, and why it may not. No I/O."""

from collections.abc import Collection, Iterable, Iterator

from guards.shared.remedies import Remedy, Risk, inspection
from guards.storage.capacity import Capacity
from guards.storage.cloudnativepg.model import Cluster, Recorded, State
from guards.storage.volumes import Volume


def capacities(state: State, lost: Collection[Recorded], volumes: Iterable[Volume]) -> Iterator[Capacity]:
    """Count the instances that have their volumes, on any Node. Cloning can take hours, so the check waits for it."""
    bound = {each.claim_uid for each in volumes if each.bound}
    affected = {(each.instance.namespace, each.instance.cluster) for each in lost}
    for cluster in state.clusters:
        if (cluster.namespace, cluster.name) not in affected or cluster.hibernated:
            continue
        claims = [each for each in state.claims if each.owner == cluster.uid]
        waiting = [each for each in claims if each.deleting or each.uid not in bound]
        placed = {each.instance for each in claims} - {each.instance for each in waiting}
        # The operator adds no instance while another is down, which the step of another machine may have to discard.
        if all(map(state.serves, placed)):
            what = f"instances of PostgreSQL Cluster {cluster} with their volumes"
            fewer = Remedy(
                f"if {cluster} is to have fewer instances, lower their number",
                cluster.patch(instances=max(len(placed), 1)),
                Risk.SAFEGUARDS,
            )
            causes = tuple(_causes(cluster, [each.name for each in waiting]))
            yield Capacity(what, len(placed), cluster.instances, causes, fewer)


def _causes(cluster: Cluster, unbound: list[str]) -> Iterator[Remedy]:
    kubectl = f"kubectl -n {cluster.namespace}"
    if unbound:
        text = "see whether a volume is missing, because a static one must be created anew"
        yield inspection(text, f"{kubectl} describe pvc {' '.join(unbound)}")
        text = "see whether no Node fits the new instance's affinity, tolerations or requests"
        yield inspection(text, f"{kubectl} get events --field-selector reason=FailedScheduling")
    yield inspection("see what the operator waits for", cluster.kubectl("describe"))
