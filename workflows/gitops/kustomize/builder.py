"""Build kustomizations in kustomize's order: resources, generators, components, then transformers.

Only custom resources are modelled, since `verify` checks nothing else. An unsupported feature produces a finding and is
never ignored.

The private methods and functions modify the `build` that they are given: they add or transform its objects, note the
files that they read, and record errors in it instead of raising them. One pass can therefore report several errors.

A kustomization can be extended in three ways:

- A *base* is a folder in `resources`. It gets a `Build` of its own, so its patches affect only its own objects.
- A *component* works on the `Build` of the kustomization that lists it, so it can patch that one's objects.
- An *overlay*, in this module, is not a folder. It holds the fields that an Argo CD Application or a Flux Kustomization
  writes into the kustomization before the build, such as `patches`.
"""

from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial

from guards.shared.located import YamlNode
from workflows.gitops.findings import Severity
from workflows.gitops.kustomize import fallback, generators, limits, transforms
from workflows.gitops.kustomize.build import Build, Overlay
from workflows.gitops.kustomize.merge import KustomizeError
from workflows.gitops.kustomize.patches import apply_patch
from workflows.gitops.kustomize.private_copy import KustomizationCopy
from workflows.gitops.kustomize.reader import KustomizationReader, folder_contains
from workflows.gitops.objects import Object, objects_in
from workflows.gitops.repository import kustomization_form
from workflows.gitops.repository.documents import DocumentCache


