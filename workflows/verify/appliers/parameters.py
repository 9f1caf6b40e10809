"""Evaluate ApplicationSet generators from the tree, and fill templates with the resulting parameters.

List, git directory and git file generators are expanded, also within matrix and merge. A generator that queries an
external system (a cluster, a git host) leaves its values unresolved.

Argo CD creates one Application from the template for each *parameter set* that a generator produces. For example, the
directory pattern `clusters/*` gives a set for `clusters/homelab`, in which `{{path.basename}}` is `homelab`. Callers
get the sets from `evaluate_generator`, and apply each to the template with `fill_placeholders`.

A result of `[]` means that there are no Applications. A result of `[{}]` means that the parameters are unknown: the one
empty set fills nothing, so the template keeps its placeholders.
"""

import os
import re
from collections.abc import Iterator, Sized
from functools import partial
from typing import Any

from guards.shared.labels import SELECTOR_OPERATORS, meets_expression
from workflows.verify.appliers.context import RenderContext
from workflows.yamls.located import SourceLocation, YamlNode
from workflows.yamls.reading import YamlLimitExceeded

TemplateValues = dict[str, Any]
"""The nested parameters of one generated Application."""
MAX_APPLICATIONS = 5_000
"""The maximum number of Applications that `verify` generates from one ApplicationSet. More raise YamlLimitExceeded."""
PLACEHOLDER_PATTERN = re.compile(r"\{\{.*?\}\}", re.DOTALL)
_FIELD = re.compile(r"\{\{-?\s*\.?([\w.\[\]-]+)\s*-?\}\}")
"""Matches a plain placeholder such as `{{name}}` or `{{ .path.basename }}`."""
_OWN_VALUE_KEY = ""
"""The key for the value of a parameter that also has fields: `{{path}}` exists beside `{{path.basename}}`."""
_EMPTY_MAPPING = YamlNode({}, SourceLocation("", 0))
_INDEXED = re.compile(r"\{\{-?\s*index \.([\w.]+) (\d+)\s*-?\}\}")
"""Matches a Go template lookup such as `{{ index .path.segments 1 }}`."""


def evaluate_generator(generator: YamlNode, inherited: TemplateValues, context: RenderContext) -> list[TemplateValues]:
    """Return one set of template parameters for each Application that an ApplicationSet generator produces.

    If the repository alone does not determine the parameters, return a single empty set.
    """
    selector = generator.at("selector")
    parameter_sets = _unfiltered_values(generator, inherited, context)
    if selector is None:
        return parameter_sets
    # An empty set stands for unknown parameters, which may match.
    return [values for values in parameter_sets if not values or _matches_selector(selector, values)]


def _matches_selector(selector: YamlNode, values: TemplateValues) -> bool:
    """Return whether the values match the generator's label selector."""
    expressions = [(key, "In", [node]) for key, node in selector.entries("matchLabels").items()]
    for entry in selector.items("matchExpressions"):
        expressions.append((entry.text("key"), entry.text("operator"), entry.items("values")))

    for key, operator, nodes in expressions:
        value = _look_up(values, key)
        label = None if value is None else _format_value(value)
        listed = [node.value for node in nodes if node.value is not None]
        known_operator = operator if operator in SELECTOR_OPERATORS else "NotIn"
        if not meets_expression(label, known_operator, listed):
            return False
    return True


def _unfiltered_values(generator: YamlNode, inherited: TemplateValues, context: RenderContext) -> list[TemplateValues]:
    """Return the parameter sets that an ApplicationSet generator produces, before its selector filters them.

    Inside a matrix generator, `inherited` holds the parameters from the previous child generator.
    """
    generator = generator.map_scalars(partial(fill_placeholders, values=inherited))
    if (entries := generator.at("list")) is not None:
        return _list_values(entries, context)
    if (git := generator.at("git")) is not None:
        return _git_values(git, context)
    if (matrix := generator.at("matrix")) is not None:
        return _matrix_values(matrix.items("generators"), context)
    if (merge := generator.at("merge")) is not None:
        return _merge_values(merge, context)
    return [{}]


