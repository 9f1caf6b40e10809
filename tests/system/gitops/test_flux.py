"""The real kustomize-controller applies an export in enforce mode with the Kustomizations of docs/gitops.md."""

import json
from pathlib import Path

import pytest

from tests.system.cluster.gate.support.faults import permits_unused
from tests.system.cluster.gate.support.judge import judging
from tests.system.cluster.gate.support.lab import CLUSTER, CP, WEB, Lab
from tests.system.cluster.support.management import Object, wait_for
from tests.system.gitops import provision
from tests.system.gitops.flux import Flux
from tests.system.gitops.installation import PERMIT
from workflows import export
from workflows.site import load

pytestmark = pytest.mark.gitops

PAUSED = "cluster.x-k8s.io/paused"


def write(site: Path, config: Object) -> tuple[str, ...]:
    """Export the config, and return the notes."""
    site.write_text(json.dumps(config))
    return export(load(site), site.parent).notes


def correct_drift(flux: Flux, kustomization: str, kind: str, name: str) -> Object:
    """Remove a label that Flux owns from the object, so that Flux must rewrite it, and return the corrected object."""
    label = "kustomize.toolkit.fluxcd.io/name"
    flux.management.patch(kind, name, {"metadata": {"labels": {label: None}}}, flux.namespace)
    flux.reconcile(kustomization)
    corrected = flux.management.get(kind, name, flux.namespace)
    assert corrected["metadata"]["labels"][label] == kustomization
    return corrected


def test_enforce_mode_works_under_flux_from_installation_to_pruning(flux: Flux, tmp_path: Path) -> None:
    management, namespace, site = flux.management, flux.namespace, tmp_path / "rollout.yaml"
    config = provision.config(namespace, management.image) | {"events": {"enabled": False}}
    write(site, config)
    provision.install_with_flux(flux, site)

    def is_paused() -> bool:
        corrected = correct_drift(flux, CLUSTER, "machinedeployments", WEB)
        return PAUSED in corrected["metadata"]["annotations"]

    provision.wait_ready(management, namespace)
    with judging(management.api, namespace, CLUSTER) as judge:
        lab = Lab(management, namespace, site, {}, judge)
        config["clusters"][0]["workers"][0]["strategicPatches"] = [{"machine": {"nodeLabels": {"revision": "2"}}}]
        write(site, config)
        flux.publish(tmp_path)
        flux.reconcile(CLUSTER)
        wait_for("a second MachineSet", lambda: len(management.list("machinesets", namespace)) == 2)
        lab.assert_held()
        assert lab.seen.departures == []

        pause = "annotate", "machinedeployment", WEB, f"{PAUSED}=true"
        lab.kubectl(*pause)
        assert is_paused()
        management.patch("kustomizations", CLUSTER, {"spec": {"patches": None}}, namespace)
        wait_for("Flux to remove kubectl's pause without the Merge patch", lambda: not is_paused(), 30)
        lab.kubectl(*pause, "--field-manager=flux-client-side-apply")
        assert is_paused()
        lab.annotate("machinedeployments", WEB, PAUSED, None)
        lab.cli("brake", "--yes")
        assert is_paused()
        lab.cli("release", "--yes")

        with permits_unused(lab):
            run = lab.submit("workers")
            (permit,) = lab.until(run, "a permit", lambda: lab.seen.outstanding)
            assert permit in correct_drift(flux, "capi-rollout", "rolloutpermits", PERMIT)["status"]["permits"]
        lab.finish(run)
        assert lab.seen.violations(order=(WEB,)) == []
        assert [each.authority for each in lab.seen.departures] == ["permit"] * 2

    lab.cli("gate", "open", "--pool", WEB, "--reason", "test", "--yes")
    by_hand = json.dumps({"status": {"overrides": {f"TalosControlPlane/{CP}": {"by": "alice", "reason": "test"}}}})
    lab.kubectl("patch", "rolloutpermit", PERMIT, "--subresource=status", "--type=merge", "-p", by_hand)
    overrides = correct_drift(flux, "capi-rollout", "rolloutpermits", PERMIT)["status"]["overrides"]
    assert overrides.keys() == {f"MachineDeployment/{WEB}", f"TalosControlPlane/{CP}"}

    (note,) = (each for each in write(site, config | {"enforce": False}) if each.startswith("The gate ends"))
    flux.publish(tmp_path)
    flux.reconcile("capi-rollout")
    management.run("sh", "-c", note.partition("once the export is applied: ")[2])
    assert namespace not in lab.kubectl("get", "validatingadmissionpolicies,validatingadmissionpolicybindings")
    assert management.list("rolloutpermits", namespace) == []  # fails without the CRD

    lab.kubectl("delete", "kustomizations", "capi-rollout", "capi-rollout-template")
    assert management.list("workflowtemplates", namespace) == management.list("roles", namespace) == []
    assert len(management.list("machines", namespace)) == 5
