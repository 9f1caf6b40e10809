"""The rules for what the user's `customize` function may do to `spec.templates`.

- It may insert steps into the entrypoint, but not beside a generated step or after the last one.
- It must keep every generated template, and may edit only the fields that `customize_fields` allows.
- It may add a template under a name that is not reserved, with its own ServiceAccount if it runs a pod.
- Whatever it adds may call only added templates.

Each check yields phrases that say what the function does wrong. They call a generated template a "step".
"""

from collections.abc import Iterator
from itertools import chain
from typing import Any

from workflows.manifests import captions
from workflows.manifests.customize_fields import check_template_fields
from workflows.manifests.metadata import RUNNER_ACCOUNT, Manifest

_ANY_TEMPLATE_REF = "(templateRef)"
"""Stands for any `templateRef` among the names of the called templates."""


def check_templates(generated_spec: Manifest, customized_spec: Manifest) -> Iterator[str]:
    """Compare the generated spec with the customized one, and yield a phrase for each refused change."""
    generated_templates = {template["name"]: template for template in generated_spec["templates"]}
    customized_names = [template.get("name", "") for template in customized_spec.get("templates", [])]
    for name in generated_templates:
        if name not in customized_names:
            yield f"removes or renames step {name}"
        elif customized_names.count(name) > 1:
            yield f"repeats step {name}"

    for name, template in zip(customized_names, customized_spec.get("templates", []), strict=True):
        if name == generated_spec["entrypoint"]:
            generated_groups = generated_templates[name]["steps"]
            customized_groups = template.get("steps", [])
            yield from _check_step_order(generated_groups, customized_groups)
            # The steps have just been checked, so only the entrypoint's other fields are compared.
            yield from check_template_fields(
                generated_templates[name], template | {"steps": generated_groups}, f"step {name}"
            )
        elif name in generated_templates:
            yield from check_template_fields(generated_templates[name], template, f"step {name}")
        else:
            yield from _check_added_template(name, template)
    yield from _check_calls(
        _find_additions(generated_spec, customized_spec, generated_templates), generated_templates, customized_names
    )


def _find_additions(
    generated_spec: Manifest, customized_spec: Manifest, generated_templates: dict[str, Manifest]
) -> list[Manifest]:
    """Return the lifecycle hooks, steps and templates that the user has added. Each of them can call a template."""
    additions = [
        hook for event, hook in customized_spec.get("hooks", {}).items() if event not in generated_spec["hooks"]
    ]
    for template in customized_spec.get("templates", []):
        name = template.get("name", "")
        if name == generated_spec["entrypoint"]:
            additions += _added_steps(generated_templates[name]["steps"], template.get("steps", []))
        elif name not in generated_templates:
            additions.append(template)
    return additions


def _generated_step_names(groups: list[Any]) -> list[str]:
    """Return the steps' names. Argo nests steps in parallel groups, but each generated group has only one step."""
    return [group[0]["name"] for group in groups]


def _added_steps(generated_groups: list[Any], customized_groups: list[Any]) -> Iterator[Manifest]:
    generated_names = _generated_step_names(generated_groups)
    for group in customized_groups:
        for step in group:
            if step.get("name") not in generated_names:
                yield step


def _check_added_template(name: str, template: Manifest) -> Iterator[str]:
    if captions.is_reserved_template_name(name):  # a run's result is read from the nodes of such templates
        yield f"adds a template {name}, whose name is reserved"
    runs_a_pod = template.keys() & {"container", "containerSet", "script", "resource"}
    if runs_a_pod and template.get("serviceAccountName", RUNNER_ACCOUNT) == RUNNER_ACCOUNT:
        yield f"adds a template {name} without a ServiceAccount of its own, so it could write permits"


def _check_calls(
    additions: list[Any], generated_templates: dict[str, Manifest], customized_names: list[str]
) -> Iterator[str]:
    """Allow the added parts to call only added templates."""
    for name in dict.fromkeys(_called_templates(additions)):
        if name == _ANY_TEMPLATE_REF:  # a run's result is read from its nodes by their templates' names
            yield "uses a templateRef, whose steps could be taken for ours; call it from a hook instead"
        elif name in generated_templates:
            yield f"calls step {name} from another place, without its conditions"
        elif name not in customized_names:
            yield f"calls a template {name} that it does not add"


def _check_step_order(generated_groups: list[Any], customized_groups: list[Any]) -> Iterator[str]:
    """Allow further groups of steps between the generated ones, which stay alone in their groups."""
    changed = _generated_step_names([group for group in generated_groups if group not in customized_groups])
    generated_names = _generated_step_names(generated_groups)
    customized_names = [step.get("name") for step in chain.from_iterable(customized_groups)]
    customized_order = [name for name in customized_names if name in generated_names]

    if changed:
        yield f"removes step {', '.join(changed)}, changes its conditions or arguments, or runs a step beside it"
    elif customized_order != generated_names:
        yield "reorders or repeats the steps"
    elif customized_groups[-1] != generated_groups[-1]:
        yield f"adds a step after {generated_names[-1]}, which must be the last so that a terminated run fails"


def _called_templates(part: Any) -> Iterator[str]:
    """Yield the names of the templates that the steps, tasks and lifecycle hooks in a part of the manifest call."""
    if isinstance(part, list):
        for element in part:
            yield from _called_templates(element)
    elif isinstance(part, dict):
        for key, value in part.items():
            if key in ("template", "onExit") and isinstance(value, str):
                yield value
            elif key == "templateRef":
                yield _ANY_TEMPLATE_REF
            elif key in ("steps", "dag", "tasks", "inline"):
                yield from _called_templates(value)
            elif key == "hooks":
                yield from _called_templates(list(value.values()))
