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
NAMED = 12


@dataclass(frozen=True, slots=True)
class Reference:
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
    found = []
    for path, text in rendered(site.without_imports()).items():
        if path.parent not in FOLDERS or path.name == SECRET_GENERATOR:
            continue
        for each in yaml.safe_load_all(text):
            if head := each.get("metadata"):  # kustomize's own files have none
                found.append(Reference(each["apiVersion"], each["kind"], head.get("namespace", ""), head["name"]))
    return found


def listed(client: Client, kind: Kind, namespace: str, labels: str) -> list[Reference]:
    try:
        api_version = f"{kind.group}/{client.served_version(kind)}".removeprefix("/")
        heads = client.list(kind, namespace, labels, lambda each: each["metadata"])
    except NotServed:
        return []
    return [Reference(api_version, kind.name, each.get("namespace", ""), each["name"]) for each in heads]


def kind_of(client: Client, reference: Reference) -> Kind:
    """Raises NotServed."""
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
    names: dict[str, list[str]] = {}
    for each in references:
        names.setdefault(each.kind, []).append(str(each))
    for kind, of_kind in names.items():
        yield f"{kind} {few(of_kind, NAMED)}"
