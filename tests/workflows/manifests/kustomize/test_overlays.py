"""Tests of the overlays as Argo CD builds them: sync waves, strategies, the image pin and namespaces."""

import re
import subprocess
from pathlib import Path, PurePosixPath
from typing import Any

import pytest
import yaml

from tests.support.export.kustomized import build, identity
from workflows import export
from workflows.exporter.overlay import OVERLAY_ROOT, render_overlay, required_kustomizations
from workflows.site import Site

WAVE = "argocd.argoproj.io/sync-wave"


@pytest.mark.thorough
@pytest.mark.parametrize("overlay", ["argo-workflows", "capi-rollout", "homelab"])
def test_kustomize_build_yields_the_listed_objects_unchanged(overlay: str, kustomize: str, repository: Path) -> None:
    folder = repository / "overlay/management" / overlay
    listed = yaml.safe_load((folder / "kustomization.yaml").read_text())["resources"]
    written = [document for name in listed for document in yaml.safe_load_all((folder / name).read_text())]

    built = build(kustomize, folder)

    assert len(built) == len(written) > 0
    assert {identity(document): document for document in built} == {identity(d): d for d in written}


@pytest.mark.parametrize("which", ["files", "rich_files"])
def test_exported_objects_set_their_namespace_and_kustomizations_do_not(
    which: str, request: pytest.FixtureRequest
) -> None:
    """kustomize's `namespace:` would silently move Roles out of the clusters' namespaces."""
    for name, documents in request.getfixturevalue(which).items():
        for document in documents:
            if name.endswith("kustomization.yaml"):
                assert "namespace" not in document
            elif name == "argo-cd/argocd-cm-health.yaml":
                assert "namespace" not in document["metadata"], "a patch: Argo CD's own file has none"
            elif name in ("capi-rollout/gate-crd.yaml", "capi-rollout/gate-policy.yaml"):
                assert "namespace" not in document["metadata"], "cluster-scoped"
            elif document.get("kind") not in (None, "ksops"):
                assert document["metadata"]["namespace"]


def test_argo_cd_sync_waves_apply_the_control_plane_after_the_workers(files: Any) -> None:
    waves = {
        document["kind"]: document["metadata"]["annotations"][WAVE]
        for name in ("talos-config-template", "machine-deployment", "talos-control-plane")
        for document in files[f"homelab/{name}.yaml"]
    }

    assert waves == {"TalosConfigTemplate": "-2", "MachineDeployment": "-1", "TalosControlPlane": "0"}


def test_exported_pools_use_rolling_update_with_zero_surge(files: Any) -> None:
    (deployment,) = files["homelab/machine-deployment.yaml"]
    (control_plane,) = files["homelab/talos-control-plane.yaml"]

    assert deployment["spec"]["rollout"]["strategy"] == {
        "type": "RollingUpdate",
        "rollingUpdate": {"maxSurge": 0, "maxUnavailable": 1},
    }
    assert control_plane["spec"]["rolloutStrategy"] == {"type": "RollingUpdate", "rollingUpdate": {"maxSurge": 0}}


def test_exported_control_plane_has_the_cluster_name_label_that_the_argo_events_sensor_needs(files: Any) -> None:
    (control_plane,) = files["homelab/talos-control-plane.yaml"]

    assert control_plane["metadata"]["labels"]["cluster.x-k8s.io/cluster-name"] == "homelab"


def template_name(files: Any) -> str:
    (template,) = files["homelab/talos-config-template.yaml"]
    (deployment,) = files["homelab/machine-deployment.yaml"]
    reference = deployment["spec"]["template"]["spec"]["bootstrap"]["configRef"]
    assert reference["name"] == template["metadata"]["name"]
    return str(reference["name"])


@pytest.mark.thorough
def test_changing_talos_patches_renames_talos_config_template_but_scaling_does_not(
    site: Site, files: Any, parsed: Any
) -> None:
    """Only a changed machine config renames the TalosConfigTemplate, and the MachineDeployment
    refers to the new name.
    """
    document = site.model_dump(by_alias=True)
    pool = document["clusters"][0]["workers"][0]
    scaled = parsed(Site.model_validate(with_pool(document, pool | {"replicas": 7})))
    changed = parsed(Site.model_validate(with_pool(document, pool | {"strategicPatches": ["machine: {}\n"]})))

    assert re.fullmatch(r"homelab-workers-[0-9a-f]{8}", template_name(files))
    assert template_name(changed) != template_name(files)
    assert template_name(scaled) == template_name(files)


