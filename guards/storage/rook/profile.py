"""The health checks, steps and permissions for Ceph under Rook."""

import json

from guards.shared.argo.hooks import Phase
from guards.shared.check_specs import Check, ObjectCheck
from guards.shared.storage import Disks, StorageEntry
from guards.shared.workload_access import KUBECONFIGS_SECRET, AccessRule
from guards.storage.profile import StepProfile, StorageProfile

_UNSAFE_HEALTH_CODES = (
    "MGR_DOWN",
    "MON_DOWN",
    "OSD_DOWN",
    "PG_AVAILABILITY",
    "PG_DEGRADED",
    "PG_DAMAGED",
    "PG_RECOVERY_FULL",
    "PG_BACKFILL_FULL",
    "OBJECT_UNFOUND",
    "OBJECT_MISPLACED",
)
"""Ceph's health codes that hold a rollout even if somebody has muted them. Rook lists muted codes too."""

MAX_STATUS_AGE_SECONDS = 120
"""The age from which a CephCluster's status proves nothing."""
HEALTHY_CEL = (
    "object.status.ceph.health == 'HEALTH_OK' && "
    f"now - timestamp(object.status.ceph.lastChecked) < duration('{MAX_STATUS_AGE_SECONDS}s') && "
    "!(has(object.status.ceph.details) && "
    f"object.status.ceph.details.exists(code, code in {json.dumps(_UNSAFE_HEALTH_CODES)}))"
)
_STABLE_SECONDS = 180
"""How long Ceph must stay healthy before a permit.

A status can be 120 s old, and Ceph overlooks a dead manager or OSD for 30 s. The period exceeds their sum, so that a
failure at its start is always seen.
"""

RECOVERED_CEL = "!object.metadata.name.startsWith('rook-ceph-osd-') || object.status.expectedPods == 0"
"""The CEL condition on each PodDisruptionBudget that shows that Ceph has finished moving data.

Ceph can report HEALTH_OK while it still moves data. Until it has finished, Rook keeps budgets that block drains.
"""

_EXEC_ACCESS_WARNING = (
    "RBAC cannot limit pods/exec to the toolbox, whose name changes, and Rook's other pods are privileged. "
    "The toolbox has Ceph's admin key"
)


def profile(entry: StorageEntry) -> StorageProfile:
    """Return what an entry `{kind: rook}` under `storage` in rollout.yaml expands to."""
    namespace = entry.namespace
    wiped = entry.disks is Disks.WIPED

    health_check = ObjectCheck(
        api_version="ceph.rook.io/v1",
        kind="CephCluster",
        resource="cephclusters",
        expression=HEALTHY_CEL,
        namespace=namespace,
        secret=KUBECONFIGS_SECRET,
    )
    recovery_check = ObjectCheck(
        api_version="policy/v1",
        kind="PodDisruptionBudget",
        resource="poddisruptionbudgets",
        expression=RECOVERED_CEL,
        namespace=namespace,
        secret=KUBECONFIGS_SECRET,
        allow_empty=True,
    )

    rook_resources = ("cephclusters", "cephblockpools", "cephfilesystems", "cephobjectstores")

    return StorageProfile(
        checks=(
            Check("health", stable_seconds=_STABLE_SECONDS, source=health_check),
            Check("recovery", stable_seconds=60, source=recovery_check),
        ),
        steps=_STEPS_FOR_WIPED_DISKS if wiped else _STEPS_FOR_KEPT_DISKS,
        pdb_waivers=(f"disruption-budget/{namespace}/rook-ceph-osd-*",),
        read_access_rules=(
            AccessRule(group="", resources=("namespaces",), verbs=("get",), names=(namespace,)),
            AccessRule(group="", resources=("nodes",), verbs=("get",)),
            AccessRule(group="", resources=("pods",), verbs=("list",), namespace=namespace),
            AccessRule(group="apps", resources=("deployments",), verbs=("list",), namespace=namespace),
            AccessRule(group="ceph.rook.io", resources=rook_resources, verbs=("list",), namespace=namespace),
        ),
        write_access_rules=_write_grants(namespace),
        testing_caveat="tested with Rook 1.16 on nodes in containers, without a CSI driver",
        manual_cleanup_message="Once `ceph status` shows every placement group active, "
        "purge each OSD whose disk is gone with "
        f"`kubectl rook-ceph -n {namespace} rook purge-osd ID --force`.",
    )


def _write_grants(namespace: str) -> tuple[AccessRule, ...]:
    """Return the permissions of the account that may change Ceph."""
    return (
        AccessRule(
            group="",
            resources=("pods/exec",),
            verbs=("get", "create"),
            namespace=namespace,
            amounts_to_admin=_EXEC_ACCESS_WARNING,
        ),
        AccessRule(group="", resources=("pods/log",), verbs=("get",), namespace=namespace),
        AccessRule(group="apps", resources=("deployments",), verbs=("delete",), namespace=namespace),
        # The step restarts Rook's operator by deleting its pod.
        AccessRule(group="", resources=("pods",), verbs=("delete",), namespace=namespace),
    )


_STEPS_FOR_WIPED_DISKS = {
    Phase.BEFORE_MACHINE: StepProfile(
        "record the OSDs, and confirm that their data has other copies", needs_write_access=True
    ),
    Phase.AFTER_MACHINE: StepProfile("purge the recorded OSDs, and wait for as many new ones", needs_write_access=True),
}
_STEPS_FOR_KEPT_DISKS = {
    Phase.BEFORE_MACHINE: StepProfile("record the OSDs, and set noout on them", needs_write_access=True),
    Phase.AFTER_MACHINE: StepProfile(
        "wait for the OSDs, which you must move if the Node's name changes, and clear noout", needs_write_access=True
    ),
    Phase.AFTER_ROLLOUT: StepProfile("clear any noout that is left", needs_write_access=True),
}
