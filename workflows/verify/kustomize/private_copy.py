"""Rewrite a kustomization and its bases into files that the real kustomize can build without leaving them.

No path of the tree reaches kustomize. Each kustomization is written anew from the keys listed here, and each file that
it names is copied beside it under a generated name. So it cannot name a URL, a plugin or a file outside the copy.
"""

import json
import os
from collections.abc import Callable, Mapping
from typing import Any

from workflows.verify import kustomization_form
from workflows.verify.files import Unreadable
from workflows.verify.kustomize.limits import ADD_UNSEEN
from workflows.verify.kustomize.reader import contains, is_inline, is_remote
from workflows.verify.objects import objects_in
from workflows.verify.sources import Sources
from workflows.yamls.located import Node

MOST = 64 * 2**20
"""The maximum size of one copy, in characters."""
LEFT_OUT = (*ADD_UNSEEN, "helmGlobals", "validators", "metadata", "buildMetadata", "sortOptions")
"""The kustomization keys that are not copied. They run programs, or do not affect an object's spec."""
TRANSFORMERS = frozenset(
    f"{name}Transformer"
    for name in (
        *("Annotations", "ImageTag", "Label", "Namespace", "Prefix", "PrefixSuffix", "Suffix", "ReplicaCount"),
        *("Patch", "PatchJson6902", "PatchStrategicMerge", "Replacement"),
    )
)
"""The transformers that are part of kustomize, and whose keys `_transformer` knows."""

Rewrite = Callable[[Node], Any]


class NotCopied(Exception):
    """Raised if a kustomization cannot be handed to kustomize. The message gives the reason."""


class PrivateCopy:
    """The rewritten files of one build.

    If `restricted`, files must be in or below their kustomization's folder, which is kustomize's default.
    """

    def __init__(self, sources: Sources, *, restricted: bool) -> None:
        self.sources, self.restricted = sources, restricted
        self.texts: dict[str, str] = {}
        """The content of the copy, by relative path."""
        self.read: set[str] = set()
        """The files of the tree that were copied."""
        self._names: dict[str, str] = {}
        self._in_progress: list[str] = []
        self._size = 0

    def add(self, folder: str, content: Node | None = None) -> str:
        """Copy a kustomization, or `content` in its place, and return its folder in the copy. Raises NotCopied."""
        if any(contains(folder, including) for including in self._in_progress):
            raise NotCopied(f"{folder} contains itself")
        if folder not in self._names:
            originals = list(self.sources.kustomizations(folder).values())
            if len(originals) > 1 or any(any(kustomization_form.problems(original)) for original in originals):
                raise NotCopied(f"the kustomization in {folder} is invalid")
            name = self._names[folder] = f"k{len(self._names)}"
            self._in_progress.append(folder)
            rewritten = _Folder(self, folder, name).kustomization(content or originals[0])
            self._in_progress.pop()
            order = {} if self._in_progress else {"sortOptions": {"order": "fifo"}}
            self.keep(f"{name}/kustomization.yaml", _json({"resources": []} | rewritten | order))
        return self._names[folder]

    def keep(self, path: str, text: str) -> None:
        self._size += len(text)
        if self._size > MOST:
            raise NotCopied(f"its files have more than {MOST:,} characters")
        self.texts[path] = text


