"""Report a Workflow other than a run that holds a cluster's mutex.

An Argo mutex lets a cluster have one run at a time. Users can take the same mutex in their own Workflows, such as a
firmware update, and a run then stays Pending until that Workflow ends.
"""

from collections.abc import Iterator

from guards.kube.access import WORKFLOW
from guards.kube.argo import mutex
from guards.kube.errors import Forbidden, Malformed, NotServed
from guards.kube.fields import get_str
from guards.kube.ports import ManagementCluster, Object
from guards.shared.remedies import Remedy, Risk, inspection_remedy
from guards.shared.text import printable
from workflows.live.insight import Insight, Level
from workflows.live.situation import Situation

UNFINISHED_SELECTOR = "workflows.argoproj.io/completed=false"


def queued_run_mutex_notices(situation: Situation) -> Iterator[Insight]:
    """Yield a notice that names the mutex's holder if the next run is waiting for the mutex."""
    run = situation.active_run
    if run and run.phase == "Pending" and run.mutex_holder:
        yield _mutex_notice(run.mutex_holder, f"run {run.name} waits for it")


def read_mutex_notices(cluster: ManagementCluster, situation: Situation) -> Iterator[Insight]:
    """Yield a notice if a run would have to wait for the mutex. This takes a request, so only `explain` asks."""
    if situation.active_run:
        return
    workload_cluster = situation.poll.snapshot.cluster

    def name_if_holder(workflow: Object) -> str:
        is_holder = mutex.holds_mutex(workflow, workload_cluster.namespace, workload_cluster.name)
        return get_str(workflow, "metadata", "name") if is_holder else ""

    try:
        names = cluster.list(WORKFLOW, situation.run_namespace, UNFINISHED_SELECTOR, name_if_holder)
    except (Forbidden, NotServed, Malformed):
        return  # the runs could not be listed either, and `status` says that
    for name in filter(None, names):
        yield _mutex_notice(f"{situation.run_namespace}/{name}", "a run would wait for it")


def _mutex_notice(holder: str, effect: str) -> Insight:
    """Return the note about `holder` (NAMESPACE/NAME), with the commands to inspect or stop that Workflow."""
    namespace, _, name = printable(holder, 320).partition("/")
    inspect = inspection_remedy(f"wait for {name}, or check what it is doing", f"argo get -n {namespace} {name}")
    stop = Remedy(
        f"if {name} is stuck, stop it; it may leave its work half done (docs/troubleshooting.md#a-stuck-mutex)",
        f"argo stop -n {namespace} {name}",
        Risk.SAFEGUARDS,
    )
    message = f"Workflow {namespace}/{name} holds the cluster's mutex, so {effect}"
    return Insight(level=Level.INFO, what=message, details=(message,), remedies=(inspect, stop))
