"""Decide which instances are last copies, and whether a recorded one may be destroyed. No I/O."""

from collections.abc import Collection, Iterable, Iterator
from datetime import timedelta

from guards.shared.remedies import Remedy, Risk, inspection, safe
from guards.storage.cloudnativepg.model import Cluster, Instance, Part, Pod, Recorded, State
from guards.storage.cloudnativepg.profile import HIBERNATION
from guards.storage.copies import LastCopy, Shortage
from guards.storage.steps import Refused
from guards.storage.volumes import LocalVolume, Volume

STARTUP = timedelta(minutes=2)
"""How long a container may run without PostgreSQL before its instance counts as dead.

On an empty directory the instance manager does not exit. It retries until the startup probe gives up, after an hour.
"""
SHARED_NODE = "docs/storage.md#several-instances-on-one-node"


def instances_on(node: str, state: State, volumes: Iterable[LocalVolume]) -> list[Recorded]:
    """Return the instances that have a volume on this Node's disks."""
    here = {each.volume.claim_uid: each.volume.uid for each in volumes if each.node == node}
    found = []
    for instance in sorted({claim.instance for claim in state.claims if claim.uid in here}):
        claims = tuple(claim.uid for claim in state.claims_of(instance))
        found.append(Recorded(instance, claims, tuple(here[uid] for uid in claims if uid in here)))
    return found


def last_copies(state: State, volumes: Collection[LocalVolume]) -> Iterator[LastCopy]:
    """Yield a claim of each instance whose Cluster could not go on without that instance's Node."""
    for node in sorted({each.node for each in volumes}):
        lost = [each.instance for each in instances_on(node, state, volumes)]
        for instance in lost:
            claim = min(state.claims_of(instance), key=lambda each: each.name)  # PGDATA has the instance's name
            cluster = state.cluster_of(claim)
            if cluster and (why := _why_last(state, cluster, lost)):
                cause, fix = why
                text = f"claim {claim} on Node {node} may be the last copy of PostgreSQL Cluster {cluster}, {cause}"
                yield LastCopy(node, str(claim), text, (fix,))


def _why_last(state: State, cluster: Cluster, lost: Collection[Instance]) -> tuple[str, Remedy] | None:
    others = {claim.instance for claim in state.claims if claim.owner == cluster.uid}.difference(lost)
    if cluster.hibernated:
        resume = f"{cluster.kubectl('annotate')} --overwrite {HIBERNATION}=off"
        return "which is hibernated", safe(f"resume {cluster}", resume)
    if not others:
        more = cluster.patch(instances=cluster.instances + 1)
        return "which has no instance elsewhere", safe(f"add an instance of {cluster} on another Node", more)
    wait = inspection(f"wait for {cluster}, or find the cause", cluster.kubectl("describe"))
    if not _is_settled(cluster) or not state.serves(_primary(cluster)):
        return "which has no Ready primary", wait
    if not any(state.serves(each) for each in others):
        return "which has no Ready instance elsewhere", wait
    return None


def blocked_drains(state: State, volumes: Collection[LocalVolume]) -> Iterator[LastCopy]:
    """Yield each Node whose drain a Cluster's PodDisruptionBudgets would block for ever."""
    local = {each.volume.claim_uid for each in volumes}
    pinned = {claim.instance for claim in state.claims if claim.uid in local}
    for cluster in state.clusters:
        pods = [pod for pod in state.pods.values() if pod.part.owner == cluster.uid and pod.node and pod.needs_budget]
        for node in sorted({pod.node for pod in pods}):
            here = {pod.part.instance for pod in pods if pod.node == node}
            if why := _why_blocked(cluster, here, here & pinned):
                cause, remedies = why
                text = f"PostgreSQL Cluster {cluster} has {cause}, so its budget blocks the drain of Node {node}"
                yield LastCopy(node, str(cluster), text, remedies, "storage-setup", only_blocks_drain=True)


def _why_blocked(
    cluster: Cluster, here: Collection[Instance], pinned: Collection[Instance]
) -> tuple[str, tuple[Remedy, ...]] | None:
    """`here` is what one drain must evict. Those that are `pinned` to the Node's disks stay Pending afterwards."""
    more = safe(f"add an instance of {cluster} on another Node", cluster.patch(instances=cluster.instances + 1))
    outage = Remedy(f"accept an outage of {cluster}", cluster.patch(enablePDB=False), Risk.SAFEGUARDS)
    if cluster.guards_primary and cluster.instances == 1 and _primary(cluster) in here:
        return "one instance", (more, outage)
    pods = f"kubectl -n {cluster.namespace} get pods -l cnpg.io/cluster={cluster.name} -o wide"
    move = inspection(f"move a replica of {cluster} to a Node that has no instance ({SHARED_NODE})", pods)
    if cluster.guards_primary and len(pinned) >= cluster.instances > 1:  # no instance can take over as the primary
        return "all its instances on one Node's disks", (move, outage)
    if cluster.guards_replicas and len(here) > 1 and pinned:  # a switchover only turns the primary into a replica
        window = cluster.patch(nodeMaintenanceWindow={"inProgress": True, "reusePVC": True})
        text = f"let several replicas of {cluster} be down until the rollout ends, which can block synchronous commits"
        return "several instances on one Node's disks", (move, Remedy(text, window, Risk.SAFEGUARDS))
    return None


