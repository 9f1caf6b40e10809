"""Check that templates, MachineDeployments and the control plane are applied in that order, and without a deadlock.

Argo CD applies one sync wave after another. It has no health check for a bootstrap template or a TalosControlPlane, so
their waves end after two seconds. The `health-override` rule checks whether Argo CD waits for a MachineDeployment.
Separate Applications are applied in no particular order.

Flux applies the objects of one Kustomization at once, and orders Kustomizations by `dependsOn`.

A sync deadlocks in a Kubernetes minor upgrade if the control plane is not applied until the MachineDeployments are
healthy, because they cannot become healthy until the control plane is upgraded. Argo CD applies the next sync wave only
when the current one is healthy, and its built-in check requires a MachineDeployment to be Running. Flux waits if `wait`
or `healthChecks` is set.
"""

from collections.abc import Iterator
from fnmatch import fnmatchcase

from guards.kube.access import MACHINE_DEPLOYMENT
from guards.shared.located import YamlNode
from workflows.gitops.appliers.argo_cds import ArgoCdInstance
from workflows.gitops.appliers.model import Applier
from workflows.gitops.clusters.pairs import find_apply_order_pairs, find_cluster_name
from workflows.gitops.edits.values import has_placeholder
from workflows.gitops.findings import VerifyFinding, make_error, make_warning
from workflows.gitops.objects import Object, may_be_same_namespace
from workflows.gitops.tree import AppliedObject, Tree
from workflows.manifests.argocd import (
    ARGO_CD_CONFIG_MAP,
    BLOCKING_STATES,
    HEALTH_KEY,
    PATCH_COMMAND,
    read_listed_clusters,
)
from workflows.manifests.metadata import SYNC_WAVE

_DEADLOCK_REASON = "on a Kubernetes minor upgrade they wait for the control plane, so the sync deadlocks"
_LEGACY_HEALTH_KEY = f"{MACHINE_DEPLOYMENT.group}/{MACHINE_DEPLOYMENT.name}"


def check_apply_order(tree: Tree) -> Iterator[VerifyFinding]:
    """Yield a finding for each invalid sync wave, and for each pair of objects that may be applied out of order."""
    yield from _check_wave_syntax(tree)

    for applied_earlier, applied_later in find_apply_order_pairs(tree):
        earlier_applier, earlier = applied_earlier
        later_applier, later = applied_later
        if earlier_applier.flux_manifest and later_applier.flux_manifest:
            yield from _check_flux_order(tree, applied_earlier, applied_later)
        elif earlier_applier is later_applier:
            yield from _check_wave_order(earlier, later)
        else:
            yield _report_separate_appliers(applied_earlier, applied_later)


def _check_wave_syntax(tree: Tree) -> Iterator[VerifyFinding]:
    for applier, item in tree.checked_objects:
        if not item.is_checked_kind or applier.flux_manifest:  # Flux ignores sync waves
            continue
        annotation = item.annotation_node(SYNC_WAVE)
        if annotation is not None and _parse_int_annotation(annotation) is None:
            text = f"sync wave is {annotation.value!r}, must be a whole number in quotes"
            yield make_error("waves", item, annotation.place, text)


def _check_wave_order(earlier: Object, later: Object) -> Iterator[VerifyFinding]:
    """Yield an error unless `earlier` has a lower sync wave than `later`. Equal waves guarantee no order."""
    earlier_wave = _get_sync_wave(earlier)
    later_wave = _get_sync_wave(later)
    if earlier_wave is None or later_wave is None:
        return  # already reported as invalid
    if earlier_wave < later_wave:
        return

    reason = _explain_order(later)
    if earlier.annotation_node(SYNC_WAVE) is not None:
        text = f"sync wave is {later_wave}, must be later than {earlier_wave}, the wave of {earlier}: {reason}"
        yield make_error("waves", later, later.place("metadata", "annotations", SYNC_WAVE), text)
    else:
        yield _report_missing_wave(earlier, later, later_wave, reason)


def _report_missing_wave(earlier: Object, later: Object, later_wave: int, reason: str) -> VerifyFinding:
    """Return the error for an object that needs a sync wave to precede `later`, and suggest one."""
    # A MachineDeployment without a wave has to move from 0 to -1 to precede the control plane. Its template needs -2.
    later_must_move = not later.is_control_plane and later.annotation_node(SYNC_WAVE) is None
    suggested_wave = later_wave - 2 if later_must_move else later_wave - 1
    text = (
        f"has no sync wave, which means 0, must be earlier than {later_wave}, the wave of {later}: {reason}; "
        f'for Argo CD, add the annotation {SYNC_WAVE}: "{suggested_wave}" or lower'
    )
    return make_error("waves", earlier, earlier.place("metadata", "annotations"), text)


