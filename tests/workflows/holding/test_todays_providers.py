"""`install`, `doctor`, `status` and `plan` with the later lines of both Talos providers, and invented next ones."""

import json
from pathlib import Path

import pytest
import yaml

from tests.workflows.holding.test_gaps import installed as installed
from tests.workflows.holding.test_gaps import release

pytestmark = pytest.mark.thorough
LINES = {"talos": ("0.6", "0.6.0"), "talos-community": ("0.13", "0.13.0")}
FORK = "talos.controlplane.cluster.x-k8s.io/finalizer"


@pytest.fixture
def upgraded(installed):
    """Return a function that installs the gate beside the provider's earlier line, and then upgrades the provider."""

    def upgrade(provider, version="", **keys):
        line, newest = LINES[provider]
        cluster = installed(provider, **keys)
        cluster.simulation.upgrade_provider(provider, line)
        cluster.simulation.advance(5)
        cluster.the("Deployment", "cacppt")["metadata"]["namespace"] = "cacppt-system"
        release(version or newest)(cluster)
        return cluster

    return upgrade


def rows(run, *checks):
    found = json.loads(run("doctor", "-o", "json").stdout)["checks"]
    chosen = [row for row in found if row["check"] in checks]
    assert {row["check"] for row in chosen} == set(checks), [row["check"] for row in found]
    return chosen


@pytest.mark.parametrize(
    ("is_named", "provider"),
    [
        (True, "talos"),
        (False, "talos-community"),
        pytest.param(True, "talos-community", marks=pytest.mark.deep),
        pytest.param(False, "talos", marks=pytest.mark.deep),
    ],
)
def test_an_upgrade_of_the_provider_needs_no_edit_and_no_export(run, upgraded, provider, is_named):
    upgraded(provider, **{"controlPlaneProvider": provider} if is_named else {})
    checked = rows(run, "clusters", "talos-providers", "gate-provider")
    assert [row for row in checked if row["result"] == "bad"] == []
    assert [row["result"] for row in checked if row["check"] == "gate-provider"] == ["good"]
    assert "gate live" in run("status").stdout
    assert run("plan").exit_code == 0


@pytest.mark.parametrize("provider", LINES)
def test_install_names_the_provider_and_gates_it(run, upgraded, provider):
    cluster = upgraded(provider)
    cluster.objects = [each for each in cluster.objects if "capi-rollout" not in str(each["metadata"].get("labels"))]
    Path("rollout.yaml").unlink()
    done = run("install", "--no-connect", "--no-apply", "--yes", "--image", "registry.test/lab/guards:1")
    assert done.exit_code == 0, done.output
    config = yaml.safe_load(Path("rollout.yaml").read_text())
    (entry,) = config["clusters"]
    assert entry["controlPlaneProvider"] == provider
    assert entry.get("enforce", config.get("enforce", True))


def test_no_command_advises_a_provider_while_both_have_left_their_finalizers(run, upgraded):
    cluster = upgraded("talos", controlPlaneProvider="talos-community")
    cluster.simulation.control_plane.finalizers += (FORK,)
    cluster.simulation.touch(cluster.simulation.control_plane)
    cluster.simulation.change_pool_spec("homelab-cp", config="2")
    assert all(row["result"] == "bad" for row in rows(run, "clusters", "gate-provider"))
    assert "gate down" in run("status").output
    for command in ("doctor", "plan"):
        done = run(command)
        said = " ".join(done.output.split())
        assert done.exit_code != 0, said
        assert "both of the finalizers" in said
        assert "set controlPlaneProvider" not in said


@pytest.mark.parametrize(
    ("provider", "version", "result"),
    [
        pytest.param("talos", "0.6.1", "unknown", marks=pytest.mark.deep),
        pytest.param("talos", "0.7.0", "bad", marks=pytest.mark.deep),
        ("talos", "0.13.0", "bad"),
        ("talos-community", "0.14.0", "unknown"),
    ],
)
def test_a_next_release_is_not_known_and_is_not_taken_for_the_other_provider(run, upgraded, provider, version, result):
    upgraded(provider, version, controlPlaneProvider=provider)
    (row,) = rows(run, "gate-provider")
    assert row["result"] == result
    assert f"{version} is not known: the newest known release is {LINES[provider][1]}" in row["seen"]
    assert "controlPlaneProvider" not in json.dumps(row)


@pytest.mark.deep
def test_doctor_warns_that_the_default_trigger_cannot_watch_the_forks_0_13(run, upgraded):
    upgraded("talos-community")
    assert "Argo Events does not watch its TalosControlPlane" in " ".join(run("doctor").output.split())