def shortages(state: State) -> Iterator[Shortage]:
    """Yield the Clusters that lack an instance. Those of a hibernated one are stopped on purpose."""
    for cluster in state.clusters:
        instances = sorted({claim.instance for claim in state.claims if claim.owner == cluster.uid})
        down = [each.name for each in instances if not state.serves(each)]
        if (alive := len(instances) - len(down)) < cluster.instances and not cluster.hibernated:
            which = f"not Ready: {', '.join(down)}" if down else "the operator has not created the rest"
            text = f"PostgreSQL Cluster {cluster} has {alive} of {cluster.instances} instances ({which})"
            yield Shortage(text, inspection(f"see what {cluster} waits for", cluster.kubectl("describe")))


def lifted_budgets(state: State) -> frozenset[str]:
    """Return the PodDisruptionBudgets of the primaries that the operator switches over when their Node is drained."""
    return frozenset(f"{cluster}-primary" for cluster in state.clusters if cluster.instances > 1)


def _primary(cluster: Cluster) -> Instance:
    return Instance(cluster.namespace, cluster.name, cluster.primary)


def _is_settled(cluster: Cluster) -> bool:
    return cluster.primary == cluster.target and not cluster.switching


def intact_claims(state: State, recorded: Recorded) -> list[Part]:
    """Return the recorded claims whose deletion has not begun."""
    return [each for each in state.claims if each.uid in recorded.claims and not each.deleting]


def keeper_of(state: State, recorded: Recorded, lost: Collection[Recorded]) -> Pod:
    """Return the pod of the primary that has the data of a dead instance. Raise Refused without that evidence.

    `recorded` has intact claims. `lost` is everything that was recorded on its machine.
    """
    instance, claims = recorded.instance, intact_claims(state, recorded)
    destroy = _destroy(instance)
    if (cluster := state.cluster_of(claims[0])) is None:
        raise Refused(f"the Cluster of PostgreSQL instance {instance} no longer exists. Delete its claims yourself")
    if state.serves(instance):
        raise Refused(
            f"PostgreSQL instance {instance} is Ready on its old volumes, so they were not wiped. "
            "If these disks survive a replacement, set `disks: kept`",
            final=True,
        )
    if _runs(state, cluster, instance):
        raise Refused(f"PostgreSQL instance {instance} is running. If its volume is lost, run: {destroy}")
    look = cluster.kubectl("describe")
    if instance.name in (cluster.primary, cluster.target):
        raise Refused(
            f"PostgreSQL instance {instance} is the primary, or is to become it. "
            f"Promote another instance, or restore Cluster {cluster} from a backup; see: {look}"
        )
    if not _is_settled(cluster):
        raise Refused(f"PostgreSQL Cluster {cluster} is changing its primary; see: {look}")
    primary, wiped = _primary(cluster), {uid for each in lost for uid in each.claims}
    if not state.serves(primary) or any(claim.uid in wiped for claim in state.claims_of(primary)):
        raise Refused(f"PostgreSQL Cluster {cluster} has no Ready primary on another Node's disks; see: {look}")
    if new := [claim for claim in state.claims_of(instance) if claim.uid not in recorded.claims]:
        raise Refused(f"claim {new[0]} of PostgreSQL instance {instance} was not recorded. To delete it too: {destroy}")
    return state.pods[primary]


def _runs(state: State, cluster: Cluster, instance: Instance) -> bool:
    pod = state.pods.get(instance)
    if pod is None or not (pod.ready or pod.running):
        return False
    never_starts = pod.starting_since is not None and state.now - pod.starting_since >= STARTUP
    return pod.ready or not never_starts or instance.name in cluster.answering


def dead_pod(state: State, recorded: Recorded) -> Part | None:
    """Return the instance's pod, unless it is going already or a newer instance has taken the name.

    The operator does nothing while a pod is Pending, even one whose claims are gone. Raise Refused if the pod works:
    someone else has then deleted its claims, and only the pod keeps them.
    """
    pod = state.pods.get(instance := recorded.instance)
    if pod is None or pod.part.deleting or any(each.uid not in recorded.claims for each in state.claims_of(instance)):
        return None
    cluster = state.cluster_of(pod.part)
    if pod.ready or (cluster and instance.name in (cluster.primary, cluster.target)):
        raise Refused(f"PostgreSQL instance {instance} is Ready or primary, but its claims are deleted. Back it up now")
    return pod.part


def dead_volumes(recorded: Recorded, volumes: Iterable[Volume]) -> list[Volume]:
    """Return the recorded PersistentVolumes that no other claim has taken. Raise Refused until they are released."""
    mine = [each for each in volumes if each.uid in recorded.volumes and not each.deleting]
    if held := [each for each in mine if each.bound and each.claim_uid in recorded.claims]:
        raise Refused(
            f"PersistentVolume {held[0].name} is still bound to claim {held[0].claim}; see what keeps that: "
            f"kubectl -n {held[0].claim.replace('/', ' describe pvc ')}"
        )
    return [each for each in mine if not each.claim_uid or each.claim_uid in recorded.claims]


def require_return(state: State, recorded: Recorded) -> None:
    """Raise Refused unless the instance is Ready again, hibernated, or was destroyed by a person."""
    claims = intact_claims(state, recorded)
    cluster = state.cluster_of(claims[0]) if claims else None
    if cluster and not cluster.hibernated and not state.serves(instance := recorded.instance):
        raise Refused(
            f"PostgreSQL instance {instance} is not Ready again; see: kubectl -n {instance.namespace} describe pod "
            f"{instance.name}. Its volumes need a Node that matches their affinity. If they are lost, and another "
            f"instance is a Ready primary, run `{_destroy(instance)}` and delete their PersistentVolumes"
        )


def _destroy(instance: Instance) -> str:
    return f"kubectl cnpg destroy -n {instance.namespace} {instance.cluster} {instance.name}"
