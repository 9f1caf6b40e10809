"""The orchestrator's objects on the management cluster: which ones a config file has, and which of them exist."""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass

from guards.core.wording.phrases import join_truncated
from guards.kube.access import Kind, pluralize_kind
from guards.kube.api.client import Client
from guards.kube.errors import NotFound, NotServed
from guards.kube.ports import Object
from workflows.exporter.overlay import OVERLAY_ROOT, installation_manifests
from workflows.site import Site

INSTALLED_FOLDERS = (OVERLAY_ROOT / "argo-workflows", OVERLAY_ROOT / "capi-rollout")
"""The exported folders that hold the orchestrator's own objects."""
_MAX_NAMES_PER_LINE = 12


@dataclass(frozen=True, slots=True)
class ObjectReference:
    """Identifies a Kubernetes object. `namespace` is empty if the object is cluster-scoped."""

    api_version: str
    kind: str
    namespace: str
    name: str

    def __str__(self) -> str:
        return f"{self.namespace}/{self.name}" if self.namespace else self.name


def list_exported(site: Site) -> list[ObjectReference]:
    """Return what `export` generates in `INSTALLED_FOLDERS`, in the order in which it is applied.

    Objects that users have added to those folders are not the orchestrator's, and are left out.
    """
    manifests = installation_manifests(site.without_imports())
    return [_build_reference(each["apiVersion"], each["kind"], each["metadata"]) for each in manifests]


def list_by_label(
    client: Client, kind: Kind, namespace: str, labels: str, annotations: Mapping[str, str] | None = None
) -> list[ObjectReference]:
    """Return the objects that match a label selector and `annotations`. There are none if the kind is not served."""
    try:
        # The core group has no name, so its API version is just "v1".
        api_version = f"{kind.group}/{client.served_version(kind)}".removeprefix("/")
        metadata_of_matches = client.list(kind, namespace, labels, lambda resource: resource["metadata"])
    except NotServed:
        return []

    references = []
    for metadata in metadata_of_matches:
        if not annotations or annotations.items() <= metadata.get("annotations", {}).items():
            references.append(_build_reference(api_version, kind.name, metadata))
    return references


def _build_reference(api_version: str, kind: str, metadata: Object) -> ObjectReference:
    return ObjectReference(api_version, kind, metadata.get("namespace", ""), metadata["name"])


def discover_kind(client: Client, reference: ObjectReference) -> Kind:
    """Return the kind with which to request the object. Raises NotServed."""
    group, _, version = reference.api_version.rpartition("/")
    if not group:  # the core group is not part of the client's discovery
        return Kind(reference.kind, "", pluralize_kind(reference.kind), (version,))
    return client.discovered(group, reference.kind)


def get_if_exists(client: Client, reference: ObjectReference) -> Object | None:
    """Return the object, or None if it does not exist. Raises NotServed if its kind does not."""
    try:
        return client.get(discover_kind(client, reference), reference.namespace, reference.name)
    except NotFound:
        return None


def summarize_by_kind(references: Iterable[ObjectReference]) -> Iterator[str]:
    """Yield a line for each kind, with the names of its objects."""
    names_by_kind: dict[str, list[str]] = {}
    for reference in references:
        names_by_kind.setdefault(reference.kind, []).append(str(reference))
    for kind, names in names_by_kind.items():
        yield f"{kind} {join_truncated(names, _MAX_NAMES_PER_LINE)}"
