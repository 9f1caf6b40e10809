"""Read the config file as one YAML document, and list its errors."""

from pathlib import Path

from guards.shared.located import SourceLocation, YamlNode
from guards.shared.yaml_reading import InvalidYaml
from workflows.yamls.input_files import InputLimitExceeded, ReadFile, parse
from workflows.yamls.mistakes import Mistake


class SiteError(Exception):
    """The config file is unreadable or invalid. The message lists each error with its line, key and expected value."""

    _places: tuple[SourceLocation, ...] = ()


def located_error(message: str, *places: SourceLocation) -> SiteError:
    error = SiteError(message)
    error._places = places
    return error


def error_places(error: SiteError) -> tuple[SourceLocation, ...]:
    """Return the lines that the error names. There are none if it concerns the whole file."""
    return error._places


def format_errors(path: Path, errors: list[Mistake]) -> str:
    """Return a heading with the number of errors in the file, followed by one indented line for each."""
    noun = "error" if len(errors) == 1 else "errors"
    return "\n  ".join([f"{path}: {len(errors)} {noun}", *map(str, errors)])


def read_document(path: Path, read_file: ReadFile) -> YamlNode:
    """Return the file's only YAML document, in which each value knows its line. Raises SiteError."""
    try:
        documents = parse(read_file(path), str(path))
    except OSError as error:
        raise SiteError(f"{path}: cannot be read ({error.strerror})") from error
    except InvalidYaml as error:
        raise located_error(f"{path}:{error.place.line}: not YAML: {error}", error.place) from error
    except InputLimitExceeded as error:
        raise located_error(f"{path}:{error.place.line}: {error} (docs/configuration.md)", error.place) from error

    if len(documents) != 1:
        raise SiteError(f"{path}: {len(documents)} documents, expected one with the keys image and clusters")
    return documents[0]
