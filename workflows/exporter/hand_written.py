"""The kustomizations that the user maintains. `export` reports what they lack, and edits only their image pin."""

from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, replace
from pathlib import Path, PurePosixPath
from typing import NamedTuple

import yaml

from workflows.exporter import moves
from workflows.exporter.changes import Change
from workflows.exporter.disk import read_normalized
from workflows.exporter.errors import OtherImage, Unreadable
from workflows.exporter.overlay import (
    DRILL_FILE,
    HEADER,
    KUSTOMIZATION,
    TEMPLATE_FILE,
    kustomization_paths,
    kustomizations,
)
from workflows.manifests import kustomize
from workflows.manifests.metadata import Manifest
from workflows.site import Site
from workflows.site.installation import UNPUBLISHED
from workflows.yamls import plain as yamls


class Kustomization(NamedTuple):
    path: PurePosixPath
    content: Manifest


Kustomizations = dict[PurePosixPath, Kustomization]
"""The kustomization files that the user maintains, by their default path.

The default path is the one that `export` would use for that folder's kustomization. The user's file may have another
name, such as `kustomization.yml`.
"""


@dataclass(frozen=True, slots=True)
class Todo:
    """The edits that the user must make to a kustomization that they maintain.

    The entries to add and to remove are grouped by field, such as `resources`.
    """

    path: PurePosixPath
    add: Manifest
    remove: Manifest
    namespace: str = ""
    """Its `namespace:`, if that moves exported objects."""
    moved: tuple[str, ...] = ()
    """Those objects, each as `Kind namespace/name`."""

    def text(self) -> str:
        """Return a message that lists, as YAML, the entries to add and to remove."""
        parts = []
        if self.add:
            parts.append(f"{self.path} is yours and lacks:\n{yamls.dump(self.add)}")
        if self.remove:
            parts.append(f"{self.path} is yours and names files that are not there:\n{yamls.dump(self.remove)}")
        if self.moved:
            parts.append(moves.advice(self.path, self.namespace, self.moved))
        return "".join(parts)


def read_kustomizations(site: Site, root: Path) -> Kustomizations:
    """Read the kustomizations of the exported folders that `export` does not generate. Raises Unreadable."""
    hand_written = {}
    for default_path in kustomization_paths(site):
        for name in kustomize.FILE_NAMES:
            path = default_path.with_name(name)
            text = read_normalized(root / path)
            if text is None:
                continue
            is_generated = name == KUSTOMIZATION and text.startswith(HEADER)
            if not is_generated:
                hand_written[default_path] = Kustomization(path, _parse(path, text))
    return hand_written


def _parse(path: PurePosixPath, text: str) -> Manifest:
    try:
        content = yamls.load(text)
    except yaml.YAMLError as error:
        raise Unreadable(path, f"not YAML: {' '.join(str(error).split())}") from error
    if not isinstance(content, dict):
        raise Unreadable(path, f"seen {type(content).__name__}, expected a kustomization: keys like `resources:`")
    return content


def required_edits(
    site: Site, hand_written: Kustomizations, files: set[PurePosixPath], texts: dict[PurePosixPath, str]
) -> Iterator[Todo]:
    """Yield the edits that the user's kustomizations need. `files` are the paths that exist after the export."""
    if not hand_written:
        return  # building the required content is slow
    required = kustomizations(site)
    names_by_folder = defaultdict(set)
    for file in files:
        names_by_folder[file.parent].add(file.name)

    for default_path, (path, content) in hand_written.items():
        missing = kustomize.missing_entries(required[default_path], content)
        dangling = kustomize.dangling_entries(content, names_by_folder[path.parent])
        todo = Todo(path, add=missing, remove=dangling)
        if namespace := str(content.get("namespace") or ""):
            exported = (text for file, text in texts.items() if file.parent == path.parent)
            if moved := moves.moved_by(namespace, exported):
                todo = replace(todo, namespace=namespace, moved=moved)
        if todo.add or todo.remove or todo.moved:
            yield todo


def with_earlier_default_image(site: Site, hand_written: Kustomizations) -> Site:
    """Return the site with the former default of `image.name`, if a user's kustomization still refers to that name.

    Such a kustomization replaces the default image with the user's own. Under the new default name, its `images:` entry
    would no longer match, and the steps would get a placeholder.
    """
    is_matched = any(kustomize.pins(content, UNPUBLISHED) for _, content in hand_written.values())
    if "name" in site.image.model_fields_set or not is_matched:
        return site
    return site.model_copy(update={"image": site.image.model_copy(update={"name": UNPUBLISHED})})


def pin_changes(site: Site, root: Path, hand_written: Kustomizations, *, may_update: bool) -> Iterator[Change]:
    """Yield edits that update the step image in the user's kustomizations to the version in rollout.yaml.

    If a version differs and `may_update` is false, raise OtherImage.
    """
    for path, content in hand_written.values():
        versions = [kustomize.pinned(entry) for entry in kustomize.pins(content, site.image.name)]
        different = [version for version in versions if version and version != site.image.pin]
        if not different:
            continue
        if not may_update:
            raise OtherImage(path, different[0], site.image)
        old = read_normalized(root / path) or ""
        yield Change(path, old, kustomize.with_pin(old, site.image))


def kustomization_notes(site: Site, hand_written: Kustomizations) -> Iterator[str]:
    """Yield optional advice on the user's kustomizations. Unlike a Todo, it does not fail `export --check`."""
    for path, content in hand_written.values():
        if kustomize.missing_entries({"resources": [TEMPLATE_FILE, DRILL_FILE]}, content) == {
            "resources": [DRILL_FILE]
        }:
            yield f"To install `capi-rollout drill`, add {DRILL_FILE} to the resources of {path}"
        for entry in kustomize.pins(content, site.image.name):
            if "newTag" in entry and "digest" in entry:
                yield (
                    f"{path} pins {site.image.name} by newTag and by digest: Renovate skips such an entry. "
                    f'Write one: newTag: "{kustomize.pinned(entry)}"'
                )
