"""The warnings of `export` about images that are still placeholders, which no pod can pull."""

import re
from collections.abc import Iterator

from guards.shared.hooks import Phase
from workflows.exporter.hand_written import (
    Kustomizations,
)
from workflows.manifests import kustomize
from workflows.manifests.hook_template import images_in
from workflows.manifests.metadata import Manifest
from workflows.site import Site

_PLACEHOLDER = re.compile(r"([\w.-]+\.)?example\.org(:\d+)?/[^:@]+")
"""Matches the name of an image at example.org, without its tag or digest."""


def step_placeholder(site: Site, hand_written: Kustomizations) -> str:
    """Return a warning if the step image is a placeholder, and otherwise an empty string."""
    if _is_renamed(site.image.name, hand_written):
        return ""
    return site.image.placeholder_warning


def hook_placeholders(site: Site, templates: dict[str, Manifest], hand_written: Kustomizations) -> Iterator[str]:
    """Yield a warning for each hook whose image is a placeholder. The step image has its own warning."""
    for phase in Phase:
        for hook in site.hooks_in(phase):
            template = templates[phase.template_of(hook.name)]
            source = hook.python if isinstance(hook.python, str) else "the hook"
            for image in dict.fromkeys(images_in(template)):
                match = _PLACEHOLDER.match(image)
                if match and image != site.image.reference and not _is_renamed(match[0], hand_written):
                    yield f"{phase} hook {hook.name}: image {image} is a placeholder. Set your own in {source}."


def _is_renamed(image: str, hand_written: Kustomizations) -> bool:
    """Return whether a kustomization of the user replaces the image with another one."""
    for kustomization in hand_written.values():
        if any("newName" in entry for entry in kustomize.pins(kustomization.content, image)):
            return True
    return False
