"""The checks, waivers and permissions of `kind: longhorn`.

Three health checks hold a rollout until all volumes are healthy, all disks are Ready, and Longhorn's manager runs on
every Node. Write access is needed to remove erased or lost disks, and their replicas.
"""

from collections.abc import Iterator

from guards.shared.argo.hooks import Phase
from guards.shared.check_specs import Check, ObjectCheck
from guards.shared.storage import Disks, StorageEntry
from guards.shared.workload_access import HEARTBEAT_ACCESS, KUBECONFIGS_SECRET, AccessRule
from guards.storage.profile import StepProfile, StorageProfile

GROUP = "longhorn.io"
VERSION = "v1beta2"
MANAGER_NAME = "longhorn-manager"
"""The name of the DaemonSet that writes every status, and the `app` label of its pods."""
DRAIN_POLICY = "node-drain-policy"
OFFLINE_REBUILDING = "offline-replica-rebuilding"
SINGLE_REPLICA_DOCS = "docs/storage.md#a-database-on-single-replicas"

# A detached volume reports nothing about its replicas. It passes here, and the module `copies` examines it.
_VOLUME_HEALTHY_CEL = (
    "object.status.robustness == 'healthy' || "
    "(object.status.state == 'detached' && object.status.robustness == 'unknown')"
)
# The disks of a deleted Node keep their last condition, so the Node's own condition is checked too. A deleted Node
# without disks stores nothing, and passes.
_NODE_HEALTHY_CEL = (
    "has(object.spec.disks) && size(object.spec.disks) > 0 ? "
    "object.status.conditions.exists(c, c.type == 'Ready' && c.status == 'True') && object.spec.disks.all(name, "
    "object.status.diskStatus[name].conditions.exists(c, c.type == 'Ready' && c.status == 'True')) : "
    "object.status.conditions.exists(c, c.type == 'Ready' && (c.status == 'True' || c.reason == 'KubernetesNodeGone'))"
)
_MANAGERS_READY_CEL = (
    "object.status.numberReady > 0 && object.status.numberReady == object.status.desiredNumberScheduled"
)


def profile(entry: StorageEntry) -> StorageProfile:
    """Return what an entry `{kind: longhorn}` under `storage` in rollout.yaml expands to."""
    namespace = entry.namespace
    wiped = entry.disks is Disks.WIPED
    after_summary = "replace the wiped Longhorn disks" if wiped else "wait for the Longhorn disks to return"
    write_grants = (
        AccessRule(group=GROUP, resources=("nodes",), verbs=("patch", "delete"), namespace=namespace),
        AccessRule(group=GROUP, resources=("replicas",), verbs=("delete",), namespace=namespace),
    )

    return StorageProfile(
        checks=_health_checks(namespace),
        steps={
            Phase.BEFORE_MACHINE: StepProfile("record the Node's Longhorn disks and tags"),
            Phase.AFTER_MACHINE: StepProfile(after_summary, needs_write_access=True),
        },
        pdb_waivers=(f"disruption-budget/{namespace}/instance-manager-*",),
        read_access_rules=tuple(_reader_grants(namespace, wiped=wiped)),
        write_access_rules=write_grants,
        manual_cleanup_message="on the old Longhorn Node, disable scheduling and delete "
        "the replicas of each wiped disk, if their "
        "volumes have others; then remove that disk and add it again, or delete the Node if its name is gone",
        skipped_drain_message=f"Longhorn's {DRAIN_POLICY} neither moves nor protects its replicas",
        testing_caveat="tried once with Longhorn's controllers and webhooks; no volume was ever attached or rebuilt",
    )


def _reader_grants(namespace: str, *, wiped: bool) -> Iterator[AccessRule]:
    yield AccessRule(group=GROUP, resources=("nodes", "replicas", "volumes"), verbs=("list",), namespace=namespace)
    if wiped:
        yield AccessRule(
            group=GROUP, resources=("settings",), verbs=("get",), namespace=namespace, names=(OFFLINE_REBUILDING,)
        )
    yield AccessRule(group=GROUP, resources=("settings",), verbs=("get",), namespace=namespace, names=(DRAIN_POLICY,))
    yield AccessRule(group="", resources=("pods",), verbs=("list",), namespace=namespace)
    yield AccessRule(group="", resources=("nodes",), verbs=("list",))
    yield from HEARTBEAT_ACCESS


def _health_checks(namespace: str) -> tuple[Check, ...]:
    api = f"{GROUP}/{VERSION}"
    volumes = ObjectCheck(
        api_version=api,
        kind="Volume",
        resource="volumes",
        expression=_VOLUME_HEALTHY_CEL,
        namespace=namespace,
        secret=KUBECONFIGS_SECRET,
        allow_empty=True,
    )
    nodes = ObjectCheck(
        api_version=api,
        kind="Node",
        resource="nodes",
        expression=_NODE_HEALTHY_CEL,
        namespace=namespace,
        secret=KUBECONFIGS_SECRET,
    )
    managers = ObjectCheck(
        api_version="apps/v1",
        kind="DaemonSet",
        resource="daemonsets",
        expression=_MANAGERS_READY_CEL,
        namespace=namespace,
        name=MANAGER_NAME,
        secret=KUBECONFIGS_SECRET,
    )

    # Longhorn polls a volume every 5 s and a disk every 30 s, and each stable period covers several polls. The period
    # of the volumes is shorter, because every attach and detach restarts it.
    # A dead machine can fail all three checks until it is replaced, so a repair skips them. The precondition
    # `last-copy` still holds a dead machine that has the only copy of some data.
    return (
        Check("volumes", stable_seconds=30, source=volumes, skip_for_repair=True),
        Check("disks", stable_seconds=60, source=nodes, skip_for_repair=True),
        Check("managers", stable_seconds=60, source=managers, skip_for_repair=True),
    )
