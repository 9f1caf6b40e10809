"""The step image of a new config file: the one that the user names, or the one that this release was published with."""

import re
from pathlib import Path

from guards import __version__
from guards.exits import Exit
from workflows.site import Image
from workflows.site.sections.forms import OBJECT_NAME
from workflows.site.sections.installation import PLACEHOLDER_IMAGE
from workflows.terminal.problem import CommandError

EXAMPLE_REFERENCE = f"{PLACEHOLDER_IMAGE}:{__version__}"
RELEASED_IMAGE_FILE = Path(__file__).with_name("released_image.txt")
"""Holds NAME:TAG@DIGEST. Only the wheel of a release has this file: see hatch_build.py."""


def read_released_image() -> Image | None:
    """Return the image of this release, or None in a build from source."""
    if not RELEASED_IMAGE_FILE.exists():
        return None
    return parse_image_reference(RELEASED_IMAGE_FILE.read_text(encoding="utf-8").strip())


def parse_image_reference(reference: str) -> Image:
    """Parse NAME:TAG[@DIGEST]. Raise CommandError if the reference is invalid."""
    parts = re.fullmatch(r"([^@]+):([^:/@]+)(?:@(.+))?", reference)
    try:
        # If the pattern does not match, the empty name makes `Image` raise, which gives the same message.
        name, tag, digest = parts.groups() if parts else ("", "", None)
        return Image(name=name, tag=tag, digest=digest)
    except ValueError as error:
        expected = f"REGISTRY/NAME:TAG[@DIGEST], such as {EXAMPLE_REFERENCE}"
        raise CommandError(Exit.USAGE, f"--image is {reference!r}, expected {expected}") from error


def validate_pull_secrets(names: list[str] | None) -> tuple[str, ...]:
    """Return the distinct values of --image-pull-secret."""
    for name in names or ():
        if not re.fullmatch(OBJECT_NAME, name):
            raise CommandError(
                Exit.USAGE, f"--image-pull-secret is {name!r}, expected a Secret's name without a namespace"
            )
    return tuple(dict.fromkeys(names or ()))
