"""The wording of the edits to rollout.yaml that remedies for unguarded volumes propose."""

import json

from guards.shared.storage import DEFAULT_NAMESPACES, StorageKind
from guards.storage.unguarded.policy import VolumeSelector


def waiver_instruction(waiver: str) -> str:
    return f"add {waiver} to preconditions.waive"


def entry_instruction(kind: StorageKind, namespace: str) -> str:
    """Return the instruction to add a `storage` entry for this system."""
    namespace_field = "" if namespace == DEFAULT_NAMESPACES[kind] else f", namespace: {json.dumps(namespace)}"
    line = f"- {{kind: {kind}{namespace_field}, disks: wiped}}"
    return f"add `{line}` to the cluster's `storage`, with `kept` if the disks return with their data"


def line_instruction(selector: VolumeSelector, answer: str) -> str:
    """Return the instruction to add a line to `volumes`, with an `answer` such as `data: external`.

    Names are quoted, because YAML would read `no` or `2024` as another type.
    """
    fields = []
    if selector.driver is not None:
        fields.append(f"driver: {json.dumps(selector.driver)}")
    if selector.storage_class is not None:
        fields.append(f"storageClass: {json.dumps(selector.storage_class)}")
    return f"add `- {{{', '.join(fields)}, {answer}}}` to the cluster's `volumes`"