def _check_flux_order(
    tree: Tree, applied_earlier: AppliedObject, applied_later: AppliedObject
) -> Iterator[VerifyFinding]:
    """Check that the Kustomization of `applied_later` depends on that of `applied_earlier`, and not the reverse."""
    earlier_applier, earlier = applied_earlier
    later_applier, later = applied_later
    if earlier_applier is later_applier:
        return  # one Kustomization applies both at once

    earlier_flux = earlier_applier.manifest
    later_flux = later_applier.manifest
    # The caller has checked that both appliers are Flux objects.
    assert earlier_flux is not None
    assert later_flux is not None
    reason = _explain_order(later)

    if waits_for(tree, earlier_applier, later_applier):
        text = f"waits for {later_flux.name}, must not: that applies {later}, and {reason}"
        yield make_error("waves", earlier_flux, earlier_flux.place("spec", "dependsOn"), text)
    if not waits_for(tree, later_applier, earlier_applier):
        text = f"applies {later}, must have {earlier_flux.name} in dependsOn, which applies {earlier}: {reason}"
        yield make_error("waves", later_flux, later_flux.place("spec", "dependsOn"), text)


def _report_separate_appliers(applied_earlier: AppliedObject, applied_later: AppliedObject) -> VerifyFinding:
    """Return the warning for two objects in different Applications or folders, which sync waves cannot order."""
    earlier_applier, earlier = applied_earlier
    later_applier, later = applied_later
    text = (
        f"is applied by {_describe_applier(later_applier)}, and {earlier} by {_describe_applier(earlier_applier)}, "
        f"should be the same: sync waves order nothing between two, and {_explain_order(later)}"
    )
    return make_warning("waves", later, later.place("metadata", "annotations", SYNC_WAVE), text)


def _describe_applier(applier: Applier) -> str:
    """Return a phrase such as "Application homelab" or "the folder clusters"."""
    return applier.display_name if applier.manifest else f"the {applier.display_name}"


def _explain_order(later: Object) -> str:
    """Return why a control plane must follow its workers, or a MachineDeployment its bootstrap template."""
    if later.is_control_plane:
        return "its change starts the run, which must find the workers' objects applied"
    return "its machines are made from that template"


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
                yield from _check_argo_cd_wait(tree, argo_cd, script_by_instance[argo_cd], (workers_applier, workers))


def _is_in_earlier_wave(workers: Object, control_plane: Object) -> bool:
    """Compare the sync waves of two objects. Argo CD's default wave is 0."""
    return (_get_sync_wave(workers) or 0) < (_get_sync_wave(control_plane) or 0)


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
        text = f"waits until its MachineDeployments are ready, must not: {_DEADLOCK_REASON}"
        yield make_error("health-override", kustomization, place, text)


def _check_argo_cd_wait(
    tree: Tree, argo_cd: ArgoCdInstance | None, script: YamlNode | None, applied_workers: AppliedObject
) -> Iterator[VerifyFinding]:
    """Yield findings if Argo CD would wait for a MachineDeployment to be healthy before it applies the control plane.

    `argo_cd` is None if its argocd-cm is not in the repository. `script` is its custom health check, if it has one.
    """
    # If argocd-cm comes from git, a sync would undo `kubectl patch`. An empty command suggests editing the file.
    is_config_synced = argo_cd is not None and argo_cd.applier.manifest is not None
    command = "" if is_config_synced else PATCH_COMMAND
    applier, workers = applied_workers
    if script:
        listed = read_listed_clusters(str(script.value))
        if listed is not None:
            namespace = workers.namespace or applier.default_namespace
            cluster = find_cluster_name(tree, applied_workers)
            if not _may_be_listed(listed, namespace, cluster):
                text = (
                    f"the health check of MachineDeployments does not list Cluster {cluster}, must list it: "
                    f"{_DEADLOCK_REASON}. List it in rollout.yaml, export, and use the new patch"
                )
                yield make_error("health-override", ARGO_CD_CONFIG_MAP, script.place, text, next=command)
        elif any(state in str(script.value) for state in BLOCKING_STATES):
            states = ", ".join(BLOCKING_STATES)
            text = f"the health of MachineDeployments may be {states}, must be Healthy at once: {_DEADLOCK_REASON}"
            yield make_error("health-override", ARGO_CD_CONFIG_MAP, script.place, text, next=command)
    elif argo_cd:
        text = f"has no {HEALTH_KEY}, must have: Argo CD waits for MachineDeployments, and {_DEADLOCK_REASON}"
        yield make_error("health-override", argo_cd.config_map, argo_cd.config_map.place("data"), text, next=command)
    else:
        place = workers.place("metadata", "annotations", SYNC_WAVE)
        text = f"no {ARGO_CD_CONFIG_MAP} is in this tree, Argo CD must have {HEALTH_KEY} in it: {_DEADLOCK_REASON}"
        inspect_command = f"kubectl -n argocd get configmap {ARGO_CD_CONFIG_MAP} -o yaml | grep -A6 {HEALTH_KEY}"
        yield make_warning("health-override", workers, place, text, next=inspect_command)


