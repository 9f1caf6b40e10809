"""`install` and `init` report what they can know beforehand before they ask or change anything."""

import json
from pathlib import Path

import pytest

from guards.exits import Exit
from tests.support.cli.fixtures import Run
from tests.support.cli.installation import Installation
from workflows.site import load

pytestmark = pytest.mark.thorough
IMAGE = ("--image", "registry.test/lab/guards:1")
OLD = {"capi": "1.9.11", "workflow": "4.0.0", "cacppt": "0.5.12"}


def running(cluster: Installation, **versions: str) -> None:
    for name, version in versions.items():
        (container,) = cluster.the("Deployment", name)["spec"]["template"]["spec"]["containers"]
        container["image"] = f"{container['image'].rpartition(':')[0]}:v{version}"


def assert_in_order(text: str) -> None:
    steps = ("capi-rollout plan", "--core cluster-api:", "from 4.0.0 to 4.0.10", "--control-plane talos:v0.5.13")
    places = [text.rindex(step) for step in steps]
    assert places == sorted(places)


@pytest.mark.parametrize("applies", ["--apply", "--no-apply"])
def test_install_lists_all_upgrades_in_order_and_changes_nothing(
    install: Run, cluster: Installation, folder: Path, applies: str
) -> None:
    running(cluster, **OLD)
    result = install(applies, "--yes")
    assert result.exit_code == Exit.REFUSED
    assert_in_order(result.stderr)
    assert [path.name for path in folder.iterdir()] == ["config"]
    assert {request.split()[0] for request in cluster.seen} == {"GET"}


def test_init_lists_the_same_upgrades(run: Run, cluster: Installation) -> None:
    running(cluster, **OLD)
    assert_in_order(run("init", *IMAGE).stderr)


@pytest.mark.parametrize(
    ("controller", "version", "advice"),
    [
        ("capi", "1.6.8", "first to at most 1.9,"),
        ("capi", "1.8.0", "to 1.11, and no further"),
        ("capi", "1.9.11", "in one step to at most 1.12,"),
        ("workflow", "3.6.19", "to 3.7.18 "),
        ("workflow", "4.1.1", "to 4.1.2 "),
        ("controller", "1.9.5", "to 1.9.6 "),
    ],
)
def test_each_old_controller_is_refused_with_the_nearest_supported_release(
    install: Run, cluster: Installation, controller: str, version: str, advice: str
) -> None:
    running(cluster, **{controller: version})
    result = install("--no-apply", "--yes")
    assert result.exit_code == Exit.REFUSED
    assert advice in result.stderr


def test_old_provider_alone_gives_watch_mode_and_the_way_to_a_gate(
    run: Run, install: Run, cluster: Installation
) -> None:
    running(cluster, cacppt="0.5.12")
    result = install("--no-apply", "--yes")
    assert result.exit_code == 0
    assert "To gate the clusters" in result.stderr.partition("[1/")[0]
    assert not load("rollout.yaml").enforced
    rows = json.loads(run("doctor", "-o", "json").stdout)["checks"]
    assert [row["result"] for row in rows if row["check"] == "gate-provider"] == ["unknown"]


def test_gate_is_not_installed_for_an_old_provider(run: Run, install: Run, cluster: Installation) -> None:
    assert run("init", *IMAGE).exit_code == 0
    running(cluster, cacppt="0.5.12")
    assert install("--no-apply", "--yes").exit_code == Exit.REFUSED
    assert not Path("overlay").exists()


def test_other_failed_checks_are_shown_before_the_question(run: Run, install: Run, cluster: Installation) -> None:
    assert run("init", *IMAGE).exit_code == 0
    assert "warning: " not in install("--no-apply").stderr
    cluster.remove("EventBus", "default")
    cluster.the("Namespace", "argo")["metadata"]["labels"] = {"pod-security.kubernetes.io/enforce": "restricted"}
    result = install("--no-apply")
    assert result.exit_code == Exit.USAGE, "nobody can be asked"
    assert "EventBus argo/default does not exist" in result.stderr
    assert "[pod-security]" in result.stderr


@pytest.mark.parametrize("applies", ["--apply", "--no-apply"])
def test_kustomization_that_moves_the_permit_is_refused(install: Run, applies: str) -> None:
    own = Path("overlay/management/capi-rollout/kustomization.yaml")
    own.parent.mkdir(parents=True)
    own.write_text("namespace: argo-events\n")
    result = install(applies, "--yes")
    assert result.exit_code == Exit.REFUSED
    assert "moves RolloutPermit default/" in result.stderr
    assert not Path("rollout.yaml").exists()
