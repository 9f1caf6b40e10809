"""Detect a GitOps sync that would deadlock in a Kubernetes minor upgrade.

In this deadlock, Argo CD or Flux does not apply the control plane until the MachineDeployments are healthy. But they
cannot become healthy until the control plane is upgraded.

Argo CD applies the next sync wave only when the current one is healthy, and its built-in check requires a
MachineDeployment to be Running. Flux waits if `wait` or `healthChecks` is set.

An object's *applier* is the Argo CD Application, Flux object or plain folder that applies it.
"""

from collections.abc import Iterator
from fnmatch import fnmatchcase

from guards.kube.access import MACHINE_DEPLOYMENT
from workflows.manifests import argocd
from workflows.manifests.metadata import SYNC_WAVE
from workflows.verify.appliers.argo_cds import ARGO_CD_CONFIG_MAP, ArgoCdInstance
from workflows.verify.appliers.model import Applier
from workflows.verify.findings import VerifyFinding, make_error, make_warning
from workflows.verify.objects import Object
from workflows.verify.rules.pairs import find_apply_order_pairs
from workflows.verify.rules.sync_order import get_sync_wave, waits_for
from workflows.verify.tree import Tree
from workflows.yamls.located import YamlNode

_HEALTH_PATCH = argocd.health_patch()
HEALTH_KEY: str = next(key for key in _HEALTH_PATCH["data"] if key.endswith(f"_{MACHINE_DEPLOYMENT.name}"))
DEADLOCK_REASON = "on a Kubernetes minor upgrade they wait for the control plane, so the sync deadlocks"
PATCH_COMMAND = (
    f"kubectl -n argocd patch configmap {ARGO_CD_CONFIG_MAP} "
    "--patch-file overlay/management/argo-cd/argocd-cm-health.yaml"
)
BLOCKING_STATES = ("Progressing", "Suspended", "Degraded")
LEGACY_HEALTH_KEY = f"{MACHINE_DEPLOYMENT.group}/{MACHINE_DEPLOYMENT.name}"


class _HealthChecks:
    """Looks up the MachineDeployment health check of each Argo CD instance only once."""

    def __init__(self, tree: Tree) -> None:
        self._tree = tree
        self._cache: dict[ArgoCdInstance | None, YamlNode | None] = {}

    def of(self, argo_cd: ArgoCdInstance | None) -> YamlNode | None:
        if argo_cd not in self._cache:
            self._cache[argo_cd] = _find_health_check(self._tree, argo_cd)
        return self._cache[argo_cd]


def check_sync_deadlock(tree: Tree) -> Iterator[VerifyFinding]:
    """Yield a finding wherever the control plane is applied only after its MachineDeployments are healthy."""
    health_checks = _HealthChecks(tree)
    for (workers_applier, workers), (control_plane_applier, control_plane) in find_apply_order_pairs(tree):
        if not workers.is_kind(MACHINE_DEPLOYMENT):
            continue
        if workers_applier.flux_manifest and control_plane_applier.flux_manifest:
            yield from _check_flux_wait(tree, workers_applier, control_plane_applier)
        elif workers_applier is control_plane_applier:
            workers_wave = get_sync_wave(workers) or 0
            control_plane_wave = get_sync_wave(control_plane) or 0
            if workers_wave < control_plane_wave:
                for argo_cd in tree.argo_cd_instances.find_instances(workers_applier, workers):
                    yield from _check_argo_cd_wait(argo_cd, health_checks.of(argo_cd), workers)


def _check_flux_wait(tree: Tree, workers_applier: Applier, control_plane_applier: Applier) -> Iterator[VerifyFinding]:
    """Yield an error if the control plane depends on a Kustomization that waits for its MachineDeployments."""
    kustomization = workers_applier.manifest
    assert kustomization is not None
    if workers_applier is control_plane_applier or not waits_for(tree, control_plane_applier, workers_applier):
        return

    for expression in kustomization.root.items("spec", "healthCheckExprs"):
        if expression.text("kind") == MACHINE_DEPLOYMENT.name and expression.text("current").lower() == "true":
            return  # the expression always reports healthy

    health_checks = kustomization.root.items("spec", "healthChecks")
    has_health_check = any(check.text("kind") == MACHINE_DEPLOYMENT.name for check in health_checks)
    if has_health_check or kustomization.root.text("spec", "wait") == "True":
        place = kustomization.place("spec", "healthChecks" if has_health_check else "wait")
        text = f"waits until its MachineDeployments are ready, must not: {DEADLOCK_REASON}"
        yield make_error("health-override", kustomization, place, text)