class KustomizeBuilder:
    """A reimplementation of `kustomize build`.

    If `restricted`, files must be in or below their kustomization's folder, which is kustomize's default.
    `kustomize` is the command that takes over a build with errors: empty if none is installed, None to disable.
    """

    def __init__(
        self, sources: DocumentCache, *, restricted: bool = True, kustomize: Sequence[str] | None = None
    ) -> None:
        self.document_cache = sources
        self._restricted = restricted
        self._kustomize_command = kustomize
        self._reader = KustomizationReader(sources, restricted=restricted)
        self._builds_without_fallback: dict[str, Build] = {}  # by folder; a build with an overlay is never cached
        self._final_builds: dict[str, Build] = {}  # the results of `build`, which may come from the real kustomize
        self._in_progress: list[str] = []  # the folders being built, outermost first, to detect a cycle

    def build(
        self, folder: str, overlay: Overlay | None = None, kustomization: YamlNode | None = None, command: str = ""
    ) -> Build:
        """Build the kustomization in `folder`, and let the real kustomize take over if that gives errors.

        `kustomization`, if given, replaces the folder's own file. `command` is the shell command with which a user can
        reproduce the build.
        """
        if overlay is None and folder in self._final_builds:
            return self._final_builds[folder]

        build = self.build_without_fallback(folder, overlay, kustomization, command)
        kustomization = kustomization or self.document_cache.read_kustomization(folder)
        if self._kustomize_command is not None and kustomization is not None:
            private_copy = KustomizationCopy(self.document_cache, restricted=self._restricted)
            kustomization = _with_overlay(kustomization, overlay or {})
            build = fallback.rebuild_with_kustomize(build, kustomization, private_copy, self._kustomize_command)

        if overlay is None:
            self._final_builds[folder] = build
        return build

    def build_without_fallback(
        self, folder: str, overlay: Overlay | None = None, kustomization: YamlNode | None = None, command: str = ""
    ) -> Build:
        """Build the kustomization with this reimplementation only, never with the real kustomize."""
        is_cacheable = overlay is None
        if is_cacheable and folder in self._builds_without_fallback:
            return self._builds_without_fallback[folder]

        build = Build(folder, build_command=command)
        self._in_progress.append(folder)
        kustomization = kustomization or self._read_kustomization(folder, build, "Kustomization")
        if kustomization is not None:
            self._apply_kustomization(folder, _with_overlay(kustomization, overlay or {}), build)
            # JSON patches may have produced duplicate names.
            _try_transform(build, kustomization, transforms.require_unique)
        self._in_progress.pop()

        if is_cacheable:
            self._builds_without_fallback[folder] = build
        return build

    def apply_transformers(self, build: Build, kustomization: YamlNode) -> Build:
        """Return a new Build with the transformers applied to existing objects, such as a rendered Helm chart."""
        transformed = replace(build, objects=list(build.objects), findings=list(build.findings))
        _transform_build(self._reader, build.folder, kustomization, transformed)
        return transformed

    def _apply_kustomization(self, folder: str, kustomization: YamlNode, build: Build) -> None:
        """Add the objects of one kustomization or component to `build`, and apply its transformers."""
        self._add_resources(folder, kustomization, build)

        for key, kind in generators.GENERATED_KINDS.items():
            for entry in kustomization.items(key):
                self._add_generated_object(folder, kind, entry, kustomization.at("generatorOptions"), build)
        for entry in kustomization.items("generators"):
            self._add_generator_plugin(folder, entry, build)
        for entry in kustomization.items("components"):
            self._apply_component(folder, entry, build)

        self._require_config_files(folder, kustomization, build)
        limits.report_unsupported_features(self.document_cache, folder, kustomization, build)
        _transform_build(self._reader, folder, kustomization, build)

    def _add_resources(self, folder: str, kustomization: YamlNode, build: Build) -> None:
        """Add the objects of `resources` and `bases`, and record an error for each entry that repeats an object."""
        # A component starts with the objects of the kustomization that includes it.
        by_identity = {transforms.object_identity(item): item for item in build.objects}
        inherited_count = len(by_identity)
        for entry in (*kustomization.items("resources"), *kustomization.items("bases")):
            objects = self._load_resource(folder, entry, build)
            if duplicates := generators.add_unique_objects(by_identity, objects):
                _, message = duplicates[0]
                build.add_error(entry.place, f"{entry.value}: {message}")
        build.objects += list(by_identity.values())[inherited_count:]

    def _read_kustomization(self, folder: str, build: Build, kind: str) -> YamlNode | None:
        """Return the folder's kustomization, and record an error if it is invalid or not of the expected `kind`."""
        by_path = self.document_cache.read_kustomizations(folder)
        build.kustomize_folders.add(folder)
        build.file_paths |= by_path.keys()
        if not by_path:
            return None

        path, *other_paths = by_path
        kustomization = by_path[path]
        if other_paths:
            build.add_error(kustomization.place, f"is beside {', '.join(other_paths)}, must be the only one")
        for place, text in kustomization_form.find_violations(kustomization):
            build.add_error(place, text)

        actual_kind = kustomization.text("kind") or "Kustomization"
        if actual_kind != kind and actual_kind in kustomization_form.API_VERSIONS:
            expected_list = "components" if actual_kind == "Component" else "resources"
            build.add_error(
                kustomization.place, f"is a {actual_kind}, used as a {kind}; it must be in `{expected_list}`"
            )
        return kustomization

    def _load_resource(self, folder: str, entry: YamlNode, build: Build) -> list[Object]:
        """Return the objects of one `resources` entry, which names a file or another kustomization."""
        path = self._reader.resolve_path(folder, entry, build)
        if path is None:
            return []
        if not self.document_cache.read_kustomizations(path):
            objects = self._reader.read_resource(folder, path, entry, build)
            if objects is not None:
                return objects
        return self._build_base(path, entry, build)  # this also reports a path that does not exist

    def _build_base(self, path: str, entry: YamlNode, build: Build) -> list[Object]:
        if not self._check_folder(path, entry, build):
            return []
        base = self.build_without_fallback(path)
        build.merge_details(base)
        return base.objects

    def _apply_component(self, folder: str, entry: YamlNode, build: Build) -> None:
        path = self._reader.resolve_path(folder, entry, build)
        if path is None or not self._check_folder(path, entry, build):
            return
        self._in_progress.append(path)
        kustomization = self._read_kustomization(path, build, "Component")
        if kustomization is not None:
            self._apply_kustomization(path, kustomization, build)
        self._in_progress.pop()

    def _check_folder(self, path: str, entry: YamlNode, build: Build) -> bool:
        """Return whether the path is a usable kustomization folder, and record a build error if not."""
        if not self.document_cache.read_kustomizations(path):
            build.add_error(entry.place, f"{entry.value} is neither a file nor a kustomization folder in this tree")
            return False
        if any(folder_contains(path, outer_folder) for outer_folder in self._in_progress):
            build.add_error(entry.place, f"{entry.value} is a kustomization that contains itself")
            return False
        if str(entry.value).startswith("/"):
            build.add_error(entry.place, f"{entry.value} is an absolute path, must be relative")
            return False
        return True

    def _add_generated_object(
        self, folder: str, kind: str, entry: YamlNode, options: YamlNode | None, build: Build
    ) -> None:
        if not entry.text("name"):
            build.add_error(entry.place, f"a {kind} to generate has no name")
        for source in generators.list_source_files(entry):
            self._reader.require_file(folder, source.path, source.node, build)
        for literal in entry.items("literals"):
            if "=" not in str(literal.value):
                build.add_error(literal.place, "a literal has no `=`")

        try:
            item = generators.generate_object(kind, entry, options, partial(self._reader.read_text, folder))
            build.objects = generators.add_generated_object(build.objects, item, entry.text("behavior"))
        except KustomizeError as error:
            build.add_kustomize_error(entry.place, error)

    def _add_generator_plugin(self, folder: str, entry: YamlNode, build: Build) -> None:
        """Record an entry of `generators`. Any plugin but ksops, which decrypts Secrets, gets a warning."""
        for config in self._load_plugin_configs(folder, entry, build):
            if (config.kind, config.group) == generators.KSOPS_KIND:
                build.ksops_generators.append(config)
                build.file_paths.update(path for _, path in generators.encrypted_files(config))
            else:
                build.add_unsupported_feature(
                    entry.place, f"generator {config}: what it makes is not verified", Severity.WARNING
                )

    def _load_plugin_configs(self, folder: str, entry: YamlNode, build: Build) -> list[Object]:
        """Return the objects of a `generators` entry, which is inline YAML, a file or a kustomization folder."""
        if entry.is_block:  # inline
            configs: list[Object] = []
            for document in self.document_cache.parse_inline(entry):
                configs += objects_in(document)
            build.file_paths.add(entry.place.path)
            return configs

        path = self._reader.resolve_path(folder, entry, build)
        if path is None:
            return []
        if self.document_cache.read_documents(path) is None:  # not a file
            return self._build_base(path, entry, build)
        build.file_paths.add(path)
        return self.document_cache.read_objects(path)

    def _require_config_files(self, folder: str, kustomization: YamlNode, build: Build) -> None:
        for entry in (*kustomization.items("configurations"), *kustomization.items("crds")):
            self._reader.require_file(folder, str(entry.value), entry, build)
        if path := kustomization.at("openapi", "path"):
            self._reader.require_file(folder, str(path.value), path, build)


