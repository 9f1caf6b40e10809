"""Refuse stored data of a newer format, which this program would misread or overwrite with less.

A Lease or a RolloutPermit is newer if it has a key that is still unknown after the migrations. So a change of meaning
needs a new key. A Workflow or an exported WorkflowTemplate is newer if its steps have a higher `contract`.
"""

from collections.abc import Iterable, Iterator

from guards.kube.errors import Malformed
from guards.parameters import CONTRACT


class NewerFormat(Malformed):
    """A newer version of capi-rollout has written the object."""

    def __init__(self, subject: str, evidence: str) -> None:
        super().__init__(
            f"{subject} has a newer format than this version of capi-rollout reads ({evidence}), and is left as it is; "
            "upgrade the CLI and the step image to the version that wrote it"
        )


def refuse_unknown_keys(subject: str, keys: Iterable[str]) -> None:
    """Raise NewerFormat unless `keys` is empty."""
    if unknown := sorted(keys):
        raise NewerFormat(subject, f"unknown key {unknown[0]:.100}")


def lost_keys(stored: object, rewritten: object, path: str) -> Iterator[str]:
    """Yield the path of each value in `stored` that is missing after it has been parsed and serialized again."""
    if isinstance(stored, dict) and isinstance(rewritten, dict):
        for key, value in stored.items():
            if key in rewritten:
                yield from lost_keys(value, rewritten[key], f"{path}.{key}")
            elif value:
                yield f"{path}.{key}"
    elif isinstance(stored, list) and isinstance(rewritten, list):
        for value, rewritten_value in zip(stored, rewritten, strict=False):
            yield from lost_keys(value, rewritten_value, path)


def refuse_newer_contract(subject: str, contracts: Iterable[str]) -> None:
    """Raise NewerFormat if any of these values of the step parameter `contract` is higher than this program's."""
    for contract in contracts:
        if contract.isdecimal() and int(contract) > int(CONTRACT):
            raise NewerFormat(subject, f"contract {contract}, not {CONTRACT}")
