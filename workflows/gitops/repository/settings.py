"""Read the settings of `verify` and `plan --git` from `.capi-rollout-verify.yaml` in the verified folder."""

import os
from typing import NamedTuple

from guards.shared.messages.text import did_you_mean
from guards.shared.yaml_reading import InvalidYaml, parse_documents
from workflows.gitops.repository.files import FileReader, UnreadableFile

SETTINGS_FILE = ".capi-rollout-verify.yaml"
_EXAMPLE_PATHS = {"exclude": "samples", "unrelated": "apps"}
KEYS = tuple(_EXAMPLE_PATHS)


class BadSettings(Exception):
    """Raised for an invalid settings file. The message gives the file, the line, and the actual and expected value."""


class VerifySettings(NamedTuple):
    exclude: tuple[str, ...] = ()  # the paths that are skipped
    unrelated: tuple[str, ...] = ()
    """The paths that never concern machines, so that `plan --git` accepts a change there that it cannot evaluate."""


def read_settings(files: FileReader, folder: str) -> VerifySettings:
    """Read the settings file, if there is one. Raises BadSettings."""
    path = os.path.normpath(f"{folder}/{SETTINGS_FILE}")
    try:
        text = files.read_text(path)
        content = next(parse_documents(text or "", path), None)
    except UnreadableFile as error:
        raise BadSettings(f"{path}: {error}") from error
    except InvalidYaml as error:
        raise BadSettings(f"{path}:{error.place.line}: is not YAML: {error}") from error
    if content is None:
        return VerifySettings()
    if not isinstance(content.value, dict):
        raise BadSettings(f"{path}: is not a mapping, expected `exclude: [samples]`")

    paths = {}
    for key, node in content.value.items():
        if key not in KEYS:
            suggestion = did_you_mean(key, KEYS)
            raise BadSettings(f"{path}:{node.place.line}: {key} is unknown, expected {' or '.join(KEYS)}{suggestion}")
        if not node.items() or not all(isinstance(item.value, str) and item.value for item in node.items()):
            raise BadSettings(f"{path}:{node.place.line}: {key} is not a list of paths, like [{_EXAMPLE_PATHS[key]}]")
        paths[key] = tuple(item.text() for item in node.items())
    return VerifySettings(**paths)
