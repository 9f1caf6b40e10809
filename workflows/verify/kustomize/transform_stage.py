"""The last stage of a kustomize build: apply patches, metadata and replica counts to the collected objects.

The functions modify the `build` that they are given. They record errors in it, so that one pass reports all of them.
"""

from collections.abc import Callable
from functools import partial

from workflows.verify.kustomize import configurations, transforms
from workflows.verify.kustomize.build import Build
from workflows.verify.kustomize.merge import KustomizeError
from workflows.verify.kustomize.patches import apply_patch
from workflows.verify.kustomize.reader import KustomizationReader
from workflows.verify.objects import Object
from workflows.yamls.located import YamlNode


def transform_build(reader: KustomizationReader, folder: str, kustomization: YamlNode, build: Build) -> None:
    """Apply the kustomization's patches, metadata and replica counts, in the order in which kustomize does."""
    for entry in kustomization.items("patchesStrategicMerge"):
        _apply_patch(reader, folder, entry, build, stringify=True)
    for entry in kustomization.items("patches"):
        _apply_patch(reader, folder, entry, build)
    _set_metadata(kustomization, build)
    for entry in kustomization.items("patchesJson6902"):
        if not entry.text("target", "name"):
            build.add_error(entry.place, "patchesJson6902 has a target without a name, must have one")
        _apply_patch(reader, folder, entry, build)

    if "replicas" in configurations.find_customized_keys(reader.document_cache, folder, kustomization, build):
        return  # a `configurations` file lets `replicas` scale any kind, which is reported as unsupported
    for replica in kustomization.items("replicas"):
        try_transform(build, replica, partial(transforms.set_replicas, replica=replica))


def _set_metadata(kustomization: YamlNode, build: Build) -> None:
    namespace = kustomization.at("namespace")
    if namespace and namespace.value:
        try_transform(build, namespace, lambda items: _set_namespace(build, items, namespace))

    prefix = kustomization.text("namePrefix")
    suffix = kustomization.text("nameSuffix")
    if prefix or suffix:
        build.objects = [transforms.add_name_affixes(item, prefix, suffix) for item in build.objects]

    build.objects = [transforms.add_labels(item, kustomization) for item in build.objects]
    annotations = kustomization.entries("commonAnnotations")
    build.objects = [transforms.add_metadata_entries(item, "annotations", annotations) for item in build.objects]


def _set_namespace(build: Build, items: list[Object], namespace: YamlNode) -> list[Object]:
    objects, overrides = transforms.set_namespace(items, namespace)
    build.namespace_overrides += overrides
    return objects


def try_transform(build: Build, node: YamlNode, change: Callable[[list[Object]], list[Object]]) -> None:
    """Apply `change` to the build's objects. If it fails, keep them and record an error at `node`."""
    try:
        build.objects = change(build.objects)
    except KustomizeError as error:
        build.add_kustomize_error(node.place, error)


def _apply_patch(
    reader: KustomizationReader, folder: str, entry: YamlNode, build: Build, *, stringify: bool = False
) -> None:
    """Apply one patch entry. With `stringify`, its labels and annotations become strings even without a target."""
    target = entry.at("target")
    options = entry.at("options")
    documents = reader.read_patch(folder, entry, build)
    merge_patches = [document for document in documents if isinstance(document.value, dict)]
    if target is not None and len(merge_patches) > 1:
        build.add_error(entry.place, "has a target and several merge patches, must have one")

    for patch in documents:
        try:
            build.objects = apply_patch(build.objects, target, patch, options, stringify=stringify)
        except KustomizeError as error:
            build.add_kustomize_error(patch.place, error, "the patch does not fit: ")
