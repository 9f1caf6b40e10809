"""Record Kubernetes Events on the Machine and the Cluster, for `kubectl describe` and event collectors.

A failure to create one is ignored, because the Lease and the Workflow are the authoritative record.
"""

from dataclasses import dataclass

from guards.core.lease_state import RemediationRecord
from guards.core.model import Snapshot
from guards.core.poll import Poll
from guards.core.rollout.messages.notifications import Message
from guards.core.verdict import Result
from guards.exits import Exit
from guards.kube.access import CLUSTER, EVENT, EVENTS, MACHINE, Kind
from guards.kube.errors import KubeError
from guards.kube.fields import required
from guards.kube.ports import Clock, ManagementCluster, Object
from guards.parameters import Parameters
from guards.shared import sentences
from guards.shared.text import cut, printable

NOTE_LIMIT = 1_024
"""The maximum size in bytes of an Event's note that the API server accepts."""
REPORTER = "capi-rollout"


@dataclass(frozen=True, slots=True)
class _News:
    key: str
    """A stable identifier of what the Kubernetes Event reports.

    It becomes part of the Event's name, so that creating the same Event twice fails with AlreadyExists.
    """
    action: str
    reason: str
    note: str
    warning: bool = True


def announce(
    cluster: ManagementCluster, clock: Clock, parameters: Parameters, snapshot: Snapshot, act: RemediationRecord
) -> None:
    """Record a remediation action as an Event on both the Machine and the Cluster."""
    about = ((MACHINE, act.machine, act.uid), (CLUSTER, snapshot.cluster.name, snapshot.cluster.uid))
    for kind, name, uid in about:
        key = f"{act.action}-{act.uid[:8]}-{kind.name.lower()}"
        verb = act.action.capitalize()
        _tell(
            cluster, clock, parameters, (kind, name, uid), _News(key, verb, f"Remediation{verb}", f"{act}: {act.why}")
        )


def announce_wait(cluster: ManagementCluster, clock: Clock, poll: Poll, message: Message) -> None:
    """Record an Event on the Cluster with the reason why the run is waiting. Do nothing outside a Workflow."""
    about = (CLUSTER, poll.snapshot.cluster.name, poll.snapshot.cluster.uid)
    if poll.parameters.workflow_uid:
        fits = len(message.text.encode()) <= NOTE_LIMIT
        note = message.text if fits else sentences.advised(message.cause, message.remedies, NOTE_LIMIT)
        _tell(cluster, clock, poll.parameters, about, _News(f"wait-{message.id}", "Watch", "RolloutWaits", note))


def announce_end(cluster: ManagementCluster, clock: Clock, parameters: Parameters, result: Result) -> None:
    """Record the run's result as an Event on the Cluster, with the same message as the log."""
    good = result.exit is Exit.DONE
    reason = "RolloutDone" if good else "RolloutEnded"
    mark = "" if good else f"exit {int(result.exit)}: "
    note = mark + result.text_within(NOTE_LIMIT - len(mark))
    try:
        uid = required(cluster.get(CLUSTER, parameters.cluster_namespace, parameters.cluster_name), "metadata", "uid")
    except KubeError:
        return
    news = _News(f"end-{parameters.workflow_uid}", "Watch", reason, note, warning=not good)
    _tell(cluster, clock, parameters, (CLUSTER, parameters.cluster_name, uid), news)


def _tell(
    cluster: ManagementCluster, clock: Clock, parameters: Parameters, about: tuple[Kind, str, str], news: _News
) -> None:
    kind, name, uid = about
    namespace = parameters.cluster_namespace
    try:
        regarding = _reference(kind, cluster.served_version(kind), namespace, name, uid)
        cluster.create(EVENT, namespace, _event(clock, parameters, regarding, news))
    except KubeError:
        return


def _reference(kind: Kind, version: str, namespace: str, name: str, uid: str) -> Object:
    return {
        "apiVersion": f"{kind.group}/{version}",
        "kind": kind.name,
        "namespace": namespace,
        "name": name,
        "uid": uid,
    }


def _event(clock: Clock, parameters: Parameters, regarding: Object, news: _News) -> Object:
    return {
        "apiVersion": f"{EVENTS}/{EVENT.versions[0]}",
        "kind": EVENT.name,
        "metadata": {"name": f"capi-rollout-{news.key}", "namespace": parameters.cluster_namespace},
        "eventTime": clock.now().strftime("%Y-%m-%dT%H:%M:%S.%fZ"),
        "reportingController": REPORTER,
        "reportingInstance": f"{parameters.workflow_namespace}/{parameters.workflow_name}"[:128],
        "action": news.action,
        "reason": news.reason,
        "type": "Warning" if news.warning else "Normal",
        "regarding": regarding,
        "note": cut(printable(news.note, NOTE_LIMIT), NOTE_LIMIT),
    }
