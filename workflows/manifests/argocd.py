"""Argo CD settings for the cluster overlays: Lua health checks as a patch of argocd-cm, and sync windows.

Argo CD gives health checks only Lua's base and table libraries and a few os functions, but no string library.

A check applies to every object of its kind in the Argo CD instance, and cannot pass one on to the built-in check. So
each begins with a table of the listed clusters, and gives the pools of all others the status that Argo CD would.
"""

import re
from collections.abc import Iterable, Mapping
from textwrap import indent

from guards.kube.access import MACHINE_DEPLOYMENT, TALOS_CONTROL_PLANE, Kind
from guards.shared.durations import format_duration
from guards.shared.messages.cli_hints import argo_cd_patch_command
from guards.shared.naming import CLUSTER_LABEL
from guards.shared.windows import DAYS, Window, parse_window
from workflows.manifests.metadata import Manifest

ARGO_CD_CONFIG_MAP = "argocd-cm"
PATCH_COMMAND = argo_cd_patch_command()
BLOCKING_STATES = ("Progressing", "Suspended", "Degraded")

MACHINE_DEPLOYMENT_HEALTH = """\
local message = "supervised by capi-rollout-orchestrator"
if obj.status ~= nil and obj.status.phase ~= nil then
  message = obj.status.phase .. ", " .. message
end
if obj.spec.paused or (obj.metadata.annotations or {})["cluster.x-k8s.io/paused"] then
  message = "paused, " .. message
end
return {status = "Healthy", message = message}
"""
"""The Argo CD health check (Lua) for MachineDeployments, which always reports Healthy.

The control plane (sync wave 0) must never wait for the workers (wave -1). In a new cluster or a Kubernetes minor
upgrade, the workers wait for the control plane. Argo CD's built-in check would then deadlock, because it waits for the
phase Running. Reporting a paused MachineDeployment as Suspended would block wave 0 too.
"""

TALOS_CONTROL_PLANE_HEALTH = """\
local spec, status, annotations = obj.spec, obj.status or {}, obj.metadata.annotations or {}
local function health(name, message)
  return {status = name, message = message}
end
if annotations["cluster.x-k8s.io/paused"] ~= nil then
  return health("Suspended", "paused: no machine is replaced or created")
end
if status.failureMessage ~= nil then
  return health("Degraded", status.failureMessage)
end
if status.observedGeneration ~= obj.metadata.generation then
  return health("Progressing", "the provider has not seen this generation yet")
end
local found = {}
for _, condition in ipairs((status.v1beta2Status or status).conditions or {}) do
  found[condition.type] = condition
end
local names = {"MachinesSpecUpToDate", "Resized", "EtcdClusterHealthyCondition", "EtcdClusterHealthy", "Ready"}
for _, name in ipairs(names) do
  local condition = found[name]
  if condition ~= nil and condition.status ~= "True" then
    return health("Progressing", name .. ": " .. (condition.message or condition.reason or condition.status))
  end
end
if found["Ready"] == nil or status.version ~= spec.version then
  return health("Progressing", "Ready or the version is not reported yet")
end
return health("Healthy", "by the provider's own account; capi-rollout-orchestrator looks at the machines")
"""
"""Lua health check for TalosControlPlanes, which Argo CD lacks.

It is informational, because no later wave waits for it. At v1alpha3, a provider that stores a later API version
reports its conditions in `status.v1beta2Status`.
"""

CONTROL_PLANE_HEALTH = """\
local status = obj.status or {}
local function health(name, message)
  return {status = name, message = message}
end
local found = {}
for _, condition in ipairs((status.v1beta2 or status).conditions or {}) do
  found[condition.type] = condition
end
local function is(name, value)
  return found[name] ~= nil and found[name].status == value
end
if (obj.metadata.annotations or {})["cluster.x-k8s.io/paused"] ~= nil or is("Paused", "True") then
  return health("Suspended", "paused: no machine is replaced or created")
end
if found["RollingOut"] == nil or found["RollingOut"].observedGeneration ~= obj.metadata.generation then
  return health("Progressing", "the provider has not seen this generation yet")
end
for _, name in ipairs({"RollingOut", "Remediating", "ScalingUp", "ScalingDown"}) do
  if is(name, "True") then
    return health("Progressing", name .. ": " .. (found[name].message or "True"))
  end
end
for _, name in ipairs({"Available", "MachinesReady"}) do
  if not is(name, "True") then
    return health("Progressing", name .. ": " .. ((found[name] or {}).message or "not reported yet"))
  end
end
return health("Healthy", "as reported by the provider; capi-rollout-orchestrator checks the machines")
"""
"""The Argo CD health check, in Lua, for control planes that report Cluster API's v1beta2 conditions.

It ignores status.observedGeneration, which lags behind while the gate holds a rollout.
"""

