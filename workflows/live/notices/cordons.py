"""The notice about a Node that a run has drained and left cordoned, as after Argo's *Terminate*.

It takes a request to the workload cluster, so `diagnose` leaves it to `explain`.
"""

from collections.abc import Iterator

from guards.checks.credentials import make_secret_reader
from guards.checks.outcome import CHECK_TIMEOUT_SECONDS, UnusableCredential
from guards.checks.session import WorkloadCluster
from guards.core.verdict import Finding, Level
from guards.drain.cordons import list_marked_nodes
from guards.kube.errors import KubeError
from guards.kube.ports import ManagementCluster
from guards.shared.drain import DRAIN_RULE
from guards.shared.messages.remedies import in_workload_cluster, safe_remedy
from guards.shared.workload_access import KUBECONFIGS_SECRET
from workflows.live.situation import Situation


def leftover_cordon_notices(cluster: ManagementCluster, situation: Situation) -> Iterator[Finding]:
    """Warn of each cordon that a run has left behind. An active run lifts them itself."""
    poll = situation.poll
    if situation.active_run or not (poll.parameters.drains_nodes or DRAIN_RULE in poll.parameters.waive):
        return
    fate = "the next run lifts that" if poll.parameters.drains_nodes else "no run lifts that while the drain is off"

    target = poll.snapshot.cluster
    workload = WorkloadCluster(target.namespace, target.name, make_secret_reader(cluster, situation.run_namespace))
    try:
        with workload.session(KUBECONFIGS_SECRET, CHECK_TIMEOUT_SECONDS) as client:
            marked = list_marked_nodes(client)
    except KubeError, OSError, UnusableCredential, ValueError:
        return  # the notices about volumes report a cluster that cannot be read

    staying = {machine.node_name for machine in poll.snapshot.machines if machine.deleting_since is None}
    for cordon in marked:
        if cordon.is_set and not cordon.is_foreign and cordon.node_name in staying:
            what = f"Node {cordon.node_name} is still cordoned by run {cordon.run_name}, and {fate}"
            yield Finding(
                "",
                what,
                level=Level.WARNING,
                remedies=(in_workload_cluster(safe_remedy("lift the cordon now", cordon.lift_command)),),
            )
