"""Build and read the inputs and outputs of Argo templates that are plain dicts, such as those of hooks."""

from collections.abc import Iterable

from workflows.manifests.metadata import Manifest


def input_parameters(template: Manifest) -> list[Manifest]:
    """Return the input parameters that a template declares."""
    return list(template.get("inputs", {}).get("parameters", []))


def inputs_section(names: Iterable[str]) -> Manifest:
    """Return a template's `inputs` section, with a required parameter for each name."""
    return {"parameters": [{"name": name} for name in names]}


def input_tag(name: str) -> str:
    """Return the tag that Argo replaces with the value of an input parameter."""
    return f"{{{{inputs.parameters.{name}}}}}"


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
