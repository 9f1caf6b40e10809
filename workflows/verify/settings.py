"""Read the verify settings from `.capi-rollout-verify.yaml` in the verified folder."""

import os

from guards.shared.text import did_you_mean
from workflows.verify.files import Files, Unreadable
from workflows.yamls.located import Node
from workflows.yamls.reading import NotYaml, documents

NAME = ".capi-rollout-verify.yaml"
KEYS = ("exclude",)


class BadSettings(Exception):
    """Raised for an invalid settings file. The message gives the file, the line, and the actual and expected value."""


def excluded(files: Files, folder: str) -> tuple[str, ...]:
    """Return the `exclude` patterns from the settings file. Raises BadSettings."""
    path = os.path.normpath(f"{folder}/{NAME}")
    try:
        text = files.text(path)
        content = next(documents(text or "", path), None)
    except Unreadable as error:
        raise BadSettings(f"{path}: {error}") from error
    except NotYaml as error:
        raise BadSettings(f"{path}:{error.place.line}: is not YAML: {error}") from error
    return _patterns(content, path) if content is not None else ()


def _patterns(content: Node, path: str) -> tuple[str, ...]:
    if not isinstance(content.value, dict):
        raise BadSettings(f"{path}: is not a mapping, expected `exclude: [samples]`")
    for key, node in content.value.items():
        if key not in KEYS:
            near = did_you_mean(key, KEYS)
            raise BadSettings(f"{path}:{node.place.line}: {key} is unknown, expected {', '.join(KEYS)}{near}")
    if not content.value:
        return ()
    patterns = content.items("exclude")
    if not patterns or not all(isinstance(each.value, str) and each.value for each in patterns):
        raise BadSettings(
            f"{path}:{content.value['exclude'].place.line}: exclude is not a list of paths, like [samples]"
        )
    return tuple(str(each.value) for each in patterns)
