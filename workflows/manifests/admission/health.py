"""Argo CD health checks for gated clusters.

The gate's state appears in an object's health message but does not change its health status. A rollout that waits at
the gate therefore never blocks a sync wave.

A health check is a Lua script that gets one object as `obj`. This module wraps the checks of `manifests.argocd`, so
that the message of a pool with machines left to remove ends with a *hint*: "Each machine is held until a run permits
its removal ...", followed by the command that starts a run.

The generated Lua first returns for a pool whose cluster the config file does not list. It then defines the original
check as `check()`, and up to three tables: `hints`, `held` and `exempt`. It ends with `_ADD_HINT`, which calls the
check and appends the hint to its message.
"""

import json
from textwrap import indent

from guards.kube.access import MACHINE_DEPLOYMENT, ROLLOUT_PERMIT, TALOS_CONTROL_PLANE, Kind
from guards.kube.capi.control_planes.registry import KINDS
from guards.parameters import Scope
from guards.shared.admission import ScaleDownGatedPools
from guards.shared.naming import PAUSED_ANNOTATION, permit_name
from workflows.manifests.admission.policy import submit_command
from workflows.manifests.argocd import (
    CLUSTER_KEY,
    CONTROL_PLANE_HEALTH,
    DEFAULT_HEALTH_CHECKS,
    FIND_CLUSTER,
    return_if_unlisted,
)
from workflows.manifests.sizes import KIB, json_size
from workflows.site import Site, strict

_PERMIT_HEALTH = """\
local status = obj.status or {}
local message = "no run has reported yet"
if status.message ~= nil and status.message ~= "" then
  message = status.message .. " (last report of " .. (status.run or "a run") .. ")"
end
local open = {}
for target, override in pairs(status.overrides or {}) do
  table.insert(open, target .. " by " .. override.by .. (override.expiresAt and " until " .. override.expiresAt or ""))
end
if #open > 0 then
  table.sort(open)
  message = "gate opened for " .. table.concat(open, ", ") .. "; " .. message
end
return {status = "Healthy", message = message}
"""
"""It always reports Healthy, or it would block the later sync waves that install the policy and its bindings."""

_ADD_HINT = f"""\
local result, status = check(), obj.status or {{}}
local conditions = {{}}
for _, condition in ipairs((status.v1beta2 or status.v1beta2Status or {{}}).conditions or status.conditions or {{}}) do
  conditions[condition.type] = condition.status
end
local hint = %(hint)s
local paused = obj.spec.paused or (obj.metadata.annotations or {{}})["{PAUSED_ANNOTATION}"]
if hint and not paused and (%(condition)s) then
  result.message = result.message .. ". " .. hint
end
return result
"""
"""Lua that appends a hint to the result of `check()`. Its placeholders are the hint and when to show it."""
_ROLLING_OUT = 'conditions.RollingOut == "True"'
_HAS_SURPLUS = "(status.replicas or 0) > (obj.spec.replicas or 1)"
_HAS_PENDING_REMOVALS = {
    MACHINE_DEPLOYMENT: _ROLLING_OUT,
    TALOS_CONTROL_PLANE: f'conditions.MachinesSpecUpToDate == "False" or {_HAS_SURPLUS}',
}
"""A Lua condition for each pool kind that is true while the pool still has machines to remove."""

_IS_HELD = """\
local function is_held(pools, name)
  return pools and (pools[name] or pools["*"] and not pools["!" .. name])
end
"""
"""Lua that tests whether a pool's scale-down is held. The key `*` stands for all pools, and `!NAME` excludes one."""

MAX_CLUSTER_HINTS = 50
"""With more gated clusters, all share one hint, because Argo CD's settings must fit into argocd-cm."""
_MAX_REPEATED_LIST_BYTES = 60 * KIB
"""A longer list of clusters fits into argocd-cm only once, and goes into the check that can hide a fault."""


def build_health_checks(site: Site) -> dict[Kind, str]:
    """Return the Lua code of the Argo CD health checks, by kind.

    The names of the clusters are written into that code, because a health check can read only the one
    object that it checks.
    """
    non_talos_kinds = set()
    for cluster in site.clusters:
        for adapter in site.adapters_of(cluster):
            if adapter.kind.name != TALOS_CONTROL_PLANE.name:
                non_talos_kinds.add(KINDS[adapter.kind.name])

    by_kind = dict(DEFAULT_HEALTH_CHECKS)
    for kind in sorted(non_talos_kinds, key=str):
        by_kind[kind] = CONTROL_PLANE_HEALTH
    if not site.enforced:
        return {kind: _select_clusters(site, kind) + check for kind, check in by_kind.items()}

    pool_checks = {kind: _select_clusters(site, kind) + _with_hints(site, kind, lua) for kind, lua in by_kind.items()}
    return pool_checks | {ROLLOUT_PERMIT: _PERMIT_HEALTH}


