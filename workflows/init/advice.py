"""Decide whether a Cluster is supported and can be gated. No I/O."""

from guards.kube.capi.control_planes import registry
from guards.kube.capi.control_planes.adapter import Adapter, DeleteGate
from guards.kube.fields import get_label, get_replicas, get_str
from guards.kube.ports import Object
from guards.parameters import Scope
from guards.shared.naming import CLUSTER_LABEL
from workflows.doctor.checks.provider_gaps import report_controllers
from workflows.doctor.rows import Severity
from workflows.holding.deployments import read_controller, read_service_account
from workflows.holding.evidence import GatedPool, GateEvidence, collect_annotation_keys
from workflows.holding.gaps import find_gap

_MIN_CONTROL_PLANE_REPLICAS = 3
"""With fewer members, etcd has no quorum while one of them is down."""


def explain_omission(
    cluster: Object, adapter: Adapter | None, control_plane: Object, workers: list[Object]
) -> str | None:
    """Return why a Cluster must be left out of the config file, or None."""
    if get_str(cluster, "metadata", "deletionTimestamp"):
        return "it is being deleted"
    if adapter is None:
        if workers:  # runs can still supervise these
            return None
        return f"{_why_unsupported(cluster)}, and it has no MachineDeployment"
    if not control_plane:
        return f"its {adapter.kind} does not exist"
    if adapter.labelled and get_label(control_plane, CLUSTER_LABEL) != get_str(cluster, "metadata", "name"):
        return f"no {adapter.kind} carries its cluster-name label"
    return None


def _why_unsupported(cluster: Object) -> str:
    kind = get_str(cluster, "spec", "controlPlaneRef", "kind")
    return registry.unsupported_kind_message(kind) if kind else "it has no control plane"


def workers_only_notes(cluster: Object, *, enforce: bool) -> tuple[str, str]:
    """Return the notes for a Cluster whose control plane is unsupported: what that means, and how to start runs."""
    cluster_name = f"{get_str(cluster, 'metadata', 'namespace')}/{get_str(cluster, 'metadata', 'name')}"
    submit = f"capi-rollout submit --cluster {cluster_name} --scope workers"
    mode = "enforce" if enforce else "watch"
    return f"workers only, in {mode} mode: {_why_unsupported(cluster)}", f"start its runs with: {submit}"


def decide_enforce_mode(
    adapter: Adapter, control_plane: Object, machines: list[Object], controllers: list[Object], has_policies: bool
) -> tuple[bool, list[str]]:
    """Return whether the Cluster can use enforce mode, and notes on why it cannot or on what could not be verified.

    `controllers` are the provider's Deployments. `has_policies` is whether the management cluster supports
    ValidatingAdmissionPolicies.
    """
    name = get_str(control_plane, "metadata", "name")
    pool = GatedPool(adapter.kind.name, name, Scope.CONTROL_PLANE, providers=(adapter.provider,))
    provider_controllers = tuple(read_controller(deployment, adapter) for deployment in controllers)
    evidence = GateEvidence(
        controllers=provider_controllers, annotation_keys_by_machine=collect_annotation_keys(machines)
    )
    gap = find_gap(pool, evidence)

    obstacles = [f"its {adapter.kind}: {gap.cause}"] if gap else []
    if not has_policies:
        obstacles.append("the gate needs Kubernetes 1.30 or newer on the management cluster")
    replicas = get_replicas(control_plane, *adapter.replicas_path)
    if replicas < _MIN_CONTROL_PLANE_REPLICAS:
        obstacles.append(
            f"runs refuse a control plane with fewer than {_MIN_CONTROL_PLANE_REPLICAS} replicas, and it has {replicas}"
        )
    if obstacles:
        return False, [f"watch mode only: {reason}" for reason in obstacles]

    notes = [
        f"enforce mode, but {row.message}"
        for row in report_controllers(adapter, provider_controllers)
        if row.severity is Severity.UNKNOWN
    ]
    if isinstance(adapter.gate, DeleteGate) and not controllers:
        notes.append(f"set controlPlaneServiceAccount unless its provider runs as {adapter.gate.service_account}")
    return True, notes


def custom_service_account(adapter: Adapter, controllers: list[Object]) -> str | None:
    """Return the value of `controlPlaneServiceAccount`; None if the default applies."""
    if not isinstance(adapter.gate, DeleteGate) or not controllers:
        return None
    account = read_service_account(controllers[0])
    return None if account == adapter.gate.service_account else account
