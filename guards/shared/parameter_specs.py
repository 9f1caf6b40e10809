"""Declare run parameters as pydantic fields: their types, names, flags and environment variables.

The field `poll_interval` is `pollInterval` in the Workflow, `--poll-interval` as a flag, and
`CAPI_ROLLOUT_POLL_INTERVAL` in the environment.

Argo passes every parameter as text, such as "30s", "true" or "a,b". The types here parse that text strictly. Those
that do not use `parsed_by` also accept the equivalent Python value.
"""

import re
from collections.abc import Callable
from dataclasses import dataclass
from datetime import timedelta
from enum import StrEnum
from typing import Annotated, Any

from pydantic import AfterValidator, BaseModel, BeforeValidator, Field, GetPydanticSchema
from pydantic.alias_generators import to_camel
from pydantic_core import core_schema

from guards.shared.durations import parse_duration
from guards.shared.preconditions import validate_waiver

ENV_PREFIX = "CAPI_ROLLOUT_"

text_field: Any = Field
"""An untyped alias of pydantic's `Field`, so that type checkers accept a string default such as "30s" for a duration.

The default is validated like any value that the Workflow passes.
"""

_DNS_LABEL = re.compile(r"[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?")
_DNS_NAME = re.compile(r"[a-z0-9]([-a-z0-9.]{0,251}[a-z0-9])?")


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
    is_set_by_template: bool  # as for the run's identity; False if a user may set it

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
            choices = tuple(str(choice) for choice in info.annotation)
        extra: Any = info.json_schema_extra or {}
        specs.append(
            ParameterSpec(
                name=to_camel(field),
                field_name=field,
                default=None if info.is_required() else str(info.default),
                choices=choices,
                help=info.description or "",
                is_set_by_template=bool(extra.get("own")),
            )
        )
    return tuple(specs)


def _validate_name(text: str) -> str:
    if not _DNS_LABEL.fullmatch(text):
        raise ValueError(f"{text!r} is not a Kubernetes name (a-z, 0-9 and '-', at most 63 characters)")
    return text


def _validate_optional_name(text: str) -> str:
    if text and not _DNS_NAME.fullmatch(text):
        raise ValueError(f"{text!r} is not a Kubernetes name (a-z, 0-9, '-' and '.', at most 253 characters)")
    return text


def _validate_count(value: object) -> object:
    """Accept only up to five digits as text. pydantic alone would also accept "-1" and "1.0"."""
    if isinstance(value, str) and not re.fullmatch(r"\d{1,5}", value):
        raise ValueError(f"{value!r} is not a whole number")
    return value


def _validate_boolean(value: object) -> object:
    """Accept only "true" and "false" as text. pydantic alone would also accept "yes" and "1"."""
    if isinstance(value, str) and value not in ("true", "false"):
        raise ValueError(f"{value!r} is neither 'true' nor 'false'")
    return value


def _parse_duration_text(value: object) -> object:
    return parse_duration(value) if isinstance(value, str) else value


def _validate_positive(value: timedelta) -> timedelta:
    if value <= timedelta(0):
        raise ValueError("must be longer than 0s")
    return value


def _split_names(value: object) -> object:
    return tuple(value.split(",")) if isinstance(value, str) else value


def _split_optional_names(value: object) -> object:
    if not value:
        return ()  # splitting "" would give one empty name
    return _split_names(value)


def split_names(text: str) -> tuple[str, ...]:
    """Split a list that a person may have typed into the Argo UI, with spaces or a trailing comma."""
    names = text.replace(",", " ").split()
    return tuple(dict.fromkeys(names))  # without duplicates, in order


def _split_typed_names(value: object) -> object:
    return split_names(value) if isinstance(value, str) else value


def parsed_by(parse: Callable[[str], object]) -> GetPydanticSchema:
    """Return the annotation of a parameter that arrives as text and holds what `parse` makes of it.

    `parse` raises ValueError for invalid text.
    """
    schema = core_schema.no_info_after_validator_function(
        parse, core_schema.str_schema(), serialization=core_schema.simple_ser_schema("any")
    )
    return GetPydanticSchema(lambda _type, _handler: schema.copy())


Texts = Annotated[tuple[str, ...], BeforeValidator(_split_optional_names)]
"""A comma-separated list of any strings, which may be empty."""

Waiver = Annotated[str, AfterValidator(validate_waiver)]
Waivers = Annotated[tuple[Waiver, ...], BeforeValidator(_split_optional_names)]

Name = Annotated[str, AfterValidator(_validate_name)]  # a DNS label, such as the name of a namespace
Names = Annotated[tuple[Name, ...], BeforeValidator(_split_names)]
OptionalName = Annotated[str, AfterValidator(_validate_optional_name)]
"""An object's name, or "". Unlike a `Name`, it may contain dots and have up to 253 characters."""
PoolNames = Annotated[tuple[OptionalName, ...], BeforeValidator(_split_typed_names)]
MachineNames = Annotated[tuple[OptionalName, ...], BeforeValidator(_split_typed_names)]

Count = Annotated[int, BeforeValidator(_validate_count)]
Switch = Annotated[bool, BeforeValidator(_validate_boolean)]
Duration = Annotated[timedelta, BeforeValidator(_parse_duration_text)]
Period = Annotated[timedelta, BeforeValidator(_parse_duration_text), AfterValidator(_validate_positive)]
"""A duration that is longer than zero."""