def _list_values(generator: YamlNode, context: RenderContext) -> list[TemplateValues]:
    """Return the parameter sets of an ApplicationSet's list generator, from `elements` and `elementsYaml`.

    If `elementsYaml` has an unresolved variable, such as another generator's output, return one empty set.
    """
    elements_yaml = generator.at("elementsYaml")
    if elements_yaml is not None and PLACEHOLDER_PATTERN.search(str(elements_yaml.value)):
        return [{}]

    elements = list(generator.items("elements"))
    if elements_yaml is not None:
        for document in context.document_cache.parse_inline(elements_yaml):
            elements += document.items()
    return [element.to_python() for element in elements if element.entries()]


def _git_values(git: YamlNode, context: RenderContext) -> list[TemplateValues]:
    """Return the parameter sets of a git generator, or one empty set if it reads another repository."""
    if not context.is_this_repository(git.text("repoURL")):
        return [{}]
    read_values = _directory_values if git.items("directories") else _file_values
    return [_with_extra_values(values, git) for values in read_values(git, context)]


def _directory_values(git: YamlNode, context: RenderContext) -> Iterator[TemplateValues]:
    """Yield the template parameters for each folder that a git directory generator selects."""
    included, excluded = _split_patterns(git.items("directories"))
    excluded_folders = set(_folders_matching(excluded, context))
    for path in dict.fromkeys(_folders_matching(included, context)):
        is_hidden = any(part.startswith(".") for part in path.split("/"))
        if path not in excluded_folders and not is_hidden:
            yield _path_values(git, path)


def _folders_matching(patterns: list[str], context: RenderContext) -> Iterator[str]:
    for pattern in patterns:
        for path, _ in context.repo_paths.match_folders(pattern):
            yield path


def _file_values(git: YamlNode, context: RenderContext) -> Iterator[TemplateValues]:
    """Yield the template parameters that an ApplicationSet's git file generator produces.

    Each mapping in a matching file gives one set: its own keys, plus parameters such as `path.basename`. An empty file
    gives only the `path` parameters.
    """
    included, excluded = _split_patterns(git.items("files"))
    for file in context.file_paths:
        path = _path_matching(file, included, context)
        if not path or _path_matching(file, excluded, context):
            continue

        documents = context.document_cache.read_documents(file)
        content = documents[0] if documents else _EMPTY_MAPPING
        for mapping in content.items() or [content]:
            entries = {key: node.to_python() for key, node in mapping.entries().items()}
            yield entries | _path_values(git, os.path.dirname(path) or ".", filename=os.path.basename(path))


def _path_matching(file: str, patterns: list[str], context: RenderContext) -> str | None:
    for pattern in patterns:
        if path := context.repo_paths.match_file(file, pattern):
            return path
    return None


def _split_patterns(entries: list[YamlNode]) -> tuple[list[str], list[str]]:
    """Split a git generator's path patterns into two lists: included and excluded."""
    included = [entry.text("path") for entry in entries if entry.text("exclude") != "True"]
    excluded = [entry.text("path") for entry in entries if entry.text("exclude") == "True"]
    return included, excluded


def _path_values(git: YamlNode, path: str, filename: str | None = None) -> TemplateValues:
    """Return a git generator's `path` parameters for a folder, or for the file `filename` in it."""
    names = {}
    if filename is not None:
        names["filename"] = filename
    names["basename"] = os.path.basename(path)

    fields: TemplateValues = {_OWN_VALUE_KEY: path, "path": path, "segments": path.split("/"), **names}
    for key, name in names.items():
        fields[f"{key}Normalized"] = re.sub("[^-a-z0-9.]", "-", name.lower()).strip("-.")

    if prefix := git.text("pathParamPrefix"):
        return {prefix: {"path": fields}}
    return {"path": fields}


