"""Generation of kustomization files, and their comparison with the ones that the user maintains.

No generated kustomization sets `namespace:`, because that would move the Roles out of their namespaces.
"""

import re
from collections.abc import Collection
from typing import Any

from workflows.manifests import talosctl
from workflows.manifests.metadata import Manifest
from workflows.site import Image, Site
from workflows.site.storage_expansion import entries_of
from workflows.yamls.reading import documents

CONFIGURATION = "capi-rollout-kustomizeconfig.yaml"
SECRET_GENERATOR = "capi-rollout-secret-generator.yaml"  # noqa: S105 - a file name

FILE_NAMES = ("kustomization.yaml", "kustomization.yml", "Kustomization")
"""The kustomization file names that kustomize accepts. It rejects a folder that has more than one."""

_PIN = re.compile(r"""(newTag|digest): *("[^"]*"|'[^']*'|[^\s#,}]+)""")

TRANSFORMERS: Manifest = {
    "images": [{"group": "argoproj.io", "kind": "WorkflowTemplate", "path": "spec/templates[]/script/image"}]
}
"""Kustomize configuration that lets `images:` find the image fields in a WorkflowTemplate."""


def transformers(site: Site) -> Manifest:
    """Return the kustomize configuration that lets `images:` rewrite the WorkflowTemplate's images, including the
    talosctl sidecar and the storage steps if they are configured. Kustomize finds init containers by itself.
    """
    keys = []
    if talosctl.image(site):
        keys.append("sidecars[]")
    if any(entries_of(site, cluster) for cluster in site.clusters):
        keys.append("container")
    more = (TRANSFORMERS["images"][0] | {"path": f"spec/templates[]/{key}/image"} for key in keys)
    return {"images": [*TRANSFORMERS["images"], *more]}


def kustomization(*resources: str, **more: object) -> Manifest:
    return {
        "apiVersion": "kustomize.config.k8s.io/v1beta1",
        "kind": "Kustomization",
        "resources": list(resources),
        **more,
    }


def bundle(*folders: str) -> Manifest:
    """Return a kustomization that applies these folders with their objects in file order.

    Kustomize's default order would apply an admission policy binding before the RolloutPermit that it needs.
    """
    return kustomization(*folders, sortOptions={"order": "fifo"})


def component(patch: str) -> Manifest:
    """Return a kustomize Component that applies the patch file `patch`, for use under `components:`.

    `kustomize build` fails if the patch matches no object.
    """
    return {"apiVersion": "kustomize.config.k8s.io/v1alpha1", "kind": "Component", "patches": [{"path": patch}]}


def template_kustomization(site: Site, *resources: str) -> Manifest:
    """Return the WorkflowTemplate's kustomization, which pins the image and decrypts any configured secrets."""
    generators = {"generators": [SECRET_GENERATOR]} if site.secrets else {}
    return kustomization(*resources, **generators, configurations=[CONFIGURATION], images=[pin(site.image)])


def secret_generator(site: Site) -> Manifest:
    """Return the ksops generator for the secrets.

    As an exec function, it needs `--enable-alpha-plugins --enable-exec`.
    """
    return {
        "apiVersion": "viaduct.ai/v1",
        "kind": "ksops",
        "metadata": {
            "name": "capi-rollout-secrets",
            "annotations": {"config.kubernetes.io/function": "exec:\n  path: ksops\n"},
        },
        "files": [f"./{name}" for name in site.secrets],
    }


def pin(image: Image) -> Manifest:
    """Return the `images:` entry, with tag and digest both in `newTag`.

    Renovate's kustomize manager skips an entry that has both `newTag` and `digest`.
    """
    return {"name": image.name, "newTag": image.pin}


def pinned(entry: Manifest) -> str:
    """Return the version that an `images:` entry pins, as TAG, DIGEST or TAG@DIGEST. Empty if it pins none."""
    return "@".join(str(entry[key]) for key in ("newTag", "digest") if key in entry)


def with_pin(text: str, image: Image) -> str:
    """Return the kustomization's text with this image pinned. Everything else, including comments, is preserved."""
    lines = text.splitlines(keepends=True)
    for entry in next(documents(text, "")).items("images"):
        pins = [entry.at(key) for key in ("newTag", "digest")] if entry.text("name") == image.name else []
        for number, pin in enumerate(node for node in pins if node):
            new = f'newTag: "{image.pin}"' if number == 0 else ""
            lines[pin.place.line - 1] = _PIN.sub(new, lines[pin.place.line - 1], count=1)
    return "".join(lines)


def missing_entries(wanted: Manifest, actual: Manifest) -> Manifest:
    """Compare two kustomizations, and return the list entries that are in `wanted` but not in `actual`.

    The entries are grouped by key, as in `{"resources": ["a.yaml"]}`. Empty if nothing is missing.
    """
    present = _lists(actual)
    missing = {key: _difference(entries, present.get(key, [])) for key, entries in _lists(wanted).items()}
    return _without_empty(missing)


def dangling_entries(actual: Manifest, files: Collection[str]) -> Manifest:
    """Return the entries of the kustomization `actual` that name a YAML file not among the existing files `files`.

    Kustomize would fail on them.
    """

    def absent(entry: Any) -> bool:
        name = _identity(entry) if isinstance(entry, str) else None
        return name is not None and name.endswith((".yaml", ".yml")) and "/" not in name and name not in files

    return _without_empty({key: list(filter(absent, entries)) for key, entries in _lists(actual).items()})


def pins(actual: Manifest, name: str) -> list[Manifest]:
    """Return the entries under the kustomization's `images:` that have this image name."""
    images = _lists(actual).get("images", [])
    return [image for image in images if isinstance(image, dict) and image.get("name") == name]


def _lists(content: Manifest) -> dict[str, list[Any]]:
    return {key: value for key, value in content.items() if isinstance(value, list)}


def _without_empty(lists: Manifest) -> Manifest:
    return {key: entries for key, entries in lists.items() if entries}


def _difference(wanted: list[Any], actual: list[Any]) -> list[Any]:
    present = [_identity(entry) for entry in actual]
    return [entry for entry in wanted if _identity(entry) not in present]


def _identity(entry: Any) -> Any:
    """Return the identity of a kustomization entry: its file name, its image name without the tag,
    or its patch's path.
    """
    if isinstance(entry, dict):
        entry = entry.get("name") or entry.get("path")
    return entry.removeprefix("./") if isinstance(entry, str) else None
