"""Argo CD health checks for enforce mode.

The gate's state appears in an object's health message but does not change its health status. A rollout that waits at
the gate therefore never blocks a sync wave.

A health check is a Lua script that gets one object as `obj`. This module wraps the checks of `manifests.argocd`, so
that the message of a pool with machines left to remove ends with a *hint*: "Each machine is held until a run permits
its removal ...", followed by the command that starts a run.
"""

from guards.kube.access import ROLLOUT_PERMIT, TALOS_CONTROL_PLANE, Kind
from guards.kube.capi.control_planes.registry import KINDS
from workflows.manifests.admission.health_hints import with_hints
from workflows.manifests.argocd import CONTROL_PLANE_HEALTH, DEFAULT_HEALTH_CHECKS
from workflows.site import Site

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
"""The Argo CD health check for the RolloutPermit, in Lua.

It always reports Healthy. Otherwise it would block the later sync waves that install the admission policy and its
bindings.
"""


def build_health_checks(site: Site) -> dict[Kind, str]:
    """Return the Lua code of the Argo CD health checks, by kind.

    The names of the clusters in enforce mode are written into that code, because a health check can read only the one
    object that it checks.
    """
    non_talos_kinds = set()
    for cluster in site.clusters:
        adapter = site.adapter_of(cluster)
        if adapter and adapter.kind.name != TALOS_CONTROL_PLANE.name:
            non_talos_kinds.add(KINDS[adapter.kind.name])

    by_kind = dict(DEFAULT_HEALTH_CHECKS)
    for kind in sorted(non_talos_kinds, key=str):
        by_kind[kind] = CONTROL_PLANE_HEALTH
    if not site.enforced:
        return by_kind

    pool_checks = {kind: with_hints(site, kind, check) for kind, check in by_kind.items()}
    return pool_checks | {ROLLOUT_PERMIT: _PERMIT_HEALTH}