class _Folder:
    """The rewriting of one kustomization, which is in `folder` of the tree and in `name` of the copy."""

    def __init__(self, copy: PrivateCopy, folder: str, name: str) -> None:
        self._copy, self._sources, self._folder, self._name = copy, copy.sources, folder, name

    def kustomization(self, content: Node) -> dict[str, Any]:
        for entry in content.items("generators"):  # all are plugins, and `Builder` reports what they may make
            if not is_inline(entry):
                self._text(self._path(entry))
        generator = _mapping(
            "name namespace behavior type literals options",
            files=_list_of(self._keyed_file),
            envs=self._files,
            env=self._file,
        )
        patch = _mapping("target options", path=self._file, patch=_patch_text)
        rewrite = _mapping(
            "apiVersion kind namePrefix nameSuffix namespace commonLabels commonAnnotations labels images imageTags "
            "replicas vars generatorOptions",
            **dict.fromkeys(("resources", "bases", "components"), self._resources),
            **dict.fromkeys(("crds", "configurations"), self._files),
            **dict.fromkeys(("patches", "patchesJson6902"), _list_of(patch)),
            **dict.fromkeys(("configMapGenerator", "secretGenerator"), _list_of(generator)),
            patchesStrategicMerge=_list_of(self._patch),
            replacements=self._replacements,
            transformers=_list_of(self._transformers),
            openapi=_mapping("version", path=self._file),
        )
        return rewrite(_without(content, *LEFT_OUT, "generators"))

    def _resources(self, entries: Node) -> list[str]:
        """Copy the local resources and return their new paths. Remote ones are left out, and `Builder` reports them."""
        return [self._resource(entry) for entry in entries.items() if not is_remote(entry.text())]

    def _resource(self, entry: Node) -> str:
        path = self._path(entry)
        return f"../{self._copy.add(path)}" if self._sources.kustomizations(path) else self._file(entry)

    def _replacements(self, entries: Node) -> list[Any]:
        return _list_of(_mapping("source sourceValue targets", path=self._file))(entries)

    def _patch(self, entry: Node) -> str:
        return self._store(entry.text()) if is_inline(entry) else self._file(entry)

    def _transformers(self, entry: Node) -> str:
        text = entry.text() if is_inline(entry) else self._read_if_allowed(self._path(entry))
        documents, broken = self._sources.try_inline(Node(text, entry.place))
        per_document = [objects_in(document) for document in documents if document.value]
        if broken or not all(per_document):
            raise NotCopied(f"the transformer at {_where(entry)} is invalid")
        texts = []
        for transformers in per_document:
            texts += [_json(self._transformer(item.root)) for item in transformers]
        return self._store("\n---\n".join(texts))

    def _transformer(self, config: Node) -> dict[str, Any]:
        if config.text("apiVersion") != "builtin" or config.text("kind") not in TRANSFORMERS:
            raise NotCopied(f"the transformer {config.text('kind')} is not run")
        rewrite = _mapping(
            "apiVersion kind annotations labels imageTag prefix suffix replica fieldSpecs unsetOnly "
            "setRoleBindingSubjects target options patch patches jsonOp",
            metadata=lambda node: {key: node.text(key) for key in ("name", "namespace") if node.text(key)},
            path=self._file,
            paths=_list_of(self._patch),
            replacements=self._replacements,
        )
        return rewrite(config)

    def _keyed_file(self, entry: Node) -> str:
        """Rewrite a generator's `KEY=FILE` or `FILE`."""
        key, _, file = entry.text().rpartition("=")
        return f"{key or os.path.basename(file)}={self._file(Node(file, entry.place))}"

    def _files(self, entries: Node) -> list[Any]:
        return _list_of(self._file)(entries)

    def _file(self, entry: Node) -> str:
        return self._store(self._read_if_allowed(self._path(entry)))

    def _path(self, entry: Node) -> str:
        text = entry.text()
        if not text or text.startswith("/") or is_remote(text):
            raise NotCopied(f"{_where(entry)} names no file of this tree")
        return os.path.normpath(f"{self._folder}/{text}")

    def _read_if_allowed(self, path: str) -> str:
        if self._copy.restricted and not contains(os.path.realpath(self._folder), os.path.realpath(path)):
            raise NotCopied(f"{path} is not in or below {self._folder}")
        return self._text(path)

    def _text(self, path: str) -> str:
        try:
            text = self._sources.files.text(path)
        except Unreadable as error:
            raise NotCopied(f"{path} cannot be read ({error})") from error
        if text is None:
            raise NotCopied(f"{path} is not a file")
        self._copy.read.add(path)
        return text

    def _store(self, text: str) -> str:
        """Add a file with this text to the copy, and return its generated name."""
        name = f"f{len(self._copy.texts)}"
        self._copy.keep(f"{self._name}/{name}", text)
        return name


def _mapping(plain: str, **rewritten: Rewrite) -> Callable[[Node], dict[str, Any]]:
    """Return a function that copies the keys named in `plain`, rewrites the others, and refuses an unknown key."""
    known: Mapping[str, Rewrite] = dict.fromkeys(plain.split(), Node.plain) | rewritten

    def rewrite(node: Node) -> dict[str, Any]:
        if not isinstance(node.value, dict) or node.value.keys() - known.keys():
            raise NotCopied(f"{_where(node)} has an unknown key")
        return {key: known[key](child) for key, child in node.value.items() if child.value not in (None, "")}

    return rewrite


def _list_of(rewrite: Rewrite) -> Callable[[Node], list[Any]]:
    def rewrite_list(node: Node) -> list[Any]:
        if not isinstance(node.value, list):
            raise NotCopied(f"{_where(node)} is not a list")
        return [rewrite(item) for item in node.value]

    return rewrite_list


def _without(node: Node, *keys: str) -> Node:
    return Node({key: child for key, child in node.entries().items() if key not in keys}, node.place)


def _patch_text(node: Node) -> str:
    """Return a patch as text, which kustomize requires. Older Flux Kustomizations have it as an object."""
    return node.text() or _json(node.plain())


def _json(content: Any) -> str:
    return json.dumps(content, ensure_ascii=False, default=str)


def _where(node: Node) -> str:
    return f"{node.place.path}:{node.place.line}"
