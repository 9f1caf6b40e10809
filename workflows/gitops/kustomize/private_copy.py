"""Rewrite a kustomization and its bases into files that the real kustomize can build in isolation.

No repository path reaches kustomize. Each kustomization is written anew from the keys listed here, and each file that
it names is copied beside it under a generated name. So it cannot name a URL, a plugin or a file outside the copy.

The copy is built when `KustomizeBuilder` cannot build the original. For example:

    prod/kustomization.yaml  resources: [../base]    ->  k0/kustomization.yaml  resources: [../k1]
    base/kustomization.yaml  resources: [pool.yaml]  ->  k1/kustomization.yaml  resources: [f0]
    base/pool.yaml                                   ->  k1/f0

`KustomizationCopy.add_kustomization` is the entry point. The copy is only collected in memory here.
"""

import json
import os
from collections.abc import Callable, Mapping

from guards.shared.located import YamlNode
from workflows.gitops.kustomize.limits import HELM_CHART_KEYS
from workflows.gitops.kustomize.reader import folder_contains, is_inline, is_remote
from workflows.gitops.objects import objects_in
from workflows.gitops.repository import kustomization_form
from workflows.gitops.repository.documents import DocumentCache
from workflows.gitops.repository.files import UnreadableFile

MAX_COPY_CHARS = 64 * 2**20
_OMITTED_KEYS = (*HELM_CHART_KEYS, "helmGlobals", "validators", "metadata", "buildMetadata", "sortOptions")
"""The kustomization keys that are not copied. They run programs, or do not affect an object's spec."""
_BUILTIN_TRANSFORMERS = frozenset(
    {
        "AnnotationsTransformer",
        "ImageTagTransformer",
        "LabelTransformer",
        "NamespaceTransformer",
        "PrefixTransformer",
        "PrefixSuffixTransformer",
        "SuffixTransformer",
        "ReplicaCountTransformer",
        "PatchTransformer",
        "PatchJson6902Transformer",
        "PatchStrategicMergeTransformer",
        "ReplacementTransformer",
    }
)
"""The transformers that are part of kustomize, and whose keys `_rewrite_transformer` knows."""

Rewrite = Callable[[YamlNode], object]
"""Takes a YAML value, copies any files that it names, and returns what to write in its place."""


class CopyError(Exception):
    """Raised if a kustomization cannot be handed to kustomize. The message gives the reason."""


class KustomizationCopy:
    """The rewritten files of one build.

    If `restricted`, files must be in or below their kustomization's folder, which is kustomize's default.
    """

    def __init__(self, sources: DocumentCache, *, restricted: bool) -> None:
        self.document_cache = sources
        self.has_load_restrictions = restricted
        self.text_by_path: dict[str, str] = {}  # the content of the copy, by relative path
        self.source_paths: set[str] = set()  # the files of the tree that were copied
        self._copy_folders: dict[str, str] = {}  # the generated name (k0, k1, ...) of each copied folder of the tree
        self._including_folders: list[str] = []  # the folders whose kustomizations are being copied, outermost first
        self._size = 0

    def add_kustomization(self, folder: str, content: YamlNode | None = None) -> str:
        """Copy a kustomization, or `content` in its place, and return its folder in the copy. Raises CopyError."""
        if any(folder_contains(folder, including) for including in self._including_folders):
            raise CopyError(f"{folder} contains itself")
        if folder in self._copy_folders:
            return self._copy_folders[folder]

        originals = list(self.document_cache.read_kustomizations(folder).values())
        if len(originals) > 1 or any(map(_is_malformed, originals)):
            raise CopyError(f"the kustomization in {folder} is invalid")

        copy_folder = f"k{len(self._copy_folders)}"
        self._copy_folders[folder] = copy_folder
        self._including_folders.append(folder)
        rewritten = _KustomizationRewriter(self, folder, copy_folder).rewrite(content or originals[0])
        self._including_folders.pop()

        fields: dict[str, object] = {"resources": [], **rewritten}
        if not self._including_folders:
            # The outermost kustomization keeps the objects in input order, which `restore_locations` relies on.
            fields["sortOptions"] = {"order": "fifo"}
        self.add_file(f"{copy_folder}/kustomization.yaml", _to_json(fields))
        return copy_folder

    def add_file(self, path: str, text: str) -> None:
        self._size += len(text)
        if self._size > MAX_COPY_CHARS:
            raise CopyError(f"its files have more than {MAX_COPY_CHARS:,} characters")
        self.text_by_path[path] = text


