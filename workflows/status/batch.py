"""Read several clusters with few API requests: list each kind once for all of them, then filter by cluster locally."""

import builtins
from collections.abc import Callable, Collection
from functools import cache
from typing import Any, NamedTuple, TypeVar

from guards.kube.access import WORKFLOW, Kind
from guards.kube.errors import KubeError
from guards.kube.ports import ManagementCluster, Object
from guards.shared.naming import CLUSTER_LABEL, KEY_PREFIX

T = TypeVar("T")

_CLUSTER_LABELS = (CLUSTER_LABEL, f"{KEY_PREFIX}cluster")
"""The labels that name an object's cluster: Cluster API's, and this tool's own."""
_ALL_NAMESPACES = ""


class _ListRequest(NamedTuple):
    kind: Kind
    namespace: str
    labels: str


class BatchingClient:
    """A ManagementCluster wrapper that caches responses, so that several clusters can be read with shared requests.

    `clusters` holds their (namespace, name) pairs. The cache is never refreshed, so poll each cluster only once.
    """

    def __init__(self, client: ManagementCluster, clusters: Collection[tuple[str, str]]) -> None:
        self._client = client
        self._cluster_names = ",".join(sorted({name for _, name in clusters}))
        self._has_several_clusters = len(clusters) > 1
        self._has_several_namespaces = len({namespace for namespace, _ in clusters}) > 1

        self.allowed = cache(client.allowed)
        self.discovered = cache(client.discovered)
        self._list_all_namespaces = cache(lambda kind, labels: client.list(kind, _ALL_NAMESPACES, labels, dict))
        self._objects: dict[tuple[Kind, str, str], Object] = {}
        self._lists: dict[_ListRequest, builtins.list[Object] | None] = {}  # None if the request failed

    def __getattr__(self, name: str) -> Any:
        return getattr(self._client, name)

    def get(self, kind: Kind, namespace: str, name: str) -> Object:
        key = (kind, namespace, name)
        if key not in self._objects:
            self._objects[key] = self._client.get(kind, namespace, name)
        return self._objects[key]

    def update_status(self, kind: Kind, namespace: str, body: Object, *, dry_run: bool = False) -> Object:
        """Send a status update to the API server, and drop the cached copy of the object.

        A retry after a conflict then reads the object again. The CLI sends this update as a dry run, to test whether
        the admission policy is active.
        """
        self._objects.pop((kind, namespace, body["metadata"]["name"]), None)
        return self._client.update_status(kind, namespace, body, dry_run=dry_run)

    def list(self, kind: Kind, namespace: str, labels: str, read: Callable[[Object], T]) -> builtins.list[T]:
        """List objects, from a response that all clusters share if the selector allows that."""
        if namespace == _ALL_NAMESPACES:  # the same answer for every cluster
            return [read(manifest) for manifest in self._list_all_namespaces(kind, labels)]

        selector = _parse_selector(labels)
        cluster_label = next((key for key in _CLUSTER_LABELS if key in selector), "")
        is_shareable = bool(cluster_label) or not selector
        objects = None
        if self._has_several_clusters and is_shareable:
            objects = self._list_for_all(kind, namespace, cluster_label)

        if objects is None:
            return self._client.list(kind, namespace, labels, read)
        return [read(manifest) for manifest in objects if _is_selected(manifest, namespace, selector)]

    def _list_for_all(self, kind: Kind, namespace: str, cluster_label: str) -> builtins.list[Object] | None:
        """Return the objects of this kind for all clusters, from one cached list request.

        Return None if that request fails, for example without cluster-wide permission. The caller then sends a separate
        request for each cluster.
        """
        if self._has_several_namespaces and kind != WORKFLOW:  # the runs of all clusters are in one namespace
            namespace = _ALL_NAMESPACES
        labels = f"{cluster_label} in ({self._cluster_names})" if cluster_label else ""
        request = _ListRequest(kind, namespace, labels)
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


def _is_selected(manifest: Object, namespace: str, selector: dict[str, str]) -> bool:
    metadata = manifest["metadata"]
    if metadata.get("namespace") != namespace:
        return False
    labels = metadata.get("labels") or {}
    return all(labels.get(key) == value for key, value in selector.items())
