"""Evaluate ApplicationSet generators from the tree, without a cluster.

List, git directory and git file generators are expanded, also within matrix and merge. A generator that queries an
external system (a cluster, a git host) leaves its values unresolved.

Argo CD creates one Application from the template for each *parameter set* that a generator produces. For example, the
directory pattern `clusters/*` gives a set for `clusters/homelab`, in which `{{path.basename}}` is `homelab`. Callers
get the sets from `evaluate_generator`, and apply each to the template with `fill_placeholders`.

A result of `[]` means that there are no Applications. A result of `[{}]` means that the parameters are unknown: the one
empty set fills nothing, so the template keeps its placeholders.

With the parameters `{site: {name: lab}}`, both `{{site.name}}` and `{{ .site.name }}` become `lab`. Only lookups are
evaluated. Any other Go template expression stays as it is.
"""

import os
import re
from collections.abc import Iterator, Sized
from functools import partial
from typing import Any

from guards.shared.labels import SELECTOR_OPERATORS, meets_expression
from guards.shared.located import SourceLocation, YamlNode
from guards.shared.yaml_reading import YamlLimitExceeded
from workflows.gitops.appliers.context import RenderContext

MAX_APPLICATIONS = 5_000  # from one ApplicationSet; more raise YamlLimitExceeded

_EMPTY_MAPPING = YamlNode({}, SourceLocation("", 0))

TemplateValues = dict[str, Any]  # the nested parameters of one generated Application
PLACEHOLDER_PATTERN = re.compile(r"\{\{.*?\}\}", re.DOTALL)
_FIELD = re.compile(r"\{\{-?\s*\.?([\w.\[\]-]+)\s*-?\}\}")
"""Matches a plain placeholder such as `{{name}}` or `{{ .path.basename }}`."""
_INDEXED = re.compile(r"\{\{-?\s*index \.([\w.]+) (\d+)\s*-?\}\}")
"""Matches a Go template lookup such as `{{ index .path.segments 1 }}`."""
_OWN_VALUE_KEY = ""
"""The key for the value of a parameter that also has fields: `{{path}}` exists beside `{{path.basename}}`."""


def evaluate_generator(generator: YamlNode, inherited: TemplateValues, context: RenderContext) -> list[TemplateValues]:
    """Return one set of template parameters for each Application that an ApplicationSet generator produces.

    If the repository alone does not determine the parameters, return a single empty set. Inside a matrix
    generator, `inherited` holds the parameters from the previous child generator. Elsewhere it is empty.
    """
    selector = generator.at("selector")
    parameter_sets = _evaluate_without_selector(generator, inherited, context)
    if selector is None:
        return parameter_sets
    # An empty set stands for unknown parameters, which may match.
    return [parameters for parameters in parameter_sets if not parameters or _matches_selector(selector, parameters)]


def _matches_selector(selector: YamlNode, parameters: TemplateValues) -> bool:
    expressions = [(key, "In", [node]) for key, node in selector.entries("matchLabels").items()]
    for entry in selector.items("matchExpressions"):
        expressions.append((entry.text("key"), entry.text("operator"), entry.items("values")))

    for key, operator, nodes in expressions:
        value = _look_up(parameters, key)
        label = None if value is None else _format_value(value)
        listed_values = [node.value for node in nodes if node.value is not None]
        # An invalid operator is not reported here, but evaluated like NotIn.
        known_operator = operator if operator in SELECTOR_OPERATORS else "NotIn"
        if not meets_expression(label, known_operator, listed_values):
            return False
    return True


def _evaluate_without_selector(
    generator: YamlNode, inherited: TemplateValues, context: RenderContext
) -> list[TemplateValues]:
    generator = generator.map_scalars(partial(fill_placeholders, values=inherited))
    if list_generator := generator.at("list"):
        return _evaluate_list(list_generator, context)
    if git := generator.at("git"):
        return _evaluate_git_generator(git, context)
    if matrix := generator.at("matrix"):
        return _evaluate_matrix(matrix.items("generators"), context)
    if merge := generator.at("merge"):
        return _evaluate_merge(merge, context)
    return _unknown_parameters()


def _unknown_parameters() -> list[TemplateValues]:
    """Return one empty set, which yields one Application that keeps its placeholders."""
    return [{}]


