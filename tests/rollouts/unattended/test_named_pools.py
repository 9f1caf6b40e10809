"""A rollout that goes pool by pool. The judge also checks that no run takes a pool that `--pool` has left."""

import json
from unittest.mock import patch

import pytest

from tests.rollouts.replicated.terminal import Terminal
from tests.rollouts.unattended.installation import PASS
from tests.rollouts.unattended.test_stopped_pools import cli, settle
from tests.support.rollouts.harness import CP

pytestmark = pytest.mark.thorough

W, X = ["w-1", "w-2"], ["x-1", "x-2"]


def committed(install, starts="continue"):
    site = install(starts, workers={"w": 2, "x": 2})
    site.push("w", "x")
    return site


def preview(site, *flags):
    terminal = Terminal(site)
    terminal.client, site.client = site, "person"
    with patch("workflows.submission.workflow.submit", lambda _, __, body, dry_run: body):
        output = terminal._cli(["submit", "--cluster", "homelab", *flags])
    site.client = "step"
    return " ".join(output.text.split())


def test_the_other_pool_stays_held_and_the_result_has_the_command_for_it(install):
    site = committed(install, "all")
    site.submit(pools="x")  # w would go first
    run = settle(site)
    assert (run.exit, site.removed) == (0, X)
    assert "MachineDeployment w (2 outdated)" in run.sentence
    assert "capi-rollout submit" in run.sentence
    assert "MachineDeployment w (2 outdated)" in site.messages[-1].text

    site.live(6 * PASS)
    assert (site.removed, site.runs[-1]) == (X, run)
    site.submit(pools="x")
    assert "MachineDeployment w (2 outdated)" in settle(site).sentence
    site.submit(pools="w")
    assert "held" not in settle(site).sentence
    assert site.converged


def test_only_the_stop_of_the_named_pool_ends(install):
    site = committed(install)
    site.stop()
    ended, _, kept = preview(site, "--pool", "x").partition("This run keeps the stop")
    assert "2 machines of MachineDeployment x" in ended
    assert "MachineDeployment w" in kept
    site.submit(pools="x")
    site.until_removed().lose_pod()
    site.live(4 * PASS)
    assert site.removed == X  # the backstop has continued it
    assert "rollout of MachineDeployment w was stopped" in cli(site, "explain")


def test_a_new_stop_holds_the_named_pool_again_and_its_advice_keeps_the_name(install):
    site = committed(install)
    site.stop()
    site.submit(pools="x")
    site.until_removed()
    texts = [site.stop("--after-machine")]
    site.live(4 * PASS)
    assert site.removed == ["x-1"]
    for text in (*texts, site.messages[-1].text, cli(site, "status"), cli(site, "explain")):
        assert text.count("capi-rollout submit") == text.count("--pool x") > 0, text


@pytest.mark.parametrize(
    ("ending", "starts"),
    [
        ("lose_pod", "all"),
        ("overflow", "continue"),
        pytest.param("lose_pod", "continue", marks=pytest.mark.deep),
        pytest.param("overflow", "all", marks=pytest.mark.deep),
    ],
)
def test_the_backstop_continues_only_the_named_pool(install, starts, ending):
    site = committed(install, starts)
    site.submit(pools="x")
    getattr(site.until_removed(), ending)()
    site.live(6 * PASS)
    assert site.removed == X
    assert [(run.parameters.pools, run.exit) for run in site.automatic_runs] == [(("x",), 0)]


def test_the_backstop_does_not_take_an_interrupted_run_for_a_new_change(install):
    site = committed(install, "all")
    site.stop()
    site.live(2 * PASS)  # the commit has now rested long enough to count as a new change
    site.submit(pools="x")
    site.until_removed().lose_pod()
    site.live(4 * PASS)
    assert [(run.parameters.pools, run.exit) for run in site.automatic_runs] == [(("x",), 0)]


@pytest.mark.parametrize(
    ("edit", "starts"),
    [
        ("commit", None),
        ("scaling", "all"),
        pytest.param("commit", "all", marks=pytest.mark.deep),
        pytest.param("scaling", None, marks=pytest.mark.deep),
    ],
)
def test_a_triggered_run_leaves_what_the_person_left(install, starts, edit):
    site = committed(install, starts)
    site.submit(pools="x")
    site.until_removed().lose_pod()
    site.submit(repair="true")  # it replaces the request
    settle(site)
    site.push("cp") if edit == "commit" else site.push_replicas("cp", 5)
    run = settle(site)
    site.live(3 * PASS)
    assert not set(W) & set(site.removed)
    assert run.exit == 0
    site.submit()
    assert settle(site).exit == 0
    assert site.converged


def test_a_pool_is_no_longer_left_once_its_commit_is_reverted(install):
    site = committed(install)
    site.submit(pools="x")
    settle(site)
    site.push_revert("w")
    site.live(2 * PASS)
    site.push("cp", "w")
    assert settle(site).exit == 0
    assert site.converged


def test_a_resubmitted_run_keeps_its_pools(install):
    site = committed(install)
    site.submit(pools="x")
    run = site.until_removed()
    run.stop()
    site.live(60)
    site.resubmit(run)
    assert (settle(site).exit, site.removed) == (0, X)


def test_an_outdated_control_plane_must_be_named(install):
    site = committed(install)
    site.push("cp", is_lost=True)
    site.stop()
    assert "--pool control-plane --pool x" in preview(site, "--pool", "x")
    site.submit(pools="x")
    run = settle(site)
    assert (run.exit, site.removed) == (3, [])
    assert "--pool control-plane --pool x" in site.messages[-1].text
    assert "pools control-plane,x" in preview(site, "--pool", "cp", "--pool", "x")  # by its own name
    site.type_in("capi-rollout submit --cluster homelab --pool control-plane --pool x")
    assert (settle(site).exit, site.removed) == (0, [*CP, *X])


def test_an_unknown_name_is_refused_with_the_pools_and_ends_no_stop(install):
    site = committed(install)
    site.stop()
    assert "control-plane (TalosControlPlane cp), w, x" in preview(site, "--pool", "gpu")
    site.submit(pools="x,gpu")
    run = settle(site)
    assert (run.exit, site.removed) == (3, [])
    assert "[pool]" in run.sentence
    assert "MachineDeployment x was stopped" in cli(site, "explain")


@pytest.mark.deep
def test_status_shows_the_other_pool_as_outside_the_run(install):
    site = committed(install)
    site.submit(pools="x")
    site.until_removed()
    explanation = cli(site, "explain")
    assert "[scope]" in explanation
    assert "capi-rollout submit" not in explanation
    assert json.loads(cli(site, "status -o json"))["run"]["pools"] == ["x"]
