"""Evaluate ApplicationSet generators from the tree, without a cluster.

List, git directory and git file generators are expanded, also within matrix and merge. A generator that queries an
external system (a cluster, a git host) leaves its values unresolved.

Argo CD creates one Application from the template for each *parameter set* that a generator produces. For example, the
directory pattern `clusters/*` gives a set for `clusters/homelab`, in which `{{path.basename}}` is `homelab`. Callers
get the sets from `evaluate_generator`, and apply each to the template with `fill_placeholders`.

A result of `[]` means that there are no Applications. A result of `[{}]` means that the parameters are unknown: the one
empty set fills nothing, so the template keeps its placeholders.
"""

from collections.abc import Sized
from functools import partial

from guards.shared.labels import SELECTOR_OPERATORS, meets_expression
from workflows.verify.appliers.context import RenderContext
from workflows.verify.appliers.git_generator import evaluate_git_generator
from workflows.verify.appliers.placeholders import (
    PLACEHOLDER_PATTERN,
    TemplateValues,
    fill_placeholders,
    format_value,
    look_up,
)
from workflows.yamls.located import YamlNode
from workflows.yamls.reading import YamlLimitExceeded

MAX_APPLICATIONS = 5_000
"""The maximum number of Applications that `verify` generates from one ApplicationSet. More raise YamlLimitExceeded."""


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
    """Return whether the parameters match the generator's label selector."""
    expressions = [(key, "In", [node]) for key, node in selector.entries("matchLabels").items()]
    for entry in selector.items("matchExpressions"):
        expressions.append((entry.text("key"), entry.text("operator"), entry.items("values")))

    for key, operator, nodes in expressions:
        value = look_up(parameters, key)
        label = None if value is None else format_value(value)
        listed_values = [node.value for node in nodes if node.value is not None]
        # An invalid operator is not reported here, but evaluated like NotIn.
        known_operator = operator if operator in SELECTOR_OPERATORS else "NotIn"
        if not meets_expression(label, known_operator, listed_values):
            return False
    return True


def _evaluate_without_selector(
    generator: YamlNode, inherited: TemplateValues, context: RenderContext
) -> list[TemplateValues]:
    """Return the parameter sets that an ApplicationSet generator produces, before its selector filters them.

    Inside a matrix generator, `inherited` holds the parameters from the previous child generator.
    """
    generator = generator.map_scalars(partial(fill_placeholders, values=inherited))
    if (list_generator := generator.at("list")) is not None:
        return _evaluate_list(list_generator, context)
    if (git := generator.at("git")) is not None:
        is_local = context.is_this_repository(git.text("repoURL"))
        return evaluate_git_generator(git, context) if is_local else _unknown_parameters()
    if (matrix := generator.at("matrix")) is not None:
        return _evaluate_matrix(matrix.items("generators"), context)
    if (merge := generator.at("merge")) is not None:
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
            extended += [
                _deep_merge(parameters, inherited) for parameters in evaluate_generator(generator, inherited, context)
            ]
            check_application_limit(extended)
        combinations = extended
    return combinations


def check_application_limit(applications: Sized) -> None:
    """Raise YamlLimitExceeded if an ApplicationSet generates more Applications than the limit."""
    if len(applications) > MAX_APPLICATIONS:
        raise YamlLimitExceeded(f"{MAX_APPLICATIONS:,} Applications in one ApplicationSet")


def _evaluate_merge(merge: YamlNode, context: RenderContext) -> list[TemplateValues]:
    """Evaluate an ApplicationSet's merge generator, and return its parameter sets.

    Each set of the first child generator is merged with the other children's sets that have the same values for
    `mergeKeys`.
    """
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
        if all(look_up(override, key) == look_up(parameters, key) for key in merge_keys):
            parameters = _deep_merge(parameters, override)
    return parameters


def _deep_merge(base: TemplateValues, override: TemplateValues) -> TemplateValues:
    """Merge `override` over `base` recursively."""
    merged = base | override
    for key, value in override.items():
        if isinstance(value, dict) and isinstance(base.get(key), dict):
            merged[key] = _deep_merge(base[key], value)
    return merged
