"""Identify the Workflow that holds a Cluster's Lease, and find out whether it is still running.

An old `renewTime` does not prove that a run has ended, because Argo may be restarting its pod. A Lease can therefore
be taken over only if the holder's Workflow has finished or no longer exists.
"""

from dataclasses import dataclass

from guards.kube.access import WORKFLOW
from guards.kube.errors import Forbidden, NotFound
from guards.kube.fields import get_str
from guards.kube.ports import ManagementCluster, Object

FINISHED_PHASES = ("Succeeded", "Failed", "Error")


@dataclass(frozen=True, slots=True)
class HolderIdentity:
    """The Workflow that holds the Lease.

    This tool can be installed several times in a management cluster, each time with its WorkflowTemplate in a different
    namespace. The Workflow's namespace therefore shows which installation it belongs to.
    """

    namespace: str
    workflow_name: str
    uid: str

    def __str__(self) -> str:
        return f"{self.namespace}/{self.workflow_name}/{self.uid}"

    @classmethod
    def parse(cls, identity: str) -> HolderIdentity | None:
        """Parse a holderIdentity, or return None if it is not in the `namespace/workflow/uid` format."""
        parts = identity.split("/")
        return cls(*parts) if len(parts) == 3 and all(parts) else None


def read_holder(lease: Object) -> str:
    """Return the identity of the run that holds the Lease. Empty if it is free."""
    return get_str(lease, "spec", "holderIdentity")


def still_held_reason(cluster: ManagementCluster, holder: str, *, namespace: str, name: str) -> str | None:
    """Return why the holder must be assumed to be running, or None if its Workflow has ended.

    `holder` is the holderIdentity of the Lease that has this `namespace` and `name`.
    """
    run = HolderIdentity.parse(holder)
    if run is None:
        return f"Lease {name} is held by {holder!r}, which is not a Workflow: it is never taken over"

    try:
        workflow = cluster.get(WORKFLOW, run.namespace, run.workflow_name)
    except NotFound:
        return None
    except Forbidden:
        return (
            f"Lease {name} is held by Workflow {holder} of another installation, whose state cannot be read: "
            f"it is never taken over; when it has ended: kubectl -n {namespace} patch lease {name} "
            """--type merge -p '{"spec":{"holderIdentity":""}}'"""
        )

    if get_str(workflow, "metadata", "uid") != run.uid or get_str(workflow, "status", "phase") in FINISHED_PHASES:
        return None
    return f"Lease {name} is held by Workflow {run.namespace}/{run.workflow_name}, which is running"
