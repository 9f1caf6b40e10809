"""Validation of the run parameters that the config file sets."""

from typing import Annotated

from pydantic import AfterValidator, BeforeValidator

from guards.flags import BadInput, read_parameters
from guards.parameters import PER_RUN_PARAMETERS, USER_PARAMETER_SPECS
from guards.shared.messages.text import did_you_mean

CONFIGURABLE_PARAMETERS = tuple(spec.name for spec in USER_PARAMETER_SPECS if spec.name not in PER_RUN_PARAMETERS)
"""Names of the run parameters that the config file may set."""


def _validate_parameters(parameters: dict[str, str]) -> dict[str, str]:
    for name in parameters:
        if name not in CONFIGURABLE_PARAMETERS:
            choices = ", ".join(CONFIGURABLE_PARAMETERS)
            hint = did_you_mean(name, CONFIGURABLE_PARAMETERS) or f", expected one of {choices}"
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


_Text = Annotated[str, BeforeValidator(_as_text, json_schema_input_type=str | int | bool)]
RunValues = Annotated[dict[str, _Text], AfterValidator(_validate_parameters)]
"""Run parameters as name -> string, as in the WorkflowTemplate, validated with the steps' own parser."""
