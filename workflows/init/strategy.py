"""Suggest the YAML that fixes a pool whose rollout strategy a run would reject."""

from collections.abc import Iterator
from dataclasses import replace
from textwrap import indent
from typing import NamedTuple

from guards.core.rollout.rules.strategy import check_pool_strategy
from guards.judge.successor import BLANK_POOL
from guards.kube.capi.control_planes.adapter import Adapter
from guards.kube.capi.paths import deployment_strategy_path
from guards.kube.capi.rows import parse_strategy
from guards.kube.capi.templates import CLONED_FROM_NAME
from guards.kube.fields import describe_object, get_annotation, get_dict, get_label, get_replicas, get_str
from guards.kube.ports import Object
from guards.parameters import Role, Scope
from workflows.yamls import plain as yamls

TOPOLOGY_OWNED_LABEL = "topology.cluster.x-k8s.io/owned"
TOPOLOGY_POOL_LABEL = "topology.cluster.x-k8s.io/deployment-name"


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