class _KustomizationRewriter:
    """The rewriting of one kustomization, which is in `folder` of the tree and in `copy_folder` of the copy.

    Each `_copy_*` method is a `Rewrite`: it copies the files that a value names, and returns the value with their new
    names. For example, `_copy_patches` turns `[{path: size.yaml}]` into `[{path: f0}]`.
    """

    def __init__(self, copy: KustomizationCopy, folder: str, copy_folder: str) -> None:
        self._copy = copy
        self._document_cache = copy.document_cache
        self._folder = folder
        self._folder_in_copy = copy_folder

    def rewrite(self, content: YamlNode) -> dict[str, object]:
        """Copy the files that the kustomization names, and return it with their new paths."""
        # `generators` lists plugins, so it is left out of the copy. Its files are read only to check that they exist.
        for entry in content.items("generators"):
            if not is_inline(entry):
                self._read_text(self._resolve_path(entry))

        copied = {key: node for key, node in content.entries().items() if key not in (*_OMITTED_KEYS, "generators")}
        return _rewrite_mapping(
            YamlNode(copied, content.place),
            plain_keys="apiVersion kind namePrefix nameSuffix namespace commonLabels commonAnnotations labels "
            "images imageTags replicas vars generatorOptions",
            resources=self._copy_resources,
            bases=self._copy_resources,
            components=self._copy_resources,
            crds=self._copy_files,
            configurations=self._copy_files,
            patches=self._copy_patches,
            patchesJson6902=self._copy_patches,
            configMapGenerator=self._copy_data_generators,
            secretGenerator=self._copy_data_generators,
            patchesStrategicMerge=self._copy_strategic_patches,
            replacements=self._copy_replacements,
            transformers=self._copy_transformers,
            openapi=self._copy_openapi,
        )

    def _copy_openapi(self, openapi: YamlNode) -> dict[str, object]:
        return _rewrite_mapping(openapi, plain_keys="version", path=self._copy_file)

    def _copy_data_generators(self, entries: YamlNode) -> list[dict[str, object]]:
        plain_keys = "name namespace behavior type literals options"
        return [
            _rewrite_mapping(
                entry, plain_keys, files=self._copy_keyed_files, envs=self._copy_files, env=self._copy_file
            )
            for entry in _require_list(entries)
        ]

    def _copy_patches(self, entries: YamlNode) -> list[dict[str, object]]:
        return [
            _rewrite_mapping(entry, plain_keys="target options", path=self._copy_file, patch=_patch_text)
            for entry in _require_list(entries)
        ]

    def _copy_resources(self, entries: YamlNode) -> list[str]:
        """Copy the local resources and return their new paths. Remote ones are left to the builder to report."""
        return [self._copy_resource(entry) for entry in entries.items() if not is_remote(entry.text())]

    def _copy_resource(self, entry: YamlNode) -> str:
        path = self._resolve_path(entry)
        if self._document_cache.read_kustomizations(path):
            return f"../{self._copy.add_kustomization(path)}"
        return self._copy_file(entry)

    def _copy_replacements(self, entries: YamlNode) -> list[dict[str, object]]:
        return [
            _rewrite_mapping(entry, plain_keys="source sourceValue targets", path=self._copy_file)
            for entry in _require_list(entries)
        ]

    def _copy_strategic_patches(self, entries: YamlNode) -> list[str]:
        names = []
        for entry in _require_list(entries):
            if is_inline(entry):
                names.append(self._store(entry.text()))
            else:
                names.append(self._copy_file(entry))
        return names

    def _copy_transformers(self, entries: YamlNode) -> list[str]:
        return [self._copy_transformer_entry(entry) for entry in _require_list(entries)]

    def _copy_transformer_entry(self, entry: YamlNode) -> str:
        """Copy the transformer configurations of one `transformers` entry, and return the new file's name."""
        text = entry.text() if is_inline(entry) else self._read_if_allowed(self._resolve_path(entry))
        documents, parse_error = self._document_cache.try_parse_inline(YamlNode(text, entry.place))
        transformers_per_document = [objects_in(document) for document in documents if document.value]
        if parse_error or not all(transformers_per_document):
            raise CopyError(f"the transformer at {_format_location(entry)} is invalid")

        texts = []
        for transformers in transformers_per_document:
            texts += [_to_json(self._rewrite_transformer(item.root)) for item in transformers]
        return self._store("\n---\n".join(texts))

    def _rewrite_transformer(self, config: YamlNode) -> dict[str, object]:
        if config.text("apiVersion") != "builtin" or config.text("kind") not in _BUILTIN_TRANSFORMERS:
            raise CopyError(f"the transformer {config.text('kind')} is not run")
        return _rewrite_mapping(
            config,
            plain_keys="apiVersion kind annotations labels imageTag prefix suffix replica fieldSpecs unsetOnly "
            "setRoleBindingSubjects target options patch patches jsonOp",
            metadata=_name_and_namespace,
            path=self._copy_file,
            paths=self._copy_strategic_patches,
            replacements=self._copy_replacements,
        )

    def _copy_keyed_files(self, entries: YamlNode) -> list[str]:
        """Rewrite a generator's `KEY=FILE` or `FILE`. The key is made explicit, because the file gets a new name."""
        keyed_files = []
        for entry in _require_list(entries):
            key, _, file = entry.text().rpartition("=")
            copied_name = self._copy_file(YamlNode(file, entry.place))
            keyed_files.append(f"{key or os.path.basename(file)}={copied_name}")
        return keyed_files

    def _copy_files(self, entries: YamlNode) -> list[str]:
        return [self._copy_file(entry) for entry in _require_list(entries)]

    def _copy_file(self, entry: YamlNode) -> str:
        return self._store(self._read_if_allowed(self._resolve_path(entry)))

    def _resolve_path(self, entry: YamlNode) -> str:
        text = entry.text()
        if not text or text.startswith("/") or is_remote(text):
            raise CopyError(f"{_format_location(entry)} names no file of this tree")
        return os.path.normpath(f"{self._folder}/{text}")

    def _read_if_allowed(self, path: str) -> str:
        if self._copy.has_load_restrictions and not self._is_in_folder(path):
            raise CopyError(f"{path} is not in or below {self._folder}")
        return self._read_text(path)

    def _is_in_folder(self, path: str) -> bool:
        return folder_contains(os.path.realpath(self._folder), os.path.realpath(path))

    def _read_text(self, path: str) -> str:
        try:
            text = self._document_cache.file_reader.read_text(path)
        except UnreadableFile as error:
            raise CopyError(f"{path} cannot be read ({error})") from error
        if text is None:
            raise CopyError(f"{path} is not a file")
        self._copy.source_paths.add(path)
        return text

    def _store(self, text: str) -> str:
        """Add a file with this text to the copy, and return its generated name."""
        name = f"f{len(self._copy.text_by_path)}"
        self._copy.add_file(f"{self._folder_in_copy}/{name}", text)
        return name


