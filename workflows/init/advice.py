"""Decide whether a Cluster is supported and can be gated, and which edits its rollout strategies need. No I/O."""

from collections.abc import Iterator
from dataclasses import replace
from textwrap import indent
from typing import NamedTuple

from guards.core.rollout.rules.strategy import check_pool_strategy
from guards.judge.successor import BLANK_POOL
from guards.kube.capi.control_planes import registry
from guards.kube.capi.control_planes.adapter import Adapter, DeleteGate
from guards.kube.capi.rows import deployment_strategy_path, parse_strategy
from guards.kube.capi.templates import CLONED_FROM_NAME
from guards.kube.fields import describe_object, get_annotation, get_dict, get_label, get_replicas, get_str
from guards.kube.ports import Object
from guards.parameters import Role, Scope
from guards.shared.naming import CLUSTER_LABEL
from workflows.doctor.checks.provider_gaps import report_controllers
from workflows.doctor.rows import Severity
from workflows.holding.deployments import read_controller, read_service_account
from workflows.holding.evidence import GatedPool, GateEvidence, collect_annotation_keys
from workflows.holding.gaps import find_gap
from workflows.yamls import plain as yamls

_MIN_CONTROL_PLANE_REPLICAS = 3
"""With fewer members, etcd has no quorum while one of them is down."""

TOPOLOGY_OWNED_LABEL = "topology.cluster.x-k8s.io/owned"
TOPOLOGY_POOL_LABEL = "topology.cluster.x-k8s.io/deployment-name"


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


class _PoolProfile(NamedTuple):
    """What the advice on a strategy needs to know about a control plane or a MachineDeployment."""

    scope: Role
    replicas: int
    strategy_path: tuple[str, ...]
    suggested_limits: dict[str, int]
    exemption: str
    """The YAML under `exempt` that leaves this pool ungated."""


def suggest_strategy_edits(
    cluster: Object, pool: Object, adapter: Adapter | None = None, *, enforce: bool = False
) -> Iterator[str]:
    """Yield instructions, with the YAML to apply, for fixing a pool whose rollout strategy a run would reject.

    Pass `adapter` if the pool is a control plane.

    `enforce` is whether the cluster will be in enforce mode, where runs skip an OnDelete worker pool.
    """
    version = get_str(pool, "apiVersion").rpartition("/")[2]
    profile = _control_plane_profile(pool, adapter) if adapter else _worker_profile(pool, version)
    strategy = parse_strategy(pool, *profile.strategy_path)
    minimal_pool = replace(BLANK_POOL, scope=profile.scope, replicas=profile.replicas, strategy=strategy)
    rules = ", ".join(finding.rule for finding in check_pool_strategy(minimal_pool))
    if not rules:
        return

    pool_edit = _nest(profile.strategy_path, {"type": "RollingUpdate", "rollingUpdate": profile.suggested_limits})
    location, edit = _locate_edit(cluster, pool, adapter, pool_edit)
    snippet = indent(yamls.dump(edit), "  ").rstrip()
    is_skipped = enforce and profile.scope is Scope.WORKERS and strategy.type == "OnDelete"
    verb = "skip" if is_skipped else "refuse"
    yield f"runs {verb} {describe_object(pool)} [{rules}] until {location} has ({version}):\n{snippet}"

    setting = f"exempt: {{{profile.exemption}}}"
    yield f"or, to leave {describe_object(pool)} ungated, give the cluster in the config file: {setting}"


def _control_plane_profile(pool: Object, adapter: Adapter) -> _PoolProfile:
    return _PoolProfile(
        scope=Scope.CONTROL_PLANE,
        replicas=get_replicas(pool, *adapter.replicas_path),
        strategy_path=adapter.strategy_path,
        suggested_limits={"maxSurge": 0},
        exemption="controlPlane: true",
    )


def _worker_profile(pool: Object, version: str) -> _PoolProfile:
    name = get_str(pool, "metadata", "name")
    return _PoolProfile(
        scope=Scope.WORKERS,
        replicas=get_replicas(pool, "spec", "replicas"),
        strategy_path=deployment_strategy_path(version),
        suggested_limits={"maxSurge": 0, "maxUnavailable": 1},
        exemption=f"machineDeployments: [{name}]",
    )


def _locate_edit(cluster: Object, pool: Object, adapter: Adapter | None, edit: Object) -> tuple[str, Object]:
    """Return where the user must make an edit of the pool, and what it looks like there.

    The place is a phrase that completes "until ... has", such as "its manifest".
    """
    if not get_dict(cluster, "spec", "topology") or get_label(pool, TOPOLOGY_OWNED_LABEL) is None:
        return "its manifest", edit

    # The topology controller would revert an edit of the pool itself.
    if adapter:
        template_name = get_annotation(pool, CLONED_FROM_NAME) or ""
        template = f"{adapter.template} {template_name}".strip()
        return f"its ClusterClass refers to a copy of {template} that", _nest(("spec", "template"), edit)
    entry = {"name": get_label(pool, TOPOLOGY_POOL_LABEL), **edit["spec"]}
    return "its entry in the Cluster", _nest(("spec", "topology", "workers"), {"machineDeployments": [entry]})


def _nest(path: tuple[str, ...], value: Object) -> Object:
    """Return `{"a": {"b": value}}` for the path `("a", "b")`."""
    for key in reversed(path):
        value = {key: value}
    return value
