"""One management cluster for all tests of this folder: brought up once, overlay applied once, taken down at the end.

CAPI_ROLLOUT_TEST_KUBECONFIG names another cluster to use instead (Argo and Cluster API with in-memory machines in it).
A cluster that is already running is reused and left running.
CAPI_ROLLOUT_KEEP=1 leaves the cluster running. Without a cluster these tests fail, they never skip by themselves.
"""

import os
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from ci.cluster import lifecycle, network, pods
from ci.cluster.settings import KUBECONFIG
from ci.image.build import build
from tests.cluster import remediating
from tests.cluster.management import SITE, TALOS_LAB, Management
from tests.cluster.stage import Scenario, Stage
from workflows import export
from workflows.site import load


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """With several processes (`-n 4 --dist loadgroup`) one has the stage, and each of the others whole modules."""
    for item in items:
        if item.path.parent == Path(__file__).parent:
            item.add_marker(pytest.mark.xdist_group("stage" if item.get_closest_marker("plays") else item.path.stem))


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup() -> None:
    """The tests of this folder, their fixtures and their child processes run in the cluster's network namespace."""
    if not os.environ.get("CAPI_ROLLOUT_TEST_KUBECONFIG"):
        network.enter()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_teardown() -> Iterator[None]:
    try:
        return (yield)
    finally:
        network.leave()


@pytest.fixture(scope="session")
def management(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Management]:
    """The cluster at level capi, with the exported WorkflowTemplate and RBAC applied unedited."""
    given = os.environ.get("CAPI_ROLLOUT_TEST_KUBECONFIG")
    _, reused = lifecycle.status()
    if given:
        image = build()
    else:
        lifecycle.up("capi", TALOS_LAB)
        network.enter()
        with lifecycle.alone():  # parallel processes would write the same archive
            image = pods.step_image()
    folder = tmp_path_factory.mktemp("site")
    export(load(SITE), folder)
    cluster = Management(Path(given or KUBECONFIG), folder, image.reference, image.manifest, image.archive)
    install(cluster)
    yield cluster
    kept = os.environ.get("CAPI_ROLLOUT_KEEP") == "1" or "PYTEST_XDIST_WORKER" in os.environ  # others still need it
    if not (given or kept or reused):
        lifecycle.down(purge=False)


@pytest.fixture(scope="session")
def remediating_template(management: Management, tmp_path_factory: pytest.TempPathFactory) -> None:
    """The template whose steps may act, applied as `remediating.TEMPLATE`."""
    remediating.install(management, tmp_path_factory.mktemp("remediating"))


STUCK = tuple(f"stuck-{number}" for number in range(1, 5))
"""Labs whose machines get stuck: they take turns at all scenarios of the session."""


@pytest.fixture(scope="session")
def stage(management: Management, remediating_template: None, request: pytest.FixtureRequest) -> Iterator[Stage]:
    """All scenarios that the tests of this session ask for have begun."""
    labs = Stage(management, STUCK)
    labs.begin(_last_tests(request.session))
    yield labs
    labs.close()


@pytest.fixture
def played(stage: Stage, request: pytest.FixtureRequest) -> Iterator[Any]:
    """What the scenario of this test returned. Its runs go after its last test, unless something has failed."""
    scenario = request.node.get_closest_marker("plays").args[0]
    yield stage.outcome(scenario)
    if request.node is _last_tests(request.session)[scenario] and not request.session.testsfailed:
        stage.forget(scenario)


def _last_tests(session: pytest.Session) -> dict[Scenario, pytest.Item]:
    return {marker.args[0]: item for item in session.items if (marker := item.get_closest_marker("plays"))}


def install(management: Management) -> None:
    """What Argo CD would do: build the overlays and apply them."""
    overlay = management.folder / "overlay/management"
    management.apply(management.built(overlay / "argo-workflows"))
    management.apply((overlay / "capi-rollout/rbac.yaml").read_text())
