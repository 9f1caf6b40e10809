"""Build kustomizations in kustomize's order: resources, generators, components, then transformers.

Only custom resources are modelled, since the rules check nothing else. An unsupported feature produces a finding and is
never ignored.
"""

from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial

from workflows.verify import kustomization_form
from workflows.verify.findings import Severity
from workflows.verify.kustomize import fallback, generators, limits, transforms
from workflows.verify.kustomize.build import Build, Overlay
from workflows.verify.kustomize.merge import KustomizeError
from workflows.verify.kustomize.private_copy import PrivateCopy
from workflows.verify.kustomize.reader import KustomizationReader, folder_contains
from workflows.verify.objects import Object, objects_in
from workflows.verify.sources import Sources
from workflows.yamls.located import YamlNode


class Builder:
    """A reimplementation of `kustomize build`.

    If `restricted`, files must be in or below their kustomization's folder, which is kustomize's default.
    `kustomize` is the command that takes over a build with errors: empty if none is installed, None to disable.
    """

    def __init__(self, sources: Sources, *, restricted: bool = True, kustomize: Sequence[str] | None = None) -> None:
        self.sources = sources
        self._restricted = restricted
        self._kustomize_command = kustomize
        self._reader = KustomizationReader(sources, restricted=restricted)
        self._builtin_builds: dict[str, Build] = {}
        self._final_builds: dict[str, Build] = {}
        self._in_progress: list[str] = []

    def build(
        self, folder: str, overlay: Overlay | None = None, content: YamlNode | None = None, command: str = ""
    ) -> Build:
        """Build the kustomization in `folder`, and let the real kustomize take over if that gives errors.

        `content`, if given, replaces the folder's kustomization file. `command` is the shell command with which a user
        can reproduce the build.
        """
        if overlay is None and folder in self._final_builds:
            return self._final_builds[folder]

        build = self.build_without_fallback(folder, overlay, content, command)
        content = content or self.sources.kustomization(folder)
        if self._kustomize_command is not None and content is not None:
            copy = PrivateCopy(self.sources, restricted=self._restricted)
            kustomization = _with_overlay(content, overlay or {})
            build = fallback.rebuild_with_kustomize(build, kustomization, copy, self._kustomize_command)

        if overlay is None:
            self._final_builds[folder] = build
        return build

    def build_without_fallback(
        self, folder: str, overlay: Overlay | None = None, content: YamlNode | None = None, command: str = ""
    ) -> Build:
        """Build the kustomization with this reimplementation only, never with the real kustomize."""
        is_cacheable = overlay is None
        if is_cacheable and folder in self._builtin_builds:
            return self._builtin_builds[folder]

        build = Build(folder, build_command=command)
        self._in_progress.append(folder)
        content = content or self._read_kustomization(folder, build, "Kustomization")
        if content is not None:
            self._accumulate(folder, _with_overlay(content, overlay or {}), build)
            # JSON patches may have produced duplicate names.
            self._try_transform(build, content, transforms.require_unique)
        self._in_progress.pop()

        if is_cacheable:
            self._builtin_builds[folder] = build
        return build

    def apply_transformers(self, build: Build, content: YamlNode) -> Build:
        """Apply the transformers of the kustomization `content` to existing objects, such as a rendered Helm chart.

        Return the result as a new Build.
        """
        copy = replace(build, objects=list(build.objects), problems=list(build.problems))
        self._transform(build.folder, content, copy)
        return copy

    def _accumulate(self, folder: str, content: YamlNode, build: Build) -> None:
        """Add the objects of one kustomization or component to `build`, and apply its transformers."""
        by_identity = {transforms.object_identity(item): item for item in build.objects}
        inherited_count = len(by_identity)
        for entry in (*content.items("resources"), *content.items("bases")):
            if duplicates := generators.add_unique_objects(by_identity, self._load_resource(folder, entry, build)):
                _, message = duplicates[0]
                build.add_error(entry.place, f"{entry.value}: {message}")
        build.objects += list(by_identity.values())[inherited_count:]

        for key, kind in generators.GENERATED_KINDS.items():
            for entry in content.items(key):
                self._generate(folder, kind, entry, content.at("generatorOptions"), build)
        for entry in content.items("generators"):
            self._add_generator_plugin(folder, entry, build)
        for entry in content.items("components"):
            self._apply_component(folder, entry, build)

        self._check_files(folder, content, build)
        limits.report_unsupported_features(self.sources, folder, content, build)
        self._transform(folder, content, build)

    def _read_kustomization(self, folder: str, build: Build, kind: str) -> YamlNode | None:
        """Return the folder's kustomization, and record an error if it is invalid or not of the expected `kind`."""
        by_path = self.sources.kustomizations(folder)
        build.folders.add(folder)
        build.files |= by_path.keys()
        if not by_path:
            return None

        first, *others = by_path
        content = by_path[first]
        if others:
            build.add_error(content.place, f"is beside {', '.join(others)}, must be the only one")
        for place, text in kustomization_form.find_violations(content):
            build.add_error(place, text)

        actual_kind = content.text("kind") or "Kustomization"
        if actual_kind != kind and actual_kind in kustomization_form.API_VERSIONS:
            expected_list = "components" if actual_kind == "Component" else "resources"
            build.add_error(content.place, f"is a {actual_kind}, used as a {kind}; it must be in `{expected_list}`")
        return content

    def _load_resource(self, folder: str, entry: YamlNode, build: Build) -> list[Object]:
        """Return the objects of one `resources` entry, which names a file or another kustomization."""
        path = self._reader.resolve_path(folder, entry, build)
        if path is None:
            return []
        items = None if self.sources.kustomizations(path) else self._reader.read_resource(folder, path, entry, build)
        return self._build_base(path, entry, build) if items is None else items

    def _build_base(self, path: str, entry: YamlNode, build: Build) -> list[Object]:
        if not self._check_folder(path, entry, build):
            return []
        base = self.build_without_fallback(path)
        build.merge_details(base)
        return base.objects

    def _apply_component(self, folder: str, entry: YamlNode, build: Build) -> None:
        path = self._reader.resolve_path(folder, entry, build)
        if path is not None and self._check_folder(path, entry, build):
            self._in_progress.append(path)
            if (content := self._read_kustomization(path, build, "Component")) is not None:
                self._accumulate(path, content, build)
            self._in_progress.pop()

    def _check_folder(self, path: str, entry: YamlNode, build: Build) -> bool:
        """Return whether the path is a usable kustomization folder, and record a build error if not."""
        if not self.sources.kustomizations(path):
            build.add_error(entry.place, f"{entry.value} is neither a file nor a kustomization folder in this tree")
            return False
        if any(folder_contains(path, including) for including in self._in_progress):
            build.add_error(entry.place, f"{entry.value} is a kustomization that contains itself")
            return False
        if str(entry.value).startswith("/"):
            build.add_error(entry.place, f"{entry.value} is an absolute path, must be relative")
            return False
        return True

    def _generate(self, folder: str, kind: str, entry: YamlNode, options: YamlNode | None, build: Build) -> None:
        """Add the object of one `configMapGenerator` or `secretGenerator` entry to the build."""
        if not entry.text("name"):
            build.add_error(entry.place, f"a {kind} to generate has no name")
        for source, _, file in generators.list_source_files(entry):
            self._reader.require_file(folder, file, source, build)
        for literal in entry.items("literals"):
            if "=" not in str(literal.value):
                build.add_error(literal.place, "a literal has no `=`")

        try:
            item = generators.generate_object(kind, entry, options, partial(self._reader.read_text, folder))
            build.objects = generators.add_generated_object(build.objects, item, entry.text("behavior"))
        except KustomizeError as error:
            build.add_kustomize_error(entry.place, error)

    def _add_generator_plugin(self, folder: str, entry: YamlNode, build: Build) -> None:
        """Record an entry of `generators`. ksops is understood, and any other plugin gets a warning."""
        path = entry.place.path if entry.is_block else self._reader.resolve_path(folder, entry, build)
        if path is None:
            return

        documents = self.sources.parse_inline(entry) if entry.is_block else self.sources.documents(path)
        if documents is None:  # a folder, whose build yields the generators
            configs = self._build_base(path, entry, build)
        else:
            build.files.add(path)
            configs = []
            for document in documents:
                configs += objects_in(document)

        for config in configs:
            if (config.kind, config.group) == generators.KSOPS_KIND:
                build.generators.append(config)
                build.files.update(path for _, path in generators.encrypted_files(config))
            else:
                build.add_unsupported(
                    entry.place, f"generator {config}: what it makes is not verified", Severity.WARNING
                )

    def _check_files(self, folder: str, content: YamlNode, build: Build) -> None:
        for entry in (*content.items("configurations"), *content.items("crds")):
            self._reader.require_file(folder, str(entry.value), entry, build)
        if path := content.at("openapi", "path"):
            self._reader.require_file(folder, str(path.value), path, build)

    def _transform(self, folder: str, content: YamlNode, build: Build) -> None:
        """Apply the kustomization's patches, metadata and replica counts, in the order in which kustomize does."""
        for entry in content.items("patchesStrategicMerge"):
            self._apply_patch(folder, entry, build, stringify=True)
        for entry in content.items("patches"):
            self._apply_patch(folder, entry, build)
        self._set_metadata(content, build)
        for entry in content.items("patchesJson6902"):
            if not entry.text("target", "name"):
                build.add_error(entry.place, "patchesJson6902 has a target without a name, must have one")
            self._apply_patch(folder, entry, build)

        if "replicas" in limits.find_customized_keys(self.sources, folder, content, build):
            return  # a `configurations` file lets `replicas` scale any kind, which is reported as unsupported
        for replica in content.items("replicas"):
            self._try_transform(build, replica, partial(transforms.set_replicas, replica=replica))

    def _set_metadata(self, content: YamlNode, build: Build) -> None:
        namespace = content.at("namespace")
        if namespace and namespace.value:
            self._try_transform(build, namespace, lambda items: self._set_namespace(build, items, namespace))

        prefix = content.text("namePrefix")
        suffix = content.text("nameSuffix")
        if prefix or suffix:
            build.objects = [transforms.add_name_affixes(item, prefix, suffix) for item in build.objects]

        build.objects = [transforms.add_labels(item, content) for item in build.objects]
        annotations = content.entries("commonAnnotations")
        build.objects = [transforms.add_metadata_entries(item, "annotations", annotations) for item in build.objects]

    def _set_namespace(self, build: Build, items: list[Object], namespace: YamlNode) -> list[Object]:
        objects, moves = transforms.set_namespace(items, namespace)
        build.namespace_moves += moves
        return objects

    def _try_transform(self, build: Build, node: YamlNode, change: Callable[[list[Object]], list[Object]]) -> None:
        """Apply `change` to the build's objects. If it fails, keep them and record an error at `node`."""
        try:
            build.objects = change(build.objects)
        except KustomizeError as error:
            build.add_kustomize_error(node.place, error)

    def _apply_patch(self, folder: str, entry: YamlNode, build: Build, *, stringify: bool = False) -> None:
        """Apply one patch entry. With `stringify`, its labels and annotations become strings even without a target."""
        target = entry.at("target")
        options = entry.at("options")
        documents = self._reader.read_patch(folder, entry, build)
        if target is not None and sum(isinstance(document.value, dict) for document in documents) > 1:
            build.add_error(entry.place, "has a target and several merge patches, must have one")

        for patch in documents:
            try:
                build.objects = transforms.apply_patch(build.objects, target, patch, options, stringify=stringify)
            except KustomizeError as error:
                build.add_kustomize_error(patch.place, error, "the patch does not fit: ")


def _with_overlay(content: YamlNode, overlay: Overlay) -> YamlNode:
    """Merge the overlay into the kustomization: append lists, merge mappings and replace everything else."""
    result = dict(content.value)
    for key, node in overlay.items():
        old = result.get(key)
        if old is not None and isinstance(node.value, list) and isinstance(old.value, list):
            node = YamlNode([*old.value, *node.value], node.place)
        elif old is not None and isinstance(node.value, dict) and isinstance(old.value, dict):
            node = YamlNode(old.value | node.value, node.place)
        result[key] = node
    return YamlNode(result, content.place)
