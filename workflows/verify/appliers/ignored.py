"""Match the files that Flux excludes from a source, by `.sourceignore` files and by the source's `spec.ignore`."""

import os
import re
import warnings
from contextlib import suppress
from functools import lru_cache

from pathspec import PathSpec, Pattern, lookup_pattern

from workflows.verify.sources import DocumentCache

DEFAULT_IGNORED_NAMES = (
    ".sops.yaml",
    ".goreleaser.yml",
    ".flux.yaml",
    ".travis.yml",
    ".gitlab-ci.yml",
    "appveyor.yml",
    ".drone.yml",
    "cloudbuild.yaml",
    "codeship-services.yml",
    "codeship-steps.yml",
    ".github",
    ".circleci",
)
"""The files and folders that Flux excludes unless a pattern includes them. See `sourceignore` in fluxcd/pkg."""


def is_ignored(file: str, root: str, spec_ignore: str, document_cache: DocumentCache) -> bool:
    """Return whether Flux excludes `file` from the source whose top folder is `root`.

    Flux applies its defaults, then each `.sourceignore` from `root` down to the file, then the source's `spec.ignore`.
    The last matching pattern decides. Unlike in git, it can include a file again below an excluded folder.
    """
    path_parts = os.path.relpath(file, root).split("/")
    ignored = any(part in DEFAULT_IGNORED_NAMES for part in path_parts)

    for depth in range(len(path_parts)):
        ignore_file = os.path.join(root, *path_parts[:depth], ".sourceignore")
        patterns = document_cache.read_text(ignore_file) or ""
        # The patterns of a `.sourceignore` are relative to its own folder.
        ignored = _is_excluded_by(patterns, path_parts[depth:], default=ignored)

    return _is_excluded_by(spec_ignore, path_parts, default=ignored)


def _is_excluded_by(patterns: str, path_parts: list[str], *, default: bool) -> bool:
    """Return whether the last pattern that matches the file excludes it, or `default` if none matches."""
    file = "/".join(path_parts)
    # The parent folders are checked too, because in pathspec `/*` matches a folder but not the files in it.
    parents = ["/".join(path_parts[:depth]) + "/" for depth in range(1, len(path_parts))]

    results = _compile_patterns(patterns).check_files([file, *parents])
    matches = [result for result in results if result.index is not None]
    if not matches:
        return default

    last_match = max(matches, key=lambda match: match.index or 0)
    # pathspec sets `include` if the path belongs to the ignored files, and clears it for a `!` pattern.
    return bool(last_match.include)


@lru_cache(maxsize=64)
def _compile_patterns(text: str) -> PathSpec[Pattern]:
    """Compile gitignore patterns. As in git, a malformed line matches nothing."""
    patterns = []
    for line in text.splitlines():
        with suppress(ValueError, re.error), warnings.catch_warnings(action="ignore"):  # re warns about `[[`
            if line.strip("!/ "):  # pathspec would match everything with a lone slash
                patterns.append(lookup_pattern("gitignore")(line))
    return PathSpec(patterns, backend="simple")
