"""Check the kustomizations that the user maintains against the exported files.

`export` never overwrites such a file. It reports each required edit as a `Todo`, and optional ones as notes. It edits
only the step image's entry under `images:`, with `--image`, and its own list of `resources` when the backstop becomes
the default.

Kustomize applies a `namespace:` to every object in the folder. A Role or a RolloutPermit would then end up in a
namespace where nothing looks for it. No exported file can opt out, so the user must remove the field.
"""

import re
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, replace
from pathlib import Path, PurePosixPath
from typing import NamedTuple

import yaml

from guards.core.wording.phrases import join_truncated
from guards.kube.access import ROLLOUT_PERMIT
from guards.kube.fields import get_list, get_str
from guards.shared.argo.hooks import HOOK_TEMPLATE_PREFIX
from workflows.exporter.changes import Change
from workflows.exporter.disk import TextReader, read_normalized
from workflows.exporter.errors import OtherImage, Unreadable
from workflows.exporter.overlay import (
    BACKSTOP_TEMPLATE_FILE,
    DRILL_FILE,
    KUSTOMIZATION_FILE,
    TEMPLATE_FILE,
    kustomization_paths,
    required_kustomizations,
)
from workflows.manifests import kustomize
from workflows.manifests.metadata import Manifest
from workflows.site import RESERVED_OVERLAYS, Site
from workflows.site.sections.installation import PLACEHOLDER_IMAGE
from workflows.yamls import plain as yamls
from workflows.yamls.header import GENERATED_HEADER, TEMPLATE_PATH

_REMOVE_NAMESPACE_ADVICE = """\
  1. Keep your own objects in {namespace}: write metadata.namespace into each, or move them into a subfolder
     whose kustomization has that line.
  2. Remove the line from this file.
"""
_CLUSTER_OVERLAY_ADVICE = """\
  If the Cluster is in {namespace}, set that as its `namespace` in the config file. Keep the line then: without it,
  the pools would be created anew elsewhere, and a tool that prunes would delete the present ones.
  Otherwise:
"""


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
    """The kustomization's `namespace:`, if it would move exported objects out of their own namespaces."""
    moved: tuple[str, ...] = ()
    """The objects that `namespace` would move, each as `Kind namespace/name`."""

    def text(self) -> str:
        """Return a message that lists, as YAML, the entries to add and to remove."""
        parts = []
        if self.add:
            parts.append(f"{self.path} is yours and lacks:\n{yamls.dump(self.add)}")
        if self.remove:
            parts.append(f"{self.path} is yours and names files that are not there:\n{yamls.dump(self.remove)}")
        if self.moved:
            parts.append(self._namespace_advice())
        return "".join(parts)

    def _namespace_advice(self) -> str:
        """Return the steps to remove `namespace:`, ordered so that the user's own objects keep their namespace."""
        names = join_truncated(list(self.moved))
        cause = f"{self.path} is yours and sets `namespace: {self.namespace}`, which moves {names} there."
        steps = _REMOVE_NAMESPACE_ADVICE
        is_cluster_overlay = self.path.parent.name not in RESERVED_OVERLAYS
        if is_cluster_overlay:
            steps = _CLUSTER_OVERLAY_ADVICE + steps
        return f"{cause} Before you commit or apply this folder:\n{steps.format(namespace=self.namespace)}"


def read_kustomizations(site: Site, read: TextReader) -> Kustomizations:
    """Read the kustomizations of the exported folders that `export` does not generate. Raises Unreadable."""
    user_kustomizations = {}
    for default_path in kustomization_paths(site):
        for name in kustomize.FILE_NAMES:
            path = default_path.with_name(name)
            text = read(path)
            if text is None:
                continue
            is_generated = name == KUSTOMIZATION_FILE and text.startswith(GENERATED_HEADER)
            if not is_generated:
                user_kustomizations[default_path] = Kustomization(path, _parse_kustomization(path, text))
    return user_kustomizations


def _parse_kustomization(path: PurePosixPath, text: str) -> Manifest:
    try:
        content = yamls.load(text)
    except yaml.YAMLError as error:
        raise Unreadable(path, f"not YAML: {' '.join(str(error).split())}") from error
    if not isinstance(content, dict):
        raise Unreadable(path, f"seen {type(content).__name__}, expected a kustomization: keys like `resources:`")
    return content


def required_edits(
    site: Site, user_kustomizations: Kustomizations, files: set[PurePosixPath], texts: dict[PurePosixPath, str]
) -> Iterator[Todo]:
    """Yield the edits that the user's kustomizations need.

    `files` are the paths that exist after the export, and `texts` has the content of the generated ones.
    """
    if not user_kustomizations:
        return  # building the required content is slow
    required = required_kustomizations(site)
    names_by_folder = defaultdict(set)
    for file in files:
        names_by_folder[file.parent].add(file.name)

    for default_path, (path, content) in user_kustomizations.items():
        missing = kustomize.missing_entries(required[default_path], content)
        if missing == {"resources": [DRILL_FILE]}:
            missing = {}  # runs work without the drill, so this alone gets a note, and fails no `--check`
        dangling = kustomize.dangling_entries(content, names_by_folder[path.parent])
        todo = Todo(path, add=missing, remove=dangling)

        if content.get("namespace"):
            namespace = str(content["namespace"])
            moved_objects = _find_moved_objects(namespace, path.parent, texts)
            if moved_objects:
                todo = replace(todo, namespace=namespace, moved=moved_objects)

        if todo.add or todo.remove or todo.moved:
            yield todo


