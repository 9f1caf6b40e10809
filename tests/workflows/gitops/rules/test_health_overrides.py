"""Neither Flux nor Argo CD may wait for MachineDeployment health before applying the control plane."""

from pathlib import Path

import pytest
import yaml

from tests.support.verify.trees import CLUSTER, flux, line_of, part, report, ruled, told, written
from tests.workflows.gitops.rules.test_order import CONTROL_PLANE, HEAD, STEP, WORKERS, waves
from workflows.gitops.rules.sync_order import check_sync_deadlock
from workflows.manifests.admission.health import build_health_checks
from workflows.manifests.argocd import health_patch
from workflows.site import Site

WAIT = ", wait: true"
CHECKS = ", healthChecks: [{kind: Deployment}, {kind: MachineDeployment}]"


@pytest.mark.parametrize(
    ("workers", "line"),
    [
        (WAIT, WAIT),
        (CHECKS, CHECKS),
        (", wait: false", ""),
        (", healthChecks: [{kind: Deployment}]", ""),
        (f"{WAIT}, healthCheckExprs: [{{kind: Other, current: 'true'}}]", WAIT),
        (f"{WAIT}, healthCheckExprs: [{{kind: MachineDeployment, current: true}}]", ""),
        (f"{WAIT}, healthCheckExprs: [{{kind: MachineDeployment, current: status.phase == 'Running'}}]", WAIT),
    ],
)
def test_verify_fails_if_flux_waits_for_healthy_workers_before_it_applies_the_control_plane(
    workers: str, line: str, tmp_path: Path
) -> None:
    steps = flux("a", "./a", workers) + flux("b", "./b", ", dependsOn: [{name: a}]")
    found = told(written(tmp_path, {"a/x.yaml": HEAD, "b/x.yaml": CONTROL_PLANE, "by.yaml": steps}), "health-override")
    assert [(level, line in seen) for level, seen in found] == ([("error", True)] if line else [])
    assert told(written(tmp_path, {"by.yaml": flux("a", "./a", workers) + flux("b", "./b")}), "health-override") == []


@pytest.mark.parametrize("field", ["wait: true", "healthChecks: [{kind: MachineDeployment}]"])
def test_error_about_flux_waiting_for_workers_points_to_the_line_that_makes_it_wait(field: str, tmp_path: Path) -> None:
    steps = STEP.format("a", field) + STEP.format("b", "dependsOn: [{name: a}]")
    found = ruled(tmp_path, {"a/x.yaml": HEAD, "b/x.yaml": CONTROL_PLANE, "by.yaml": steps}, check_sync_deadlock)
    assert {(each.subject, line_of(each)) for each in found} == {("Kustomization a", f"  {field}")}


def test_argo_cd_health_override_is_needed_only_if_workers_sync_in_a_wave_before_the_control_plane(
    tmp_path: Path,
) -> None:
    """Argo CD waits for health only between sync waves, so objects in the same wave need no health override.

    Without argocd-cm in the repository, the finding is a warning with a command to inspect that ConfigMap.
    """
    for workers, control_plane, count in (('"1"', '"1"', 0), ('"0"', '"0"', 0), ('"0"', '"1"', 2)):
        assert len(ruled(tmp_path, {"x.yaml": waves('"-1"', workers, control_plane)}, check_sync_deadlock)) == count
    written(tmp_path, {"x.yaml": CLUSTER})
    found = [each for each in report(tmp_path).findings if each.rule == "health-override"]
    assert [(str(each.severity), each.next_command.partition(" -o")[0]) for each in found] == [
        ("warning", "kubectl -n argocd get configmap argocd-cm")
    ] * 2
    assert [line for _, line in told(tmp_path, "health-override")] == ['    argocd.argoproj.io/sync-wave: "-1"'] * 2


ARGO_CD = part("argocd-cm")
OLD = "data:\n  resource.customizations: |\n    {0}:\n      health.lua: return {1}\n"
"""A health override in the format of Argo CD before 2.0."""
OPERATOR = """\
kind: ArgoCD
apiVersion: argoproj.io/v1beta1
metadata: {{name: argocd}}
spec:
  resourceHealthChecks:
  - kind: {0}
    check: return {1}
"""
PATCH = "kubectl -n argocd patch configmap argocd-cm --patch-file overlay/management/argo-cd/argocd-cm-health.yaml"


