"""The checks, waivers and permissions of `kind: longhorn`."""

from collections.abc import Iterator

from guards.shared.check_specs import Check, ObjectCheck
from guards.shared.hooks import Phase
from guards.shared.storage import Disks, Entry
from guards.shared.workload_access import HEARTBEATS, KUBECONFIGS, Grant
from guards.storage.profile import Profile, Step

GROUP, VERSION = "longhorn.io", "v1beta2"
MANAGER = "longhorn-manager"
"""The name of the DaemonSet that writes every status, and the `app` label of its pods."""
DRAIN_POLICY, OFFLINE_REBUILDING = "node-drain-policy", "offline-replica-rebuilding"
SINGLE_REPLICAS = "docs/storage.md#a-database-on-single-replicas"

# A detached volume reports nothing about its replicas. `holds` judges those.
_VOLUMES = (
    "object.status.robustness == 'healthy' || "
    "(object.status.state == 'detached' && object.status.robustness == 'unknown')"
)
# The disks of a deleted Node keep their last condition. One without disks stores nothing, so it may stay.
_NODES = (
    "has(object.spec.disks) && size(object.spec.disks) > 0 ? "
    "object.status.conditions.exists(c, c.type == 'Ready' && c.status == 'True') && object.spec.disks.all(name, "
    "object.status.diskStatus[name].conditions.exists(c, c.type == 'Ready' && c.status == 'True')) : "
    "object.status.conditions.exists(c, c.type == 'Ready' && (c.status == 'True' || c.reason == 'KubernetesNodeGone'))"
)
_MANAGERS = "object.status.numberReady > 0 && object.status.numberReady == object.status.desiredNumberScheduled"


def profile(entry: Entry) -> Profile:
    namespace, wiped = entry.namespace, entry.disks is Disks.WIPED
    after = "replace the wiped Longhorn disks" if wiped else "wait for the Longhorn disks to return"
    changes = (
        Grant(GROUP, ("nodes",), ("patch", "delete"), namespace),
        Grant(GROUP, ("replicas",), ("delete",), namespace),
    )
    return Profile(
        checks=_checks(namespace),
        steps={
            Phase.BEFORE_MACHINE: Step("record the Node's Longhorn disks and tags"),
            Phase.AFTER_MACHINE: Step(after, changes=wiped),
        },
        waivers=(f"disruption-budget/{namespace}/instance-manager-*",),
        reads=tuple(_reads(namespace, wiped=wiped)),
        changes=changes if wiped else (),
        manual="on the old Longhorn Node, disable scheduling and delete the replicas of each wiped disk, if their "
        "volumes have others; then remove that disk and add it again, or delete the Node if its name is gone",
        without_drain=f"Longhorn's {DRAIN_POLICY} neither moves nor protects its replicas",
        tested="tried once with Longhorn's controllers and webhooks; no volume was ever attached or rebuilt",
    )


def _reads(namespace: str, *, wiped: bool) -> Iterator[Grant]:
    yield Grant(GROUP, ("nodes", "replicas", "volumes"), ("list",), namespace)
    if wiped:
        yield Grant(GROUP, ("settings",), ("get",), namespace, (OFFLINE_REBUILDING,))
    # `last-copy` depends on the drain policy only if the disks are kept.
    yield Grant(GROUP, ("settings",), ("get",), namespace, (DRAIN_POLICY,), advisory=wiped)
    yield Grant("", ("pods",), ("list",), namespace)
    yield Grant("", ("nodes",), ("list",))
    if wiped:
        yield from HEARTBEATS


def _checks(namespace: str) -> tuple[Check, ...]:
    api = f"{GROUP}/{VERSION}"
    volumes = ObjectCheck(api, "Volume", "volumes", _VOLUMES, namespace, secret=KUBECONFIGS, allow_empty=True)
    nodes = ObjectCheck(api, "Node", "nodes", _NODES, namespace, secret=KUBECONFIGS)
    managers = ObjectCheck("apps/v1", "DaemonSet", "daemonsets", _MANAGERS, namespace, MANAGER, secret=KUBECONFIGS)
    # Longhorn polls a volume every 5 s and a disk every 30 s. Each attach and detach restarts the first check's time.
    # A dead machine can fail all three until it is replaced. `last-copy` still holds one that has needed data.
    return (
        Check("volumes", 30, volumes, skip_for_repair=True),
        Check("disks", 60, nodes, skip_for_repair=True),
        Check("managers", 60, managers, skip_for_repair=True),
    )
