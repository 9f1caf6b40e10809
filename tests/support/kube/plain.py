"""An in-memory fake management cluster, without server or client, that records every request."""

from collections.abc import Callable, Iterable
from typing import cast

from guards.kube.access import Kind, pluralize_kind
from guards.kube.errors import KubeError, NotFound, NotServed
from guards.kube.ports import ManagementCluster, Object


class Plain:
    """A fake management cluster backed by a list of objects.

    `fails` maps a request to the error it raises. Infrastructure kinds are served at `version`, or not at all if it is
    empty.
    """

    def __init__(self, *objects: Object, version: str = "v1alpha3") -> None:
        self.objects, self.version = [*objects], version
        self.asked: list[str] = []
        self.fails: dict[str, KubeError] = {}
        self.restored = ""

    @property
    def port(self) -> ManagementCluster:
        return cast("ManagementCluster", self)

    def forgotten(self) -> list[str]:
        """Return the requests recorded since the last call, and clear them."""
        asked, self.asked = self.asked, []
        return asked

    def _ask(self, question: str) -> None:
        self.asked.append(question)
        if question in self.fails:
            raise self.fails[question]

    def list[T](self, kind: Kind, namespace: str, labels: str, read: Callable[[Object], T]) -> list[T]:
        self._ask(f"list {kind.plural} in {namespace} {labels}".rstrip())
        wanted = dict(one.split("=") for one in labels.split(",") if one)
        found = [item for item in self.objects if item["kind"] == kind.name]
        return [read(item) for item in found if wanted.items() <= item["metadata"].get("labels", {}).items()]

    def get(self, kind: Kind, namespace: str, name: str) -> Object:
        self._ask(f"get {kind.plural} {name} in {namespace}")
        for item in self.objects:
            if (item["kind"], item["metadata"]["name"]) == (kind.name, name):
                return item
        raise NotFound(name)

    def discovered(self, group: str, name: str) -> Kind:
        self._ask(f"discover {name}.{group}")
        if not self.version:
            raise NotServed(f"{name}: no version is served")
        return Kind(name, group, pluralize_kind(name), (self.version,))

    def allowed(self, verb: str, group: str, resource: str, namespace: str, name: str = "") -> bool:
        question = f"may {verb} {resource}.{group} in {namespace}"
        self.asked.append(question)
        return question not in self.fails

    def went_back(self) -> str:
        return self.restored

    def watch(self, kinds: Iterable[Kind], namespace: str, labels: str) -> None:
        self.asked += sorted(f"watch {kind.plural} in {namespace} {labels}" for kind in kinds)
