"""The orchestrator's objects on the management cluster: which ones a config file has, and which of them exist."""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass

import yaml

from guards.core.wording import few
from guards.kube.access import Kind, pluralized
from guards.kube.api.client import Client
from guards.kube.errors import NotFound, NotServed
from guards.kube.ports import Object
from workflows.exporter.overlay import ROOT, rendered
from workflows.manifests.kustomize import SECRET_GENERATOR
from workflows.site import Site

FOLDERS = (ROOT / "argo-workflows", ROOT / "capi-rollout")
"""The exported folders that hold the orchestrator's own objects."""
MAX_NAMES = 12


@dataclass(frozen=True, slots=True)
class Reference:
    """Identifies a Kubernetes object. `namespace` is empty if the object is cluster-scoped."""

    api_version: str
    kind: str
    namespace: str
    name: str

    def __str__(self) -> str:
        return f"{self.namespace}/{self.name}" if self.namespace else self.name


def exported(site: Site) -> list[Reference]:
    """Return what `export` generates in the two folders, in the order in which it is applied.

    Objects that users have added to those folders are not the orchestrator's, and are left out.
    """
    references = []
    for path, text in rendered(site.without_imports()).items():
        if path.parent not in FOLDERS or path.name == SECRET_GENERATOR:
            continue
        for manifest in yaml.safe_load_all(text):
            if metadata := manifest.get("metadata"):  # kustomize's own files have none
                references.append(_reference(manifest["apiVersion"], manifest["kind"], metadata))
    return references


def listed(client: Client, kind: Kind, namespace: str, labels: str) -> list[Reference]:
    """Return the objects that match a label selector. There are none if the kind is not served."""
    try:
        api_version = f"{kind.group}/{client.served_version(kind)}".removeprefix("/")
        entries = client.list(kind, namespace, labels, lambda resource: resource["metadata"])
    except NotServed:
        return []
    return [_reference(api_version, kind.name, metadata) for metadata in entries]


def _reference(api_version: str, kind: str, metadata: Object) -> Reference:
    return Reference(api_version, kind, metadata.get("namespace", ""), metadata["name"])


def kind_of(client: Client, reference: Reference) -> Kind:
    """Return the kind with which to request the object. Raises NotServed."""
    group, _, version = reference.api_version.rpartition("/")
    if not group:  # the core group is not part of the client's discovery
        return Kind(reference.kind, "", pluralized(reference.kind), (version,))
    return client.discovered(group, reference.kind)


def get(client: Client, reference: Reference) -> Object | None:
    """Return the object, or None if it does not exist. Raises NotServed if its kind does not."""
    try:
        return client.get(kind_of(client, reference), reference.namespace, reference.name)
    except NotFound:
        return None


def by_kind(references: Iterable[Reference]) -> Iterator[str]:
    """Yield a line for each kind, with the names of its objects."""
    names_by_kind: dict[str, list[str]] = {}
    for reference in references:
        names_by_kind.setdefault(reference.kind, []).append(str(reference))
    for kind, names in names_by_kind.items():
        yield f"{kind} {few(names, MAX_NAMES)}"