def _check_argo_cd_wait(
    argo_cd: ArgoCdInstance | None, check: YamlNode | None, workers: Object
) -> Iterator[VerifyFinding]:
    """Yield findings if Argo CD would wait for a MachineDeployment to be healthy before it applies the control plane.

    `argo_cd` is None if its argocd-cm is not in the repository. `check` is its custom health check, if it has one.
    """
    # If argocd-cm comes from git, a sync would undo `kubectl patch`. An empty command suggests editing the file.
    is_config_synced = argo_cd is not None and argo_cd.applier.manifest is not None
    command = "" if is_config_synced else PATCH_COMMAND
    if check:
        if any(state in str(check.value) for state in BLOCKING_STATES):
            states = ", ".join(BLOCKING_STATES)
            text = f"the health of MachineDeployments may be {states}, must be Healthy at once: {DEADLOCK_REASON}"
            yield make_error("health-override", ARGO_CD_CONFIG_MAP, check.place, text, next=command)
    elif argo_cd:
        text = f"has no {HEALTH_KEY}, must have: Argo CD waits for MachineDeployments, and {DEADLOCK_REASON}"
        yield make_error("health-override", argo_cd.config_map, argo_cd.config_map.place("data"), text, next=command)
    else:
        place = workers.place("metadata", "annotations", SYNC_WAVE)
        text = f"no {ARGO_CD_CONFIG_MAP} is in this tree, Argo CD must have {HEALTH_KEY} in it: {DEADLOCK_REASON}"
        inspect_command = f"kubectl -n argocd get configmap {ARGO_CD_CONFIG_MAP} -o yaml | grep -A6 {HEALTH_KEY}"
        yield make_warning("health-override", workers, place, text, next=inspect_command)


def _find_health_check(tree: Tree, argo_cd: ArgoCdInstance | None) -> YamlNode | None:
    """Return the Lua script with which this Argo CD assesses MachineDeployments, or None if it has no custom one."""
    checks = tree.argo_cd_instances.find_setting_definitions(argo_cd, HEALTH_KEY)
    if not checks:
        checks = _legacy_checks(tree, argo_cd)
    if not checks:
        checks = _operator_checks(tree, argo_cd)
    return checks[0] if checks else None


def _legacy_checks(tree: Tree, argo_cd: ArgoCdInstance | None) -> list[YamlNode]:
    """Return the health checks in the pre-2.0 `resource.customizations` key, which Argo CD still reads.

    Its entries may have wildcards.
    """
    exact: list[YamlNode] = []
    by_wildcard: list[YamlNode] = []
    for setting in tree.argo_cd_instances.find_setting_definitions(argo_cd, "resource.customizations"):
        for document in tree.document_cache.parse_inline(setting):
            for pattern, entry in document.entries().items():
                script = entry.text("health.lua")
                if script and fnmatchcase(LEGACY_HEALTH_KEY, pattern):
                    matches = exact if pattern == LEGACY_HEALTH_KEY else by_wildcard
                    matches.append(YamlNode(script, setting.place))
    return exact + by_wildcard  # an exact match takes precedence


def _operator_checks(tree: Tree, argo_cd: ArgoCdInstance | None) -> list[YamlNode]:
    """Return the MachineDeployment health checks in the Argo CD operator's ArgoCD resource."""
    checks = []
    for setting in tree.argo_cd_instances.find_setting_definitions(argo_cd, "resourceHealthChecks"):
        for entry in setting.items():
            if entry.text("kind") == MACHINE_DEPLOYMENT.name and (check := entry.at("check")):
                checks.append(check)
    return checks
