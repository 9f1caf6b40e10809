"""Validation of the run parameters that the config file sets."""

from typing import Annotated

from pydantic import AfterValidator, BeforeValidator

from guards.flags import BadInput, read_parameters
from guards.parameters import PER_RUN_PARAMETERS, USER_PARAMETER_SPECS
from guards.shared.messages.text import did_you_mean

CONFIGURABLE_PARAMETERS = tuple(spec.name for spec in USER_PARAMETER_SPECS if spec.name not in PER_RUN_PARAMETERS)
"""Names of the run parameters that the config file may set."""


def validate_parameters(parameters: dict[str, str], known_names: tuple[str, ...]) -> dict[str, str]:
    for name in parameters:
        if name not in known_names:
            choices = ", ".join(known_names)
            hint = did_you_mean(name, known_names) or f", expected one of {choices}"
            raise ValueError(f"{name}: not a configurable run parameter{hint}")

    # The steps' parser validates the values. It requires a cluster name, so it gets a dummy.
    try:
        read_parameters({"clusterName": "any", **parameters})
    except BadInput as error:
        raise ValueError(str(error)) from error
    return parameters


def _as_text(value: object) -> object:
    """Accept an unquoted number or boolean. In Python, a boolean is an int."""
    return str(value).lower() if isinstance(value, int | float) else value


ParameterText = Annotated[str, BeforeValidator(_as_text, json_schema_input_type=str | int | bool)]
RunValues = Annotated[
    dict[str, ParameterText], AfterValidator(lambda values: validate_parameters(values, CONFIGURABLE_PARAMETERS))
]
"""Run parameters as name -> string, as in the WorkflowTemplate, validated with the steps' own parser."""
