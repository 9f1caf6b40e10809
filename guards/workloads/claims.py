"""Find the PersistentVolumeClaims that a replacement has left without a working pod.

A local volume is pinned to one Node. After that Node has been replaced, the claim is still bound to the volume,
and its pod stays Pending. Such a claim is "stranded". One whose pod has not come back at all is "unused".
"""

from dataclasses import dataclass

from guards.core.workloads import Workload, WorkloadBaseline
from guards.storage.affinity import AffinityTerm
from guards.storage.unguarded.decision import may_be_lost
from guards.storage.unguarded.drivers import CephLocations, DataLocation, identify_backend
from guards.storage.unguarded.model import BoundVolume
from guards.storage.unguarded.policy import VolumePolicy
from guards.workloads.needs import NodeCapabilities
from guards.workloads.pods import Pod
from guards.workloads.reader import WorkloadView


@dataclass(frozen=True, slots=True)
class StrandedClaim:
    """A PersistentVolumeClaim that is bound to a local volume of the replaced Node."""

    name: str
    old_node_name: str  # the replaced Node
    may_be_deleted: bool  # whether the config file declares its data disposable, or waives its loss
    may_be_intact: bool = False
    """Whether the volume may still exist, because a Node has the old name, as after an in-place update."""


def find_stranded_claims(
    view: WorkloadView, baseline: WorkloadBaseline, successor: NodeCapabilities, pod: Pod, policy: VolumePolicy
) -> list[StrandedClaim]:
    """Return the Pending pod's claims whose volumes are pinned to the baseline's Node."""
    if not pod.awaits_volumes:
        return []

    # If the pod is scheduled, its Node matches the volumes' affinity, and so may still have their data.
    may_be_intact = successor.name == baseline.node_name or bool(pod.node_name)
    stranded = []
    for claim in pod.claim_names:
        # A successor can have the old Node's name, and a claim that was created for it has new data.
        volume = view.volume_of(pod.namespace, claim, created_before=baseline.read_at)
        if volume is None or not volume.node_affinity_terms:
            continue
        if not all(_selects_only_the_old_node(term, baseline) for term in volume.node_affinity_terms):
            continue
        if not pod.node_name and successor.matches_any_term(volume.node_affinity_terms):
            continue  # the volume fits the successor, so the pod is unscheduled for another reason

        backend = identify_backend(volume.source, node_addresses=set(), cephs=CephLocations())
        if backend.data_location is DataLocation.EXTERNAL:
            continue  # the data is on external storage, in a zone that happens to have the Node's name

        bound = BoundVolume(volume, backend, frozenset({baseline.node_name}), is_on_existing_node=True)
        may_be_deleted = may_be_lost(bound, policy)
        stranded.append(
            StrandedClaim(claim, baseline.node_name, may_be_deleted=may_be_deleted, may_be_intact=may_be_intact)
        )
    return stranded


def find_unused_claims(view: WorkloadView, workload: Workload) -> list[str]:
    """Return the workload's recorded claims that still exist, and that no working pod uses.

    A pod of another owner counts, as after a rename. That of a Job, such as a backup, does not.
    """
    if not workload.claim_names:
        return []
    working = [pod for pod in view.pods_in(workload.namespace, "") if pod.is_healthy and pod.is_recreated_on_eviction]
    used = {name for pod in working for name in pod.claim_names}
    return [name for name in workload.claim_names if name not in used and view.has_claim(workload.namespace, name)]


def _selects_only_the_old_node(term: AffinityTerm, baseline: WorkloadBaseline) -> bool:
    """Return whether a term of a volume's node affinity requires the old Node's name or hostname."""
    old_names = (baseline.node_name, baseline.hostname)
    for _key, operator, values in (*term.match_expressions, *term.match_fields):
        if operator == "In" and len(values) == 1 and values[0] in old_names:
            return True
    return False