def with_pool(document: dict[str, Any], pool: dict[str, Any]) -> dict[str, Any]:
    return document | {"clusters": [document["clusters"][0] | {"workers": [pool]}]}


def test_talos_config_templates_are_exempt_from_argo_cd_pruning(files: Any) -> None:
    annotations = files["homelab/talos-config-template.yaml"][0]["metadata"]["annotations"]

    assert annotations["argocd.argoproj.io/sync-options"] == "Prune=false"
    assert annotations["argocd.argoproj.io/compare-options"] == "IgnoreExtraneous"


def test_ksops_generator_is_exported_only_if_secrets_are_configured(
    site: Site, rich_site: Site, rich_files: Any
) -> None:
    path = PurePosixPath("overlay/management/argo-workflows/kustomization.yaml")
    assert "generators" not in required_kustomizations(site)[path]
    assert required_kustomizations(rich_site)[path]["generators"] == ["capi-rollout-secret-generator.yaml"]
    (generator,) = rich_files["argo-workflows/capi-rollout-secret-generator.yaml"]
    assert (generator["kind"], generator["files"]) == ("ksops", ["./talos.sops.yaml"])


CONFIG_MAP = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "argocd-cm"}, "data": {"url": "https://cd"}}


def argo_cd(folder: Path, config_map: Any, **more: str) -> Path:
    """Write a kustomization for Argo CD itself that includes the exported component, and return its folder."""
    own = folder / "overlay/management/argocd"
    own.mkdir()
    (own / "cm.yaml").write_text(yaml.safe_dump(config_map))
    kustomization = {"resources": ["cm.yaml"], "components": ["../argo-cd"], **more}
    (own / "kustomization.yaml").write_text(yaml.safe_dump(kustomization))
    return own


@pytest.mark.thorough
def test_health_check_component_patches_argocd_cm_and_keeps_other_settings(
    kustomize: str, site: Site, files: Any, tmp_path: Path
) -> None:
    """The test sets Argo CD's namespace in the kustomization and not in the ConfigMap, as is done with Argo CD's
    install.yaml.
    """
    export(site, tmp_path)

    (built,) = build(kustomize, argo_cd(tmp_path, CONFIG_MAP, namespace="argocd"))

    (patch,) = files["argo-cd/argocd-cm-health.yaml"]
    assert built["data"] == CONFIG_MAP["data"] | patch["data"]
    assert built["metadata"] == {"name": "argocd-cm", "namespace": "argocd"}


@pytest.mark.thorough
def test_kustomize_component_for_argo_cd_health_checks_fails_to_build_if_argocd_cm_is_missing(
    kustomize: str, site: Site, tmp_path: Path
) -> None:
    """The build must fail, because silently dropping the health checks would deadlock the next Kubernetes minor
    upgrade.
    """
    export(site, tmp_path)
    own = argo_cd(tmp_path, CONFIG_MAP | {"metadata": {"name": "argocd-cmd-params-cm"}})

    done = subprocess.run([kustomize, "build", str(own)], capture_output=True, text=True)

    assert done.returncode != 0
    assert "argocd-cm" in done.stderr


@pytest.mark.thorough
def test_maintenance_windows_become_sync_windows_of_argo_cd(site: Site) -> None:
    changed = Site.model_validate(
        site.model_dump(by_alias=True) | {"windows": ["sat,sun 22:30 6h Europe/Berlin", "09:00 90m"]}
    )
    found = yaml.safe_load(render_overlay(changed)[OVERLAY_ROOT / "argo-cd/sync-windows.yaml"])
    every = {"kind": "allow", "applications": ["*"], "manualSync": True, "syncOverrun": True}
    assert found == {
        "spec": {
            "syncWindows": [
                every | {"schedule": "30 22 * * 6,0", "duration": "6h", "timeZone": "Europe/Berlin"},
                every | {"schedule": "0 9 * * *", "duration": "1h30m", "timeZone": "UTC"},
            ]
        }
    }
    assert OVERLAY_ROOT / "argo-cd/sync-windows.yaml" not in render_overlay(site)
