"""Tests of `brake` and `release` over HTTP, as a user with write permission on the pools."""

from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from click.testing import Result

from guards.exits import Exit
from guards.kube.access import MACHINE_DEPLOYMENT, MACHINE_SET, Kind
from guards.kube.errors import Forbidden
from guards.kube.ports import Object
from guards.shared.naming import PAUSED_ANNOTATION
from tests.support.cli.fakeapi import kubeconfig
from tests.support.cli.fixtures import Run
from tests.support.cli.simulated import Cluster
from tests.support.status.world import Person

pytestmark = pytest.mark.thorough


@pytest.fixture
def on(run: Run, cluster: Cluster, folder: Path, monkeypatch: pytest.MonkeyPatch) -> Callable[..., Result]:
    monkeypatch.setenv("KUBECONFIG", str(kubeconfig(folder / "config", cluster.url)))
    return run


def paused(cluster: Cluster) -> list[str]:
    """Return the pool name of each paused pool and MachineSet, sorted."""
    world = cluster.person
    records = [*world.pools(), *world.records_of_kind("MachineSet")]
    return sorted(getattr(each, "deployment", each).name for each in records if world.is_paused(each))


def test_brake_and_release_require_confirmation_and_print_next_command(on: Run, cluster: Cluster) -> None:
    cluster.works = lambda: True  # freeze time, so a new control-plane machine stays not Ready
    asked = on("brake")
    assert asked.exit_code == Exit.USAGE
    assert asked.stdout.startswith("pause TalosControlPlane ")
    assert asked.stderr.endswith("--yes\n")
    assert "nothing to release" in on("release").stdout, "it has paused nothing"

    pulled = on("brake", "--yes").stdout.splitlines()
    assert pulled[0].startswith("pause TalosControlPlane "), "what it does is said without a question too"
    assert "TalosControlPlane homelab-cp paused" in pulled
    assert pulled[-1] == "  capi-rollout release --cluster homelab"
    assert on("brake", "--yes").stdout.startswith("homelab: nothing to pause")

    asked = on("release")
    assert "paused by " in asked.stdout
    assert "not Ready: " in asked.stdout
    assert on("release", "--yes").exit_code == Exit.DONE
    assert paused(cluster) == []


def test_release_command_leaves_a_manually_paused_pool_alone_and_prints_how_to_unpause_it(
    on: Run, cluster: Cluster
) -> None:
    with cluster.lock:
        pool = cluster.person.get(MACHINE_DEPLOYMENT, "default", "homelab-workers")
        by_hand = pool["metadata"] | {"annotations": {PAUSED_ANNOTATION: "true"}}
        cluster.person.update(MACHINE_DEPLOYMENT, "default", pool | {"metadata": by_hand})
    assert on("release", "--yes").stdout.splitlines()[1:] == [
        "  kubectl -n default annotate machinedeployments.cluster.x-k8s.io homelab-workers cluster.x-k8s.io/paused-",
        "homelab: nothing to release",
    ]


class TestTwoRollingPools:
    @pytest.fixture
    def cluster(self) -> Iterator[Cluster]:
        world = Person(seed=1, workers={"general": 3, "storage": 3})
        for name in ("general", "storage"):
            world.change_pool_spec(name, config=f"{name}-2")
        served = Cluster(world)
        served.works = lambda: True
        yield served
        served.close()

    def test_unpausing_two_pools_at_once_warns_of_parallel_rollout_and_suggests_pool_flag(
        self, on: Run, cluster: Cluster
    ) -> None:
        on("brake", "--yes")
        asked = on("release")
        assert "parallel" in asked.stdout
        assert "release --cluster homelab --pool general" in asked.stdout
        assert set(paused(cluster)) == {"general", "storage"}

        assert "parallel" in on("release", "--yes").stdout
        assert paused(cluster) == []

    def test_release_command_warns_of_parallel_rollouts_if_another_pool_is_still_rolling_out(
        self, on: Run, cluster: Cluster
    ) -> None:
        on("brake", "--yes")
        first = on("release", "--pool", "storage", "--yes")
        assert "parallel" not in first.stdout
        assert first.stdout.endswith("--pool general\n")
        assert paused(cluster) == ["general", "general"]
        assert "parallel" in on("release", "--pool", "MachineDeployment/general").stdout

        with cluster.lock:
            cluster.person.advance(3 * 3600)
        assert "parallel" not in on("release", "--yes").stdout
        assert paused(cluster) == []

    def test_release_with_unknown_pool_fails_and_releases_nothing(self, on: Run, cluster: Cluster) -> None:
        on("brake", "--yes")
        result = on("release", "--pool", "general", "--pool", "gpu", "--yes")
        assert result.exit_code == Exit.USAGE
        assert "gpu" in result.stderr
        assert set(paused(cluster)) == {"general", "storage"}

    def test_brake_fails_if_machine_sets_cannot_be_paused(
        self, on: Run, cluster: Cluster, monkeypatch: pytest.MonkeyPatch
    ) -> None:
        update = cluster.person.update

        def rejecting(kind: Kind, namespace: str, body: Object) -> Object:
            if kind == MACHINE_SET:
                raise Forbidden("forbidden")
            return update(kind, namespace, body)

        monkeypatch.setattr(cluster.person, "update", rejecting)
        result = on("brake", "--yes")
        assert result.exit_code == Exit.REFUSED
        assert "No replacement" not in result.stdout
        assert paused(cluster) == ["general", "storage"]