def _with_overlay(kustomization: YamlNode, overlay: Overlay) -> YamlNode:
    """Merge the overlay into the kustomization: append lists, merge mappings and replace everything else."""
    result = dict(kustomization.value)
    for key, node in overlay.items():
        old = result.get(key)
        if old is not None and isinstance(node.value, list) and isinstance(old.value, list):
            node = YamlNode([*old.value, *node.value], node.place)
        elif old is not None and isinstance(node.value, dict) and isinstance(old.value, dict):
            node = YamlNode(old.value | node.value, node.place)
        result[key] = node
    return YamlNode(result, kustomization.place)


def _transform_build(reader: KustomizationReader, folder: str, kustomization: YamlNode, build: Build) -> None:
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

    if "replicas" in limits.find_customized_keys(reader.document_cache, folder, kustomization, build):
        return  # a `configurations` file lets `replicas` scale any kind, which is reported as unsupported
    for replica in kustomization.items("replicas"):
        _try_transform(build, replica, partial(transforms.set_replicas, replica=replica))


def _set_metadata(kustomization: YamlNode, build: Build) -> None:
    namespace = kustomization.at("namespace")
    if namespace and namespace.value:
        _try_transform(build, namespace, lambda items: _set_namespace(build, items, namespace))

    prefix = kustomization.text("namePrefix")
    suffix = kustomization.text("nameSuffix")
    annotations = kustomization.entries("commonAnnotations")
    objects = []
    for item in build.objects:
        if prefix or suffix:
            item = transforms.add_name_affixes(item, prefix, suffix)
        item = transforms.add_labels(item, kustomization)
        objects.append(transforms.add_metadata_entries(item, "annotations", annotations))
    build.objects = objects


def _set_namespace(build: Build, items: list[Object], namespace: YamlNode) -> list[Object]:
    objects, overrides = transforms.set_namespace(items, namespace)
    build.namespace_overrides += overrides
    return objects


def _try_transform(build: Build, node: YamlNode, change: Callable[[list[Object]], list[Object]]) -> None:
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
