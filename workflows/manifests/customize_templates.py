"""The rules for what the user's `customize` function may do to `spec.templates`.

- It may insert steps into the entrypoint, but not beside a generated step or after the last one.
- It must keep every generated template, and may edit only the fields that `customize_fields` allows.
- It may add a template under a name that is not reserved, with its own ServiceAccount if it runs a pod.
- Whatever it adds may call only added templates.
"""

from collections.abc import Iterator
from itertools import chain
from typing import Any

from workflows.manifests import captions
from workflows.manifests.customize_fields import check_template_fields
from workflows.manifests.metadata import RUNNER_ACCOUNT, Manifest

_ANY_TEMPLATE_REF = "(templateRef)"
"""Stands for any `templateRef` among the names of the called templates."""


def check_templates(old: Manifest, new: Manifest) -> Iterator[str]:
    """Compare the generated spec (`old`) with the customized one, and yield a phrase for each refused change."""
    generated = {template["name"]: template for template in old["templates"]}
    names = [template.get("name", "") for template in new.get("templates", [])]
    for name in generated:
        if name not in names:
            yield f"removes or renames step {name}"
        elif names.count(name) > 1:
            yield f"repeats step {name}"

    for name, template in zip(names, new.get("templates", []), strict=True):
        if name == old["entrypoint"]:
            old_groups = generated[name]["steps"]
            new_groups = template.get("steps", [])
            yield from _check_step_order(old_groups, new_groups)
            # The steps have just been checked, so only the entrypoint's other fields are compared.
            yield from check_template_fields(generated[name], template | {"steps": old_groups}, f"step {name}")
        elif name in generated:
            yield from check_template_fields(generated[name], template, f"step {name}")
        else:
            yield from _check_added_template(name, template)
    yield from _check_calls(_added_parts(old, new, generated), generated, names)


def _added_parts(old: Manifest, new: Manifest, generated: dict[str, Manifest]) -> list[Manifest]:
    """Return the lifecycle hooks, steps and templates that the user has added. Each of them can call a template."""
    additions = [hook for event, hook in new.get("hooks", {}).items() if event not in old["hooks"]]
    for template in new.get("templates", []):
        name = template.get("name", "")
        if name == old["entrypoint"]:
            additions += _added_steps(generated[name]["steps"], template.get("steps", []))
        elif name not in generated:
            additions.append(template)
    return additions


def _generated_step_names(groups: list[Any]) -> list[str]:
    """Return the steps' names. Argo nests steps in parallel groups, but each generated group has only one step."""
    return [group[0]["name"] for group in groups]


def _added_steps(old_groups: list[Any], new_groups: list[Any]) -> Iterator[Manifest]:
    generated_names = _generated_step_names(old_groups)
    for group in new_groups:
        for step in group:
            if step.get("name") not in generated_names:
                yield step


def _check_added_template(name: str, template: Manifest) -> Iterator[str]:
    if captions.is_reserved_template_name(name):  # a run's result is read from the nodes of such templates
        yield f"adds a template {name}, whose name is reserved"
    runs_a_pod = template.keys() & {"container", "containerSet", "script", "resource"}
    if runs_a_pod and template.get("serviceAccountName", RUNNER_ACCOUNT) == RUNNER_ACCOUNT:
        yield f"adds a template {name} without a ServiceAccount of its own, so it could write permits"


def _check_calls(additions: list[Any], generated: dict[str, Manifest], names: list[str]) -> Iterator[str]:
    """Allow the added parts to call only added templates."""
    for name in dict.fromkeys(_called_templates(additions)):
        if name == _ANY_TEMPLATE_REF:  # a run's result is read from its nodes by their templates' names
            yield "uses a templateRef, whose steps could be taken for ours; call it from a hook instead"
        elif name in generated:
            yield f"calls step {name} from another place, without its conditions"
        elif name not in names:
            yield f"calls a template {name} that it does not add"


def _check_step_order(old: list[Any], new: list[Any]) -> Iterator[str]:
    """Allow further groups of steps between the generated ones, which stay alone in their groups."""
    changed = _generated_step_names([group for group in old if group not in new])
    generated_names = _generated_step_names(old)
    new_names = [step.get("name") for step in chain.from_iterable(new)]
    new_order = [name for name in new_names if name in generated_names]

    if changed:
        yield f"removes step {', '.join(changed)}, changes its conditions or arguments, or runs a step beside it"
    elif new_order != generated_names:
        yield "reorders or repeats the steps"
    elif new[-1] != old[-1]:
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
