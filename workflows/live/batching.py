"""Read many clusters with shared requests: each kind is listed once, and then filtered by cluster locally.

A response is never refreshed. Use a batching client for one pass over the clusters, and read each cluster only once.
"""

import builtins
import re
import threading
from collections import Counter
from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager
from copy import copy
from functools import cache
from typing import Any, cast

from guards.kube.access import ANY_LABELS, SECRET, WORKFLOW, Kind
from guards.kube.api.objects import api_version, qualified_name
from guards.kube.errors import KubeError, NotFound, NotServed
from guards.kube.ports import ManagementCluster, Object
from guards.shared.naming import CLUSTER_LABEL, KEY_PREFIX

MAX_SINGLE_GETS = 5
"""How many objects of a kind in one namespace are requested by name. Further ones are taken from one list."""
_CLUSTER_LABELS = (CLUSTER_LABEL, f"{KEY_PREFIX}cluster")  # those that name an object's cluster
_ALL_NAMESPACES = ""
_EQUALITY = re.compile(r"[\w./-]+=[\w.-]*")
_Groups = dict[tuple[str, str | None], list[Object]]
"""Objects by namespace and cluster, so that no cluster searches those of the others. None without a cluster label."""


def batching[ClientT: ManagementCluster](client: ClientT, clusters: Collection[tuple[str, str]] = ()) -> ClientT:
    """Return a client that answers as `client` does, with fewer requests. Threads take turns in reading.

    `clusters` holds the (namespace, name) pairs of the clusters that share lists.
    """
    return cast(ClientT, _BatchingClient(client, clusters))


class _BatchingClient:
    def __init__(self, client: ManagementCluster, clusters: Collection[tuple[str, str]]) -> None:
        self._client = client
        self._cluster_names = sorted({name for _, name in clusters})
        self._has_several_clusters = len(clusters) > 1
        self._has_several_namespaces = len({namespace for namespace, _ in clusters}) > 1

        self._lock = threading.RLock()
        self._not_served: dict[Kind, NotServed] = {}
        self.allowed = cache(client.allowed)
        self.discovered = cache(client.discovered)
        self._list_as_asked = cache(lambda kind, namespace, labels: client.list(kind, namespace, labels, dict))
        self._list_for_all = cache(self._list_and_group)
        self._objects: dict[tuple[Kind, str, str], Object] = {}  # by kind, namespace and name
        self._get_counts: Counter[tuple[Kind, str]] = Counter()  # by kind and namespace
        self._written: set[tuple[Kind, str, str]] = set()
        # By kind, namespace and label selector. None if the request failed.
        self._lists: dict[tuple[Kind, str, str], builtins.list[Object] | None] = {}

    def __getattr__(self, name: str) -> Any:
        return getattr(self._client, name)

    def get(self, kind: Kind, namespace: str, name: str) -> Object:
        key = (kind, namespace, name)
        with self._reading(kind):
            if key not in self._objects:
                self._objects[key] = self._get_uncached(kind, namespace, name)
            return self._objects[key]

    @contextmanager
    def _reading(self, kind: Kind) -> Iterator[None]:
        """Wait for this thread's turn. That a kind is not served is an answer too, and is not asked again."""
        with self._lock:
            if kind in self._not_served:
                raise copy(self._not_served[kind])
            try:
                yield
            except NotServed as error:
                self._not_served[kind] = error
                raise

    def _get_uncached(self, kind: Kind, namespace: str, name: str) -> Object:
        self._get_counts[kind, namespace] += 1
        # A list of Secrets would bring credentials that nobody has asked for.
        may_list = kind != SECRET and (kind, namespace, name) not in self._written
        objects = None
        if may_list and self._get_counts[kind, namespace] > MAX_SINGLE_GETS:
            objects = self._list_once(kind, namespace, ANY_LABELS)
        if objects is None:
            return self._client.get(kind, namespace, name)

        for manifest in objects:
            if manifest["metadata"]["name"] == name:
                # The API server omits these fields in lists of its built-in kinds.
                return {
                    "apiVersion": api_version(kind, self._client.served_version(kind)),
                    "kind": kind.name,
                } | manifest
        raise NotFound(f'get {kind.resource} {qualified_name(namespace, name)}: {kind.resource} "{name}" not found')

    def update_status(self, kind: Kind, namespace: str, body: Object, *, dry_run: bool = False) -> Object:
        """Send a status update to the API server, and drop the cached copy of the object.

        A retry after a conflict then reads the object again. The CLI sends this update as a dry run, to test whether
        the admission policy is active.
        """
        key = (kind, namespace, body["metadata"]["name"])
        self._objects.pop(key, None)
        self._written.add(key)
        return self._client.update_status(kind, namespace, body, dry_run=dry_run)

    def list[T](self, kind: Kind, namespace: str, labels: str, read: Callable[[Object], T]) -> builtins.list[T]:
        """List objects, from a response that all clusters share if the selector allows that."""
        with self._reading(kind):
            return self._list(kind, namespace, labels, read)

    def _list[T](self, kind: Kind, namespace: str, labels: str, read: Callable[[Object], T]) -> builtins.list[T]:
        # Only equalities are evaluated locally.
        if namespace == _ALL_NAMESPACES or not all(map(_EQUALITY.fullmatch, filter(None, labels.split(",")))):
            return [read(manifest) for manifest in self._list_as_asked(kind, namespace, labels)]

        selector = _parse_selector(labels)
        cluster_label = next((key for key in _CLUSTER_LABELS if key in selector), "")
        is_shareable = not selector or selector.get(cluster_label) in self._cluster_names
        groups = None
        if self._has_several_clusters and is_shareable:
            is_cluster_wide = self._has_several_namespaces and kind != WORKFLOW  # all runs are in one namespace
            groups = self._list_for_all(kind, _ALL_NAMESPACES if is_cluster_wide else namespace, cluster_label)

        if groups is None:
            return self._client.list(kind, namespace, labels, read)
        objects = groups.get((namespace, selector.get(cluster_label)), ())
        return [read(manifest) for manifest in objects if selector.items() <= _labels(manifest).items()]

    def _list_and_group(self, kind: Kind, namespace: str, cluster_label: str) -> _Groups | None:
        """Return the objects of this kind for all clusters, or None as `_list_once` does."""
        labels = f"{cluster_label} in ({','.join(self._cluster_names)})" if cluster_label else ""
        objects = self._list_once(kind, namespace, labels)
        if objects is None:
            return None
        groups: _Groups = {}
        for manifest in objects:
            key = manifest["metadata"].get("namespace"), _labels(manifest).get(cluster_label)
            groups.setdefault(key, []).append(manifest)
        return groups

    def _list_once(self, kind: Kind, namespace: str, labels: str) -> builtins.list[Object] | None:
        """Return the objects of one cached list request.

        Return None if that request fails, for example without cluster-wide permission. The caller then sends a separate
        request for each cluster.
        """
        request = (kind, namespace, labels)
        if request not in self._lists:
            try:
                self._lists[request] = self._client.list(kind, namespace, labels, dict)
            except KubeError:
                self._lists[request] = None
        return self._lists[request]


def _parse_selector(labels: str) -> dict[str, str]:
    """Parse a label selector of the form `a=b,c=d`."""
    selector = {}
    for term in filter(None, labels.split(",")):
        key, _, value = term.partition("=")
        selector[key] = value
    return selector


def _labels(manifest: Object) -> dict[str, str]:
    return manifest["metadata"].get("labels") or {}
