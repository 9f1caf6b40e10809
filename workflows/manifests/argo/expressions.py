"""Build Argo expressions, and the inputs and outputs of templates: Hera's, and plain dicts such as those of hooks."""

from collections.abc import Iterable

from hera.workflows import models
from hera.workflows.parameter import Parameter

from workflows.manifests.metadata import Manifest

CONTINUE_ON_FAILURE = models.ContinueOn(failed=True, error=True)
"""The `continue_on` value that lets the following steps run after a step has failed or lost its pod."""


def expression_tag(expression: str) -> str:
    """Return `{{=EXPRESSION}}`, which Argo replaces with the expression's value."""
    return f"{{{{={expression}}}}}"


def input_tag(name: str) -> str:
    """Return the tag that Argo replaces with the value of an input parameter."""
    return f"{{{{inputs.parameters.{name}}}}}"


def step_output(step: str, name: str, default: str = "") -> str:
    """Return an Argo expression for a step's output parameter.

    The expression gives `default` if the step was skipped or lost its pod. A plain reference to an output that does
    not exist would make Argo wait forever.
    """
    return f"steps['{step}'].outputs?.parameters?.['{name}'] ?? '{default}'"


def not_failed_condition(step: str) -> str:
    """Return the `when` condition that an earlier step has succeeded or was not needed."""
    return f"'{{{{steps.{step}.status}}}}' in ('Succeeded', 'Skipped')"


def all_of(*conditions: str | None) -> str:
    """Join `when` conditions with `&&`, and skip any that is None."""
    return " && ".join(filter(None, conditions))


def required_inputs(*names: str) -> list[Parameter]:
    return [Parameter(name=name) for name in names]


def constant_inputs(values: dict[str, str]) -> list[Parameter]:
    """Return inputs whose values the template sets itself, so that no caller passes them."""
    return [Parameter(name=name, value=value) for name, value in values.items()]


def forward_inputs(*names: str) -> dict[str, str]:
    return {name: input_tag(name) for name in names}


def expression_outputs(**expressions: str) -> list[Parameter]:
    """Return the output parameters of a Steps template."""
    outputs = []
    for name, expression in expressions.items():
        outputs.append(Parameter(name=name, value_from=models.ValueFrom(expression=expression, default="")))
    return outputs


def input_parameters(template: Manifest) -> list[Manifest]:
    return list(template.get("inputs", {}).get("parameters", []))


def inputs_section(names: Iterable[str]) -> Manifest:
    """Return a template's `inputs` section, with a required parameter for each name."""
    return {"parameters": [{"name": name} for name in names]}


def name_value_pairs(values: dict[str, str]) -> list[Manifest]:
    """Convert a mapping to the list form of Argo's arguments and of a container's `env`."""
    return [{"name": name, "value": value} for name, value in values.items()]


def result_output(name: str, step: str) -> Manifest:
    """Return an output parameter that holds a step's result, or "" on error.

    The expression must contain the exact text `steps['STEP'].outputs.result`, or Argo does not capture the step's
    stdout.
    """
    outputs = f"steps['{step}'].outputs"
    expression = f"{outputs}?.parameters?.result ?? {outputs}.result ?? ''"
    return {"name": name, "valueFrom": {"expression": expression, "default": ""}}
