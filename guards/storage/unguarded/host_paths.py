"""Decide on which Nodes an application may have data in a `hostPath`, and whether rollout.yaml accounts for it. No I/O.

The data outlives the pod, and no object records where it is. So a pod, even a finished one, is only the best evidence.
`Evidence` lists the others.
"""

import hashlib
import re
from collections.abc import Collection, Iterator
from dataclasses import dataclass
from datetime import UTC, datetime
from enum import Enum, auto

from guards.kube.fields import field_changed_at, get_bool, get_list, get_str, get_time
from guards.kube.ports import Object
from guards.shared.preconditions import is_waived
from guards.storage.affinity import AffinityTerm, Node, find_pinned_nodes, index_by_label
from guards.storage.local_volumes import ClaimMounts
from guards.storage.unguarded.mounts import PathUser
from guards.storage.unguarded.policy import VolumePolicy, VolumeSelector
from guards.storage.volumes import read_node

HOST_PATH_SELECTOR = VolumeSelector("hostPath", storage_class="")
_LONG_AGO = datetime.min.replace(tzinfo=UTC)
_PASSING_TAINTS = ("node.kubernetes.io/", "node.cluster.x-k8s.io/")  # a pod may have run on the Node before these
_NOT_IN_A_WAIVER = re.compile(r"[^-A-Za-z0-9._/]")
_MAX_KEY_LENGTH = 300
_NAME_KEYS = ("kubernetes.io/hostname", "metadata.name")


class Evidence(Enum):
    """Why a Node may have the data."""

    POD = auto()
    PINNED = auto()
    """The workload has no pod there, but can run nowhere else."""
    UNPLACED = auto()
    """The workload has no pod on any Node, and can run on this one."""
    LEFT = auto()
    """The run has seen a pod there, or one may have left the Node, which is cordoned, down or deleted."""


@dataclass(frozen=True, slots=True)
class HostPathData:
    """A directory in which a workload may have data on one Node."""

    workload: str  # `NAMESPACE/NAME`
    description: str  # of its pod or template
    path: str
    node_name: str
    evidence: Evidence

    @property
    def key(self) -> str:
        """The name by which it is waived. The waiver for what was left behind must not give up the data in use."""
        left_on = f"/{self.node_name}" if self.evidence is Evidence.LEFT else ""
        return _waivable(f"{self.workload}{self.path}{left_on}")

    def is_accounted_for(self, policy: VolumePolicy) -> bool:
        """Return whether the workload's waiver or a line of `volumes` covers it."""
        lines = policy.declarations_by_selector
        line = lines.get(HOST_PATH_SELECTOR) or lines.get(VolumeSelector(HOST_PATH_SELECTOR.driver))
        if line and (line.data or line.check in policy.cluster_check_names):
            return True
        return is_waived(policy.waivers, "local-volume", _waivable(self.workload + self.path))


def _waivable(name: str) -> str:
    """Return the name, or if no waiver can spell it, a similar one that no other directory has."""
    spelled = _NOT_IN_A_WAIVER.sub("_", name)[:_MAX_KEY_LENGTH]
    return name if spelled == name else f"{spelled}-{hashlib.sha256(name.encode()).hexdigest()[:8]}"


@dataclass(frozen=True, slots=True)
class NodeAccess:
    """A Node, and what keeps pods away from it."""

    node: Node
    taint_keys: frozenset[str]
    closed_at: datetime | None  # the earliest time at which it may have lost its pods; None if it is in service

    def admits(self, user: PathUser) -> bool:
        is_tolerated = "" in user.tolerated_keys or self.taint_keys <= user.tolerated_keys
        return is_tolerated and (not user.terms or any(term.selects(self.node) for term in user.terms))


def parse_node_access(manifest: Object) -> NodeAccess:
    node = read_node(manifest)
    taints = [taint for taint in get_list(manifest, "spec", "taints") if get_str(taint, "effect") != "PreferNoSchedule"]
    keys = frozenset(key for taint in taints if not (key := get_str(taint, "key")).startswith(_PASSING_TAINTS))
    times = []
    if get_bool(manifest, "spec", "unschedulable"):
        times.append(field_changed_at(manifest, "spec", "unschedulable") or _LONG_AGO)
    if not node.ready:  # the condition's time is no bound, because it is renewed when a failed host is turned off
        times.append(get_time(manifest, "metadata", "creationTimestamp") or _LONG_AGO)
    return NodeAccess(node, keys, min(times, default=None))


@dataclass(frozen=True, slots=True)
class HostPathInventory:
    """The pods and templates of a cluster, and its Nodes if any of them has a directory."""

    users: Collection[PathUser]
    nodes: Collection[NodeAccess]
    claim_mounts: ClaimMounts  # of all pods, because a large cluster has no time to list them twice

    def locate(self, machine_node_names: Collection[str] = ()) -> list[HostPathData]:
        """Return each directory once for each Node that may have data in it. A Machine outlives its deleted Node."""
        deleted_names = set(machine_node_names).difference(access.node.name for access in self.nodes)
        users_by_directory: dict[tuple[str, str], list[PathUser]] = {}
        for user in self.users:
            for path in user.paths:
                users_by_directory.setdefault((user.workload, path), []).append(user)

        found: dict[tuple[str, str, str], HostPathData] = {}
        for (workload, path), users in users_by_directory.items():
            for node_name, user, evidence in _find_evidence(users, self.nodes, deleted_names):
                data = HostPathData(workload, user.description, path, node_name, evidence)
                found.setdefault((workload, path, node_name), data)
        return [found[key] for key in sorted(found)]

    def has_given_up(self, data: HostPathData) -> bool:
        """Return whether the workload's template no longer has the directory, as after a move to a claim."""
        templates = [user for user in self.users if user.is_template and user.workload == data.workload]
        return bool(templates) and not any(data.path in template.paths for template in templates)


def _find_evidence(
    users: list[PathUser], nodes: Collection[NodeAccess], deleted_names: Collection[str]
) -> Iterator[tuple[str, PathUser, Evidence]]:
    """Yield the Nodes on which one workload's pods and template may have written, the best evidence first."""
    scheduled = [user for user in users if user.node_name]
    yield from ((pod.node_name, pod, Evidence.POD) for pod in scheduled)

    plain_nodes = [access.node for access in nodes]
    for user in (user for user in users if not user.node_name):
        if pinned := find_pinned_nodes(user.terms, plain_nodes, index_by_label(plain_nodes)):
            yield from ((name, user, Evidence.PINNED) for name in pinned)
        elif not scheduled:
            yield from ((access.node.name, user, Evidence.UNPLACED) for access in nodes if access.admits(user))

    for access in nodes:
        if access.closed_at is None:
            continue
        for pod in users:
            if pod.recreated_at and pod.recreated_at >= access.closed_at and access.admits(pod):
                yield access.node.name, pod, Evidence.LEFT

    # The labels of a deleted Node are unknown, so only a pod that is bound to a name cannot have left it.
    for user in users:
        if (user.recreated_at or not scheduled) and not _is_bound_to_a_name(user):
            yield from ((name, user, Evidence.LEFT) for name in deleted_names)


def _is_bound_to_a_name(user: PathUser) -> bool:
    def names_one_node(term: AffinityTerm) -> bool:
        requirements = (*term.match_expressions, *term.match_fields)
        return any(
            key in _NAME_KEYS and operator == "In" and len(values) == 1 for key, operator, values in requirements
        )

    return bool(user.terms) and all(map(names_one_node, user.terms))
