"""Node-local volumes: the PersistentVolumes whose data is on the disks of one Node."""

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass

from guards.kube.access import CLAIM, Kind
from guards.kube.api.client import Client
from guards.kube.fields import at, is_deleting, items, owner, required, string_map, text, texts
from guards.kube.ports import Object

NODE = Kind("Node", "", "nodes", ("v1",))
POD = Kind("Pod", "", "pods", ("v1",))
VOLUME = Kind("PersistentVolume", "", "persistentvolumes", ("v1",))

Requirement = tuple[str, str, tuple[str, ...]]
"""A requirement of a node selector: key, operator and values."""


@dataclass(frozen=True, slots=True)
class Node:
    name: str
    labels: Mapping[str, str]
    ready: bool


@dataclass(frozen=True, slots=True)
class Term:
    """A term of a node affinity. An empty one selects no Node."""

    labels: tuple[Requirement, ...]
    fields: tuple[Requirement, ...]

    def selects(self, node: Node) -> bool:
        met = [_is_met(each, node.labels) for each in self.labels]
        met += [_is_met(each, {"metadata.name": node.name}) for each in self.fields]
        return bool(met) and all(met)


@dataclass(frozen=True, slots=True, kw_only=True)
class Volume:
    name: str
    uid: str
    version: str
    deleting: bool
    claim: str
    """The claim that has or had it, as `NAMESPACE/NAME`. Empty if there is none."""
    claim_uid: str
    bound: bool
    is_path: bool
    """Whether it is a `local` or `hostPath` volume, and so is on a Node whatever its affinity says."""
    terms: tuple[Term, ...]


@dataclass(frozen=True, slots=True)
class LocalVolume:
    node: str
    volume: Volume


def local_volumes(reader: Client, nodes: Collection[Node] | None = None) -> list[LocalVolume]:
    """Return the bound node-local volumes of a cluster, by claim. Raises KubeError.

    The account needs `guards.shared.workload_access.LOCAL_VOLUMES`. Generic ephemeral volumes, which end with their
    pod, are left out.
    """
    volumes = [each for each in reader.list(VOLUME, "", "", read_volume) if each.bound and (each.is_path or each.terms)]
    if not volumes:
        return []
    nodes = reader.list(NODE, "", "", read_node) if nodes is None else nodes
    ephemeral = set(reader.list(CLAIM, "", "", _uid_if_ephemeral)) - {""}
    pinned = {each: _pinned_to(each, nodes) for each in volumes if each.claim_uid not in ephemeral}
    loose = {each.claim.partition("/")[0] for each, names in pinned.items() if each.is_path and not names}
    mounts = {mount for name in sorted(loose) for each in reader.list(POD, name, "", _mounts) for mount in each}
    found = (LocalVolume(node, each) for each, names in pinned.items() for node in names or _used_on(each, mounts))
    return sorted(found, key=lambda each: (each.volume.claim, each.node))


def _pinned_to(volume: Volume, nodes: Iterable[Node]) -> set[str]:
    """Return the name of the only Node that can mount the volume. Empty if several can.

    If no Node matches, return the names that the affinity spells out: a machine outlives its deleted Node.
    """
    selected = {node.name for node in nodes if any(term.selects(node) for term in volume.terms)}
    if selected:
        return selected if len(selected) == 1 else set()
    rules = (rule for term in volume.terms for rule in (*term.labels, *term.fields))
    return {values[0] for _, operator, values in rules if operator == "In" and len(values) == 1}


def _used_on(volume: Volume, mounts: Iterable[tuple[str, str]]) -> set[str]:
    return {node for claim, node in mounts if volume.is_path and claim == volume.claim}


def _is_met(requirement: Requirement, actual: Mapping[str, str]) -> bool:
    key, operator, values = requirement
    if operator in ("Gt", "Lt"):
        try:
            difference = int(actual[key]) - int(values[0])
        except (LookupError, ValueError):
            return False
        return difference > 0 if operator == "Gt" else difference < 0
    listed = actual.get(key) in values
    return {"In": listed, "NotIn": not listed, "Exists": key in actual, "DoesNotExist": key not in actual}.get(
        operator, False
    )


def is_ready(item: Object) -> bool:
    """Return whether a Node or pod has the condition Ready, and is not being deleted."""
    conditions = [(text(each, "type"), text(each, "status")) for each in items(item, "status", "conditions")]
    return ("Ready", "True") in conditions and not is_deleting(item)


def read_node(item: Object) -> Node:
    return Node(required(item, "metadata", "name"), string_map(item, "labels"), is_ready(item))


def read_volume(item: Object) -> Volume:
    def requirements(term: Object, key: str) -> tuple[Requirement, ...]:
        return tuple((text(row, "key"), text(row, "operator"), texts(row, "values")) for row in items(term, key))

    claim = text(item, "spec", "claimRef", "name")
    is_path = any(at(item, "spec", source) is not None for source in ("local", "hostPath"))
    terms = items(item, "spec", "nodeAffinity", "required", "nodeSelectorTerms")
    return Volume(
        name=required(item, "metadata", "name"),
        uid=required(item, "metadata", "uid"),
        version=text(item, "metadata", "resourceVersion"),
        deleting=is_deleting(item),
        claim=claim and f"{text(item, 'spec', 'claimRef', 'namespace')}/{claim}",
        claim_uid=text(item, "spec", "claimRef", "uid"),
        bound=bool(claim) and text(item, "status", "phase") not in ("Available", "Released", "Failed"),
        is_path=is_path,
        terms=tuple(Term(requirements(each, "matchExpressions"), requirements(each, "matchFields")) for each in terms),
    )


def _uid_if_ephemeral(claim: Object) -> str:
    return required(claim, "metadata", "uid") if owner(claim).kind == "Pod" else ""


def _mounts(pod: Object) -> list[tuple[str, str]]:
    """Return each claim of a scheduled pod, with the pod's Node."""
    namespace, node = required(pod, "metadata", "namespace"), text(pod, "spec", "nodeName")
    claims = (text(each, "persistentVolumeClaim", "claimName") for each in items(pod, "spec", "volumes"))
    return [(f"{namespace}/{claim}", node) for claim in claims if claim and node]
