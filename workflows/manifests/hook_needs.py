"""Find the PersistentVolumeClaims and Secrets that must exist before a hook's pod can start."""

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
    dependencies = list(_volume_dependencies(template))
    for container in containers_of(template):
        dependencies += _environment_dependencies(container)

    # A name or key with an Argo tag, such as `{{inputs.parameters.node}}`, is known only during a run.
    static_dependencies = []
    for dependency in dependencies:
        if dependency.name and "{{" not in dependency.name:
            key = "" if "{{" in dependency.key else dependency.key
            static_dependencies.append(Need(dependency.kind, dependency.name, key))
    return list(dict.fromkeys(static_dependencies))


def containers_of(template: Object) -> Iterator[Object]:
    """Yield every container of an Argo template's pod."""
    yield from (template[kind] for kind in ("script", "container") if mapping(template, kind))
    for path in (("containerSet", "containers"), ("initContainers",), ("sidecars",)):
        yield from items(template, *path)


def _volume_dependencies(template: Object) -> Iterator[Need]:
    for volume in items(template, "volumes"):
        if text(volume, "name") != VOLUME:  # `doctor` checks the hook's kubeconfig under `connection`
            yield Need(CLAIM, text(volume, "persistentVolumeClaim", "claimName"))
            for source in (volume, *items(volume, "projected", "sources")):
                yield from _secret_dependencies(mapping(source, "secret"))


def _environment_dependencies(container: Object) -> Iterator[Need]:
    for variable in items(container, "env"):
        yield from _secret_dependencies(mapping(variable, "valueFrom", "secretKeyRef"))
    for source in items(container, "envFrom"):
        yield from _secret_dependencies(mapping(source, "secretRef"))


def _secret_dependencies(source: Object) -> Iterator[Need]:
    """Yield what a Secret volume, a `secretKeyRef` or a `secretRef` requires, unless it is optional."""
    if flag(source, "optional"):
        return
    name = text(source, "secretName") or text(source, "name")
    # A volume lists its keys under `items`, whereas a `secretKeyRef` has a single `key` itself.
    for selection in items(source, "items") or [source]:
        yield Need(SECRET, name, text(selection, "key"))
