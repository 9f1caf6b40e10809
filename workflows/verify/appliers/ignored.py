"""Match the files that Flux excludes from a source, by `.sourceignore` files and by the source's `spec.ignore`."""

import os
import re
import warnings
from contextlib import suppress
from functools import lru_cache

from pathspec import PathSpec, Pattern, lookup_pattern

from workflows.verify.sources import Sources

ALWAYS = (
    *(".sops.yaml", ".goreleaser.yml", ".flux.yaml", ".travis.yml", ".gitlab-ci.yml", "appveyor.yml", ".drone.yml"),
    *("cloudbuild.yaml", "codeship-services.yml", "codeship-steps.yml", ".github", ".circleci"),
)
"""File and folder names that Flux excludes from every source, unless a pattern includes them (fluxcd/pkg,
sourceignore).
"""


def is_ignored(file: str, root: str, ignore: str, sources: Sources) -> bool:
    """Whether Flux excludes `file` from the source whose top folder is `root`.

    The last matching pattern decides. Unlike in git, it can include a file again below an excluded folder.
    """
    names = os.path.relpath(file, root).split("/")
    ignored = any(name in ALWAYS for name in names)
    # Each folder on the way to the file may have patterns, which apply to the rest of the path.
    files = []
    for level in range(len(names)):
        patterns = sources.text(os.path.join(root, *names[:level], ".sourceignore"))
        files.append((patterns, names[level:]))
    for text, below in (*files, (ignore, names)):
        # Folders are checked too: in pathspec, `/*` matches a folder but not the files in it.
        paths = ["/".join(below), *("/".join(below[:depth]) + "/" for depth in range(1, len(below)))]
        if matches := [match for match in _compile(text or "").check_files(paths) if match.index is not None]:
            ignored = bool(max(matches, key=lambda match: match.index or 0).include)
    return ignored


@lru_cache(maxsize=64)
def _compile(text: str) -> PathSpec[Pattern]:
    """Compile gitignore patterns. As in git, a malformed line matches nothing."""
    patterns = []
    for line in text.splitlines():
        with suppress(ValueError, re.error), warnings.catch_warnings(action="ignore"):  # re warns about `[[`
            if line.strip("!/ "):  # pathspec would match everything with a lone slash
                patterns.append(lookup_pattern("gitignore")(line))
    return PathSpec(patterns, backend="simple")
