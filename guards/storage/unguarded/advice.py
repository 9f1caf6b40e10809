"""The cause of a question about volumes, and the lines of `rollout.yaml` that answer it."""

import json

from guards.shared.remedies import Remedy, Risk, safe
from guards.shared.storage import NAMESPACES, StorageKind
from guards.shared.text import printable
from guards.storage.unguarded.decision import RULE, Policy, Question, Selector
from guards.storage.unguarded.drivers import Place


def cause(question: Question) -> str:
    """It has no count, which would change while the cause lasts."""
    if question.is_unplaced:
        place = "keep their data on a machine that cannot be identified"
    elif question.is_node_local or question.backend.place is Place.MACHINES:
        place = "keep their data on the machines"
    else:
        place = "may keep their data on the machines"
    example = printable(question.volumes[0].volume.claim, 320)
    return f"the volumes of {_subject(question.selector)}, such as {example}, {place}, and nothing accounts for them"


def answers(question: Question, policy: Policy) -> tuple[Remedy, ...]:
    """Return the lines to choose from, each with the condition under which it is true."""
    backend, selector = question.backend, question.selector
    remedies = []
    if question.is_unplaced:
        remedies.append(safe("bring back the Node or the pod of each such claim, or delete a claim whose data is gone"))
    if backend.kind:
        remedies.append(safe(_entry(backend.kind, backend.namespace)))
    elif question.is_node_local and all(entry.kind is not StorageKind.CLOUDNATIVEPG for entry in policy.entries):
        remedies.append(safe(f"if they belong to CloudNativePG, {_entry(StorageKind.CLOUDNATIVEPG, '')}"))
    if _can_be_external(question):
        remedies.append(safe(f"if the data is outside the machines, {_add(selector, 'data: external')}"))
    check = json.dumps(policy.cluster_checks[0]) if len(policy.cluster_checks) == 1 else "NAME"
    remedies.append(safe(f"if your check {check} waits for the data's copies, {_add(selector, f'check: {check}')}"))
    if question.is_node_local:  # it loses nothing, because `local-volume` takes over
        waive = f"add {RULE}/{question.name} to preconditions.waive"
        remedies.append(safe(f"to wait only at the machines that have them, and move the data, {waive}"))
    remedies.append(Remedy(f"if the data may be lost, {_add(selector, 'data: disposable')}", loss=Risk.DATA))
    return tuple(remedies)


def _can_be_external(question: Question) -> bool:
    if question.is_node_local or question.is_unplaced:
        return False
    # Rook and LINSTOR can both be mere clients of storage hosts elsewhere.
    return question.backend.place is Place.UNKNOWN or question.backend.kind in (StorageKind.ROOK, StorageKind.LINSTOR)


def _entry(kind: StorageKind, namespace: str) -> str:
    where = "" if namespace == NAMESPACES[kind] else f", namespace: {json.dumps(namespace)}"
    line = f"- {{kind: {kind}{where}, disks: wiped}}"
    return f"add `{line}` to the cluster's `storage`, with `kept` if the disks return with their data"


def _add(selector: Selector, answer: str) -> str:
    """Names are quoted, because YAML would read `no` or `2024` as another type."""
    fields = []
    for key, name in zip(("driver", "storageClass"), selector, strict=True):
        if name is not None:
            fields.append(f"{key}: {json.dumps(name)}")
    return f"add `- {{{', '.join(fields)}, {answer}}}` to the cluster's `volumes`"


def _subject(selector: Selector) -> str:
    driver, storage_class = selector
    if storage_class:
        return f"StorageClass {printable(storage_class, 253)}"
    return f"driver {printable(driver or '', 253)}" + ("" if storage_class is None else " without a StorageClass")
