"""Decide whether a Cluster is supported and can be gated, and which edits its manifests need. No I/O."""

from collections.abc import Iterator
from dataclasses import replace
from textwrap import indent

from guards.core.rollout.rules.strategy import strategy_of
from guards.judge.successor import BLANK_POOL
from guards.kube.capi.control_planes import registry
from guards.kube.capi.control_planes.adapter import Adapter, DeleteGate
from guards.kube.capi.rows import deployment_strategy_path, strategy
from guards.kube.capi.templates import CLONED_FROM_NAME
from guards.kube.fields import annotation, describe, label, mapping, replicas, text
from guards.kube.ports import Object
from guards.parameters import Role, Scope
from guards.shared.naming import CLUSTER_LABEL
from workflows.doctor.checks.providers import controller_rows
from workflows.doctor.rows import Mark
from workflows.holding.deployments import account_of, controller_of
from workflows.holding.gaps import Evidence, Subject, annotations_of, gap_of
from workflows.yamls import plain as yamls

TOPOLOGY_OWNED = "topology.cluster.x-k8s.io/owned"
TOPOLOGY_POOL = "topology.cluster.x-k8s.io/deployment-name"


def left_out(cluster: Object, adapter: Adapter | None, control_plane: Object, workers: list[Object]) -> str | None:
    """Return why a Cluster must be left out of the config file, or None."""
    if text(cluster, "metadata", "deletionTimestamp"):
        return "it is being deleted"
    if adapter is None:
        return None if workers else f"{_why_unsupported(cluster)}, and it has no MachineDeployment"
    if not control_plane:
        return f"its {adapter.kind} does not exist"
    if adapter.labelled and label(control_plane, CLUSTER_LABEL) != text(cluster, "metadata", "name"):
        return f"no {adapter.kind} carries its cluster-name label"
    return None


def _why_unsupported(cluster: Object) -> str:
    kind = text(cluster, "spec", "controlPlaneRef", "kind")
    return registry.unsupported(kind) if kind else "it has no control plane"


def workers_only(cluster: Object, *, enforce: bool) -> tuple[str, str]:
    """Return the notes for a Cluster whose control plane is unsupported: what that means, and how to start runs."""
    cluster_name = f"{text(cluster, 'metadata', 'namespace')}/{text(cluster, 'metadata', 'name')}"
    submit = f"capi-rollout submit --cluster {cluster_name} --scope workers"
    mode = "enforce" if enforce else "watch"
    return f"workers only, in {mode} mode: {_why_unsupported(cluster)}", f"start its runs with: {submit}"


def gating(
    adapter: Adapter, control_plane: Object, machines: list[Object], controllers: list[Object], has_policies: bool
) -> tuple[bool, list[str]]:
    """Return whether the Cluster can use enforce mode, and notes on why it cannot or on what could not be verified.

    `controllers` are the provider's Deployments. `has_policies` is whether the management cluster supports
    ValidatingAdmissionPolicies.
    """
    name = text(control_plane, "metadata", "name")
    pool = Subject(adapter.kind.name, name, Scope.CONTROL_PLANE, providers=(adapter.provider,))
    running = tuple(controller_of(deployment, adapter) for deployment in controllers)
    gap = gap_of(pool, Evidence(controllers=running, annotations=annotations_of(machines)))

    obstacles = [f"its {adapter.kind}: {gap.cause}"] if gap else []
    if not has_policies:
        obstacles.append("the gate needs Kubernetes 1.30 or newer on the management cluster")
    size = replicas(control_plane, *adapter.replicas_path)
    if size < 3:
        obstacles.append(f"runs refuse a control plane with fewer than 3 replicas, and it has {size}")
    if obstacles:
        return False, [f"watch mode only: {reason}" for reason in obstacles]

    notes = [f"enforce mode, but {row.seen}" for row in controller_rows(adapter, running) if row.mark is Mark.UNKNOWN]
    if isinstance(adapter.gate, DeleteGate) and not controllers:
        notes.append(f"set controlPlaneServiceAccount unless its provider runs as {adapter.gate.service_account}")
    return True, notes


def service_account(adapter: Adapter, controllers: list[Object]) -> str | None:
    """Return the value of `controlPlaneServiceAccount`; None if the default applies."""
    if not isinstance(adapter.gate, DeleteGate) or not controllers:
        return None
    account = account_of(controllers[0])
    return None if account == adapter.gate.service_account else account


def strategy_edits(
    cluster: Object, pool: Object, adapter: Adapter | None = None, *, enforce: bool = False
) -> Iterator[str]:
    """Yield instructions, with the YAML to apply, for fixing a pool whose rollout strategy a run would reject.

    Pass `adapter` if the pool is a control plane.

    `enforce` is whether the cluster will be in enforce mode, where runs skip an OnDelete worker pool.
    """
    version = text(pool, "apiVersion").rpartition("/")[2]
    scope: Role
    if adapter:
        scope = Scope.CONTROL_PLANE
        path = adapter.strategy_path
        size = replicas(pool, *adapter.replicas_path)
    else:
        scope = Scope.WORKERS
        path = deployment_strategy_path(version)
        size = replicas(pool, "spec", "replicas")

    current = strategy(pool, *path)
    findings = strategy_of(replace(BLANK_POOL, scope=scope, replicas=size, strategy=current))
    rules = ", ".join(finding.rule for finding in findings)
    if not rules:
        return

    limits = {"maxSurge": 0} if adapter else {"maxSurge": 0, "maxUnavailable": 1}
    pool_edit = _nest(path, {"type": "RollingUpdate", "rollingUpdate": limits})
    location, edit = _locate_edit(cluster, pool, adapter, pool_edit)
    snippet = indent(yamls.dump(edit), "  ").rstrip()
    is_skipped = enforce and scope is Scope.WORKERS and current.type == "OnDelete"
    verb = "skip" if is_skipped else "refuse"
    yield f"runs {verb} {describe(pool)} [{rules}] until {location} has ({version}):\n{snippet}"

    exempt = "controlPlane: true" if adapter else f"machineDeployments: [{text(pool, 'metadata', 'name')}]"
    yield f"or, to leave {describe(pool)} ungated, give the cluster in the config file: exempt: {{{exempt}}}"


def _locate_edit(cluster: Object, pool: Object, adapter: Adapter | None, edit: Object) -> tuple[str, Object]:
    """Return where the user must make an edit of the pool, and what it looks like there."""
    if not mapping(cluster, "spec", "topology") or label(pool, TOPOLOGY_OWNED) is None:
        return "its manifest", edit

    # The topology controller would revert an edit of the pool itself.
    if adapter:
        template = f"{adapter.template} {annotation(pool, CLONED_FROM_NAME) or ''}".strip()
        return f"its ClusterClass refers to a copy of {template} that", _nest(("spec", "template"), edit)
    entry = {"name": label(pool, TOPOLOGY_POOL), **edit["spec"]}
    return "its entry in the Cluster", _nest(("spec", "topology", "workers"), {"machineDeployments": [entry]})


def _nest(path: tuple[str, ...], value: Object) -> Object:
    for key in reversed(path):
        value = {key: value}
    return value
