"""Evaluate an ApplicationSet's git generator against the checkout.

The generator selects either folders or files, and each match gives the template parameters of an Application. For
example, `clusters/*` matches the folder `clusters/lab`, for which `{{path.basename}}` is `lab`.
"""

import os
import re
from collections.abc import Iterator

from workflows.verify.appliers.context import RenderContext
from workflows.verify.appliers.placeholders import OWN_VALUE_KEY, TemplateValues, fill_placeholders, format_value
from workflows.yamls.located import SourceLocation, YamlNode

_EMPTY_MAPPING = YamlNode({}, SourceLocation("", 0))


def evaluate_git_generator(generator: YamlNode, context: RenderContext) -> list[TemplateValues]:
    """Return the parameter sets of a git generator that reads this repository."""
    read_parameter_sets = _directory_parameters if generator.items("directories") else _file_parameters
    return [_with_generator_values(parameters, generator) for parameters in read_parameter_sets(generator, context)]


def _directory_parameters(generator: YamlNode, context: RenderContext) -> Iterator[TemplateValues]:
    """Yield the template parameters for each folder that a git directory generator selects."""
    included, excluded = _split_patterns(generator.items("directories"))
    excluded_folders = set(_folders_matching(excluded, context))
    for path in dict.fromkeys(_folders_matching(included, context)):
        is_hidden = any(part.startswith(".") for part in path.split("/"))
        if path not in excluded_folders and not is_hidden:
            yield _path_parameters(generator, path)


def _folders_matching(patterns: list[str], context: RenderContext) -> Iterator[str]:
    for pattern in patterns:
        for path, _ in context.repo_paths.match_folders(pattern):
            yield path


def _file_parameters(generator: YamlNode, context: RenderContext) -> Iterator[TemplateValues]:
    """Yield the template parameters that an ApplicationSet's git file generator produces.

    Each mapping in a matching file gives one set: its own keys, plus parameters such as `path.basename`. An empty file
    gives only the `path` parameters.
    """
    included, excluded = _split_patterns(generator.items("files"))
    for local_path in context.file_paths:
        path = _matching_repo_path(local_path, included, context)
        if not path or _matching_repo_path(local_path, excluded, context):
            continue

        documents = context.document_cache.read_documents(local_path)
        content = documents[0] if documents else _EMPTY_MAPPING
        for mapping in content.items() or [content]:  # a file holds either a list of mappings or a single one
            entries = {key: node.to_python() for key, node in mapping.entries().items()}
            yield entries | _path_parameters(generator, os.path.dirname(path) or ".", filename=os.path.basename(path))


def _matching_repo_path(local_path: str, patterns: list[str], context: RenderContext) -> str | None:
    for pattern in patterns:
        if path := context.repo_paths.match_file(local_path, pattern):
            return path
    return None


def _split_patterns(entries: list[YamlNode]) -> tuple[list[str], list[str]]:
    """Split a git generator's path patterns into two lists: included and excluded."""
    included = [entry.text("path") for entry in entries if entry.text("exclude") != "True"]
    excluded = [entry.text("path") for entry in entries if entry.text("exclude") == "True"]
    return included, excluded


def _path_parameters(generator: YamlNode, path: str, filename: str | None = None) -> TemplateValues:
    """Return a git generator's `path` parameters for a folder, or for the file `filename` in it.

    For `clusters/My_Lab`, `path.basename` is `My_Lab` and `path.basenameNormalized` is `my-lab`. The whole path is both
    `{{path}}`, which is stored under `OWN_VALUE_KEY`, and `{{.path.path}}` in a Go template.
    """
    names = {}
    if filename is not None:
        names["filename"] = filename
    names["basename"] = os.path.basename(path)

    fields: TemplateValues = {OWN_VALUE_KEY: path, "path": path, "segments": path.split("/"), **names}
    for key, name in names.items():
        fields[f"{key}Normalized"] = re.sub("[^-a-z0-9.]", "-", name.lower()).strip("-.")

    if prefix := generator.text("pathParamPrefix"):
        return {prefix: {"path": fields}}
    return {"path": fields}


def _with_generator_values(parameters: TemplateValues, generator: YamlNode) -> TemplateValues:
    """Add the generator's own `values` to a parameter set. They may refer to the other parameters."""
    extra = {
        key: format_value(fill_placeholders(node, parameters).value)
        for key, node in generator.entries("values").items()
    }
    return {**parameters, "values": extra} if extra else parameters
