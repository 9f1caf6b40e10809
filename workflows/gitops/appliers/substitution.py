"""Flux `postBuild` substitution of `${NAME}` and `${NAME:=default}` in every object before it is applied.

This follows fluxcd/pkg/envsubst, which differs from a shell: an empty value takes the default with any operator, `$$`
is a literal dollar, and an invalid variable fails the whole Kustomization.

A caller passes each object to `PostBuildVariables.substitute`, and then reads the problems from the attributes.

A source of variables is *unreadable* if it is a Secret, or is not in the repository. If no readable
source defines ZONE, the result depends on whether an unreadable one might:

                    all sources are readable    a source is unreadable
    ${ZONE}         "", and ZONE is unset       left as it is; ZONE is uncertain, and the object is unresolved
    ${ZONE:=lab}    "lab"                       "lab"; ZONE is uncertain

Flux also has the string operators of a shell. If VERSION is `v1.33`, then `${VERSION^}` is `V1.33`, `${VERSION#v}` is
`1.33`, and `${VERSION:0:2}` is `v1`.
"""

import re
from collections.abc import Iterable
from fnmatch import fnmatchcase

from guards.shared.located import YamlNode
from guards.shared.yaml_reading import parse_plain_scalar
from workflows.gitops.objects import Object, ObjectKey

_ARGUMENT = r"(?:[^$}]|\$(?!\{))"
"""Matches one character of an operator's argument: anything but the closing `}` or the start of a nested variable."""
_VARIABLE = re.compile(
    r"\$\$"  # an escaped dollar
    r"|\$\{(\w+)(?:"  # or a variable's name, with at most one of:
    r"(\^\^?|,,?)"  # a case operator, as in ${NAME^^}
    rf"|(:[=?+-]|=)({_ARGUMENT}*)"  # a default, as in ${NAME:=lab}
    rf"|(//?|##?|%%?|:)({_ARGUMENT}+)"  # a string function, as in ${NAME#v}
    r")?\}"
)
"""Matches `$$` or an innermost variable. Groups: name, case operator, default operator, default, function, argument."""
_MAX_NESTING = 5  # the maximum depth to which variables may be nested in default values, as in `${A:=${B:=x}}`
_LITERAL_DOLLAR = "\0"  # hides an escaped `$` from the later passes over nested variables
_UNRESOLVED_DOLLAR = "\1"  # hides the `$` of a variable that stays in the text, so that it is not reported as invalid
_OPT_OUT_KEY = "kustomize.toolkit.fluxcd.io/substitute"

VariableSource = tuple[YamlNode, Object | None]
"""A Flux `substituteFrom` entry, and the ConfigMap or Secret that it names (None if that is not in the repository)."""


class _UncertainVariables:
    """The variables of one object that only an unreadable source can define."""

    def __init__(self) -> None:
        self.names: set[str] = set()
        self.without_default: set[str] = set()


