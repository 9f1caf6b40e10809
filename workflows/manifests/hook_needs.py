"""Find the PersistentVolumeClaims and Secrets that must exist before a hook's pod can start."""

from collections.abc import Iterator
from dataclasses import dataclass

from guards.kube.access import CLAIM, SECRET, Kind
from guards.kube.fields import get_bool, get_dict, get_list, get_str
from guards.kube.ports import Object
from workflows.manifests.hook_access import KUBECONFIG_VOLUME


@dataclass(frozen=True, slots=True)
class PodDependency:
    """A PersistentVolumeClaim or a Secret that must exist. `key` is empty unless a specific key is required."""

    kind: Kind
    name: str
    key: str = ""


def find_pod_dependencies(template: Object) -> list[PodDependency]:
    """Return what an Argo template's pod requires, except for names that only a run can fill in."""
    dependencies = list(_volume_dependencies(template))
    for container in iter_containers(template):
        dependencies += _environment_dependencies(container)

    # A name or key with an Argo tag, such as `{{inputs.parameters.node}}`, is known only during a run.
    static_dependencies = []
    for dependency in dependencies:
        if dependency.name and "{{" not in dependency.name:
            key = "" if "{{" in dependency.key else dependency.key
            static_dependencies.append(PodDependency(dependency.kind, dependency.name, key))
    return list(dict.fromkeys(static_dependencies))


def iter_containers(template: Object) -> Iterator[Object]:
    """Yield every container of an Argo template's pod."""
    for key in ("script", "container"):
        if get_dict(template, key):
            yield template[key]
    yield from get_list(template, "containerSet", "containers")
    yield from get_list(template, "initContainers")
    yield from get_list(template, "sidecars")


def _volume_dependencies(template: Object) -> Iterator[PodDependency]:
    for volume in get_list(template, "volumes"):
        if get_str(volume, "name") == KUBECONFIG_VOLUME:
            continue  # `doctor` checks the hook's kubeconfig under `connection`
        if claim_name := get_str(volume, "persistentVolumeClaim", "claimName"):
            yield PodDependency(CLAIM, claim_name)
        for source in (volume, *get_list(volume, "projected", "sources")):
            yield from _secret_dependencies(get_dict(source, "secret"))


def _environment_dependencies(container: Object) -> Iterator[PodDependency]:
    for variable in get_list(container, "env"):
        yield from _secret_dependencies(get_dict(variable, "valueFrom", "secretKeyRef"))
    for source in get_list(container, "envFrom"):
        yield from _secret_dependencies(get_dict(source, "secretRef"))


def _secret_dependencies(source: Object) -> Iterator[PodDependency]:
    """Yield what a Secret volume, a `secretKeyRef` or a `secretRef` requires, unless it is optional."""
    if get_bool(source, "optional"):
        return
    name = get_str(source, "secretName") or get_str(source, "name")
    # A volume lists its keys under `items`, whereas a `secretKeyRef` has a single `key` itself.
    for selection in get_list(source, "items") or [source]:
        yield PodDependency(SECRET, name, get_str(selection, "key"))
