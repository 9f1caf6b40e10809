"""Describe volumes whose data a rollout could wipe, and propose the lines of rollout.yaml that account for them.

Only the user knows how the data survives, so each remedy pairs a line with the condition under which it is right:

    if the data is outside the machines, add `- {driver: "nfs", data: external}` to the cluster's `volumes`

The advice is either for a `StorageQuestion`, which is a group of volumes or a storage system, or for a single
node-local volume. A question's `volumes` are those that nothing accounts for, and its `selected_volumes` are all that
the proposed line would apply to. A question about a whole storage system has no volumes.
"""

import json
import shlex

from guards.shared.messages.remedies import Remedy, Risk, safe_remedy
from guards.shared.messages.text import printable
from guards.shared.storage import DEFAULT_NAMESPACES, StorageKind
from guards.storage.copies import NodeHold
from guards.storage.unguarded.drivers import DataLocation, Replicas
from guards.storage.unguarded.host_paths import HOST_PATH_SELECTOR, Evidence, HostPathData
from guards.storage.unguarded.model import BoundVolume, StorageQuestion
from guards.storage.unguarded.policy import CLAIM_WAIVER_PREFIX, UNGUARDED_RULE, VolumePolicy, VolumeSelector

_MAX_NAMED_CLAIMS = 20
"""How many claims a remedy names. A run stores its remedies in the Lease."""

# Names from the cluster are cut to these lengths, which every valid Kubernetes name fits into.
_MAX_NAMESPACE_LENGTH = 63
_MAX_NAME_LENGTH = 253
_MAX_CLAIM_LENGTH = 320  # NAMESPACE/NAME


def describe_question(question: StorageQuestion) -> str:
    """Return the sentence that says which data is not accounted for.

    It does not count the volumes, because the text of a finding must stay the same while its cause lasts.
    """
    if not question.volumes:
        namespace = printable(question.backend.namespace, _MAX_NAMESPACE_LENGTH)
        system = f"{question.backend.storage_kind} in namespace {namespace}"
        return f"{system} can keep data on the machines without a PersistentVolume, and nothing accounts for that"

    example = _format_claim(question.volumes[0])
    subject = f"the volumes of {_describe_selector(question.selector)}, such as {example},"
    if question.is_retained:
        example = f"the one for {example}" if question.volumes[0].volume.claim_key else example
        subject = f"the unbound volumes of {_describe_selector(question.selector)}, such as {example},"
    if question.is_count_unknown:
        cause = "neither they nor a StorageClass from the time of their creation show the number"
        return f"{subject} may have one replica, which the check cannot guard: {cause}"
    if question.is_single_replica and question.is_retained:
        return f"{subject} have one replica, and no application keeps copies of them"
    if question.is_single_replica:
        return f"{subject} were created with one replica, so the check for their driver cannot guard them"
    return f"{subject} {_describe_location(question)}, and nothing accounts for them"


def _describe_location(question: StorageQuestion) -> str:
    """Return the words that complete "the volumes ..." with where their data is, and how certain that is."""
    if _can_be_external(question):
        if question.backend.data_location is DataLocation.MACHINES or question.is_node_local:
            return "probably keep their data on the machines"
        return "may keep their data on the machines"
    if question.is_on_unknown_node:
        return "keep their data on a machine that cannot be identified"
    return "keep their data on the machines"


def question_remedies(question: StorageQuestion, policy: VolumePolicy) -> tuple[Remedy, ...]:
    """Return the lines to choose from, each with the condition under which it is true."""
    backend = question.backend
    has_postgres_entry = any(entry.kind is StorageKind.CLOUDNATIVEPG for entry in policy.storage_entries)
    remedies = []
    if question.is_retained:
        remedies.append(_deletion_remedy(question.volumes[0]))
    elif question.is_on_unknown_node:
        remedies.append(
            safe_remedy("bring back the Node or the pod of each such claim, or delete a claim whose data is gone")
        )
    if backend.storage_kind:
        remedies.append(safe_remedy(_entry_instruction(backend.storage_kind, backend.namespace)))
    elif question.is_node_local and not (has_postgres_entry or question.is_retained):
        add_entry = _entry_instruction(StorageKind.CLOUDNATIVEPG, namespace="")
        remedies.append(safe_remedy(f"if they belong to CloudNativePG, {add_entry}"))

    if _can_be_external(question):
        remedies.append(_external_remedy(question.selector))
    if not question.is_retained:
        remedies.append(_check_remedy(question, policy))
    if question.is_count_unknown:
        waive = _waiver_instruction(f"{UNGUARDED_RULE}/{question.waiver_name}")
        remedies.append(Remedy(f"if each of them has several replicas, {waive}", loss=Risk.DATA))
    elif waivers := _replica_count_waivers(question):
        condition = "with that check, if each volume has several replicas, which a run cannot see"
        remedies.append(Remedy(f"{condition}, also {_waiver_instruction(', '.join(waivers))}", loss=Risk.DATA))
    if question.is_node_local:  # this waiver loses no data, because the rule `local-volume` still holds each machine
        waive = _waiver_instruction(f"{UNGUARDED_RULE}/{question.waiver_name}")
        remedies.append(safe_remedy(f"to wait only at the machines that have them, and move the data, {waive}"))
    remedies += [Remedy(text, loss=Risk.DATA) for text in _data_loss_options(question)]
    return tuple(remedies)