class PostBuildVariables:
    """The postBuild variables of a Flux Kustomization, and the problems found while substituting them."""

    def __init__(self, kustomization: YamlNode, sources: Iterable[VariableSource] = ()) -> None:
        self.values: dict[str, str] = {}
        self.unreadable_source_names: list[str] = []
        self.uncertain_names: set[str] = set()
        """The variables of checked objects that an unreadable `substituteFrom` source, such as a Secret, may set."""
        self.invalid_nodes: list[YamlNode] = []  # strings with invalid variable syntax, on which Flux fails
        self.unset_nodes_by_name: dict[str, YamlNode] = {}  # the first use of each without a value or a default
        self.unresolved_object_keys: set[ObjectKey] = set()
        """The objects in which a variable is left, because only an unreadable source can have its value."""

        for entry, source in sources:
            if source is None or source.kind != "ConfigMap":
                self.unreadable_source_names.append(f"{entry.text('kind')} {entry.text('name')}")
            else:
                self._add_values(source.root.entries("data"))
        self._add_values(kustomization.entries("spec", "postBuild", "substitute"))

    def _add_values(self, pairs: dict[str, YamlNode]) -> None:
        self.values |= {key: _format_scalar(node).replace("\n", "") for key, node in pairs.items()}

    def substitute(self, item: Object) -> Object:
        """Return the object with its variables substituted, and record those that are invalid, unset or uncertain."""
        opt_outs = [item.root.text("metadata", field, _OPT_OUT_KEY) for field in ("labels", "annotations")]
        if "disabled" in opt_outs:
            return item
        if not self.values and not self.unreadable_source_names:  # Flux skips substitution without variables
            return item

        uncertain = _UncertainVariables()
        root = item.root.map_scalars(lambda node: self._substitute_scalar(node, uncertain))
        substituted = Object(root, item.former_names)
        if item.is_checked_kind:  # warn only about the kinds that `verify` checks
            self.uncertain_names |= uncertain.names
        if uncertain.without_default:
            self.unresolved_object_keys.add(substituted.key)
        return substituted

    def _substitute_scalar(self, node: YamlNode, uncertain: _UncertainVariables) -> YamlNode:
        """Substitute the variables in a scalar. Flux reparses the YAML, so a quoted number becomes a number."""
        if not isinstance(node.value, str) or "$" not in node.value:
            return node

        text = node.value
        for _ in range(_MAX_NESTING):  # each pass expands the innermost variables
            text = _VARIABLE.sub(lambda match: self._expand_variable(match, node, uncertain), text)
        if "${" in text:
            self.invalid_nodes.append(node)
        text = text.replace(_LITERAL_DOLLAR, "$").replace(_UNRESOLVED_DOLLAR, "$")
        return YamlNode(parse_plain_scalar(text), node.place, node.style)

    def _expand_variable(self, match: re.Match[str], node: YamlNode, uncertain: _UncertainVariables) -> str:
        """Return the text that replaces one match of `_VARIABLE`, and record the variable if it has no known value."""
        name, case_operator, default_operator, default, function, argument = match.groups()
        if name is None:  # the match is `$$`
            return _LITERAL_DOLLAR

        if name not in self.values and self.unreadable_source_names:
            uncertain.names.add(name)
            if not default:
                uncertain.without_default.add(name)
                return _UNRESOLVED_DOLLAR + match[0].removeprefix("$")
        elif name not in self.values and not default_operator:
            self.unset_nodes_by_name.setdefault(name, node)

        value = self.values.get(name, "")
        if case_operator:
            return _apply_case_operator(value, case_operator)
        if function:
            return _apply_string_function(value, function, argument)
        return value or default or ""


def _format_scalar(node: YamlNode) -> str:
    if isinstance(node.value, bool):
        return str(node.value).lower()
    return "" if node.value is None else str(node.value)


def _apply_case_operator(value: str, case: str) -> str:
    """Apply a case operator: `^` and `,` raise and lower the first letter, `^^` and `,,` the whole value."""
    convert = str.upper if case.startswith("^") else str.lower
    if case in ("^^", ",,"):
        return convert(value)
    return convert(value[:1]) + value[1:]


def _apply_string_function(value: str, function: str, argument: str) -> str:
    """Apply a shell-style string function: `:` slices, `/` replaces, `#` strips a prefix and `%` a suffix."""
    if function == ":":
        start, _, length = argument.partition(":")
        return _substring(value, start, length)
    if function[0] == "/":
        old, _, new = argument.partition("/")
        if function == "//":
            return value.replace(old, new)
        return value.replace(old, new, 1)

    lengths = list(range(1, len(value) + 1))
    if function in ("##", "%%"):  # longest match instead of shortest
        lengths.reverse()
    for size in lengths:
        if function.startswith("#") and fnmatchcase(value[:size], argument):
            return value[size:]
        if function.startswith("%") and fnmatchcase(value[-size:], argument):
            return value[:-size]
    return value


def _substring(value: str, start: str, length: str) -> str:
    """Evaluate `${NAME:start}` or `${NAME:start:length}`. Bounds that are not plain digits leave the value as it is."""
    if not start.isdecimal():
        return value
    if length and not length.isdecimal():
        return value
    rest = value[int(start) :]
    return rest[: int(length)] if length else rest
