"""Validation of the run parameters that the config file sets."""

from typing import Annotated

from pydantic import AfterValidator, BeforeValidator

from guards.flags import BadInput, read_parameters
from guards.parameters import ASKED, OF_ONE_RUN
from guards.shared.text import did_you_mean

OF_THE_SITE = tuple(knob.name for knob in ASKED if knob.name not in OF_ONE_RUN)
"""Names of the run parameters that the config file may set."""


def _known(given: dict[str, str]) -> dict[str, str]:
    for name in given:
        if name not in OF_THE_SITE:
            near = did_you_mean(name, OF_THE_SITE) or f", expected one of {', '.join(OF_THE_SITE)}"
            raise ValueError(f"{name}: not a configurable run parameter{near}")
    try:
        read_parameters({"clusterName": "any", **given})
    except BadInput as error:
        raise ValueError(str(error)) from error
    return given


_Text = Annotated[
    str,
    BeforeValidator(
        lambda given: str(given).lower() if isinstance(given, int | float) else given,
        json_schema_input_type=str | int | bool,
    ),
]
RunValues = Annotated[dict[str, _Text], AfterValidator(_known)]
"""Run parameters as name -> string, as in the WorkflowTemplate, validated with the steps' own parser."""