def _replica_count_waivers(question: StorageQuestion) -> list[str]:
    """Return the waivers that a check for the whole driver would need, so that the user is not asked a second time."""
    if question.selector.storage_class is not None:
        return []
    uncounted = [bound.class_selector for bound in question.volumes if bound.replicas is Replicas.UNKNOWN]
    names = {printable(storage_class or driver or "", _MAX_NAME_LENGTH) for driver, storage_class in uncounted}
    return [f"{UNGUARDED_RULE}/{name}/replica-count" for name in sorted(names)[:_MAX_NAMED_CLAIMS]]


def host_path_hold(data: HostPathData) -> NodeHold:
    """Return the hold on a Node that may have an application's data in a `hostPath`."""
    directory = f"the hostPath {printable(data.path, _MAX_NAME_LENGTH)} on Node {data.node_name}"
    match data.evidence:
        case Evidence.POD:
            fact = f"can write to {directory}"
        case Evidence.PINNED | Evidence.UNPLACED:
            fact = f"does not run, but may have data in {directory}"
        case Evidence.LEFT:
            fact = f"may have left data in {directory}"
    text = f"{printable(data.description, _MAX_CLAIM_LENGTH)} {fact}, and nothing accounts for that data"
    return NodeHold(data.node_name, data.key, text, remedies=_host_path_remedies(data), rule="local-volume")


def _host_path_remedies(data: HostPathData) -> tuple[Remedy, ...]:
    if data.evidence is Evidence.LEFT:
        return (safe_remedy(f"copy any data that you need off Node {data.node_name}, before you waive it"),)
    remedies = [safe_remedy("move the data to a PersistentVolume that survives a wipe, and remove the hostPath")]
    if data.evidence is Evidence.UNPLACED:
        remedies.append(safe_remedy("to wait only at the Node that has the data, select it with a nodeSelector"))
    add_line = _line_instruction(HOST_PATH_SELECTOR, "check: NAME")
    remedies.append(safe_remedy(f"if your check NAME waits for the copies of every such hostPath, {add_line}"))
    return tuple(remedies)


def describe_local_volume(bound: BoundVolume, node: str) -> str:
    """Return why a node-local volume holds its own machine."""
    place = "is tied to" if bound.can_be_external else "is on a disk of"
    subject = f"claim {bound.volume.claim_key}"
    if bound.volume.is_retained:
        state = f"is retained for {subject}" if bound.volume.claim_key else "may have data"
        subject = f"the unbound volume {bound.volume.name}, which {state},"
    return f"{subject} {place} Node {node}, and no storage entry covers it"


def local_volume_remedies(bound: BoundVolume, policy: VolumePolicy) -> tuple[Remedy, ...]:
    """Return the remedies for a node-local volume that holds its own machine."""
    claim = bound.volume.claim_key
    fix = safe_remedy(
        f"move the data of {claim}, or add the entry for its storage system and connect again (docs/storage.md)"
    )
    remedies = [_deletion_remedy(bound) if bound.volume.is_retained else fix]
    if bound.can_be_external:
        selector = VolumeSelector(bound.backend.driver, bound.volume.storage_class)
        remedies.append(_external_remedy(selector))
    has_driver_check = any(line.check and line.driver == bound.backend.driver for line in policy.declarations)
    if has_driver_check and not bound.volume.is_retained:
        copies = "the application's own copies of every claim of its class"
        add_line = _line_instruction(bound.class_selector, "check: NAME")
        remedies.append(safe_remedy(f"if your check NAME waits for {copies}, {add_line}"))
    return tuple(remedies)


def _deletion_remedy(bound: BoundVolume) -> Remedy:
    """Return the remedy for a retained volume. Deleting the object erases nothing, but lets its machine go."""
    name = printable(bound.volume.name, _MAX_NAME_LENGTH)
    text = f"copy off any data that you need from PersistentVolume {name}, and then delete it in the workload cluster"
    return Remedy(text, f"kubectl delete persistentvolume {shlex.quote(name)}", loss=Risk.DATA)


