"""The real kustomize-controller applies an export in enforce mode with the Kustomizations of docs/gitops.md."""

import json
import secrets
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
import yaml

from ci.cluster import network
from ci.cluster.settings import pins
from tests.support.export.examples import EXAMPLES
from tests.system.cluster.gate.faults import permits_unused
from tests.system.cluster.gate.judge import judging
from tests.system.cluster.gate.lab import CLUSTER, CP, WEB, Lab
from tests.system.cluster.management import Object, wait_for
from tests.system.gitops import provision
from tests.system.gitops.conftest import running
from tests.system.gitops.flux import Flux, reconciling
from tests.system.gitops.installation import PERMIT
from workflows import export
from workflows.site import load

pytestmark = pytest.mark.gitops

PAUSED = "cluster.x-k8s.io/paused"
SHARED_CRD = "kind: any\nmetadata: {name: any, annotations: {kustomize.toolkit.fluxcd.io/ssa: IfNotPresent}}"
"""A patch that keeps Flux from changing or adopting an existing RolloutPermit CRD, which other tests use."""


@pytest.fixture
def flux(go_module: Callable[[str], Path], tmp_path_factory: pytest.TempPathFactory) -> Iterator[Flux]:
    module = go_module(f"github.com/fluxcd/kustomize-controller@{pins()['GITOPS_KUSTOMIZE_CONTROLLER_VERSION']}")
    with running("capi", tmp_path_factory.mktemp("site")) as management, ExitStack() as stack:
        stack.enter_context(network.inside())
        namespace = f"flux-{secrets.token_hex(3)}"
        management.kubectl("create", "namespace", namespace)
        stack.callback(provision.uninstall, management, namespace, "workflows,clusters")
        yield stack.enter_context(reconciling(management, namespace, module, tmp_path_factory.mktemp("flux")))


def write(site: Path, config: Object) -> None:
    site.write_text(json.dumps(config))
    export(load(site), site.parent)


def install(flux: Flux, site: Path) -> None:
    """Install the exported manifests through Flux.

    The Kustomization that the others depend on is created last, to prove that they wait for it.
    """
    management, namespace = flux.management, flux.namespace
    provision.add_own_files(site.parent / "overlay/management", namespace)
    management.run("talos-lab", "secrets", "--cluster", CLUSTER, "--namespace", namespace)
    flux.publish(site.parent)
    example = EXAMPLES["Flux"].replace("namespace: flux-system", f"namespace: {namespace}").replace("homelab", CLUSTER)
    template, gate, cluster = yaml.safe_load_all(example)
    gate["spec"]["patches"] = [{"target": {"kind": "CustomResourceDefinition"}, "patch": SHARED_CRD}]
    management.apply(yaml.safe_dump_all([cluster, gate]))
    wait_for("both to wait", lambda: flux.reasons() == ["DependencyNotReady"] * 2)
    management.apply(json.dumps(template))
    wait_for("all to be Ready", lambda: flux.reasons() == ["ReconciliationSucceeded"] * 3)
    kinds = "workflowtemplates", "rolloutpermits", "taloscontrolplanes"
    created = [management.list(kind, namespace)[0]["metadata"]["creationTimestamp"] for kind in kinds]
    assert created == sorted(created)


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
    install(flux, site)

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

    write(site, config | {"enforce": False})
    flux.publish(tmp_path)
    flux.reconcile("capi-rollout")
    assert namespace not in lab.kubectl("get", "validatingadmissionpolicies,validatingadmissionpolicybindings")
    assert management.list("rolloutpermits", namespace) == []  # fails without the CRD

    lab.kubectl("delete", "kustomizations", "capi-rollout", "capi-rollout-template")
    assert management.list("workflowtemplates", namespace) == management.list("roles", namespace) == []
    assert len(management.list("machines", namespace)) == 5
