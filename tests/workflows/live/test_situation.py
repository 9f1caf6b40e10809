"""The CLI's view of a cluster: which parameters it applies, and which state it takes from a run."""

import io
from dataclasses import replace
from datetime import timedelta

import pytest

from guards.core.lease_state import ReplacementDurations
from guards.core.rollout.rules.budget import find_budget_violations
from guards.kube.access import WORKFLOW
from guards.kube.capi.observe import Observer
from guards.output.journal import Journal
from guards.runner.poller import Poller
from guards.simulator import faults
from guards.simulator.rehearsals.scenarios import WORKERS
from guards.simulator.simulation import RUN_NAMESPACE
from tests.support.status.world import RUN, parameters, put, reader, run, supervised, world
from workflows.live.diagnosis import diagnose
from workflows.live.output.status_builder import build_status
from workflows.live.polling import SituationReader
from workflows.live.run import parse_run
from workflows.status.advice_text import explain_situation


def test_cli_fills_in_the_empty_parameters_of_a_run_from_the_config_file() -> None:
    """The CLI matches the workflow steps, which use the config file's value for an empty run parameter."""
    simulation = world("healthy")
    put(simulation, run("Running", stuckAfter="7m", workersTimeout=""))
    of_site = parameters(workersTimeout="4h", stuckAfter="9m")
    poller = Poller(Observer(simulation, simulation, of_site), simulation, Journal(io.StringIO()))

    found = SituationReader(simulation, poller, RUN_NAMESPACE).poll().poll.parameters

    assert (found.stuck_after, found.workers_timeout) == (timedelta(minutes=7), timedelta(hours=4))


def test_run_creator_is_read_from_argo_creator_label_or_else_from_the_submitted_by_annotation() -> None:
    simulation, workflow = world("converged"), run()
    workflow["metadata"]["annotations"] = {"capi-rollout/submitted-by": "ann@laptop"}
    put(simulation, workflow)
    stored = simulation.get(WORKFLOW, RUN_NAMESPACE, RUN)
    assert parse_run(stored).submitted_by == "ann@laptop"
    stored["metadata"]["labels"]["workflows.argoproj.io/creator"] = "bob"
    assert parse_run(stored).submitted_by == "bob"


@pytest.mark.thorough
@pytest.mark.parametrize("scope", ["control-plane", "workers"])
def test_explain_describes_the_pool_that_the_run_covers_even_if_another_pool_is_also_rolling_out(scope: str) -> None:
    simulation = world("healthy")
    supervised(simulation, 3, scope=scope)
    now = reader(simulation).poll()
    assert len(build_status(now).pools) == 2
    pool = WORKERS if scope == "workers" else "homelab-cp"
    assert f" UTC ({pool}-" in explain_situation(now).text, "the last progress is the supervised pool's"


@pytest.mark.thorough
def test_explain_shows_no_deadline_for_a_pool_outside_the_scope_of_the_run() -> None:
    simulation = world("converged")
    simulation.change_pool_spec("homelab-cp", version="v1.35.9")
    supervised(simulation, 3, scope="workers")
    paragraph, _ = explain_situation(reader(simulation).poll())
    assert paragraph.startswith("The rollout is in progress: homelab-cp-4")
    assert "the run fails at" not in paragraph


@pytest.mark.thorough
def test_finished_run_that_still_holds_the_lease_is_not_shown_as_supervising_the_cluster() -> None:
    simulation = world("healthy")
    supervised(simulation, 3)
    assert reader(simulation).poll().lease_holder
    terminated = simulation.get(WORKFLOW, RUN_NAMESPACE, RUN) | {"status": run("Failed")["status"]}
    simulation.update(WORKFLOW, RUN_NAMESPACE, terminated)
    now = reader(simulation).poll()
    assert now.lease_holder is None
    assert "the run fails at" not in explain_situation(now)[0]


def test_status_for_one_scope_lists_only_its_machines() -> None:
    simulation = world("converged")
    poller = Poller(Observer(simulation, simulation, parameters(scope="workers")), simulation, Journal(io.StringIO()))
    assert {
        machine.pool for machine in build_status(SituationReader(simulation, poller, RUN_NAMESPACE).poll()).machines
    } == {WORKERS}


@pytest.mark.thorough
def test_cli_counts_two_starting_machines_as_a_budget_violation_in_a_rollout_but_not_in_a_scale_up() -> None:
    simulation = world("converged")
    eyes = reader(simulation)

    def breached_after(seconds: float) -> bool:
        simulation.advance(seconds)
        eyes.poller.relist()
        return any(find_budget_violations(eyes.poll().poll))

    simulation.change_pool_spec(WORKERS, replicas=1)  # there are three servers
    assert not breached_after(1_800)
    simulation.change_pool_spec(WORKERS, replicas=3)
    assert [breached_after(60), breached_after(60), breached_after(1_800)] == [False] * 3
    simulation.change_pool_spec(WORKERS, version="v1.34.9", max_unavailable=2)
    simulation.advance(300)
    assert not any(machine.deleting_since for machine in eyes.poller.relist().machines), "two new ones are starting"
    assert breached_after(0)


def test_explain_command_names_the_outage_in_words_when_the_workload_cluster_is_unreachable() -> None:
    simulation = world("converged")
    faults.cut_workload_api(simulation)
    simulation.advance(90)
    paragraph, commands = explain_situation(reader(simulation).poll())
    assert paragraph.startswith("Cluster API cannot reach workload cluster homelab: Remote connection probe failed")
    assert "[G4]" not in paragraph
    assert "quorum" not in paragraph
    assert commands == ("kubectl -n default describe clusters.cluster.x-k8s.io homelab",)


@pytest.mark.parametrize("scenario", ["healthy", "converged"], ids=["outdated", "up to date"])
def test_machine_that_lost_power_is_reported_as_not_ready_and_not_as_slow_to_start(scenario: str) -> None:
    simulation = world(scenario)
    faults.cut_power(simulation, f"{WORKERS}-3")
    simulation.advance(600)
    now = reader(simulation).poll()
    pace = ReplacementDurations(
        replacement_duration=timedelta(minutes=2), startup_duration=timedelta(minutes=1), sample_size=3
    )
    paces = {str(pool): pace for pool in now.poll.pools}
    now = replace(now, lease_state=replace(now.lease_state, durations_by_pool=paces))
    assert f"{WORKERS}-3 is slow" not in explain_situation(now).text
    assert sum(f"{WORKERS}-3" in finding.cause for finding in diagnose(now)) == 1
    assert explain_situation(now).text.count(f"{WORKERS}-3 is not Ready") == 1
