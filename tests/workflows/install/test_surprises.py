"""`install` says what its files and its advice would do to machines, and applies nothing that GitOps manages."""

import json
from pathlib import Path

import pytest

from guards.exits import Exit
from guards.kube.errors import Forbidden
from guards.simulator import Simulation
from workflows.init import pending

pytestmark = pytest.mark.thorough

IMAGE = ("--image", "registry.test/lab/guards:1")
GATE_FIRST = "The gate comes first"


def with_default_strategies(cluster, provider="talos", **change) -> Simulation:
    cluster.simulation = world = Simulation(enforce=False, provider=provider)
    world.change_pool_spec("homelab-cp", max_surge=1)
    world.change_pool_spec("homelab-workers", max_surge=1, max_unavailable=0, **change)
    world.advance(3600)
    return world


@pytest.mark.parametrize("command", ["init", "install --no-apply --no-connect --yes"])
def test_stalled_rollout_is_named_and_each_edit_says_that_the_gate_comes_first(run, cluster, command):
    with_default_strategies(cluster, config="2")
    output = run(*command.split(), *IMAGE).stderr
    assert "default/homelab: warning: a rollout is pending (MachineDeployment homelab-workers: 3 outdated)" in output
    assert output.count("maxSurge: 0") == output.count(GATE_FIRST) == 2


def test_last_step_of_install_is_the_pending_rollout(install, cluster):
    with_default_strategies(cluster, config="2")
    for _new_or_existing_file in range(2):
        assert "Only then edit the pools" in install("--no-apply", "--yes").stderr.splitlines()[-1]


@pytest.mark.deep
def test_cluster_at_rest_gets_the_edits_without_a_warning(install, cluster):
    with_default_strategies(cluster)
    output = install("--no-apply", "--yes").stderr
    assert output.count("maxSurge: 0") == 2
    assert "pending" not in output
    assert GATE_FIRST not in output


@pytest.mark.parametrize("provider", ["talos", "kubeadm"])
@pytest.mark.parametrize("pool", ["homelab-cp", "homelab-workers"])
def test_rollout_is_pending_whichever_pool_is_outdated(provider, pool):
    world = Simulation(enforce=True, provider=provider)
    world.change_pool_spec(pool, config="2")
    world.advance(60)
    (warning,) = pending.describe_pending_rollout(world, "default", "homelab", provider)
    assert "a rollout is pending (" in warning
    assert f" {pool}: 3 outdated)" in warning


def test_on_delete_pool_with_outdated_machines_is_pending(cluster, install):
    with_default_strategies(cluster, config="2", strategy="OnDelete")
    assert "a rollout is pending" in install("--no-apply").stderr


def test_paused_pool_may_hide_a_rollout(cluster, install):
    with_default_strategies(cluster).cluster.paused = True
    output = install("--no-apply").stderr
    assert "a rollout may be pending" in output
    assert GATE_FIRST in output


def test_cluster_that_cannot_be_read_may_have_a_rollout(monkeypatch):
    def forbid(*_):
        raise Forbidden("list machinesets: forbidden")

    world = Simulation()
    monkeypatch.setattr(world, "list", forbid)
    (warning,) = pending.describe_pending_rollout(world, "default", "homelab", "talos")
    assert "a rollout may be pending" in warning


def test_install_warns_of_replaced_machines_before_it_asks(install):
    assert install("--no-apply", "--yes").exit_code == 0
    config = Path("rollout.yaml")
    pool = {"replicas": 3, "machineTemplate": "metal", "version": "v1.35.0", "talosVersion": "v1.12"}
    control_plane, workers = json.dumps(pool | {"name": "homelab-cp"}), json.dumps([pool | {"name": "homelab-workers"}])
    keys = f"    overlay: homelab\n    controlPlane: {control_plane}\n    workers: {workers}\n"
    config.write_text(config.read_text() + keys)
    result = install("--yes")
    assert result.exit_code == 0, result.stderr
    assert "install the gate first" in result.stderr

    manifest = Path("overlay/management/homelab/talos-control-plane.yaml")
    config.write_text(config.read_text().replace("v1.35.0", "v1.35.1", 1))
    output = install().stderr
    assert "replaces every machine of TalosControlPlane default/homelab-cp: version v1.35.0 → v1.35.1" in output
    assert "v1.35.1" not in manifest.read_text()


@pytest.mark.parametrize("has_crd", [pytest.param(False, marks=pytest.mark.deep), True])
def test_plain_install_after_no_apply_writes_the_files_and_applies_nothing(install, cluster, monkeypatch, has_crd):
    monkeypatch.setattr("workflows.init.management.is_crd_established", lambda _: has_crd)
    assert install("--no-apply", "--yes").exit_code == 0
    config = Path("rollout.yaml")
    config.write_text(config.read_text() + "monitoring: true\n")

    result = install("--yes")
    assert result.exit_code == 0, result.stderr
    assert Path("overlay/management/capi-rollout/prometheus-rule-capi-rollout.yaml").exists()
    assert "to the management cluster" not in result.stderr
    assert "left for Argo CD or Flux" in result.stderr
    assert "Nothing is gated until the manifests are applied" in result.stderr

    assert install("--apply", "--yes").exit_code == Exit.USAGE
