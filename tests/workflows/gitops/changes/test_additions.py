"""`plan` counts a machine that does not exist yet as added, and warns of a pool that is scaled to zero."""

from pathlib import Path

import pytest

from guards.simulator.rehearsals.scenarios import WORKERS
from tests.support.plan.removals import commit, compare, control_plane, outputs, without
from tests.support.status.world import parameters, reader, world
from tests.support.verify.pruning import FLUX
from tests.support.verify.trees import CLUSTER, newer
from workflows.plan.ahead import preview_run
from workflows.plan.document import build_live_plan, of_files
from workflows.plan.screen import list_cluster_plans
from workflows.plan.summaries import format_headline

pytestmark = pytest.mark.thorough


def workers(replicas, text=CLUSTER):
    return text.replace("replicas: 4", f"replicas: {replicas}")


def added(document):
    return {each.name: each.added for plan in list_cluster_plans(document) for each in plan.additions}


def live(analysis=None, simulation=None):
    """Plan for a cluster with three workers, where the manifests have four."""
    return build_live_plan(preview_run(reader(simulation or world("converged")), parameters(), analysis))


def teardown_levels(document):
    return [each.level for each in document.insights if each.rule == "teardown"]


@pytest.mark.parametrize(
    ("before", "after", "expected"),
    [
        (CLUSTER, workers(6), {"homelab-workers": 2}),
        (workers(0), CLUSTER, {"homelab-workers": 4}),
        (CLUSTER, control_plane(5), {"homelab-cp": 2}),
        (without("MachineDeployment"), CLUSTER, {"homelab-workers": 4, "homelab-storage": 3}),
        (CLUSTER, workers(3), {}),
        (CLUSTER, workers("${COUNT}"), {}),
    ],
    ids=["more", "from-zero", "control-plane", "new-pools", "fewer", "unknown"],
)
def test_added_machines_are_counted_and_need_hosts(before, after, expected, tmp_path: Path):
    found = of_files(commit(tmp_path, after, before))
    assert added(found) == expected
    assert [("free host" in text) for text in outputs(found)[:2]] == [bool(expected)] * 2


@pytest.mark.deep
def test_cluster_that_is_only_new_to_git_adds_no_machine(tmp_path: Path):
    analysis = compare(tmp_path, {"lab/all.yaml": "# nothing\n", "by.yaml": FLUX}, {"lab/all.yaml": CLUSTER})
    assert added(of_files(analysis)) == {}


@pytest.mark.deep
def test_added_machine_is_not_also_counted_as_replaced(tmp_path: Path):
    analysis = commit(tmp_path, workers(5, newer("workers", "v1.35.0")["lab/all.yaml"]))
    assert ": 4 machines to replace, 1 machine to add" in format_headline(of_files(analysis).clusters[0])
    assert ": 3 machines to replace, 2 machines to add" in format_headline(live(analysis))


@pytest.mark.deep
def test_pool_that_is_large_enough_already_adds_no_machine(tmp_path: Path):
    assert added(live(commit(tmp_path, workers(3), workers(2)))) == {}


@pytest.mark.parametrize(("replicas", "levels"), [(0, ["warning"]), (1, [])])
def test_pool_that_is_scaled_to_zero_gets_a_warning(replicas, levels, tmp_path: Path):
    analysis = commit(tmp_path, workers(replicas))
    scaled = world("converged")
    scaled.change_pool_spec(WORKERS, replicas=replicas)
    plans = of_files(analysis), live(analysis), live(simulation=scaled)
    assert [teardown_levels(plan) for plan in plans] == [levels] * 3
