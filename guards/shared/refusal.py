"""The output in which a failed storage step passes its cause and its remedies to the run, as data."""

from dataclasses import dataclass

from pydantic import TypeAdapter, ValidationError

from guards.shared.remedies import Remedy

OUTPUT = "refusal"


@dataclass(frozen=True, slots=True)
class Refusal:
    """Field names are stored: never rename one."""

    cause: str
    remedies: tuple[Remedy, ...]


def encode_refusal(refusal: Refusal) -> str:
    return TypeAdapter(Refusal).dump_json(refusal).decode()


def parse_refusal(text: str) -> Refusal | None:
    """Return None if the output is empty, or a user's hook has one of the same name."""
    try:
        return TypeAdapter(Refusal).validate_json(text) if text else None
    except ValidationError:
        return None