DEFAULT_HEALTH_CHECKS = {MACHINE_DEPLOYMENT: MACHINE_DEPLOYMENT_HEALTH, TALOS_CONTROL_PLANE: TALOS_CONTROL_PLANE_HEALTH}

FIND_CLUSTER = f"""\
local cluster = obj.spec.clusterName or (obj.metadata.labels or {{}})["{CLUSTER_LABEL}"]
for _, owner in ipairs(obj.metadata.ownerReferences or {{}}) do
  if owner.kind == "Cluster" then
    cluster = owner.name
  end
end
"""
"""Lua that sets `cluster` to the name of the checked pool's Cluster, or to nil."""
CLUSTER_KEY = '(obj.metadata.namespace or "") .. "/" .. (cluster or "")'
"""The Lua expression for NAMESPACE/NAME of the cluster that the checked pool belongs to."""

_UNLISTED_MACHINE_DEPLOYMENT_HEALTH = """\
if obj.spec.paused then
  return {status = "Suspended", message = "paused"}
end
local phase = (obj.status or {}).phase or "no phase is reported yet"
local by_phase = {Running = "Healthy", Failed = "Degraded"}
return {status = by_phase[phase] or "Progressing", message = phase}
"""
"""The statuses of Argo CD's built-in check. `tests/system/gitops/test_health.py` compares the two."""
_UNLISTED_CONTROL_PLANE_HEALTH = 'return {status = "Healthy", message = "not assessed"}\n'
"""Only Healthy acts like the absence of a check. After a result without a status, a sync wave would never end."""

_LISTED_TABLE = re.compile(r"^\s*local listed = \{(.*?)\}", re.DOTALL | re.MULTILINE)
_LISTED_ROW = re.compile(r'^\s*\["([^"/]+)/([^"]+)"\] = true', re.MULTILINE)


def return_if_unlisted(kind: Kind, clusters: Iterable[tuple[str, str]]) -> str:
    """Return Lua that ends a check unless the pool is of one of these clusters, given by namespace and name.

    It must follow `FIND_CLUSTER`.
    """
    rows = "".join(f'  ["{namespace}/{name}"] = true,\n' for namespace, name in clusters)
    health = _UNLISTED_MACHINE_DEPLOYMENT_HEALTH if kind == MACHINE_DEPLOYMENT else _UNLISTED_CONTROL_PLANE_HEALTH
    return f"local listed = {{\n{rows}}}\nif not listed[{CLUSTER_KEY}] then\n{indent(health, '  ')}end\n"


def read_listed_clusters(script: str) -> set[tuple[str, str]] | None:
    """Return the namespace and name of each cluster that an exported check lists, or None for any other script."""
    table = _LISTED_TABLE.search(script)
    return set(_LISTED_ROW.findall(table[1])) if table else None


def health_patch(checks: Mapping[Kind, str]) -> Manifest:
    """Return a patch that adds the Lua health checks to Argo CD's `argocd-cm` ConfigMap.

    The patch sets no namespace, because it must match the ConfigMap in Argo CD's install.yaml, which has none.
    """
    return {
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": {"name": ARGO_CD_CONFIG_MAP},
        "data": {_health_check_key(kind): lua for kind, lua in checks.items()},
    }


def _health_check_key(kind: Kind) -> str:
    return f"resource.customizations.health.{kind.group}_{kind.name}"


HEALTH_KEY = _health_check_key(MACHINE_DEPLOYMENT)
"""The key in argocd-cm whose Lua script replaces the built-in health check of MachineDeployments."""


def sync_windows_patch(windows: Iterable[str]) -> Manifest:
    """Return a merge patch that replaces an Argo CD AppProject's sync windows with the given maintenance windows.

    The windows apply to every Application in the project, so it should contain only those that deploy the clusters.
    """
    return {"spec": {"syncWindows": [_sync_window(parse_window(text)) for text in windows]}}


def _sync_window(window: Window) -> Manifest:
    # Day 0 is Monday in a Window, but Sunday in cron.
    cron_days = [str((day + 1) % len(DAYS)) for day in window.weekdays]
    is_daily = len(set(window.weekdays)) == len(DAYS)
    days = "*" if is_daily else ",".join(cron_days)
    return {
        "kind": "allow",
        "schedule": f"{window.start_time.minute} {window.start_time.hour} * * {days}",
        "duration": format_duration(window.duration),
        "timeZone": window.time_zone_name,
        "applications": ["*"],
        "manualSync": True,
        "syncOverrun": True,  # otherwise a closing window halts a sync between the workers and the control plane
    }
