"""Read a cluster's storage systems from the operator's machine, to report the copies that are missing."""

from collections.abc import Iterator

from guards.checks.outcome import CHECK_TIMEOUT_SECONDS, MAX_OUTCOME_LENGTH, UnusableCredential
from guards.checks.session import WorkloadCluster
from guards.kube.errors import KubeError
from guards.kube.ports import ManagementCluster
from guards.shared.remedies import in_workload_cluster
from guards.shared.storage import StorageEntry, parse_storage
from guards.shared.text import printable
from guards.shared.workload_access import KUBECONFIGS_SECRET
from guards.storage.copies import ReplicaShortage, copies_of
from workflows.live.checks import make_secret_reader
from workflows.live.insight import Insight, Level
from workflows.live.situation import Situation

MAX_LISTED_SHORTAGES = 5
"""The number of objects that are named for one storage system."""


def missing_copy_notices(cluster: ManagementCluster, situation: Situation) -> Iterator[Insight]:
    """Warn about each storage system that has fewer copies of some data than configured.

    A system that cannot be read gets a note. This works without a run, because copies can still be missing after a
    run has failed.
    """
    target = situation.poll.snapshot.cluster
    workload = WorkloadCluster(target.namespace, target.name, make_secret_reader(cluster, situation.run_namespace))
    for entry in parse_storage(situation.poll.parameters.storage):
        try:
            with workload.session(KUBECONFIGS_SECRET, CHECK_TIMEOUT_SECONDS) as client:
                missing = copies_of(entry, client).replica_shortages
        except (KubeError, OSError, UnusableCredential, ValueError) as error:
            message = f"Whether {entry.name} has all its copies is unknown: {printable(str(error), MAX_OUTCOME_LENGTH)}"
            yield Insight(level=Level.INFO, what=message, details=(message,))
            continue
        if missing:
            yield _shortage_warning(entry, missing)


def _shortage_warning(entry: StorageEntry, missing: tuple[ReplicaShortage, ...]) -> Insight:
    details = [shortage.text for shortage in missing[:MAX_LISTED_SHORTAGES]]
    if len(missing) > MAX_LISTED_SHORTAGES:
        details.append(f"{len(missing) - MAX_LISTED_SHORTAGES} more objects of {entry.name} lack copies")
    return Insight(
        level=Level.WARNING,
        what=f"Fewer copies are alive than configured: {missing[0].text}",
        remedies=(in_workload_cluster(missing[0].remedy),),
        avoid=("Do not remove or reboot another machine with data until the copies are back.",),
        details=tuple(details),
    )
