"""The receipt, which carries what a storage system had on a machine from the step before it to the step after it.

The `beforeMachine` step returns the receipt as its result. The run stores that text, and passes it to the
`afterMachine` step as the value `prepared`. That step may destroy what the receipt lists, so the receipt also names its
`storage` entry, cluster, Machine and Node, and is rejected for any other.
"""

import base64
import json
import zlib
from collections.abc import Mapping
from dataclasses import asdict, dataclass
from typing import NamedTuple

from pydantic import TypeAdapter

from guards.shared.argo.hooks import MAX_HOOK_RESULT_BYTES, OTHER_RECORDS_INPUT
from guards.shared.storage import StorageEntry
from guards.storage.steps import Refused, StorageRecord

VERSION = 1
_COMPRESSED_PREFIX = "zlib:"


@dataclass(frozen=True, slots=True)
class Receipt:
    """What a storage system had on one machine, and the identity of that machine."""

    version: int
    entry: str
    cluster: str
    machine: str
    node: str
    node_uid: str
    """Empty if the Node object did not exist."""
    boot_id: str
    """The Node's boot ID before the removal, which later helps to tell the old machine from its successor."""
    record: StorageRecord
    retried: bool = False
    """Whether the machine was a successor that did not work. The next successor inherits nothing from it."""

    def to_json(self) -> str:
        """Return the receipt as JSON, compressed only if it must be. Raises Refused if the run would not store it."""
        fields = asdict(self)
        if not self.retried:
            del fields["retried"]

        text = json.dumps(fields, separators=(",", ":"))
        if len(text) > MAX_HOOK_RESULT_BYTES:
            text = _COMPRESSED_PREFIX + base64.b64encode(zlib.compress(text.encode(), 9)).decode()
        if len(text) > MAX_HOOK_RESULT_BYTES:
            raise Refused(
                f"the record of Node {self.node} has {len(text)} bytes, but a run stores only {MAX_HOOK_RESULT_BYTES}; "
                "see docs/storage.md#many-databases-on-one-node",
                final=True,
            )
        return text


class ReceiptOwner(NamedTuple):
    """The names that tie a receipt to one `storage` entry and one machine."""

    entry: str
    cluster: str
    machine: str
    node: str


def receipt_owner(entry: StorageEntry, values: Mapping[str, str]) -> ReceiptOwner:
    """Return the entry, cluster, Machine and Node that a step runs for."""
    cluster = f"{values['namespace']}/{values['cluster']}"
    return ReceiptOwner(entry.name, cluster, values["machine"], values["node"])


def read_receipt(entry: StorageEntry, values: Mapping[str, str]) -> Receipt:
    """Return the receipt in the value `prepared`. Raises Refused unless it is of this entry and this machine."""
    subject = f"the record of what {entry.kind} kept on {values['machine']}"
    if not values["prepared"]:
        raise Refused(f"{subject} is missing, as after a removal without a permit", final=True)

    try:
        receipt = _parse_receipt(values["prepared"])
    except ValueError, zlib.error:
        raise Refused(f"{subject} is unreadable", final=True) from None

    if receipt.version != VERSION:
        raise Refused(f"{subject} has version {receipt.version}, but this release reads {VERSION}", final=True)

    owner = ReceiptOwner(receipt.entry, receipt.cluster, receipt.machine, receipt.node)
    if owner != receipt_owner(entry, values):
        actual_owner = f"{receipt.entry} on {receipt.machine} (Node {receipt.node}) of {receipt.cluster}"
        raise Refused(f"{subject} is another one, of {actual_owner}", final=True)
    return receipt


def _parse_receipt(text: str) -> Receipt:
    if text.startswith(_COMPRESSED_PREFIX):
        compressed = base64.b64decode(text.removeprefix(_COMPRESSED_PREFIX), validate=True)
        text = zlib.decompress(compressed).decode()
    return TypeAdapter(Receipt).validate_json(text, strict=True)


def read_other_receipts(entry: StorageEntry, values: Mapping[str, str]) -> list[Receipt]:
    """Return the receipts of the replacement's other machines that had data.

    A replacement has several machines if a successor did not work, and was replaced in turn.
    """
    receipts = []
    for text in json.loads(values.get(OTHER_RECORDS_INPUT) or "[]"):
        try:
            receipt = _parse_receipt(text)
        except ValueError, zlib.error:
            continue  # the step of that machine reports it

        owner = receipt_owner(entry, values)
        if receipt.entry != owner.entry or receipt.cluster != owner.cluster:
            continue
        if receipt.version == VERSION and receipt.record:
            receipts.append(receipt)
    return receipts
