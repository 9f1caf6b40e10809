"""Find the inputs that a hook reads, such as `machine`, and warn about those that are empty in its phase.

`function` is the syntax tree of the user's Python function, or None for any other kind of hook.
"""

import ast
import re
from collections.abc import Iterator

from guards.shared.hooks import HOOK_INPUTS, Phase
from workflows.manifests.hook_values import format_phases_with_value, is_always_empty
from workflows.site import Site
from workflows.site.hook_code import find_hook_phases
from workflows.site.hooks import Hook


def used_values(hook: Hook, function: ast.FunctionDef | None) -> list[str]:
    """Return the values that a hook reads: as parameters, from `**values`, or from a container's variables."""
    if function is None:
        text = hook.container.model_dump_json() if hook.container else ""
        return [name for name in HOOK_INPUTS if _mentions_value(text, name)]

    variables = {node.id for node in ast.walk(function) if isinstance(node, ast.Name)}
    parameters = {parameter.arg for parameter in function.args.args + function.args.kwonlyargs}
    used = variables & parameters
    if function.args.kwarg:
        lookup = rf"\b{function.args.kwarg.arg}(?:\[|\.get\()['\"](\w+)"  # values["name"] or values.get("name")
        used.update(re.findall(lookup, ast.unparse(function)))
    return [name for name in HOOK_INPUTS if name in used]


def _mentions_value(text: str, name: str) -> bool:
    """Return whether the text refers to a hook value, as `ROLLOUT_MACHINE` and `inputs.parameters.machine` do."""
    return bool(re.search(rf"ROLLOUT_{name.upper()}\b|inputs\.parameters\.{name}\b", text))


def empty_value_warnings(site: Site, phase: Phase, hook: Hook, function: ast.FunctionDef | None) -> Iterator[str]:
    """Warn about a value that is always empty in the hook's phase, such as `successor` in `beforeMachine`.

    There is no warning if the parameter is optional, and the same code also runs in a phase that sets the value.
    """
    required = list(hook.inputs)
    if function:
        required += _parameters_without_default(function.args)
    for name in dict.fromkeys(required + used_values(hook, function)):
        phases = [phase] if name in required else find_hook_phases(site, hook)
        if all(is_always_empty(name, candidate) for candidate in phases):
            advice = f"use it only in {format_phases_with_value(name)}"
            yield f"it uses {name}, which is always empty in {phase}. Next: {advice}"


def _parameters_without_default(signature: ast.arguments) -> Iterator[str]:
    first_default = len(signature.args) - len(signature.defaults)
    for parameter in signature.args[:first_default]:
        yield parameter.arg
    for parameter, default in zip(signature.kwonlyargs, signature.kw_defaults, strict=True):
        if default is None:
            yield parameter.arg
