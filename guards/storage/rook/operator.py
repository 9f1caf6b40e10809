"""Make Rook's operator prepare a successor's disks again, and read what its prepare job said.

The operator prepares disks only in a reconcile, and the deletion of a purged OSD's Deployment may be the only event
that starts one. That reconcile can skip the Node, or queue behind one that waits for the prepare job of a Node that
is gone. A restart, which Rook documents for this purpose, ends both.
"""

from dataclasses import dataclass
from functools import partial
from urllib.parse import quote

from guards.kube.errors import KubeError
from guards.kube.fields import text
from guards.kube.ports import Object
from guards.shared.text import printable
from guards.storage.steps import Action, Call
from guards.storage.volumes import POD

OPERATOR, PREPARE = "app=rook-ceph-operator", "app=rook-ceph-osd-prepare"
TELLING = ("skipping device", "failed", "no new devices")
"""The words of the lines in which a prepare job says why it made no OSD."""
MOST_LINES, LONGEST_LINE = 3, 170


@dataclass(frozen=True, slots=True)
class _Pod:
    name: str
    uid: str
    version: str
    node: str
    phase: str
    created: str


def _pod(item: Object) -> _Pod:
    name, uid, version, created = (
        text(item, "metadata", key) for key in ("name", "uid", "resourceVersion", "creationTimestamp")
    )
    return _Pod(name, uid, version, text(item, "spec", "nodeName"), text(item, "status", "phase"), created)


def restart(call: Call) -> list[Action]:
    """Return what restarts the operator. Empty if it is in another namespace, or is preparing the successor now."""
    namespace = call.entry.namespace
    if any(each.phase == "Running" for each in _preparing(call)):
        return []
    actions = []
    for each in call.reader.list(POD, namespace, OPERATOR, _pod):
        delete = partial(call.changer().delete, POD, namespace, each.name, each.uid, each.version)
        actions.append(Action(f"restart Rook's operator by deleting Pod {namespace}/{each.name}", delete))
    return actions


def preparation(call: Call) -> str:
    """Return what the latest prepare job on the successor said about its disks, or that there was none."""
    pods = _preparing(call)
    if not pods:
        return "Rook has run no prepare job there"
    latest = max(pods, key=lambda each: each.created)
    path = f"/api/v1/namespaces/{quote(call.entry.namespace)}/pods/{quote(latest.name)}/log?container=provision"
    try:
        log = call.changer().raw(f"{path}&limitBytes=1000000").decode(errors="replace")
    except KubeError as error:
        return f"the log of its prepare job {latest.name} is unreadable ({printable(str(error), LONGEST_LINE)})"
    # A line starts with its time, level and package, as in `2026-01-05 10:00:00.000000 I | cephosd: `.
    messages = [line.partition(" | ")[2] or line for line in log.splitlines()]
    telling = list(dict.fromkeys(each for each in messages if any(word in each for word in TELLING)))
    if not telling:
        return f"its prepare job {latest.name} ({latest.phase}) names no cause"
    return f"its prepare job said: {' / '.join(printable(each, LONGEST_LINE) for each in telling[-MOST_LINES:])}"


def _preparing(call: Call) -> list[_Pod]:
    pods = call.reader.list(POD, call.entry.namespace, PREPARE, _pod)
    return [each for each in pods if each.node == call.values["successor_node"]]
