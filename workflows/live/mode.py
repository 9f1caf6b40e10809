"""Detect whether a Cluster is in enforce mode, and whether the gate's admission policy is really active.

The policy is tested by sending a dry-run write that an active policy rejects.
"""

from collections.abc import Callable
from dataclasses import dataclass, replace
from datetime import timedelta
from enum import StrEnum

from guards.core.permits import Gate
from guards.flags import BadInput, read_parameters
from guards.kube.access import WORKFLOW_TEMPLATE_KIND
from guards.kube.errors import Conflict, Forbidden, Malformed, NotFound, NotServed, Unreachable
from guards.kube.permits import probe, read_gate
from guards.kube.ports import ManagementCluster
from guards.parameters import Parameters
from guards.shared.naming import WORKFLOW_TEMPLATE
from workflows.manifests.applied import applied_values, config_maps_in

PROBES = 3
"""The maximum number of attempts at the dry-run write that tests whether the admission policy is enforcing.

An attempt can fail with a conflict if a run updates the RolloutPermit at the same time.
"""
_APPLIED = {"clusterName", "enforce", "workerOrder", "checks", "canary", "exempt", "controlPlaneProvider", "syncPeriod"}
_APPLIED |= {"preconditions", "waive"}
Probe = Callable[[ManagementCluster, Gate], str | None]
"""A function that tests an admission policy with a dry run.

It returns why the policy is not in effect, or None if it is.
"""


class Liveness(StrEnum):
    """Whether the gate's admission policy is active.

    This is tested by sending a dry-run write that an active policy rejects.
    """

    LIVE = "live"
    DOWN = "down"
    UNVERIFIED = "unverified"


@dataclass(frozen=True, slots=True)
class Proof:
    state: Liveness
    reason: str = ""


@dataclass(frozen=True, slots=True)
class Mode:
    """A Cluster's detected mode (enforce or watch), with the related run parameters."""

    enforce: bool = False
    worker_order: tuple[str, ...] = ()
    warning: str = ""
    """A warning if the mode's configuration is inconsistent or unreadable. Otherwise empty."""
    checks: str = ""
    """The encoded health checks from the installed WorkflowTemplate's `checks` parameter.

    Empty if the template could not be read.
    """
    provider: str = ""
    """The `controlPlaneProvider` from the installed WorkflowTemplate.

    Empty if the template could not be read. The caller's own provider setting is then used.
    """
    from_template: bool = False
    """True if settings such as `checks`, `canary` and `exempt` were read from the installed WorkflowTemplate.

    Only then do they override the caller's run parameters.
    """
    canary: str = ""
    exempt: tuple[str, ...] = ()
    sync_period: timedelta = timedelta(0)
    preconditions: str = ""
    waive: tuple[str, ...] = ()

    def applied_to(self, parameters: Parameters) -> Parameters:
        provider = self.provider or parameters.control_plane_provider
        update = {"enforce": self.enforce, "worker_order": self.worker_order, "control_plane_provider": provider}
        if self.from_template:
            update |= {"checks": self.checks, "canary": self.canary, "exempt": self.exempt}
            update |= {"sync_period": self.sync_period}
            update |= {"preconditions": self.preconditions, "waive": self.waive}
        return parameters.model_copy(update=update)


def detect(cluster: ManagementCluster, run_namespace: str, asked: Parameters) -> Mode:
    """Detect whether the Cluster is in enforce mode or watch mode, from the installed WorkflowTemplate and
    RolloutPermit.

    The config file's values (`asked`) are used only if the WorkflowTemplate cannot be read.
    """
    applied = _of_template(cluster, run_namespace, asked)
    mode = _mode(cluster, run_namespace, asked, applied)
    if applied is None:
        return mode
    mode = replace(mode, provider=applied.control_plane_provider, from_template=True)
    mode = replace(mode, preconditions=applied.preconditions, waive=applied.waive)
    return replace(mode, canary=applied.canary, exempt=applied.exempt, sync_period=applied.sync_period)


def _mode(cluster: ManagementCluster, run_namespace: str, asked: Parameters, applied: Parameters | None) -> Mode:
    runs, where = applied or asked, (asked.cluster_namespace, asked.cluster_name)
    try:
        gate = read_gate(cluster, *where)
    except (Forbidden, Malformed) as error:
        return Mode(warning=f"Enforce mode, but shown as in watch mode: {error}" if runs.enforce else "")
    if runs.enforce or gate.missing or applied is None:
        return Mode(runs.enforce or not gate.missing, runs.worker_order, checks=applied.checks if applied else "")
    if prove(cluster, *where).state is Liveness.DOWN:
        return Mode()  # a leftover RolloutPermit without a binding has no effect
    template = f"WorkflowTemplate {run_namespace}/{WORKFLOW_TEMPLATE}"
    return Mode(enforce=True, warning=f"A gate is installed, but {template} is in watch mode: no run grants permits")


def _of_template(cluster: ManagementCluster, namespace: str, asked: Parameters) -> Parameters | None:
    try:
        template = cluster.get(WORKFLOW_TEMPLATE_KIND, namespace, WORKFLOW_TEMPLATE)
        settings = config_maps_in(cluster, namespace)
        values = applied_values(template, asked.cluster_namespace, asked.cluster_name, settings)
        used = values.keys() & _APPLIED
        return read_parameters({key: values[key] for key in used})
    except (Forbidden, NotFound, NotServed, Malformed, BadInput):
        return None


def prove(cluster: ManagementCluster, namespace: str, name: str, send: Probe = probe) -> Proof:
    """Check whether the admission policy of a Cluster's gate is active, by sending a dry-run write to its
    RolloutPermit.

    Nothing is stored, but the caller needs the `update` permission on rolloutpermits/status.
    """
    for _ in range(PROBES):
        try:
            why = send(cluster, read_gate(cluster, namespace, name))
        except (Conflict, NotFound) as error:
            proof = Proof(Liveness.UNVERIFIED, str(error))
        except (Forbidden, Unreachable) as error:
            return Proof(Liveness.UNVERIFIED, str(error))
        else:
            if why is None:
                return Proof(Liveness.LIVE)
            proof = Proof(Liveness.DOWN, why)
    return proof