def _find_moved_objects(namespace: str, folder: PurePosixPath, texts: dict[PurePosixPath, str]) -> tuple[str, ...]:
    """Return the objects in a folder's exported files that name another namespace, RolloutPermits first."""
    permits: list[str] = []
    other_objects: list[str] = []
    for file, text in texts.items():
        if file.parent != folder:
            continue
        for manifest in yaml.safe_load_all(text):
            metadata = manifest.get("metadata", {})
            if metadata.get("namespace", namespace) == namespace:
                continue
            name = f"{manifest['kind']} {metadata['namespace']}/{metadata['name']}"
            if manifest["kind"] == ROLLOUT_PERMIT.name:
                permits.append(name)
            else:
                other_objects.append(name)
    return (*permits, *other_objects)


def require_same_image(site: Site, user_kustomizations: Kustomizations) -> None:
    """Raise OtherImage if a kustomization pins another version of the step image than rollout.yaml."""
    for path, content in user_kustomizations.values():
        if version := _find_other_version(site, content):
            raise OtherImage(path, version, site.image)


def _find_other_version(site: Site, content: Manifest) -> str | None:
    versions = map(kustomize.pinned_version, kustomize.find_image_entries(content, site.image.name))
    return next((version for version in versions if version and version != site.image.pin), None)


def image_pin_changes(
    site: Site, root: Path, user_kustomizations: Kustomizations, *, may_update: bool
) -> Iterator[Change]:
    """Yield edits that update the step image in the user's kustomizations to the version in rollout.yaml.

    If a version differs and `may_update` is false, raise OtherImage.
    """
    if not may_update:
        require_same_image(site, user_kustomizations)
        return
    for path, content in user_kustomizations.values():
        if not kustomize.find_image_entries(content, site.image.name):
            yield from _image_name_changes(site, root, path, content)
        elif _find_other_version(site, content):
            old = read_normalized(root / path) or ""
            yield Change(path, old, kustomize.replace_image_pin(old, site.image))


def _image_name_changes(site: Site, root: Path, path: PurePosixPath, content: Manifest) -> Iterator[Change]:
    """Yield the edit that gives the entry of the last exported step image, or of the placeholder, the new image.

    An entry with `newName` is the user's own replacement, and would redirect the new image too, so it is left alone.
    """
    if path.parent != TEMPLATE_PATH.parent:
        return
    for name in (_read_exported_image_name(root), PLACEHOLDER_IMAGE):
        entries = kustomize.find_image_entries(content, name)
        if entries and not any("newName" in entry for entry in entries):
            old = read_normalized(root / path) or ""
            renamed = kustomize.rename_image(old, name, site.image.name)
            yield Change(path, old, kustomize.replace_image_pin(renamed, site.image))
            return


def _read_exported_image_name(root: Path) -> str:
    """Return the name of the step image in the WorkflowTemplate on disk, or "" if there is none."""
    try:
        exported = yamls.load(read_normalized(root / TEMPLATE_PATH) or "")
    except yaml.YAMLError:
        return ""
    for template in get_list(exported or {}, "spec", "templates"):
        reference = get_str(template, "script", "image")
        if reference and not get_str(template, "name").startswith(HOOK_TEMPLATE_PREFIX):
            return re.sub(r"(:[^:/@]+)?(@.*)?$", "", reference, count=1)
    return ""


def with_backstop_listed(root: Path, changes: list[Change]) -> list[Change]:
    """Return the changes, with a new backstop's template added to a list of `resources` that is as `export` wrote it.

    The user has not asked for that template, and without the entry its CronWorkflow would refer to nothing.
    """
    if not any(change.path.name == BACKSTOP_TEMPLATE_FILE and change.old is None for change in changes):
        return changes

    path = TEMPLATE_PATH.with_name(KUSTOMIZATION_FILE)
    on_disk = read_normalized(root / path)
    text = next((change.new for change in changes if change.path == path), on_disk) or ""
    head, tail = f"\nresources:\n- {TEMPLATE_FILE}\n", f"- {DRILL_FILE}\nconfigurations:\n"
    if head + tail not in text:
        return changes
    listed = text.replace(head + tail, f"{head}- {BACKSTOP_TEMPLATE_FILE}\n{tail}")
    return [*(change for change in changes if change.path != path), Change(path, on_disk, listed)]


def after_changes(user_kustomizations: Kustomizations, changes: list[Change]) -> Kustomizations:
    """Return the kustomizations as they will be once the changes are written."""
    text_by_path = {change.path: change.new for change in changes}
    updated = dict(user_kustomizations)
    for default_path, (path, _) in user_kustomizations.items():
        if text := text_by_path.get(path):
            updated[default_path] = Kustomization(path, _parse_kustomization(path, text))
    return updated


def kustomization_notes(site: Site, user_kustomizations: Kustomizations) -> Iterator[str]:
    """Yield optional advice on the user's kustomizations. Unlike a Todo, it does not fail `export --check`."""
    for path, content in user_kustomizations.values():
        missing = kustomize.missing_entries({"resources": [TEMPLATE_FILE, DRILL_FILE]}, content)
        has_template_without_drill = missing == {"resources": [DRILL_FILE]}
        if has_template_without_drill:
            yield f"To install `capi-rollout drill`, add {DRILL_FILE} to the resources of {path}"
        for entry in kustomize.find_image_entries(content, site.image.name):
            if "newTag" in entry and "digest" in entry:
                yield (
                    f"{path} pins {site.image.name} by newTag and by digest: Renovate skips such an entry. "
                    f'Write one: newTag: "{kustomize.pinned_version(entry)}"'
                )
