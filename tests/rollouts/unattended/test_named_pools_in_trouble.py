"""A run with `--pool` beside a stop, a dead machine or an open replacement in a pool that it does not name."""

import json
import re

import pytest

from guards.simulator import faults
from tests.rollouts.unattended.installation import PASS
from tests.rollouts.unattended.test_cluster_class import Classy
from tests.rollouts.unattended.test_named_pools import W, X, committed, preview
from tests.rollouts.unattended.test_stopped_pools import cli, settle
from tests.support.rollouts.harness import LEASE
from tests.support.rollouts.lab import canary

pytestmark = pytest.mark.thorough

DEPLOYMENT_NAME = "topology.cluster.x-k8s.io/deployment-name"


@pytest.mark.parametrize("pool", ["w", "cp"])
def test_a_pool_that_is_up_to_date_keeps_its_stop(install, pool):
    site = install("all", workers={"w": 2, "x": 2})
    site.stop()
    site.push("x")
    site.submit(pools="x")
    assert settle(site).exit == 0
    site.push(pool)
    site.live(4 * PASS)
    assert site.removed == X
    site.submit()
    assert settle(site).exit == 0
    assert site.converged


def test_no_stop_is_left_once_every_pool_has_been_named(install):
    site = committed(install)
    site.stop()
    for pools in ("x", "control-plane", "w"):
        site.submit(pools=pools)
        assert settle(site).exit == 0
    assert not json.loads(site.find("Lease", LEASE).annotations["capi-rollout/request"]).get("stop")


@pytest.mark.parametrize("repair", [{}, {"pools": "x"}], ids=["of all", "of the pool"])
def test_a_repair_advises_no_run_of_the_pool_that_was_left(install, repair):
    site = committed(install)
    site.submit(pools="x")
    site.until_removed()
    site.stop("--after-machine")
    settle(site)
    site.submit(repair="true", **repair)
    assert_advises_only("x", settle(site).sentence)


@pytest.mark.parametrize("starts", [pytest.param("continue", marks=pytest.mark.deep), "all"])
@pytest.mark.parametrize("edit", ["w", "x"])
def test_a_commit_during_a_run_of_the_control_plane_and_one_pool(install, starts, edit):
    site = committed(install, starts)
    site.stop()
    site.push("cp")
    settle(site)
    site.submit(pools="control-plane,x")
    site.until_removed(4)
    site.push(edit)
    site.live(8 * PASS)
    assert not set(W) & set(site.removed)
    assert all(run.exit in (0, 3) for run in site.runs)


@pytest.mark.parametrize("when", ["before", "during"])
def test_no_healthy_machine_goes_beside_a_dead_one_of_another_pool(install, when):
    site = committed(install, "all")
    if when == "during":
        site.submit(pools="x")
        site.until_removed()
    faults.not_ready(site, "w-1")
    if when == "before":
        site.live(120)
        site.submit(pools="x")
    site.live(6 * PASS)
    assert site.removed == (["x-1"] if when == "during" else [])


@pytest.mark.parametrize("boots", [True, False])
def test_no_machine_goes_beside_the_open_replacement_of_another_pool(install, boots):
    site = install("all", workers={"w": 2, "x": 2}, **canary(soak="30m"))
    site.push("w", "x")
    if not boots:
        site.push("w", boots=False)
    site.submit(pools="w")
    site.until_removed().terminate()
    site.live(30)
    site.submit(pools="x")
    site.live(2.5 * PASS)
    assert site.removed == ["w-1"]
    site.live(12 * PASS)
    assert site.removed == ["w-1", *(X if boots else [])]


def assert_advises_only(pool, *texts):
    for text in texts:
        commands = re.findall(r"capi-rollout submit(?: --[a-z-]+(?: [a-z][\w-]*)?)*", text)
        assert commands, text
        assert all(re.findall(r"--(?:pool|replace) (\w+)", command) == [pool] for command in commands), text


def test_a_spec_that_fails_in_the_named_pool_is_offered_to_no_other(install):
    site = committed(install, "all")
    site.push("x", boots=False)
    site.submit(pools="x")
    assert_advises_only("x", settle(site).sentence, site.messages[-1].text, cli(site, "explain"))

    site.push("x", boots=False)
    site.submit(repairMachines="x-3")
    assert_advises_only("x", settle(site).sentence, site.messages[-1].text)
    site.live(3 * PASS)
    assert site.removed == ["x-1", "x-3"]


def test_a_name_that_two_pools_have_is_refused(install):
    class Ambiguous(Classy):
        """The ClusterClass calls its one pool x, which is also the name of a pool that is managed by hand."""

        def _render(self, record):
            item = super()._render(record)
            if record.kind == "MachineDeployment":
                item["metadata"]["labels"][DEPLOYMENT_NAME] = "x" if record.name == "w" else ""
            return item

    site = install(kind=Ambiguous, workers={"w": 2, "x": 2})
    site.push("w", "x")
    assert "several pools" in preview(site, "--pool", "x")
    site.submit(pools="x")
    run = settle(site)
    assert (run.exit, site.removed) == (3, [])
    assert "several pools" in run.sentence
