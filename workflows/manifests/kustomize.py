"""Generation of kustomization files, and their comparison with the ones that the user maintains.

No generated kustomization sets `namespace:`, because that would move the Roles out of their namespaces.
"""

import re
from collections.abc import Collection

from guards.shared.yaml_reading import parse_documents
from workflows.manifests.argo import talosctl
from workflows.manifests.metadata import Manifest
from workflows.site import Image, Site
from workflows.site.storage_levels import cluster_storage_entries

CONFIGURATION_FILE = "capi-rollout-kustomizeconfig.yaml"
SECRET_GENERATOR_FILE = "capi-rollout-secret-generator.yaml"  # noqa: S105 - a file name

FILE_NAMES = ("kustomization.yaml", "kustomization.yml", "Kustomization")
"""The kustomization file names that kustomize accepts. It rejects a folder that has more than one."""

_VERSION_FIELD = re.compile(r"""(newTag|digest): *("[^"]*"|'[^']*'|[^\s#,}]+)""")
"""Matches `newTag: VALUE` or `digest: VALUE` in a line of YAML. The value may be quoted."""

_BASE_TRANSFORMER_CONFIG: Manifest = {
    "images": [{"group": "argoproj.io", "kind": "WorkflowTemplate", "path": "spec/templates[]/script/image"}]
}
"""Kustomize configuration that lets `images:` find the image fields in a WorkflowTemplate."""


def transformer_config(site: Site) -> Manifest:
    """Return the kustomize configuration that lets `images:` rewrite the WorkflowTemplate's images.

    It covers the talosctl sidecar and the storage steps if they are configured. Kustomize finds init containers by
    itself.
    """
    container_keys = []
    if talosctl.sidecar_image(site):
        container_keys.append("sidecars[]")
    if any(cluster_storage_entries(site, cluster) for cluster in site.clusters):
        container_keys.append("container")

    script_image_field = _BASE_TRANSFORMER_CONFIG["images"][0]
    extra_fields = [script_image_field | {"path": f"spec/templates[]/{key}/image"} for key in container_keys]
    return {"images": [script_image_field, *extra_fields]}


def kustomization(*resources: str, **extra_fields: object) -> Manifest:
    return {
        "apiVersion": "kustomize.config.k8s.io/v1beta1",
        "kind": "Kustomization",
        "resources": list(resources),
        **extra_fields,
    }


def bundle_kustomization(*folders: str) -> Manifest:
    """Return a kustomization that applies these folders with their objects in file order.

    Kustomize's default order would apply an admission policy binding before the RolloutPermit that it needs.
    """
    return kustomization(*folders, sortOptions={"order": "fifo"})


def patch_component(patch: str) -> Manifest:
    """Return a kustomize Component that applies the patch file `patch`, for use under `components:`.

    `kustomize build` fails if the patch matches no object.
    """
    return {"apiVersion": "kustomize.config.k8s.io/v1alpha1", "kind": "Component", "patches": [{"path": patch}]}


def template_kustomization(site: Site, *resources: str) -> Manifest:
    """Return the WorkflowTemplate's kustomization, which pins the image and decrypts any configured secrets."""
    generators = {"generators": [SECRET_GENERATOR_FILE]} if site.secrets else {}
    images = [build_image_entry(site.image)]
    return kustomization(*resources, **generators, configurations=[CONFIGURATION_FILE], images=images)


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


def build_image_entry(image: Image) -> Manifest:
    """Return the `images:` entry, with tag and digest both in `newTag`.

    Renovate's kustomize manager skips an entry that has both `newTag` and `digest`.
    """
    return {"name": image.name, "newTag": image.pin}


def pinned_version(entry: Manifest) -> str:
    """Return the version that an `images:` entry pins, as TAG, DIGEST or TAG@DIGEST. Empty if it pins none."""
    return "@".join(str(entry[key]) for key in ("newTag", "digest") if key in entry)


def replace_image_pin(text: str, image: Image) -> str:
    """Return the kustomization's text with this image pinned. Everything else, including comments, is preserved."""
    lines = text.splitlines(keepends=True)
    document = next(parse_documents(text, ""))
    for entry in document.items("images"):
        if entry.text("name") != image.name:
            continue
        # The first of these keys gets the tag and the digest. If the entry has both keys, the second is removed.
        replacement = f'newTag: "{image.pin}"'
        for key in ("newTag", "digest"):
            if node := entry.at(key):
                line_index = node.place.line - 1
                lines[line_index] = _VERSION_FIELD.sub(replacement, lines[line_index], count=1)
                replacement = ""
    return "".join(lines)


def rename_image(text: str, old_name: str, new_name: str) -> str:
    """Return the kustomization's text with another name in the `images:` entries for `old_name`."""
    lines = text.splitlines(keepends=True)
    for entry in next(parse_documents(text, "")).items("images"):
        node = entry.at("name")
        if node and entry.text("name") == old_name:
            lines[node.place.line - 1] = lines[node.place.line - 1].replace(old_name, new_name, 1)
    return "".join(lines)


def missing_entries(required: Manifest, actual: Manifest) -> Manifest:
    """Compare two kustomizations, and return the list entries that are in `required` but not in `actual`.

    The entries are grouped by key, as in `{"resources": ["a.yaml"]}`. Empty if nothing is missing.
    """
    actual_lists = _list_fields(actual)
    missing: Manifest = {}
    for key, required_entries in _list_fields(required).items():
        actual_names = [_entry_name(entry) for entry in actual_lists.get(key, [])]
        for entry in required_entries:
            if _entry_name(entry) not in actual_names:
                missing.setdefault(key, []).append(entry)
    return missing


def dangling_entries(actual: Manifest, files: Collection[str]) -> Manifest:
    """Return the entries of the kustomization `actual` that name a YAML file not among the existing files `files`.

    Kustomize would fail on them.
    """
    dangling: Manifest = {}
    for key, entries in _list_fields(actual).items():
        for entry in entries:
            if not isinstance(entry, str):
                continue
            name = entry.removeprefix("./")
            is_local_yaml = name.endswith((".yaml", ".yml")) and "/" not in name
            if is_local_yaml and name not in files:
                dangling.setdefault(key, []).append(entry)
    return dangling


def find_image_entries(actual: Manifest, name: str) -> list[Manifest]:
    """Return the entries under the kustomization's `images:` that have this image name."""
    images = _list_fields(actual).get("images", [])
    return [image for image in images if isinstance(image, dict) and image.get("name") == name]


def _list_fields(content: Manifest) -> dict[str, list[object]]:
    return {key: value for key, value in content.items() if isinstance(value, list)}


def _entry_name(entry: object) -> str | None:
    """Return what identifies a kustomization entry: its file name, its image name or its patch's path."""
    if isinstance(entry, dict):
        entry = entry.get("name") or entry.get("path")
    return entry.removeprefix("./") if isinstance(entry, str) else None
