"""What `{kind: rook}` expands to."""

import json

from guards.shared.check_specs import Check, ObjectCheck
from guards.shared.hooks import Phase
from guards.shared.storage import Disks, Entry
from guards.shared.workload_access import KUBECONFIGS, Grant
from guards.storage.profile import Profile, Step

UNSAFE = (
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

STATUS_SECONDS = 120
"""The age from which a CephCluster's status proves nothing."""
HEALTHY = (
    "object.status.ceph.health == 'HEALTH_OK' && "
    f"now - timestamp(object.status.ceph.lastChecked) < duration('{STATUS_SECONDS}s') && "
    f"!(has(object.status.ceph.details) && object.status.ceph.details.exists(code, code in {json.dumps(UNSAFE)}))"
)
STABLE_SECONDS = 180
"""More than the age that `HEALTHY` accepts, plus the 30 s in which Ceph overlooks a dead manager or OSD."""

RECOVERED = "!object.metadata.name.startsWith('rook-ceph-osd-') || object.status.expectedPods == 0"
"""The CEL condition on each PodDisruptionBudget that shows that Ceph has finished moving data.

Ceph can report HEALTH_OK while it still moves data. Until it has finished, Rook keeps budgets that block drains.
"""

_EXEC = (
    "RBAC cannot limit pods/exec to the toolbox, whose name changes, and Rook's other pods are privileged. "
    "The toolbox has Ceph's admin key"
)


def profile(entry: Entry) -> Profile:
    namespace, wiped = entry.namespace, entry.disks is Disks.WIPED
    health = ObjectCheck("ceph.rook.io/v1", "CephCluster", "cephclusters", HEALTHY, namespace, secret=KUBECONFIGS)
    budgets = ObjectCheck(
        "policy/v1",
        "PodDisruptionBudget",
        "poddisruptionbudgets",
        RECOVERED,
        namespace,
        secret=KUBECONFIGS,
        allow_empty=True,
    )
    pools = ("cephclusters", "cephblockpools", "cephfilesystems", "cephobjectstores")
    deletions = (
        Grant("apps", ("deployments",), ("delete",), namespace),
        Grant("", ("pods",), ("delete",), namespace, advisory=True),  # restarts the operator
    )
    return Profile(
        checks=(Check("health", STABLE_SECONDS, health), Check("recovery", 60, budgets)),
        steps=_WIPED if wiped else _KEPT,
        waivers=(f"disruption-budget/{namespace}/rook-ceph-osd-*",),
        reads=(
            Grant("", ("namespaces",), ("get",), names=(namespace,)),
            Grant("", ("nodes",), ("get",)),
            Grant("", ("pods",), ("list",), namespace),
            Grant("apps", ("deployments",), ("list",), namespace),
            Grant("ceph.rook.io", pools, ("list",), namespace),
        ),
        changes=(
            Grant("", ("pods/exec",), ("get", "create"), namespace, amounts_to_admin=_EXEC),
            Grant("", ("pods/log",), ("get",), namespace, advisory=True),
            *(deletions if wiped else ()),
        ),
        tested="tested with Rook 1.16 on nodes in containers, without a CSI driver",
        manual="Once `ceph status` shows every placement group active, purge each OSD whose disk is gone with "
        f"`kubectl rook-ceph -n {namespace} rook purge-osd ID --force`.",
    )


_WIPED = {
    Phase.BEFORE_MACHINE: Step("record the OSDs, and confirm that their data has other copies", changes=True),
    Phase.AFTER_MACHINE: Step("purge the recorded OSDs, and wait for as many new ones", changes=True),
}
_KEPT = {
    Phase.BEFORE_MACHINE: Step("record the OSDs, and set noout on them", changes=True),
    Phase.AFTER_MACHINE: Step(
        "wait for the OSDs, which you must move if the Node's name changes, and clear noout", changes=True
    ),
    Phase.AFTER_ROLLOUT: Step("clear any noout that is left", changes=True),
}
