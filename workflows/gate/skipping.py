"""What `gate skip` discards: an open replacement, its baseline, or the `afterMachine` hooks of one of its machines.

A replacement that cannot close, for example because a hook fails every time, holds the next machine. This command lets
the operator edit its record in the RolloutPermit. A record can gain another removal while the operator reads the
advice, so `--since` ties the command to the removal that they have seen.

`--workloads` also accepts the workloads that the rollout owes elsewhere in the cluster, and the node tests that fail.
It then needs no replacement.
"""

from dataclasses import dataclass, replace
from typing import NamedTuple

from guards.core.advice.remedies.skipping import close_record_remedy, skip_hooks_remedy
from guards.core.gate.conditions.whole_cluster import skip_cluster_remedy
from guards.core.gate.machines.accounting import gate_of
from guards.core.gate.replacements.baselines import skip_workloads_remedy
from guards.core.gate.replacements.cluster_baseline import with_accepted
from guards.core.model import Snapshot
from guards.core.permits import Gate
from guards.core.poll import Poll
from guards.core.replacements import Replacement, ReplacementRecords
from guards.core.wording.phrases import join_truncated
from guards.core.workloads import node_test_name
from guards.kube.fields import get_dict, get_list
from guards.kube.permits import serialize_replacement_records, with_status
from guards.kube.ports import Object
from guards.shared.messages.remedies import Risk
from guards.shared.node_test import NodeTest


class SkipNotApplicable(Exception):
    """Raised when the RolloutPermit does not have what the operator asks to skip."""


@dataclass(frozen=True, slots=True)
class SkipRequest:
    """The flags of one `gate skip`. Without `hooks_machine_name` or `only_workloads`, the replacement is closed."""

    replacement_name: str  # normally that of its old Machine; if empty, all that wait only for workloads
    hooks_machine_name: str = ""  # the machine whose `afterMachine` hooks are skipped
    expected_since: str = ""  # the `Replacement.started_at_rfc3339` that the operator has seen; if empty, any
    only_workloads: bool = False  # drop only the record's baseline, and accept what the rollout owes


class Skip(NamedTuple):
    """The effect of one `gate skip` on the RolloutPermit as it is now."""

    prompt: str  # what the operator must confirm; it differs if the effect does
    body: Object
    success_message: str


def plan_skip(poll: Poll, request: SkipRequest) -> Skip:
    """Raises SkipNotApplicable."""
    gate = gate_of(poll.snapshot)
    if not request.replacement_name:
        return _plan_skip_of_all_workloads(poll, gate)
    record = find_record_to_skip(gate, request)
    if request.only_workloads:
        body = _without_workload_waits(gate, [record], poll.snapshot)
    else:
        body = apply_skip(gate, request)
    return Skip(skip_prompt(poll, record, request), body, skip_success_message(record, request))


def _plan_skip_of_all_workloads(poll: Poll, gate: Gate) -> Skip:
    records = [
        record for record in gate.records.replacements if record.awaits_only_workloads and record.workload_baseline
    ]
    if not records and not _owed_names(gate):
        raise SkipNotApplicable("no workload holds the rollout")

    cluster = poll.snapshot.cluster
    prompt = f"Cluster {cluster.namespace}/{cluster.name}: {skip_cluster_remedy(poll).text}."
    for record in records:
        prompt += f"\nThat ends the wait for the workloads after {record}, since {record.started_at_rfc3339}."
    prompt += f"{_describe_owed(gate)}\nThe next machine may then go."
    body = _without_workload_waits(gate, records, poll.snapshot)
    return Skip(prompt, body, "Accepted the workloads that are broken now")


def _owed_names(gate: Gate) -> tuple[str, ...]:
    baseline = gate.records.cluster_baseline
    return (*baseline.owed_names, *baseline.untested_names) if baseline else ()


def _describe_owed(gate: Gate) -> str:
    if not _owed_names(gate):
        return ""
    return f"\nFor the rest of this rollout, these may stay broken: {join_truncated(_owed_names(gate), most=20)}."


