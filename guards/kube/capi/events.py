"""Record Kubernetes Events on the Machine and the Cluster, for `kubectl describe` and event collectors.

A failure to create one is ignored, because the Lease and the Workflow are the authoritative record.
"""

from dataclasses import dataclass
from typing import NamedTuple

from guards.core.lease_state import RemediationRecord
from guards.core.model import Snapshot
from guards.core.notifications.message import Message
from guards.core.poll import Poll
from guards.core.verdict import Result
from guards.exits import Exit
from guards.kube.access import CLUSTER, EVENT, EVENTS_GROUP, MACHINE, Kind
from guards.kube.errors import KubeError
from guards.kube.fields import require_str
from guards.kube.ports import Clock, ManagementCluster
from guards.parameters import Parameters
from guards.shared.messages import sentences
from guards.shared.messages.text import printable, truncate_bytes

_MAX_NOTE_BYTES = 1_024  # the API server's limit for an Event's note
REPORTER = "capi-rollout"
_MAX_INSTANCE_CHARS = 128  # its limit for `reportingInstance`
_SHORT_UID_CHARS = 8


class _Subject(NamedTuple):
    """The object that an Event is about."""

    kind: Kind
    name: str
    uid: str


@dataclass(frozen=True, slots=True)
class _Content:
    """The fields of an Event that say what has happened."""

    key: str  # stable, and part of the Event's name, so that creating the same Event twice fails with AlreadyExists
    action: str
    reason: str
    note: str
    warning: bool = True


def emit_remediation_event(
    cluster: ManagementCluster, clock: Clock, parameters: Parameters, snapshot: Snapshot, remediation: RemediationRecord
) -> None:
    """Record a remediation action as an Event on both the Machine and the Cluster."""
    subjects = (
        _Subject(MACHINE, remediation.machine_name, remediation.machine_uid),
        _Subject(CLUSTER, snapshot.cluster.name, snapshot.cluster.uid),
    )
    verb = remediation.action.capitalize()
    short_uid = remediation.machine_uid[:_SHORT_UID_CHARS]
    note = f"{remediation}: {remediation.evidence}"
    for subject in subjects:
        key = f"{remediation.action}-{short_uid}-{subject.kind.name.lower()}"
        content = _Content(key=key, action=verb, reason=f"Remediation{verb}", note=note)
        _create_event(cluster, clock, parameters, subject, content)


def emit_wait_event(cluster: ManagementCluster, clock: Clock, poll: Poll, message: Message) -> None:
    """Record an Event on the Cluster with the reason why the run is waiting. Do nothing outside a Workflow."""
    if not poll.parameters.workflow_uid:
        return

    note = message.text
    if len(note.encode()) > _MAX_NOTE_BYTES:
        note = sentences.format_with_remedies(message.cause, message.remedies, _MAX_NOTE_BYTES)

    subject = _Subject(CLUSTER, poll.snapshot.cluster.name, poll.snapshot.cluster.uid)
    content = _Content(key=f"wait-{message.id}", action="Watch", reason="RolloutWaits", note=note)
    _create_event(cluster, clock, poll.parameters, subject, content)


def emit_end_event(cluster: ManagementCluster, clock: Clock, parameters: Parameters, result: Result) -> None:
    """Record the run's result as an Event on the Cluster, with the same message as the log."""
    succeeded = result.exit is Exit.DONE
    reason = "RolloutDone" if succeeded else "RolloutEnded"
    prefix = "" if succeeded else f"exit {int(result.exit)}: "
    note = prefix + result.text_within(_MAX_NOTE_BYTES - len(prefix))

    try:
        cluster_object = cluster.get(CLUSTER, parameters.cluster_namespace, parameters.cluster_name)
        uid = require_str(cluster_object, "metadata", "uid")
    except KubeError:
        return

    content = _Content(
        key=f"end-{parameters.workflow_uid}", action="Watch", reason=reason, note=note, warning=not succeeded
    )
    _create_event(cluster, clock, parameters, _Subject(CLUSTER, parameters.cluster_name, uid), content)


def _create_event(
    cluster: ManagementCluster, clock: Clock, parameters: Parameters, subject: _Subject, content: _Content
) -> None:
    """Create an Event, and ignore any API error."""
    namespace = parameters.cluster_namespace
    instance = f"{parameters.workflow_namespace}/{parameters.workflow_name}"
    try:
        regarding = {
            "apiVersion": f"{subject.kind.group}/{cluster.served_version(subject.kind)}",
            "kind": subject.kind.name,
            "namespace": namespace,
            "name": subject.name,
            "uid": subject.uid,
        }
        event = {
            "apiVersion": f"{EVENTS_GROUP}/{EVENT.versions[0]}",
            "kind": EVENT.name,
            "metadata": {"name": f"capi-rollout-{content.key}", "namespace": namespace},
            "eventTime": clock.now().strftime("%Y-%m-%dT%H:%M:%S.%fZ"),
            "reportingController": REPORTER,
            "reportingInstance": instance[:_MAX_INSTANCE_CHARS],
            "action": content.action,
            "reason": content.reason,
            "type": "Warning" if content.warning else "Normal",
            "regarding": regarding,
            "note": truncate_bytes(printable(content.note, _MAX_NOTE_BYTES), _MAX_NOTE_BYTES),
        }
        cluster.create(EVENT, namespace, event)
    except KubeError:
        return