def _can_be_external(question: StorageQuestion) -> bool:
    """Return whether `data: external` could be true for every volume that the proposed line would affect."""
    affected = question.volumes
    if question.selector.storage_class is not None:
        # A line for a class also releases the machines of that class's other volumes.
        affected = question.selected_volumes
    return bool(affected) and all(bound.can_be_external for bound in affected)


def _external_remedy(selector: VolumeSelector) -> Remedy:
    return safe_remedy(f"if the data is outside the machines, {_line_instruction(selector, 'data: external')}")


def _check_remedy(question: StorageQuestion, policy: VolumePolicy) -> Remedy:
    """Return the remedy that declares one of the user's checks as the protection of these volumes."""
    check_name = "NAME"
    if question.selector.storage_class is None:
        copies = "the data's copies"
        if len(policy.cluster_check_names) == 1:
            check_name = json.dumps(policy.cluster_check_names[0])
    else:
        # Keep the placeholder: an existing check may watch the storage system, and so pass with a single replica.
        copies = f"the application's own copies of {_format_claim_count(question)}"

    add_line = _line_instruction(question.selector, f"check: {check_name}")
    return safe_remedy(f"if your check {check_name} waits for {copies}, {add_line}")


def _data_loss_options(question: StorageQuestion) -> list[str]:
    """Return the instructions for giving up the data: first for one claim, then for all that the line selects.

    The second instruction lists the claims itself. A message may be shortened, and the user must never see the line
    without the claims that it gives up.
    """
    if not question.volumes:
        waive = _waiver_instruction(f"{UNGUARDED_RULE}/{question.waiver_name}")
        return [f"if it has no data on the machines that you need, {waive}"]

    condition = "may be lost, or has more replicas by now" if question.is_single_replica else "may be lost"

    add_disposable_line = _line_instruction(question.selector, "data: disposable")
    all_claims = f"{_format_claim_count(question)} ({_format_claim_names(question)})"
    return [
        f"if one claim {condition}, {_waiver_instruction(_single_claim_waiver(question))}",
        f"if {all_claims} and all future ones may be lost, {add_disposable_line}",
    ]


def _single_claim_waiver(question: StorageQuestion) -> str:
    """Return the waiver for the question's claim, with a placeholder if there are several to choose from."""
    claim = "NAMESPACE/CLAIM"
    if len(question.volumes) == 1:
        claim = _format_claim(question.volumes[0])
    if all(bound.node_names for bound in question.volumes):
        return f"local-volume/{claim}"
    return CLAIM_WAIVER_PREFIX + claim


def _format_claim(bound: BoundVolume) -> str:
    return printable(bound.key, _MAX_CLAIM_LENGTH)


def _format_claim_count(question: StorageQuestion) -> str:
    return "1 claim" if len(question.selected_volumes) == 1 else f"all {len(question.selected_volumes)} claims"


def _format_claim_names(question: StorageQuestion) -> str:
    names = ", ".join(_format_claim(bound) for bound in question.selected_volumes[:_MAX_NAMED_CLAIMS])
    if others := question.selected_volumes[_MAX_NAMED_CLAIMS:]:
        return f"{names}, and {len(others)} more that `kubectl describe pv` shows in the workload cluster"
    return names


def _describe_selector(selector: VolumeSelector) -> str:
    """Name what is selected. A `storage_class` of None means any class, and "" means volumes without a class."""
    if selector.storage_class:
        return f"StorageClass {printable(selector.storage_class, _MAX_NAME_LENGTH)}"
    driver = printable(selector.driver or "", _MAX_NAME_LENGTH)
    if selector.storage_class is None:
        return f"driver {driver}"
    return f"driver {driver} without a StorageClass"


def _waiver_instruction(waiver: str) -> str:
    return f"add {waiver} to preconditions.waive"


def _entry_instruction(kind: StorageKind, namespace: str) -> str:
    """Return the instruction to add a `storage` entry for this system."""
    namespace_field = "" if namespace == DEFAULT_NAMESPACES[kind] else f", namespace: {json.dumps(namespace)}"
    line = f"- {{kind: {kind}{namespace_field}, disks: wiped}}"
    return f"add `{line}` to the cluster's `storage`, with `kept` if the disks return with their data"


def _line_instruction(selector: VolumeSelector, answer: str) -> str:
    """Return the instruction to add a line to `volumes`, with an `answer` such as `data: external`.

    Names are quoted, because YAML would read `no` or `2024` as another type.
    """
    fields = []
    if selector.driver is not None:
        fields.append(f"driver: {json.dumps(selector.driver)}")
    if selector.storage_class is not None:
        fields.append(f"storageClass: {json.dumps(selector.storage_class)}")
    return f"add `- {{{', '.join(fields)}, {answer}}}` to the cluster's `volumes`"
