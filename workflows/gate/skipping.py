"""What `gate skip` discards: an open replacement, its baseline, or the `afterMachine` hooks of one of its machines.

A replacement that cannot close, for example because a hook fails every time, holds the next machine. This command lets
the operator edit its record in the RolloutPermit. A record can gain another removal while the operator reads the
advice, so `--since` ties the command to the removal that they have seen.
"""

from dataclasses import dataclass

from guards.core.explain.skipping import close_record_remedy, skip_hooks_remedy
from guards.core.gate.replacements.baselines import skip_workloads_remedy
from guards.core.permits import Gate
from guards.core.poll import Poll
from guards.core.replacements import Replacement
from guards.core.wording import join_truncated
from guards.kube.fields import get_dict, get_list
from guards.kube.permits import with_status
from guards.kube.ports import Object
from guards.shared.messages.remedies import Risk


class SkipNotApplicable(Exception):
    """Raised when the RolloutPermit does not have what the operator asks to skip."""


@dataclass(frozen=True, slots=True)
class SkipRequest:
    """The flags of one `gate skip`. Without `hooks_machine_name` or `only_workloads`, the replacement is closed."""

    replacement_name: str  # normally that of its old Machine
    hooks_machine_name: str = ""  # the machine whose `afterMachine` hooks are skipped
    expected_since: str = ""  # the `Replacement.started_at_rfc3339` that the operator has seen; if empty, any
    only_workloads: bool = False  # drop only the record's baseline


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
        effect = "The next machine may then go, and is compared on its own."
    else:
        remedy = close_record_remedy(poll, record)
        effect = "The next machine may then go as soon as its own checks, if it has any, pass."

    data_warning = " This can lose data." if remedy.loss is Risk.DATA else ""
    cluster = poll.snapshot.cluster
    subject = f"Cluster {cluster.namespace}/{cluster.name}, replacement {record.name} since {record.started_at_rfc3339}"
    return f"{subject}: {remedy.text}.\n{effect}{data_warning}"


def apply_skip(gate: Gate, request: SkipRequest) -> Object:
    """Return the RolloutPermit as `gate skip` writes it. Raises SkipNotApplicable."""
    name = find_record_to_skip(gate, request).name
    entries = dict(get_dict(dict(gate.raw_object), "status", "replacements"))
    if request.hooks_machine_name:
        # Without `availableAt`, the soak time and `stableFor` start afterwards, as they do after a hook.
        entry = _without_key(entries[name], "availableAt")
        pending = get_list(entry, "pending")
        entry["pending"] = [hooks for hooks in pending if hooks["machine"] != request.hooks_machine_name]
        entries[name] = entry
    elif request.only_workloads:
        entries[name] = _without_key(entries[name], "baseline")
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
