"""Write and read the files of `rehearse --save` and `--snapshot`, each of which holds one blueprint."""

from pathlib import Path

from pydantic import ValidationError

from workflows.rehearse.blueprint import Blueprint
from workflows.site.sections.forms import PATTERN_DESCRIPTIONS
from workflows.yamls.input_files import InputLimitExceeded, parse, read_text
from workflows.yamls.mistakes import format_validation_errors
from workflows.yamls.plain import dump
from workflows.yamls.reading import InvalidYaml

FILE_MARKER = "# A cluster for rehearsals"
"""The text with which every snapshot file begins. Only such a file may be overwritten."""
FILE_HEADER = f"""\
{FILE_MARKER}: capi-rollout rehearse --snapshot {{path}}
# Pools, machine start and deletion times, and run parameters. Contains no secrets.
"""


class BadSnapshot(Exception):
    """The snapshot file cannot be used.

    The message names the file and each invalid key, with what was seen and expected.
    """


def save(blueprint: Blueprint, path: Path) -> None:
    """Write the cluster description to a `--snapshot` file.

    Raises BadSnapshot instead of overwriting a file that is not a snapshot. May also raise OSError.
    """
    if path.exists() and not _is_snapshot(path):
        raise BadSnapshot(f"{path} already exists and is not a snapshot")
    document = blueprint.model_dump(mode="json", by_alias=True, exclude_none=True)
    path.write_text(FILE_HEADER.format(path=path) + dump(document), encoding="utf-8")


def _is_snapshot(path: Path) -> bool:
    with path.open(encoding="utf-8", errors="replace") as file:
        return file.read(len(FILE_MARKER)) == FILE_MARKER


def load(path: Path) -> Blueprint:
    """Read a snapshot file. Raises BadSnapshot."""
    try:
        documents = parse(read_text(path), str(path))
    except (OSError, UnicodeDecodeError) as error:
        reason = error.strerror if isinstance(error, OSError) else "not UTF-8 text"
        raise BadSnapshot(f"{path}: cannot be read ({reason})") from error
    except InvalidYaml as error:
        raise BadSnapshot(f"{path}:{error.place.line}: not YAML: {error}") from error
    except InputLimitExceeded as error:
        raise BadSnapshot(f"{path}:{error.place.line}: {error}") from error

    if len(documents) != 1:
        raise BadSnapshot(f"{path}: {len(documents)} documents, expected one with the keys cluster and controlPlane")
    try:
        return Blueprint.model_validate(documents[0].to_python())
    except ValidationError as error:
        mistakes = format_validation_errors(documents[0], Blueprint, error, PATTERN_DESCRIPTIONS)
        raise BadSnapshot("\n  ".join(map(str, mistakes))) from error
