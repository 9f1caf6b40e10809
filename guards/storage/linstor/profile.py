"""The check, steps and permissions of `kind: linstor`."""

from guards.shared.check_specs import LINSTOR_SERVICE, Check, LinstorCheck
from guards.shared.hooks import Phase
from guards.shared.storage import Entry
from guards.shared.workload_access import KUBECONFIGS, Grant
from guards.storage.profile import Profile, Step

_SECRETS = (
    "it cannot change LINSTOR, but without apiTLS it can read all of its API, which includes DRBD's shared secrets "
    "and a dump of LINSTOR's database"
)


def profile(entry: Entry) -> Profile:
    return Profile(
        # A dead machine fails the check until it is replaced. `last-copy` still holds one that has needed data.
        checks=(Check("volumes", 60, LinstorCheck(entry.namespace, KUBECONFIGS), skip_for_repair=True),),
        steps={
            Phase.BEFORE_MACHINE: Step("record the Node's storage pools"),
            Phase.AFTER_MACHINE: Step("wait for those storage pools on the successor"),
        },
        reads=(
            Grant("", ("services/proxy",), ("get",), entry.namespace, (LINSTOR_SERVICE,), amounts_to_admin=_SECRETS),
            Grant("piraeus.io", ("linstorsatellites",), ("list",)),
            Grant("", ("nodes", "persistentvolumes"), ("list",)),
            # Only `apiTLS` needs these two.
            Grant("storage.k8s.io", ("storageclasses",), ("list",), advisory=True),
            Grant("piraeus.io", ("linstorclusters",), ("list",), advisory=True),
        ),
        manual="check that `linstor storage-pool list` shows the old Node's pools on the successor, and that "
        "`linstor node list` shows no offline node",
        tested="tested only against a stand-in; no real LINSTOR has run",
    )
