"""Report a Workflow other than a run that holds a cluster's mutex.

An Argo mutex lets a cluster have one run at a time. Users can take the same mutex in their own Workflows, such as a
firmware update, and a run then stays Pending until that Workflow ends.
"""

from collections.abc import Iterator

from guards.kube.access import WORKFLOW
from guards.kube.argo import mutex
from guards.kube.errors import Forbidden, Malformed, NotServed
from guards.kube.fields import text
from guards.kube.ports import ManagementCluster, Object
from guards.shared.remedies import Remedy, Risk, inspection
from guards.shared.text import printable
from workflows.live.insight import Insight, Level
from workflows.live.situation import Situation

UNFINISHED = "workflows.argoproj.io/completed=false"


def holder_of_queued_run(situation: Situation) -> Iterator[Insight]:
    """Yield a notice that names the mutex's holder if the next run is waiting for the mutex."""
    run = situation.live
    if run and run.phase == "Pending" and run.behind:
        yield _mutex_notice(run.behind, f"run {run.name} waits for it")


def holder_without_a_run(cluster: ManagementCluster, situation: Situation) -> Iterator[Insight]:
    """Yield a notice if a run would have to wait for the mutex. This takes a request, so only `explain` asks."""
    if situation.live:
        return
    workload_cluster = situation.poll.snapshot.cluster

    def name_if_holder(workflow: Object) -> str:
        is_holder = mutex.holds(workflow, workload_cluster.namespace, workload_cluster.name)
        return text(workflow, "metadata", "name") if is_holder else ""

    try:
        names = cluster.list(WORKFLOW, situation.namespace, UNFINISHED, name_if_holder)
    except (Forbidden, NotServed, Malformed):
        return  # the runs could not be listed either, and `status` says that
    for name in filter(None, names):
        yield _mutex_notice(f"{situation.namespace}/{name}", "a run would wait for it")


def _mutex_notice(holder: str, effect: str) -> Insight:
    """Return the note about `holder` (NAMESPACE/NAME), with the commands to inspect or stop that Workflow."""
    namespace, _, name = printable(holder, 320).partition("/")
    inspect = inspection(f"wait for {name}, or check what it is doing", f"argo get -n {namespace} {name}")
    stop = Remedy(
        f"if {name} is stuck, stop it; it may leave its work half done (docs/troubleshooting.md#a-stuck-mutex)",
        f"argo stop -n {namespace} {name}",
        Risk.SAFEGUARDS,
    )
    message = f"Workflow {namespace}/{name} holds the cluster's mutex, so {effect}"
    return Insight(level=Level.INFO, what=message, details=(message,), remedies=(inspect, stop))
