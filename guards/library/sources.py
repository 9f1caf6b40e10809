"""The two sources of a public `Cluster`: an API server and a recording. Neither can write.

Both implement `guards.kube.ports.ManagementCluster`, which documents the methods. A *recording* is a set of objects
that the user has saved, for example with `kubectl get -o json`, and is checked for completeness.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from datetime import datetime, timedelta
from itertools import chain
from typing import NoReturn, Self

from guards.kube.access import (
    CLUSTER,
    CLUSTER_WIDE,
    MACHINE,
    MACHINE_DEPLOYMENT,
    MACHINE_SET,
    READ_VERBS,
    TALOS_CONFIG,
    TALOS_CONTROL_PLANE,
    Kind,
    pluralize_kind,
)
from guards.kube.capi.control_planes import registry
from guards.kube.errors import Forbidden, Malformed, NotFound, NotServed
from guards.kube.fields import attribute_to_object, describe_object, get_dict, get_label, get_list, get_str
from guards.kube.ports import ManagementCluster, Object
from guards.library.results import GuardError
from guards.shared.messages.text import short_repr
from guards.shared.naming import CLUSTER_LABEL

_RECORD_COMMAND = "kubectl get cluster-api -n NAMESPACE -o json"
"""The command that records a cluster. Cluster API and its providers put their kinds in the category `cluster-api`."""


class _RejectWrites:
    """The write methods of the ManagementCluster interface. Each raises Forbidden, whatever RBAC would allow."""

    def create(self, kind: Kind, namespace: str, body: Object) -> NoReturn:
        raise _write_forbidden(kind)

    def update(self, kind: Kind, namespace: str, body: Object) -> NoReturn:
        raise _write_forbidden(kind)

    def update_status(self, kind: Kind, namespace: str, body: Object, *, dry_run: bool = False) -> NoReturn:
        raise _write_forbidden(kind)

    def delete(self, kind: Kind, namespace: str, name: str, uid: str, resource_version: str) -> NoReturn:
        raise _write_forbidden(kind)


def _write_forbidden(kind: Kind) -> Forbidden:
    return Forbidden(f"the public API of guards only reads, and may not write a {kind}")


class ReadOnlyCluster(_RejectWrites):
    """A wrapper that passes reads on to a management cluster, and rejects writes."""

    def __init__(self, cluster: ManagementCluster) -> None:
        self._cluster = cluster

    def served_version(self, kind: Kind) -> str:
        return self._cluster.served_version(kind)

    def discovered(self, group: str, name: str) -> Kind:
        return self._cluster.discovered(group, name)

    def get(self, kind: Kind, namespace: str, name: str) -> Object:
        return self._cluster.get(kind, namespace, name)

    def list[T](self, kind: Kind, namespace: str, labels: str, read: Callable[[Object], T]) -> list[T]:
        return self._cluster.list(kind, namespace, labels, read)

    def allowed(self, verb: str, group: str, resource: str, namespace: str, name: str = "") -> bool:
        return self._cluster.allowed(verb, group, resource, namespace, name)

    def went_back(self) -> str:
        return self._cluster.went_back()

    def watch(self, kinds: Iterable[Kind], namespace: str, labels: str) -> None:
        self._cluster.watch(kinds, namespace, labels)


class Recording(_RejectWrites):
    """A management cluster and its clock, both frozen at the moment `at` at which the objects were read."""

    def __init__(self, objects: Iterable[Object], at: datetime) -> None:
        self._at = at
        self._by_kind: dict[tuple[str, str], list[Object]] = {}

        unique_objects = {}  # recordings can overlap, and one machine must not count twice
        for resource in objects:
            group, _, _ = get_str(resource, "apiVersion").rpartition("/")
            kind = get_str(resource, "kind")
            namespace = get_str(resource, "metadata", "namespace")
            name = get_str(resource, "metadata", "name")
            unique_objects[group, kind, namespace, name] = resource

        for (group, kind, _, _), resource in unique_objects.items():
            self._by_kind.setdefault((group, kind), []).append(resource)

    @contextmanager
    def open(self) -> Iterator[tuple[Self, Self]]:
        """Yield the recording as a cluster and as its clock, and name the recorded object in any Malformed error."""
        try:
            yield self, self
        except Malformed as error:
            raise attribute_to_object(error, chain.from_iterable(self._by_kind.values())) from None

    def objects_of_kind(self, kind: Kind) -> list[Object]:
        """Return the objects of a kind in all namespaces."""
        return self._by_kind.get((kind.group, kind.name), [])

    def served_version(self, kind: Kind) -> str:
        recorded = self.objects_of_kind(kind)
        version = _version_of(recorded[0]) if recorded else kind.versions[0]
        if version not in kind.versions:
            raise NotServed(f"{kind.resource} was recorded at {version}; this program reads {', '.join(kind.versions)}")
        return version

    def discovered(self, group: str, name: str) -> Kind:
        recorded = self._by_kind.get((group, name))
        if not recorded:
            raise NotServed(f"no {name} was recorded")
        return Kind(name, group, pluralize_kind(name), (_version_of(recorded[0]),))

    def get(self, kind: Kind, namespace: str, name: str) -> Object:
        for resource in self._in_namespace(kind, namespace):
            if get_str(resource, "metadata", "name") == name:
                return resource
        raise NotFound(f"{kind} {namespace}/{name} was not recorded")

    def list[T](self, kind: Kind, namespace: str, labels: str, read: Callable[[Object], T]) -> list[T]:
        selector = dict(term.split("=", 1) for term in labels.split(",") if term)
        matching = []
        for resource in self._in_namespace(kind, namespace):
            if all(get_label(resource, key) == value for key, value in selector.items()):
                matching.append(read(resource))
        return matching

    def _in_namespace(self, kind: Kind, namespace: str) -> Sequence[Object]:
        self.served_version(kind)  # raises NotServed, as a server would
        objects = self.objects_of_kind(kind)
        if namespace != CLUSTER_WIDE:
            objects = [resource for resource in objects if get_str(resource, "metadata", "namespace") == namespace]
        return sorted(objects, key=lambda resource: get_str(resource, "metadata", "name"))

    def allowed(self, verb: str, group: str, resource: str, namespace: str, name: str = "") -> bool:
        return verb in READ_VERBS

    def went_back(self) -> str:
        """Report no resourceVersion that went backwards, because a recording never changes."""
        return ""

    def watch(self, kinds: Iterable[Kind], namespace: str, labels: str) -> None:
        """Do nothing, because a recording never changes."""

    # -- the Clock interface

    def now(self) -> datetime:
        return self._at

    def server_ahead(self) -> timedelta:
        return timedelta(0)

    def boot(self) -> None:
        return None

    def wait(self, seconds: float) -> NoReturn:
        raise AssertionError("no time passes in a recording")


def _version_of(resource: Object) -> str:
    return get_str(resource, "apiVersion").rpartition("/")[2]


def flatten_objects(value: object) -> list[Object]:
    """Return the Kubernetes objects in kubectl's parsed output: one object, a `List`, or a Python list of either."""
    if isinstance(value, Mapping) and "items" in value:
        return flatten_objects(value["items"])
    if isinstance(value, dict) and "kind" in value and "apiVersion" in value:
        return [value]
    if isinstance(value, dict) and "metadata" in value:
        raise GuardError(
            f"{describe_object(value)} lacks its kind or apiVersion. Next: add it, or record with `{_RECORD_COMMAND}`"
        )
    if isinstance(value, list | tuple):
        objects = []
        for element in value:
            objects += flatten_objects(element)
        return objects
    raise GuardError(
        f"seen {short_repr(value)}, expected Kubernetes objects. Next: pass json.loads() of `{_RECORD_COMMAND}`"
    )


