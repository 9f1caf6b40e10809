"""Find the claims and Secrets without which a hook's pod never starts."""

from collections.abc import Iterator
from dataclasses import dataclass

from guards.kube.access import CLAIM, SECRET, Kind
from guards.kube.fields import flag, items, mapping, text
from guards.kube.ports import Object
from workflows.manifests.hook_access import VOLUME


@dataclass(frozen=True, slots=True)
class Need:
    """A PersistentVolumeClaim or a Secret that must exist. `key` is empty unless a specific key is required."""

    kind: Kind
    name: str
    key: str = ""


def needs_of(template: Object) -> list[Need]:
    """Return what an Argo template's pod requires, except for names that only a run can fill in."""
    needs = list(_volume_needs(template))
    for container in containers_of(template):
        needs += _environment_needs(container)
    known = (Need(need.kind, need.name, "" if "{{" in need.key else need.key) for need in needs)
    return [need for need in dict.fromkeys(known) if need.name and "{{" not in need.name]


def containers_of(template: Object) -> Iterator[Object]:
    """Yield every container of an Argo template's pod."""
    yield from (template[kind] for kind in ("script", "container") if mapping(template, kind))
    for path in (("containerSet", "containers"), ("initContainers",), ("sidecars",)):
        yield from items(template, *path)


def _volume_needs(template: Object) -> Iterator[Need]:
    for volume in items(template, "volumes"):
        if text(volume, "name") != VOLUME:  # `doctor` checks the hook's kubeconfig under `connection`
            yield Need(CLAIM, text(volume, "persistentVolumeClaim", "claimName"))
            for source in (volume, *items(volume, "projected", "sources")):
                yield from _secret_needs(mapping(source, "secret"))


def _environment_needs(container: Object) -> Iterator[Need]:
    for variable in items(container, "env"):
        yield from _secret_needs(mapping(variable, "valueFrom", "secretKeyRef"))
    for source in items(container, "envFrom"):
        yield from _secret_needs(mapping(source, "secretRef"))


def _secret_needs(source: Object) -> Iterator[Need]:
    if not flag(source, "optional"):
        name = text(source, "secretName") or text(source, "name")
        yield from (Need(SECRET, name, text(selection, "key")) for selection in items(source, "items") or [source])
