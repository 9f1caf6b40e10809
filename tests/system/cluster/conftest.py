"""Fixtures for the management cluster that these tests share: started once, with the overlay applied once.

It is stopped at the end, unless it was already running or CAPI_ROLLOUT_KEEP=1 is set. CAPI_ROLLOUT_TEST_KUBECONFIG
selects another cluster, which needs Argo and Cluster API with in-memory machines. Without a cluster these tests fail;
they never skip automatically.
"""

import os
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from ci.cluster import lifecycle, network, pods
from ci.cluster.settings import KUBECONFIG
from ci.image.build import build
from tests.system.cluster import durations
from tests.system.cluster.stuck_machines import remediating
from tests.system.cluster.stuck_machines.stage import Scenario, Stage
from tests.system.cluster.support.management import SITE, TALOS_LAB, Management
from workflows import export
from workflows.site import load


@pytest.hookimpl(tryfirst=True)  # before xdist reads the groups
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    durations.schedule(items)


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    durations.report(terminalreporter)


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    """Enter the cluster's network namespace, so that tests, fixtures and child processes run in it.

    Tests that need only the programs stay outside: their module's own servers may start before the namespace exists.
    """
    marker = item.get_closest_marker("cluster")
    if not os.environ.get("CAPI_ROLLOUT_TEST_KUBECONFIG") and not (marker and marker.args == ("tools",)):
        network.enter()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_teardown() -> Iterator[None]:
    try:
        return (yield)
    finally:
        network.leave()


@pytest.fixture(scope="session")
def management(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Management]:
    """Provide the test management cluster, with Argo, Cluster API, and the exported WorkflowTemplate and RBAC applied
    unedited.
    """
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
    kept = os.environ.get("CAPI_ROLLOUT_KEEP") == "1" or "PYTEST_XDIST_WORKER" in os.environ  # other workers need it
    if not (given or kept or reused):
        lifecycle.down(purge=False)


@pytest.fixture(scope="session")
def remediating_template(management: Management, tmp_path_factory: pytest.TempPathFactory) -> None:
    """Install the WorkflowTemplate with remediation enabled, as `remediating.TEMPLATE`."""
    remediating.install(management, tmp_path_factory.mktemp("remediating"))


STUCK = tuple(f"stuck-{number}" for number in range(1, 5))
"""Names of the test clusters for stuck-machine scenarios; all scenarios of the session share them."""


@pytest.fixture(scope="session")
def stage(management: Management, remediating_template: None, request: pytest.FixtureRequest) -> Iterator[Stage]:
    """Provide the runner of stuck-machine scenarios, after starting every scenario that the selected tests need."""
    labs = Stage(management, STUCK)
    labs.begin(_last_tests(request.session))
    yield labs
    labs.close()


@pytest.fixture
def played(stage: Stage, request: pytest.FixtureRequest) -> Iterator[Any]:
    """Provide the result of the scenario named in this test's `plays` marker.

    The scenario's Workflows are deleted after its last test, unless any test failed. The test clusters go after the
    last scenario, because the controllers would keep reconciling them beside the remaining tests.
    """
    scenario = request.node.get_closest_marker("plays").args[0]
    yield stage.outcome(scenario)
    last_tests = _last_tests(request.session)
    if request.node is last_tests[scenario] and not request.session.testsfailed:
        stage.forget(scenario)
    if request.node is max(last_tests.values(), key=request.session.items.index):
        stage.close()


def _last_tests(session: pytest.Session) -> dict[Scenario, pytest.Item]:
    return {marker.args[0]: item for item in session.items if (marker := item.get_closest_marker("plays"))}


def install(management: Management) -> None:
    """Build and apply the overlays, as Argo CD would."""
    overlay = management.folder / "overlay/management"
    management.apply(management.built(overlay / "argo-workflows"))
    management.apply((overlay / "capi-rollout/rbac.yaml").read_text())