@pytest.mark.parametrize(
    ("settings", "of", "line"),
    [
        (ARGO_CD, "", ""),
        (ARGO_CD.replace("Healthy", "Progressing"), "argocd-cm", "  resource.customizations.health"),
        (ARGO_CD.partition("  resource")[0] + "  a: b\n", "ConfigMap argocd/argocd-cm", "data:"),
        (
            ARGO_CD.partition("  resource")[0].replace("argocd-cm", "other") + "  a: b\n",
            WORKERS,
            "    argocd.argoproj.io/sync",
        ),
        (
            ARGO_CD.partition("  resource")[0].replace("ConfigMap", "Secret") + "  a: b\n",
            WORKERS,
            "    argocd.argoproj.io/sync",
        ),
    ],
    ids=["healthy", "waits", "missing", "another-one", "no-config-map"],
)
def test_verify_reports_an_argocd_cm_that_does_not_always_rate_machine_deployments_as_healthy(
    settings: str, of: str, line: str, tmp_path: Path
) -> None:
    found = ruled(tmp_path, {"x.yaml": CLUSTER, "cm.yaml": settings}, check_sync_deadlock)
    assert {each.subject for each in found if "storage" not in each.subject} == {of} - {""}
    assert all(line_of(each).startswith(line) for each in found)
    assert {each.next_command for each in found} <= {PATCH} or of == WORKERS


@pytest.mark.parametrize(
    ("namespace", "name", "is_listed"),
    [("default", "homelab", True), ("other", "homelab", False), ("default", "other", False)],
)
def test_verify_accepts_the_exported_health_patch_only_for_the_clusters_that_it_lists(
    namespace: str, name: str, is_listed: bool, tmp_path: Path
) -> None:
    clusters = [{"name": "first"}, {"name": name, "namespace": namespace}]
    site = Site.model_validate({"image": {"name": "r/guards", "tag": "1"}, "clusters": clusters})
    settings = yaml.safe_dump(health_patch(build_health_checks(site)))
    found = ruled(tmp_path, {"x.yaml": CLUSTER, "cm.yaml": settings}, check_sync_deadlock)
    assert {(each.rule, each.next_command) for each in found} == (set() if is_listed else {("health-override", PATCH)})


@pytest.mark.parametrize(
    ("settings", "kind", "line"),
    [
        (OLD, "cluster.x-k8s.io/MachineDeployment", "  resource.customizations: |"),
        (OPERATOR, "MachineDeployment", "    check: return Progressing"),
    ],
)
def test_verify_reads_argo_cd_health_checks_in_the_legacy_format_and_in_the_argo_cd_operator_format(
    settings: str, kind: str, line: str, tmp_path: Path
) -> None:
    def told(kind: str, health_: str) -> set[str]:
        found = ruled(tmp_path, {"x.yaml": CLUSTER, "cm.yaml": settings.format(kind, health_)}, check_sync_deadlock)
        return {line_of(each) for each in found}

    assert told(kind, "Healthy") == set()
    assert told(kind, "Progressing") == {line}
    assert told("apps/Deployment", "Healthy") == {'    argocd.argoproj.io/sync-wave: "-1"'}, "that is another kind"


@pytest.mark.parametrize(("written_", "patched"), [("Progressing", "Healthy"), ("Healthy", "Progressing")])
def test_argocd_cm_is_validated_after_its_patches_are_applied(written_: str, patched: str, tmp_path: Path) -> None:
    patch = ARGO_CD.replace("Healthy", patched).removeprefix("---\n")
    files = {"x.yaml": CLUSTER, "argo/cm.yaml": ARGO_CD.replace("Healthy", written_), "argo/patch.txt": patch}
    files["argo/kustomization.yaml"] = "resources: [cm.yaml]\npatches: [{path: patch.txt}]\n"
    assert bool(ruled(tmp_path, files, check_sync_deadlock)) is (patched == "Progressing")


ITS_OWN = "cluster.x-k8s.io/MachineDeployment: {health.lua: return Healthy}"


@pytest.mark.parametrize(
    ("entry", "other", "expected"),
    [
        ('"cluster.x-k8s.io/MachineDeployment": {health.lua: return Healthy}', "Progressing", 0),
        ("cluster.x-k8s.io/*: {health.lua: return Healthy}", "Progressing", 0),
        ("cluster.x-k8s.io/*: {health.lua: return Progressing}", "Healthy", 2),
        ("cluster.x-k8s.io/MachineDeployment: {ignoreDifferences: x}", "Healthy", 2),
        (f"cluster.x-k8s.io/*: {{health.lua: return Progressing}}\n    {ITS_OWN}", "Progressing", 0),
    ],
)
def test_most_specific_health_check_applies_if_several_legacy_argo_cd_customizations_match(
    entry: str, other: str, expected: int, tmp_path: Path
) -> None:
    settings = OLD.format("argoproj.io/Application", other) + f"    {entry}\n"
    head = ARGO_CD.partition("data:")[0]
    found = ruled(tmp_path, {"x.yaml": CLUSTER, "cm.yaml": head + settings}, check_sync_deadlock)
    assert len(found) == expected
