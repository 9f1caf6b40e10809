"""`install` succeeds only if a gate exists or is on its way, and restarts no controller beside an ungated rollout."""

import re
from pathlib import Path

import pytest
import yaml

from guards.exits import Exit
from guards.shared.naming import GATE_DISABLED, GATE_LABEL
from tests.support.cli.fixtures import ROOT
from tests.support.simulator import permit_edits
from workflows.install import manifests, sync_period
from workflows.install.steps import InstallStep
from workflows.site import load

pytestmark = pytest.mark.thorough

SHORTEST = {"image": {"name": "registry.test/lab/guards", "tag": "1"}, "clusters": [{"name": "homelab"}]}


def configure(cluster=None, **keys):
    clusters = [{"name": "homelab"} | (cluster or {})]
    Path("rollout.yaml").write_text(yaml.safe_dump(SHORTEST | {"clusters": clusters} | keys))


def apply_gate(cluster):
    cluster.apply(load("rollout.yaml"))
    cluster.simulation.admission.has_binding = True


@pytest.fixture
def kubectl(cluster, monkeypatch):
    """Replace the step that applies the manifests, and the final checks, with a list of functions to call."""
    effects = [apply_gate]
    step = InstallStep("Apply", lambda: [effect(cluster) for effect in effects])
    monkeypatch.setattr(manifests, "apply_step", lambda *_: step)
    monkeypatch.setattr("workflows.install.command._run_doctor", lambda *_: None)
    return effects


def test_file_of_the_readme_gates_its_cluster(install, cluster, kubectl):
    text = re.search(r"```yaml\n(.*?)```", (ROOT / "README.md").read_text(), re.DOTALL)[1]
    Path("rollout.yaml").write_text(yaml.safe_dump(yaml.safe_load(text) | {"image": SHORTEST["image"]}))
    assert install("--yes").exit_code == Exit.DONE
    assert cluster.the("ValidatingAdmissionPolicyBinding", "capi-rollout-gate")


def test_file_that_does_not_say_what_applies_the_gate_is_refused_until_a_gate_exists(install, cluster):
    configure()
    assert install("--yes").exit_code == Exit.REFUSED
    assert not Path("overlay").exists()

    apply_gate(cluster)
    assert install("--yes").exit_code == Exit.DONE


@pytest.mark.parametrize(("keys", "flags"), [({"bundle": False}, ()), ({}, ("--no-apply",)), ({"enforce": False}, ())])
def test_explicit_choice_to_apply_no_gate_succeeds(install, keys, flags):
    configure(**keys)
    assert install("--yes", *flags).exit_code == Exit.DONE


def unknown_release(cluster):
    container = cluster.provider_pod["containers"][0]
    container["image"] = container["image"].replace("0.5.13", "0.7.0")


def disabled_namespace(cluster):
    namespace = {"name": "default", "labels": {GATE_LABEL: GATE_DISABLED}}
    cluster.replies["/api/v1/namespaces/default"] = (
        200,
        {"apiVersion": "v1", "kind": "Namespace", "metadata": namespace},
    )


@pytest.mark.parametrize(
    ("keys", "edit", "expected", "bundle"),
    [
        pytest.param({}, unknown_release, Exit.REFUSED, False, marks=pytest.mark.deep),
        ({}, unknown_release, Exit.REFUSED, True),
        ({}, disabled_namespace, Exit.REFUSED, False),
        pytest.param({}, disabled_namespace, Exit.REFUSED, True, marks=pytest.mark.deep),
        pytest.param({"name": "misspelt"}, None, Exit.REFUSED, False, marks=pytest.mark.deep),
        ({"name": "misspelt"}, None, Exit.REFUSED, True),
        ({"controlPlaneProvider": "kubeadm"}, None, Exit.REFUSED, False),
        pytest.param({"controlPlaneProvider": "kubeadm"}, None, Exit.REFUSED, True, marks=pytest.mark.deep),
        pytest.param({"exempt": {"controlPlane": True}}, unknown_release, Exit.DONE, False, marks=pytest.mark.deep),
        ({"exempt": {"controlPlane": True}}, unknown_release, Exit.DONE, True),
    ],
)
def test_gate_that_cannot_work_as_the_file_says_is_a_failure(install, cluster, kubectl, keys, edit, expected, bundle):
    configure(keys, bundle=bundle)
    if edit:
        edit(cluster)
    result = install("--yes")
    assert result.exit_code == expected, result.output
    assert ("does not work for every cluster" in result.stderr) is (expected == Exit.REFUSED)


@pytest.fixture
def restarted(cluster, monkeypatch):
    """Give the core controller its default period, and the cluster no gate. Return the images that are restarted."""
    cluster.the("Deployment", "capi-controller-manager")["spec"]["template"]["spec"]["containers"][0]["args"] = []
    cluster.simulation.admission.has_binding = False
    images = []
    monkeypatch.setattr(sync_period, "_shorten", lambda _client, _deployment, image: images.append(image))
    return images


def commit(cluster, pool="homelab-workers"):
    cluster.simulation.change_pool_spec(pool, config="2", max_surge=1)
    cluster.simulation.advance(60)


def test_controller_is_restarted_without_a_gate_if_nothing_is_pending(install, restarted):
    assert install("--no-apply", "--yes").exit_code == Exit.DONE
    assert restarted == ["cluster-api-controller"]


@pytest.mark.parametrize("pool", ["homelab-cp", "homelab-workers"])
def test_restart_waits_for_the_gate_if_a_rollout_is_pending(install, cluster, restarted, pool):
    commit(cluster, pool)
    result = install("--no-apply", "--yes")
    assert (result.exit_code, restarted) == (Exit.DONE, [])
    assert "Set the sync period" not in result.stderr

    apply_gate(cluster)
    assert install("--yes").exit_code == Exit.DONE
    assert restarted == ["cluster-api-controller"]


def lose_binding(cluster):
    cluster.simulation.admission.has_binding = False


def open_pool(cluster):
    permit_edits.patch(cluster.simulation, overrides={"Cluster/homelab": {"by": "alice", "reason": "test"}})


@pytest.mark.parametrize(
    ("keys", "effect", "is_restarted"),
    [
        ({}, None, True),
        ({}, lose_binding, False),
        ({}, open_pool, False),
        ({"exempt": {"machineDeployments": ["homelab-workers"]}}, None, False),
        ({"exempt": {"controlPlane": True}}, None, True),
        ({"name": "other"}, None, False),
    ],
    ids=["held", "gate not in effect", "override", "exempt pool", "another pool is exempt", "cluster is not listed"],
)
def test_restart_after_the_apply_needs_a_gate_that_holds_the_rollout(
    install, cluster, kubectl, restarted, keys, effect, is_restarted
):
    configure(keys, bundle=True)
    commit(cluster)
    kubectl += [effect] if effect else []
    assert "[1/" in install("--yes").stderr
    assert bool(restarted) is is_restarted


def test_commit_that_arrives_during_the_installation_prevents_the_restart(install, cluster, kubectl, restarted):
    configure(bundle=True)
    kubectl[:] = [commit]
    assert "Set the sync period" in install("--yes").stderr
    assert restarted == []
