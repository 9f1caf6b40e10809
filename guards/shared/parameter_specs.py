"""Declare parameters as pydantic fields, and derive their names, flags and environment variables.

The field `poll_interval` is `pollInterval` in the Workflow, `--poll-interval` as a flag, and
`CAPI_ROLLOUT_POLL_INTERVAL` in the environment.
"""

from dataclasses import dataclass
from enum import StrEnum
from typing import Any

from pydantic import BaseModel, Field
from pydantic.alias_generators import to_camel

ENV_PREFIX = "CAPI_ROLLOUT_"

text_field: Any = Field
"""An untyped alias of pydantic's `Field`, so that type checkers accept a string default such as "30s" for a duration.

The default is validated like any value that the Workflow passes.
"""


def template_field(default: str, **options: Any) -> Any:
    """Return a field that the WorkflowTemplate sets itself, so that it is no argument of a run."""
    return text_field(default, json_schema_extra={"own": True}, **options)


@dataclass(frozen=True, slots=True)
class ParameterSpec:
    """The specification of one parameter. `default` is text such as "30s", or None if a value is required."""

    name: str
    field_name: str
    default: str | None
    choices: tuple[str, ...]
    help: str
    is_set_by_template: bool
    """True if the WorkflowTemplate sets this parameter itself, as it does for the run's identity.

    False if a user may set it.
    """

    @property
    def flag(self) -> str:
        return "--" + self.field_name.replace("_", "-")

    @property
    def env(self) -> str:
        return ENV_PREFIX + self.field_name.upper()


def parameter_specs(model: type[BaseModel]) -> tuple[ParameterSpec, ...]:
    """Return the specification of each field of the model, in order."""
    specs = []
    for field, info in model.model_fields.items():
        choices: tuple[str, ...] = ()
        if isinstance(info.annotation, type) and issubclass(info.annotation, StrEnum):
            choices = tuple(info.annotation)
        extra: Any = info.json_schema_extra or {}
        specs.append(
            ParameterSpec(
                name=to_camel(field),
                field_name=field,
                default=None if info.is_required() else str(info.default),
                choices=tuple(str(choice) for choice in choices),
                help=info.description or "",
                is_set_by_template=bool(extra.get("own")),
            )
        )
    return tuple(specs)
