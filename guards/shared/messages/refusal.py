"""The output in which a failed storage step passes its cause and its remedies to the run, as data.

A storage step runs as a hook, in a pod of its own. If it refuses to continue, Argo records only a text message, in
which the run cannot tell the cause from the commands. The step therefore also writes both as JSON to an output
parameter.
"""

from dataclasses import dataclass

from guards.shared.messages.remedies import Remedy
from guards.shared.stored import type_adapter

REFUSAL_OUTPUT = "refusal"


@dataclass(frozen=True, slots=True)
class Refusal:
    """Why a storage step has failed, and what an operator can do. Workflows store the field names, so keep them."""

    cause: str
    remedies: tuple[Remedy, ...]


def encode_refusal(refusal: Refusal) -> str:
    return type_adapter(Refusal).dump_json(refusal).decode()
