"""Read several clusters with few API requests: list each kind once for all of them, then filter by cluster locally."""

import builtins
from collections.abc import Callable, Collection
from functools import cache
from typing import Any, TypeVar

from guards.kube.access import WORKFLOW, Kind
from guards.kube.errors import KubeError
from guards.kube.ports import ManagementCluster, Object
from guards.shared.naming import CLUSTER_LABEL, MARK

T = TypeVar("T")

_NAMES_A_CLUSTER = (CLUSTER_LABEL, f"{MARK}cluster")


class Batch:
    """A ManagementCluster wrapper that caches responses, so that several clusters can be read with shared requests.

    `clusters` holds their (namespace, name) pairs. The cache is never refreshed, so poll each cluster only once.
    """

    def __init__(self, cluster: ManagementCluster, clusters: Collection[tuple[str, str]]) -> None:
        self._cluster = cluster
        self._names = ",".join(sorted({name for _, name in clusters}))
        self._shared = len(clusters) > 1
        self._spread = len({namespace for namespace, _ in clusters}) > 1
        self.allowed = cache(cluster.allowed)
        self.discovered = cache(cluster.discovered)
        self._everywhere = cache(lambda kind, labels: cluster.list(kind, "", labels, dict))
        self._objects: dict[tuple[Kind, str, str], Object] = {}
        self._lists: dict[tuple[Kind, str, str], builtins.list[Object] | None] = {}

    def __getattr__(self, name: str) -> Any:
        return getattr(self._cluster, name)

    def get(self, kind: Kind, namespace: str, name: str) -> Object:
        if (key := (kind, namespace, name)) not in self._objects:
            self._objects[key] = self._cluster.get(*key)
        return self._objects[key]

    def update_status(self, kind: Kind, namespace: str, body: Object, *, dry_run: bool = False) -> Object:
        """Send a status update to the API server, and drop the cached copy of the object.

        A retry after a conflict then reads the object again. The CLI sends this update as a dry run, to test whether
        the admission policy is active.
        """
        self._objects.pop((kind, namespace, body["metadata"]["name"]), None)
        return self._cluster.update_status(kind, namespace, body, dry_run=dry_run)

    def list(self, kind: Kind, namespace: str, labels: str, read: Callable[[Object], T]) -> builtins.list[T]:
        if not namespace:  # the same answer for every cluster
            return [read(item) for item in self._everywhere(kind, labels)]
        wanted = dict(term.partition("=")[::2] for term in labels.split(",") if term)
        key = next((key for key in _NAMES_A_CLUSTER if key in wanted), "")
        found = self._of_all(kind, namespace, key) if self._shared and (key or not wanted) else None
        if found is None:
            return self._cluster.list(kind, namespace, labels, read)
        here = (each for each in found if each["metadata"].get("namespace") == namespace)
        return [read(each) for each in here if wanted.items() <= (each["metadata"].get("labels") or {}).items()]

    def _of_all(self, kind: Kind, namespace: str, key: str) -> builtins.list[Object] | None:
        """Return the objects of this kind for all clusters, from one cached list request.

        Return None if that request fails, for example without cluster-wide permission. The caller then sends a separate
        request for each cluster.
        """
        request = kind, "" if self._spread and kind != WORKFLOW else namespace, key and f"{key} in ({self._names})"
        if request not in self._lists:
            try:
                self._lists[request] = self._cluster.list(*request, dict)
            except KubeError:
                self._lists[request] = None
        return self._lists[request]
