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
"""The key in argocd-cm whose Lua script replaces the built-in health check of MachineDeployments."""
DEADLOCK_REASON = "on a Kubernetes minor upgrade they wait for the control plane, so the sync deadlocks"
PATCH_COMMAND = (
    f"kubectl -n argocd patch configmap {ARGO_CD_CONFIG_MAP} "
    "--patch-file overlay/management/argo-cd/argocd-cm-health.yaml"
)
BLOCKING_STATES = ("Progressing", "Suspended", "Degraded")
LEGACY_HEALTH_KEY = f"{MACHINE_DEPLOYMENT.group}/{MACHINE_DEPLOYMENT.name}"


def check_sync_deadlock(tree: Tree) -> Iterator[VerifyFinding]:
    """Yield a finding wherever the control plane is applied only after its MachineDeployments are healthy."""
    script_by_instance: dict[ArgoCdInstance | None, YamlNode | None] = {}
    for (workers_applier, workers), (control_plane_applier, control_plane) in find_apply_order_pairs(tree):
        if not workers.is_kind(MACHINE_DEPLOYMENT):
            continue
        if workers_applier.flux_manifest and control_plane_applier.flux_manifest:
            yield from _check_flux_wait(tree, workers_applier, control_plane_applier)
        elif workers_applier is control_plane_applier and _is_in_earlier_wave(workers, control_plane):
            for argo_cd in tree.argo_cd_instances.find_instances(workers_applier, workers):
                if argo_cd not in script_by_instance:
                    script_by_instance[argo_cd] = _find_health_script(tree, argo_cd)
                yield from _check_argo_cd_wait(argo_cd, script_by_instance[argo_cd], workers)


def _is_in_earlier_wave(workers: Object, control_plane: Object) -> bool:
    """Compare the sync waves of two objects. Argo CD's default wave is 0."""
    return (get_sync_wave(workers) or 0) < (get_sync_wave(control_plane) or 0)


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
    argo_cd: ArgoCdInstance | None, script: YamlNode | None, workers: Object
) -> Iterator[VerifyFinding]:
    """Yield findings if Argo CD would wait for a MachineDeployment to be healthy before it applies the control plane.

    `argo_cd` is None if its argocd-cm is not in the repository. `script` is its custom health check, if it has one.
    """
    # If argocd-cm comes from git, a sync would undo `kubectl patch`. An empty command suggests editing the file.
    is_config_synced = argo_cd is not None and argo_cd.applier.manifest is not None
    command = "" if is_config_synced else PATCH_COMMAND
    if script:
        if any(state in str(script.value) for state in BLOCKING_STATES):
            states = ", ".join(BLOCKING_STATES)
            text = f"the health of MachineDeployments may be {states}, must be Healthy at once: {DEADLOCK_REASON}"
            yield make_error("health-override", ARGO_CD_CONFIG_MAP, script.place, text, next=command)
    elif argo_cd:
        text = f"has no {HEALTH_KEY}, must have: Argo CD waits for MachineDeployments, and {DEADLOCK_REASON}"
        yield make_error("health-override", argo_cd.config_map, argo_cd.config_map.place("data"), text, next=command)
    else:
        place = workers.place("metadata", "annotations", SYNC_WAVE)
        text = f"no {ARGO_CD_CONFIG_MAP} is in this tree, Argo CD must have {HEALTH_KEY} in it: {DEADLOCK_REASON}"
        inspect_command = f"kubectl -n argocd get configmap {ARGO_CD_CONFIG_MAP} -o yaml | grep -A6 {HEALTH_KEY}"
        yield make_warning("health-override", workers, place, text, next=inspect_command)


def _find_health_script(tree: Tree, argo_cd: ArgoCdInstance | None) -> YamlNode | None:
    """Return the Lua script with which this Argo CD assesses MachineDeployments, or None if it has no custom one."""
    scripts = tree.argo_cd_instances.find_setting_definitions(argo_cd, HEALTH_KEY)
    if not scripts:
        scripts = _legacy_scripts(tree, argo_cd)
    if not scripts:
        scripts = _operator_scripts(tree, argo_cd)
    return scripts[0] if scripts else None


def _legacy_scripts(tree: Tree, argo_cd: ArgoCdInstance | None) -> list[YamlNode]:
    """Return the health scripts in the pre-2.0 `resource.customizations` key, which Argo CD still reads.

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


def _operator_scripts(tree: Tree, argo_cd: ArgoCdInstance | None) -> list[YamlNode]:
    """Return the MachineDeployment health scripts in the Argo CD operator's ArgoCD resource."""
    scripts = []
    for setting in tree.argo_cd_instances.find_setting_definitions(argo_cd, "resourceHealthChecks"):
        for entry in setting.items():
            if entry.text("kind") == MACHINE_DEPLOYMENT.name and (script := entry.at("check")):
                scripts.append(script)
    return scripts
