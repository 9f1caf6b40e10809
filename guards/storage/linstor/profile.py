"""The check, steps and permissions of `kind: linstor`.

Piraeus and LINSTOR rebuild lost replicas by themselves, so a run needs only read access. It reaches LINSTOR's REST API
through the API server's service proxy.
"""

from guards.shared.argo.hooks import Phase
from guards.shared.check_specs import LINSTOR_SERVICE, Check, LinstorCheck
from guards.shared.storage import StorageEntry
from guards.shared.workload_access import KUBECONFIGS_SECRET, SNAPSHOT_ACCESS, STORAGE_CLASS_ACCESS, AccessRule
from guards.storage.profile import StepProfile, StorageProfile

_PROXY_ACCESS_WARNING = (
    "it cannot change LINSTOR, but without apiTLS it can read all of its API, which includes DRBD's shared secrets "
    "and a dump of LINSTOR's database"
)


def profile(entry: StorageEntry) -> StorageProfile:
    """Return what an entry `{kind: linstor}` under `storage` in rollout.yaml expands to."""
    # A dead machine fails this check until it is replaced, so a repair skips the check. The precondition `last-copy`
    # still holds a dead machine that has the only copy of some data.
    source = LinstorCheck(entry.namespace, KUBECONFIGS_SECRET)
    volumes_check = Check("volumes", stable_seconds=60, source=source, skip_for_repair=True)
    return StorageProfile(
        checks=(volumes_check,),
        steps={
            Phase.BEFORE_MACHINE: StepProfile("record the Node's storage pools"),
            Phase.AFTER_MACHINE: StepProfile("wait for those storage pools on the successor"),
        },
        read_access_rules=(
            AccessRule(
                group="",
                resources=("services/proxy",),
                verbs=("get",),
                namespace=entry.namespace,
                names=(LINSTOR_SERVICE,),
                amounts_to_admin=_PROXY_ACCESS_WARNING,
            ),
            AccessRule(group="piraeus.io", resources=("linstorsatellites",), verbs=("list",)),
            AccessRule(group="", resources=("nodes", "persistentvolumes"), verbs=("list",)),
            # Only `apiTLS` needs these three.
            *SNAPSHOT_ACCESS,
            *STORAGE_CLASS_ACCESS,
            AccessRule(group="piraeus.io", resources=("linstorclusters",), verbs=("list",)),
        ),
        manual_cleanup_message="check that `linstor storage-pool list` shows the old "
        "Node's pools on the successor, and that "
        "`linstor node list` shows no offline node",
        testing_caveat="tested only against a stand-in; no real LINSTOR has run",
    )