def find_cluster(recording: Recording, requested_name: str | None) -> tuple[str, str]:
    """Return the namespace and the name of the one recorded Cluster that matches NAME or NAMESPACE/NAME."""
    full_names = {}
    for cluster in recording.objects_of_kind(CLUSTER):
        namespace = get_str(cluster, "metadata", "namespace")
        name = get_str(cluster, "metadata", "name")
        full_names[namespace, name] = f"{namespace}/{name}"
    if not full_names:
        raise GuardError(f"no Cluster of {CLUSTER.group} was recorded. Next: record with `{_RECORD_COMMAND}`")

    matching = []
    for (namespace, name), full_name in full_names.items():
        if requested_name is None or requested_name in (name, full_name):
            matching.append((namespace, name))
    if len(matching) != 1:
        choices = ", ".join(full_names.values())
        raise GuardError(f"cluster is {short_repr(requested_name)}, expected one of those recorded: {choices}")
    return matching[0]


def require_complete_recording(recording: Recording, namespace: str, name: str) -> None:
    """Raise GuardError if the recording lacks a whole kind that the Cluster uses.

    For example, without the TalosConfigs, outdated control-plane machines would seem to be up to date.
    """
    status = get_dict(recording.get(CLUSTER, namespace, name), "status")
    # A v1beta1 Cluster reports its workers under `status.v1beta2`.
    workers = get_dict(status, "workers") or get_dict(status, "v1beta2", "workers")
    if workers.get("replicas") and not recording.objects_of_kind(MACHINE_DEPLOYMENT):
        raise GuardError(
            f"Cluster {name} has workers, but no MachineDeployment was recorded. Next: `{_RECORD_COMMAND}`"
        )

    for kind in (MACHINE, MACHINE_SET):
        for resource in recording.objects_of_kind(kind):
            is_in_namespace = get_str(resource, "metadata", "namespace") == namespace
            if is_in_namespace and get_label(resource, CLUSTER_LABEL) == name:
                _require_owner_kinds(recording, resource)


def _require_owner_kinds(recording: Recording, resource: Object) -> None:
    """Raise GuardError if the owners of a Machine or MachineSet imply a kind that was not recorded."""
    known_kinds = {MACHINE_SET.name: MACHINE_SET, MACHINE_DEPLOYMENT.name: MACHINE_DEPLOYMENT, **registry.KINDS}
    for owner in get_list(resource, "metadata", "ownerReferences"):
        kind_name = get_str(owner, "kind")
        kind = known_kinds.get(kind_name)
        if kind and not recording.objects_of_kind(kind):
            raise GuardError(
                f"{describe_object(resource)} belongs to a {kind}, but none was recorded. Next: `{_RECORD_COMMAND}`"
            )
        if kind_name == TALOS_CONTROL_PLANE.name and not recording.objects_of_kind(TALOS_CONFIG):
            raise GuardError(
                f"{describe_object(resource)} has a {TALOS_CONFIG}, but none was recorded. Next: `{_RECORD_COMMAND}`"
            )