def _is_malformed(kustomization: YamlNode) -> bool:
    return any(kustomization_form.find_violations(kustomization))


def _rewrite_mapping(node: YamlNode, plain_keys: str, **rewriters: Rewrite) -> dict[str, object]:
    """Rewrite a YAML mapping, and refuse an unknown key.

    The space-separated keys in `plain_keys` are copied unchanged. Each keyword argument gives the function for its key.
    """
    rewriter_by_key: Mapping[str, Rewrite] = dict.fromkeys(plain_keys.split(), YamlNode.to_python) | rewriters
    if not isinstance(node.value, dict) or node.value.keys() - rewriter_by_key.keys():
        raise CopyError(f"{_format_location(node)} has an unknown key")
    return {key: rewriter_by_key[key](child) for key, child in node.value.items() if child.value not in (None, "")}


def _require_list(node: YamlNode) -> list[YamlNode]:
    if not isinstance(node.value, list):
        raise CopyError(f"{_format_location(node)} is not a list")
    return node.value


def _name_and_namespace(metadata: YamlNode) -> dict[str, str]:
    return {key: metadata.text(key) for key in ("name", "namespace") if metadata.text(key)}


def _patch_text(node: YamlNode) -> str:
    """Return a patch as text, which kustomize requires. Older Flux Kustomizations have it as an object."""
    return node.text() or _to_json(node.to_python())


def _to_json(content: object) -> str:
    return json.dumps(content, ensure_ascii=False, default=str)


def _format_location(node: YamlNode) -> str:
    return f"{node.place.path}:{node.place.line}"
