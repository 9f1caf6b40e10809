"""The warnings of `export` about images that are still placeholders.

The default config and the examples name images at example.org, which no pod can pull.
"""

import re
from collections.abc import Iterator

from guards.shared.argo.hooks import Phase
from workflows.exporter.hand_written import Kustomizations
from workflows.manifests import kustomize
from workflows.manifests.hooks.pods import find_container_images
from workflows.manifests.metadata import Manifest
from workflows.site import Site

_PLACEHOLDER = re.compile(r"([\w.-]+\.)?example\.org(:\d+)?/[^:@]+")
"""Matches the name of an image at example.org, without its tag or digest."""


def step_image_warning(site: Site, user_kustomizations: Kustomizations) -> str:
    """Return a warning if the step image is a placeholder, and otherwise an empty string."""
    if _is_replaced_by_user(site.image.name, user_kustomizations):
        return ""
    return site.image.placeholder_warning


def hook_image_warnings(
    site: Site, templates: dict[str, Manifest], user_kustomizations: Kustomizations
) -> Iterator[str]:
    """Yield a warning for each hook whose image is a placeholder. The step image has its own warning."""
    for phase in Phase:
        for hook in site.hooks_in(phase):
            template = templates[phase.template_of(hook.name)]
            source = hook.python if isinstance(hook.python, str) else "the hook"
            for image in dict.fromkeys(find_container_images(template)):
                match = _PLACEHOLDER.match(image)
                if not match or image == site.image.reference:
                    continue
                if not _is_replaced_by_user(match[0], user_kustomizations):
                    yield f"{phase} hook {hook.name}: image {image} is a placeholder. Set your own in {source}."


def _is_replaced_by_user(image: str, user_kustomizations: Kustomizations) -> bool:
    """Return whether a kustomization of the user replaces the image with another one."""
    for kustomization in user_kustomizations.values():
        if any("newName" in entry for entry in kustomize.find_image_entries(kustomization.content, image)):
            return True
    return False