def _with_extra_values(values: TemplateValues, generator: YamlNode) -> TemplateValues:
    """Add the generator's own `values` to a parameter set. They may refer to the other parameters."""
    extra = {
        key: _format_value(fill_placeholders(node, values).value) for key, node in generator.entries("values").items()
    }
    return {**values, "values": extra} if extra else values


def _matrix_values(generators: list[YamlNode], context: RenderContext) -> list[TemplateValues]:
    """Return all parameter combinations of a matrix generator's child generators.

    The second child may use the first one's values, which take precedence.
    """
    combinations: list[TemplateValues] = [{}]
    for generator in generators:
        extended: list[TemplateValues] = []
        for inherited in combinations:
            extended += [_deep_merge(values, inherited) for values in evaluate_generator(generator, inherited, context)]
            check_application_limit(extended)
        combinations = extended
    return combinations


def check_application_limit(applications: Sized) -> None:
    """Raise YamlLimitExceeded if an ApplicationSet generates more Applications than the limit."""
    if len(applications) > MAX_APPLICATIONS:
        raise YamlLimitExceeded(f"{MAX_APPLICATIONS:,} Applications in one ApplicationSet")


def _merge_values(merge: YamlNode, context: RenderContext) -> list[TemplateValues]:
    """Evaluate an ApplicationSet's merge generator, and return its parameter sets.

    Each set of the first child generator is merged with the other children's sets that have the same values for
    `mergeKeys`.
    """
    keys = [str(key.value) for key in merge.items("mergeKeys")]
    per_generator = [evaluate_generator(generator, {}, context) for generator in merge.items("generators")]
    if not per_generator:
        return []

    merged = per_generator[0]
    for overrides in per_generator[1:]:
        merged = [_merge_matching(values, overrides, keys) for values in merged]
    return merged


def _merge_matching(values: TemplateValues, others: list[TemplateValues], keys: list[str]) -> TemplateValues:
    for other in others:
        if all(_look_up(other, key) == _look_up(values, key) for key in keys):
            values = _deep_merge(values, other)
    return values


def _deep_merge(base: TemplateValues, override: TemplateValues) -> TemplateValues:
    """Merge `override` over `base` recursively."""
    merged = base | override
    for key, value in override.items():
        if isinstance(value, dict) and isinstance(base.get(key), dict):
            merged[key] = _deep_merge(base[key], value)
    return merged


def fill_placeholders(node: YamlNode, values: TemplateValues) -> YamlNode:
    """Replace the `{{ }}` placeholders in a scalar with their values. Unknown placeholders stay as they are."""
    if not isinstance(node.value, str) or "{{" not in node.value:
        return node
    text = _INDEXED.sub(lambda match: _resolve_placeholder(match, values, f"{match[1]}[{match[2]}]"), node.value)
    text = _FIELD.sub(lambda match: _resolve_placeholder(match, values, match[1]), text)
    return YamlNode(text, node.place, node.style)


def _resolve_placeholder(match: re.Match[str], values: TemplateValues, path: str) -> str:
    value = _look_up(values, path)
    if isinstance(value, dict):
        value = value.get(_OWN_VALUE_KEY)
    if value is None or isinstance(value, list):
        return match[0]  # the placeholder stays
    return _format_value(value)


def _look_up(values: Any, path: str) -> Any:
    """Look up a path such as `a.b` or `a[0]`, or a literal key with dots. Return None if it is absent."""
    if isinstance(values, dict) and path in values:
        return values[path]

    # A git generator's `{{path[1]}}` is short for the second segment of its path.
    full_path = path.replace("path[", "path.segments[")
    current = values
    for part in re.findall(r"[^.\[\]]+", full_path):
        if isinstance(current, list) and part.isdecimal() and int(part) < len(current):
            current = current[int(part)]
        elif isinstance(current, dict) and part in current:
            current = current[part]
        else:
            return None
    return current


def _format_value(value: Any) -> str:
    return str(value).lower() if isinstance(value, bool) else str(value)