def _select_clusters(site: Site, kind: Kind) -> str:
    """Return the Lua with which a pool's check begins. It leaves the pools of unlisted clusters to Argo CD's rules."""
    selection = return_if_unlisted(kind, [(cluster.namespace, cluster.name) for cluster in site.clusters])
    if kind != MACHINE_DEPLOYMENT and json_size(selection) > _MAX_REPEATED_LIST_BYTES:
        return FIND_CLUSTER
    return FIND_CLUSTER + selection


def _with_hints(site: Site, kind: Kind, check: str) -> str:
    """Wrap a Lua health check, so that its message says how to start a run while the gate holds machines.

    The hint is only for a gated pool that has machines left to remove, and is neither paused nor exempt.
    """
    scope = Scope.WORKERS if kind == MACHINE_DEPLOYMENT else Scope.ALL
    check_function = f"local function check()\n{indent(check, '  ')}end\n"
    held_table = _held_pools_table(site) if scope is Scope.WORKERS else ""
    exempt_table = _exempt_pools_table(site, scope)
    condition = _hint_condition(kind, has_held_pools=bool(held_table), has_exempt_pools=bool(exempt_table))

    if len(site.enforced) > MAX_CLUSTER_HINTS:
        hints_table = ""
        hint = _generic_hint(site, scope)
    else:
        hints_table = _hints_table(site, scope)
        hint = f"hints[{CLUSTER_KEY}]"

    add_hint = _ADD_HINT % {"hint": hint, "condition": condition}
    return hints_table + check_function + held_table + exempt_table + add_hint


def _hint_condition(kind: Kind, *, has_held_pools: bool, has_exempt_pools: bool) -> str:
    """Return the Lua condition that the gate holds machines of the checked pool."""
    condition = _HAS_PENDING_REMOVALS.get(kind, f"{_ROLLING_OUT} or {_HAS_SURPLUS}")
    if has_held_pools:
        is_held = f"is_held(held[{CLUSTER_KEY}] or held.any, obj.metadata.name)"
        condition += f" or {_HAS_SURPLUS} and {is_held}"
    if not has_exempt_pools:
        return condition
    name = "obj.metadata.name" if kind == MACHINE_DEPLOYMENT else '""'
    return f'not exempt[{CLUSTER_KEY} .. "/" .. {name}] and ({condition})'


def _generic_hint(site: Site, scope: Scope) -> str:
    """Return a Lua expression that builds the hint for any cluster."""
    # `" .. EXPRESSION .. "` inserts a value into a Lua string.
    hint = _format_hint(site, '" .. (obj.metadata.namespace or "") .. "', '" .. cluster .. "', scope)
    return f'cluster and "If this cluster has a gate: {hint}"'


def _hints_table(site: Site, scope: Scope) -> str:
    """Return Lua that defines the hint of each gated cluster, by NAMESPACE/CLUSTER."""
    rows = ""
    for cluster in site.enforced:
        hint = _format_hint(site, cluster.namespace, cluster.name, scope)
        rows += f'  ["{cluster.namespace}/{cluster.name}"] = {json.dumps(hint)},\n'
    return f"local hints = {{\n{rows}}}\n"


def _held_pools_table(site: Site) -> str:
    """Return Lua that defines the pools whose scale-down `protect: true` holds, by cluster. Empty if none."""
    by_cluster = {f"{cluster.namespace}/{cluster.name}": strict.held_pools(site, cluster) for cluster in site.enforced}
    if not any(by_cluster.values()):
        return ""
    if len(site.enforced) > MAX_CLUSTER_HINTS:
        # To save space, one entry stands for all pools of all clusters.
        by_cluster = {"any": ScaleDownGatedPools(("*",))}

    rows = ""
    for key, pools in by_cluster.items():
        if pools:
            entries = ", ".join(f'["{entry}"] = true' for entry in pools.entries)
            rows += f'  ["{key}"] = {{{entries}}},\n'
    return f"local held = {{\n{rows}}}\n{_IS_HELD}"


def _exempt_pools_table(site: Site, scope: Scope) -> str:
    """Return Lua that defines the pools that are exempt from the gate, by NAMESPACE/CLUSTER/POOL. Empty if none.

    POOL is empty for a control plane.
    """
    keys = []
    for cluster in site.enforced:
        prefix = f"{cluster.namespace}/{cluster.name}/"
        if scope is Scope.WORKERS:
            keys += [prefix + name for name in cluster.exempt.machine_deployments]
        elif cluster.exempt.control_plane:
            keys.append(prefix)
    rows = "".join(f'  ["{key}"] = true,\n' for key in keys)
    return f"local exempt = {{\n{rows}}}\n" if rows else ""


def _format_hint(site: Site, namespace: str, cluster: str, scope: Scope) -> str:
    return (
        "Each machine is held until a run permits its removal, control plane first; "
        f"the run names the next one in {ROLLOUT_PERMIT.name} {permit_name(cluster)}. "
        f"If no run is active: {submit_command(site.argo.namespace, namespace, cluster, scope)}"
    )
