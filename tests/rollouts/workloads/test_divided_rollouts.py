"""One rollout has one baseline, however its runs are divided, and whichever other runs come between them."""

from contextlib import nullcontext

import pytest

import guards
from guards.library.sources import ReadOnlyCluster
from guards.simulator import faults
from guards.simulator.controllers.health_checks import add_health_check
from tests.rollouts.unattended.installation import PASS
from tests.rollouts.unattended.recipes import cli, settle
from tests.rollouts.workloads.stacks import MINUTE, SETTINGS, Unattended
from tests.support.simulator import permit_edits
from tests.support.workload_cluster import POOL

pytestmark = pytest.mark.thorough


@pytest.fixture
def site():
    """A commit has changed the control plane and the pool w. An application runs on x, and y is idle."""
    site = Unattended(workers={"w": 2, "x": 1, "y": 1})
    site.app = site.apps.add("Deployment", "app", selector={POOL: "x"})
    site.stop()
    site.push("cp", "w")
    settle(site)
    yield site
    site.end_processes()


def roll_out(site, **arguments) -> None:
    site.submit(**arguments)
    assert settle(site).exit == 0


def nothing(site) -> None:
    pass


def the_same_run_again(site) -> None:
    roll_out(site, scope="control-plane")


def a_named_machine(site) -> None:
    roll_out(site, replaceMachine="w-1")
    assert site.removed[-1] == "w-1"


def a_repair(site) -> None:
    faults.cut_power(site, "w-1")
    site.live(10 * MINUTE)
    faults.annotate_machine(site, "w-1", "cluster.x-k8s.io/delete-machine")
    roll_out(site, repair="true")
    assert site.removed[-1] == "w-1"


def a_health_check(site) -> None:
    add_health_check(site, "y", {"cluster.x-k8s.io/deployment-name": "y"}, 120, 0)
    site.live(PASS)
    faults.cut_power(site, "y-1")
    site.live(PASS + 5 * MINUTE)
    assert (settle(site).exit, site.removed[-1]) == (0, "y-1")


def a_stop(site) -> None:
    site.submit(scope="workers")
    site.until_removed()
    site.stop()
    settle(site)


def assert_crash_holds(site, **arguments) -> None:
    removed = list(site.removed)
    site.app.crash()
    site.live(10 * MINUTE)
    site.submit(**arguments)
    site.live(5 * MINUTE)
    assert site.removed == removed
    assert permit_edits.status(site)["workloads"]["owed"] == ["Deployment shop/app"]


@pytest.mark.parametrize(
    "between",
    [
        pytest.param(nothing, marks=pytest.mark.deep),
        the_same_run_again,
        a_named_machine,
        a_repair,
        a_health_check,
        a_stop,
    ],
)
def test_application_that_breaks_after_the_control_plane_holds_the_workers(site, between):
    roll_out(site, scope="control-plane")
    began_at = permit_edits.status(site)["workloads"]["readAt"]
    between(site)
    assert_crash_holds(site, scope="workers")
    assert permit_edits.status(site)["workloads"]["readAt"] == began_at


def test_named_machine_can_begin_the_rollout(site):
    roll_out(site, replaceMachine="w-1")
    assert_crash_holds(site)


def test_baseline_ends_with_the_last_scope_so_that_the_next_rollout_excuses_what_is_broken(site):
    roll_out(site, scope="control-plane")
    roll_out(site, scope="workers")
    assert not permit_edits.status(site).get("workloads")
    site.app.crash()
    site.live(10 * MINUTE)
    site.push("w")
    roll_out(site, scope="workers")
    assert len(site.removed) == 7


def test_revert_of_the_rest_leaves_a_baseline_that_the_advised_run_ends(site):
    roll_out(site, scope="control-plane")
    site.push_revert("w")
    site.live(MINUTE)
    assert "submit" in cli(site, "explain")
    roll_out(site)
    assert (len(site.removed), permit_edits.status(site).get("workloads") or None) == (3, None)


def test_finished_scope_is_settled_although_the_baseline_is_kept(site):
    roll_out(site, scope="control-plane")
    site.live(5 * MINUTE)
    values = {"clusterName": "homelab", "clusterNamespace": "default", "enforce": "true"} | SETTINGS
    cluster = guards.Cluster(lambda: nullcontext((ReadOnlyCluster(site), site)), values)
    assert guards.wait_until_settled(cluster, scope="control-plane", timeout=0).exit_code == 0
    assert guards.wait_until_settled(cluster, timeout=0).exit_code != 0