def _evaluate_list(generator: YamlNode, context: RenderContext) -> list[TemplateValues]:
    """Return the parameter sets of an ApplicationSet's list generator, from `elements` and `elementsYaml`.

    If `elementsYaml` has an unresolved variable, such as another generator's output, return one empty set.
    """
    elements_yaml = generator.at("elementsYaml")
    if elements_yaml is not None and PLACEHOLDER_PATTERN.search(str(elements_yaml.value)):
        return _unknown_parameters()

    elements = list(generator.items("elements"))
    if elements_yaml is not None:
        for document in context.document_cache.parse_inline(elements_yaml):
            elements += document.items()
    return [element.to_python() for element in elements if element.entries()]


def _evaluate_matrix(generators: list[YamlNode], context: RenderContext) -> list[TemplateValues]:
    """Return all parameter combinations of a matrix generator's child generators.

    The second child may use the first one's values, which take precedence.
    """
    combinations: list[TemplateValues] = [{}]  # the start of the product: one combination without parameters
    for generator in generators:
        extended: list[TemplateValues] = []
        for inherited in combinations:
            for parameters in evaluate_generator(generator, inherited, context):
                extended.append(_deep_merge(parameters, inherited))
            check_application_limit(extended)
        combinations = extended
    return combinations


def check_application_limit(applications: Sized) -> None:
    if len(applications) > MAX_APPLICATIONS:
        raise YamlLimitExceeded(f"{MAX_APPLICATIONS:,} Applications in one ApplicationSet")


def _evaluate_merge(merge: YamlNode, context: RenderContext) -> list[TemplateValues]:
    """Merge each set of the first child generator with the other children's sets that have the same `mergeKeys`."""
    merge_keys = [str(key.value) for key in merge.items("mergeKeys")]
    per_generator = [evaluate_generator(generator, {}, context) for generator in merge.items("generators")]
    if not per_generator:
        return []

    merged = per_generator[0]
    for overrides in per_generator[1:]:
        merged = [_merge_matching(parameters, overrides, merge_keys) for parameters in merged]
    return merged


def _merge_matching(
    parameters: TemplateValues, overrides: list[TemplateValues], merge_keys: list[str]
) -> TemplateValues:
    for override in overrides:
        if all(_look_up(override, key) == _look_up(parameters, key) for key in merge_keys):
            parameters = _deep_merge(parameters, override)
    return parameters


def _deep_merge(base: TemplateValues, override: TemplateValues) -> TemplateValues:
    merged = base | override
    for key, value in override.items():
        if isinstance(value, dict) and isinstance(base.get(key), dict):
            merged[key] = _deep_merge(base[key], value)
    return merged


def _evaluate_git_generator(generator: YamlNode, context: RenderContext) -> list[TemplateValues]:
    if not context.is_this_repository(generator.text("repoURL")):
        return _unknown_parameters()
    read_parameter_sets = _directory_parameters if generator.items("directories") else _file_parameters
    return [_with_generator_values(parameters, generator) for parameters in read_parameter_sets(generator, context)]


def _directory_parameters(generator: YamlNode, context: RenderContext) -> Iterator[TemplateValues]:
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
    included = []
    excluded = []
    for entry in entries:
        if entry.text("exclude") == "True":
            excluded.append(entry.text("path"))
        else:
            included.append(entry.text("path"))
    return included, excluded


def _path_parameters(generator: YamlNode, path: str, filename: str | None = None) -> TemplateValues:
    """Return a git generator's `path` parameters for a folder, or for the file `filename` in it.

    For `clusters/My_Lab`, `path.basename` is `My_Lab` and `path.basenameNormalized` is `my-lab`. The whole path is both
    `{{path}}`, which is stored under `_OWN_VALUE_KEY`, and `{{.path.path}}` in a Go template.
    """
    names = {}
    if filename is not None:
        names["filename"] = filename
    names["basename"] = os.path.basename(path)

    fields: TemplateValues = {_OWN_VALUE_KEY: path, "path": path, "segments": path.split("/"), **names}
    for key, name in names.items():
        fields[f"{key}Normalized"] = re.sub("[^-a-z0-9.]", "-", name.lower()).strip("-.")

    if prefix := generator.text("pathParamPrefix"):
        return {prefix: {"path": fields}}
    return {"path": fields}


def _with_generator_values(parameters: TemplateValues, generator: YamlNode) -> TemplateValues:
    """Add the generator's own `values` to a parameter set. They may refer to the other parameters."""
    extra = {}
    for key, node in generator.entries("values").items():
        extra[key] = _format_value(fill_placeholders(node, parameters).value)
    return {**parameters, "values": extra} if extra else parameters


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


def _look_up(values: object, path: str) -> object:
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


def _format_value(value: object) -> str:
    return str(value).lower() if isinstance(value, bool) else str(value)