def _without_workload_waits(gate: Gate, records: list[Replacement], snapshot: Snapshot) -> Object:
    """Return the RolloutPermit without the baselines of these records, and with nothing owed."""
    entries = dict(get_dict(dict(gate.raw_object), "status", "replacements"))
    compared_names: list[str] = []
    for record in records:
        entries[record.name] = _without_key(entries[record.name], "baseline")
        compared_names += map(str, record.workload_baseline.workloads if record.workload_baseline else ())
        for machine in snapshot.machines:
            if machine.name == record.successor_name and machine.node_name:
                compared_names += [node_test_name(test, machine.node_name) for test in NodeTest]
    changes: Object = {"replacements": entries} if entries else {}

    if baseline := gate.records.cluster_baseline:
        # No survey may have seen yet what a comparison has found. The next one keeps only what is still broken.
        accepted = with_accepted(snapshot, baseline)
        accepted = replace(accepted, excused_names=tuple(dict.fromkeys((*accepted.excused_names, *compared_names))))
        changes["workloads"] = serialize_replacement_records(ReplacementRecords(cluster_baseline=accepted))["workloads"]
    return with_status(gate, changes)


def find_record_to_skip(gate: Gate, request: SkipRequest) -> Replacement:
    """Return the stored record that the command is about. Raises SkipNotApplicable."""
    records = {record.name: record for record in gate.records.replacements}
    record = records.get(request.replacement_name)
    if record is None:
        open_names = join_truncated(records) or "none"
        raise SkipNotApplicable(f"no replacement named {request.replacement_name} is open (open: {open_names})")

    if request.expected_since and request.expected_since != record.started_at_rfc3339:
        raise SkipNotApplicable(
            f"{record} has changed: its latest removal began at {record.started_at_rfc3339}, "
            f"not at {request.expected_since}"
        )
    if request.hooks_machine_name and not record.has_pending_hooks(request.hooks_machine_name):
        pending = join_truncated(hooks.machine_name for hooks in record.departures_awaiting_hooks) or "none"
        raise SkipNotApplicable(
            f"{record} has no pending afterMachine hooks of {request.hooks_machine_name} (pending: {pending})"
        )
    if request.only_workloads and not (record.workload_baseline and record.removal_started_at):
        raise SkipNotApplicable(f"{record} does not wait for workloads")
    return record


def skip_prompt(poll: Poll, record: Replacement, request: SkipRequest) -> str:
    """Return what the operator must confirm, in the words of the remedy that offers it."""
    if request.hooks_machine_name:
        remedy = skip_hooks_remedy(poll, record, request.hooks_machine_name)
        effect = "No run repeats those hooks. Any soak time and checks still follow."
    elif request.only_workloads:
        remedy = skip_workloads_remedy(poll, record)
        effect = f"The next machine may then go, and is compared on its own.{_describe_owed(gate_of(poll.snapshot))}"
    else:
        remedy = close_record_remedy(poll, record)
        effect = "The next machine may then go as soon as its own checks, if it has any, pass."

    data_warning = " This can lose data." if remedy.loss is Risk.DATA else ""
    cluster = poll.snapshot.cluster
    subject = f"Cluster {cluster.namespace}/{cluster.name}, replacement {record.name} since {record.started_at_rfc3339}"
    return f"{subject}: {remedy.text}.\n{effect}{data_warning}"


def apply_skip(gate: Gate, request: SkipRequest) -> Object:
    """Return the RolloutPermit without the record, or without its hooks. Raises SkipNotApplicable."""
    name = find_record_to_skip(gate, request).name
    entries = dict(get_dict(dict(gate.raw_object), "status", "replacements"))
    if request.hooks_machine_name:
        # Without `availableAt`, the soak time and `stableFor` start afterwards, as they do after a hook.
        entry = _without_key(entries[name], "availableAt")
        pending = get_list(entry, "pending")
        entry["pending"] = [hooks for hooks in pending if hooks["machine"] != request.hooks_machine_name]
        entries[name] = entry
    else:
        del entries[name]
    return with_status(gate, {"replacements": entries})


def _without_key(entry: Object, omitted_key: str) -> Object:
    return {key: value for key, value in entry.items() if key != omitted_key}


def skip_success_message(record: Replacement, request: SkipRequest) -> str:
    if request.hooks_machine_name:
        return f"Skipped the afterMachine hooks of {request.hooks_machine_name}"
    if request.only_workloads:
        return f"Skipped the wait for workloads after {record}"
    return f"Closed {record}"
