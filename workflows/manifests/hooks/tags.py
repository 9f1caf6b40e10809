"""Find mistakes in the `{{...}}` tags of a hook's template.

Argo replaces a tag such as `{{inputs.parameters.machine}}` with a value. If the template does not declare that
input, Argo rejects the whole WorkflowTemplate, and no cluster can start a run. Argo also replaces tags in the
hook's `with` constants, which their author may have meant as plain text.
"""

import json
import re
from collections.abc import Iterator

from guards.kube.fields import get_list
from guards.shared.argo.hooks import CALL_PARAMETER
from guards.shared.messages.text import did_you_mean
from workflows.manifests.metadata import Manifest
from workflows.manifests.user_code_error import UserCodeError
from workflows.site.sections.hooks import Hook

_TAG = re.compile(r"\{\{ *(.*?) *\}\}")
_INPUT_REFERENCE = re.compile(r"inputs\.parameters\.([\w-]+)")
_SUBSTITUTION = re.compile(r"\{\{.*?\}\}|\$\(\w+\)|\$\$", re.DOTALL)
"""Matches the text that Argo (`{{...}}`) or Kubernetes (`$(NAME)` and `$$`) may replace."""


def require_declared_inputs(hook: Hook, template: Manifest) -> None:
    """Raise `UserCodeError` if a tag refers to an input that is not declared."""
    input_names = _declared_inputs(template)
    for name in _referenced_inputs(json.dumps(template)):
        if name not in input_names:
            raise _undeclared_input_error(hook, name, input_names)

    # The calling step passes the `with` constants, and `call` is the only input that exists there.
    for key, text in _constants_passed_as_inputs(hook, template):
        for name in _referenced_inputs(text):
            if name == CALL_PARAMETER:
                continue
            cause = f"`with.{key}` uses {{{{inputs.parameters.{name}}}}}, but `with` cannot refer to an input"
            raise UserCodeError(cause, "use that tag in the hook's own command or template instead")


def _undeclared_input_error(hook: Hook, name: str, input_names: list[str]) -> UserCodeError:
    cause = f"it uses {{{{inputs.parameters.{name}}}}}, but has no input {name}"
    if name in hook.values:  # a run provides the value, so only the declaration is missing
        return UserCodeError(cause, f'add Parameter(name="{name}") to its `inputs`')

    if hook.container:
        advice = f"add {name} to `with`, or use one of {', '.join(hook.values)}"
    else:
        advice = f"correct the name, or add {name} to its `inputs` and to `with`"
    hint = did_you_mean(name, [*input_names, *hook.values]).rstrip("?")
    return UserCodeError(cause + hint, advice)


def tag_warnings(hook: Hook, template: Manifest) -> Iterator[str]:
    """Yield a warning for each tag that Argo accepts, but that may not do what its author meant."""
    for key, text in _constants_passed_as_inputs(hook, template):
        if match := _SUBSTITUTION.search(text):
            expander = "Argo" if match[0].startswith("{") else "Kubernetes"
            yield (
                f"`with.{key}` is not passed as constant text, because {expander} may replace {match[0]}. "
                "Next: unless you want that, remove it, or use a @script function, which gets the exact text"
            )

    for tag in _TAG.findall(json.dumps(template)):
        is_expression = tag.startswith("=")
        has_fallback = "??" in tag
        if not is_expression or has_fallback:
            continue
        # Unlike in a plain tag, a hyphen in an expression is a minus sign, and ends the name.
        for name in re.findall(r"inputs\.parameters\.(\w+)", tag):
            if name not in _declared_inputs(template):
                problem = f"an expression uses inputs.parameters.{name}, but it has no such input"
                yield f"{problem}. Next: correct or declare it"


def _declared_inputs(template: Manifest) -> list[str]:
    return [parameter["name"] for parameter in get_list(template, "inputs", "parameters")]


def _constants_passed_as_inputs(hook: Hook, template: Manifest) -> list[tuple[str, str]]:
    """Return the entries of `with` that Argo passes as inputs. The rest are written into a function's script."""
    return [(key, text) for key, text in hook.with_.items() if key in _declared_inputs(template)]


def _referenced_inputs(text: str) -> list[str]:
    """Return the NAME of each `{{inputs.parameters.NAME}}` in a text."""
    matches = map(_INPUT_REFERENCE.fullmatch, _TAG.findall(text))
    return [match[1] for match in matches if match]