def _may_be_listed(listed: set[tuple[str, str]], namespace: str, cluster: str) -> bool:
    """Return whether the health check lists a cluster, as far as git shows its namespace and name."""
    if not cluster or has_placeholder(cluster):
        return True
    return any(name == cluster and may_be_same_namespace(other, namespace) for other, name in listed)


def _find_health_script(tree: Tree, argo_cd: ArgoCdInstance | None) -> YamlNode | None:
    """Return the Lua script with which this Argo CD assesses MachineDeployments, or None if it has no custom one."""
    scripts = tree.argo_cd_instances.find_setting_definitions(argo_cd, HEALTH_KEY)
    if not scripts:
        scripts = _legacy_scripts(tree, argo_cd)
    if not scripts:
        scripts = _operator_scripts(tree, argo_cd)
    return scripts[0] if scripts else None


def _legacy_scripts(tree: Tree, argo_cd: ArgoCdInstance | None) -> list[YamlNode]:
    """Return the health scripts in the pre-2.0 key `resource.customizations`, whose entries may have wildcards."""
    exact: list[YamlNode] = []
    by_wildcard: list[YamlNode] = []
    for setting in tree.argo_cd_instances.find_setting_definitions(argo_cd, "resource.customizations"):
        for document in tree.document_cache.parse_inline(setting):
            for pattern, entry in document.entries().items():
                script = entry.text("health.lua")
                if script and fnmatchcase(_LEGACY_HEALTH_KEY, pattern):
                    matches = exact if pattern == _LEGACY_HEALTH_KEY else by_wildcard
                    matches.append(YamlNode(script, setting.place))
    return exact + by_wildcard  # an exact match takes precedence


def _operator_scripts(tree: Tree, argo_cd: ArgoCdInstance | None) -> list[YamlNode]:
    """Return the MachineDeployment health scripts in the Argo CD operator's ArgoCD resource."""
    scripts = []
    for setting in tree.argo_cd_instances.find_setting_definitions(argo_cd, "resourceHealthChecks"):
        for entry in setting.items():
            script = entry.at("check")
            if script and entry.text("kind") == MACHINE_DEPLOYMENT.name:
                scripts.append(script)
    return scripts


def _get_sync_wave(item: Object) -> int | None:
    """Return the object's Argo CD sync wave: 0 if absent, None if it is not a number."""
    annotation = item.annotation_node(SYNC_WAVE)
    return _parse_int_annotation(annotation) if annotation else 0


def _parse_int_annotation(annotation: YamlNode) -> int | None:
    """Return the annotation as an integer, or None if it is invalid or unquoted, since annotations must be strings."""
    try:
        return int(annotation.value) if isinstance(annotation.value, str) else None
    except ValueError:
        return None


def waits_for(tree: Tree, applier: Applier, other: Applier) -> bool:
    """Whether a Flux Kustomization or HelmRelease waits for another one, directly or not."""
    return other.manifest is not None and other.manifest.name in _transitive_dependencies(tree, applier)


def _transitive_dependencies(tree: Tree, applier: Applier) -> set[str]:
    """Return the names that `dependsOn` leads to, through the appliers with the same destination."""
    dependencies: set[str] = set()
    pending = [applier]
    while pending:
        manifest = pending.pop().manifest
        if manifest is None:
            continue
        names = {entry.text("name") for entry in manifest.root.items("spec", "dependsOn")} - dependencies
        dependencies |= names
        for peer in tree.appliers:
            if peer.destination_cluster_id != applier.destination_cluster_id:
                continue
            if peer.flux_manifest and peer.flux_manifest.name in names:
                pending.append(peer)
    return dependencies
