"""The output of `status` and `explain` for a cluster, printed at 80 columns.

Update the golden files: UPDATE_GOLDEN=1 python -m pytest --deep tests/workflows/status/test_screens.py
"""

import os
from collections.abc import Callable
from dataclasses import replace
from datetime import timedelta
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from guards.simulator import Simulation
from guards.simulator.rehearsals.scenarios import CONTROL_PLANE, WORKERS, upgrade_all_pools
from tests.support.status.ended import ended
from tests.support.status.screens import SCHEMA, watched
from tests.support.status.world import RUN, node, put, reader, run, supervised, world
from workflows.live.next_run import cluster_command
from workflows.live.output.screen import render_status
from workflows.live.output.status_builder import build_status, sort_versions
from workflows.live.situation import Situation
from workflows.status.advice_text import explain_situation

GOLDEN = Path(__file__).parent / "golden"
UPDATE = os.environ.get("UPDATE_GOLDEN") == "1"
LOCK = "Waiting for capi-rollout/Mutex/default/homelab lock. Lock status: 0/1"
NO_LEADER = "EtcdClusterHealthy is False: no leader"
NO_IMAGE = "ImagePullBackOff: Back-off pulling image"


def left(scenario: str, minutes: float) -> Simulation:
    """Return a simulation whose run lost its pod 12 minutes ago and has no new one."""
    simulation = watched(scenario, minutes)
    simulation.advance(12 * 60)
    return simulation


def rolled_again(minutes: float) -> Simulation:
    """Return a simulation in which one run completed a rollout and a second run supervises the next."""
    with TemporaryDirectory() as folder:
        simulation = ended("healthy", Path(folder))
    simulation.drop_workflow(RUN)
    simulation.change_pool_spec(WORKERS, version="v1.35.2")
    supervised(simulation, minutes)
    return simulation


def failed_again() -> Simulation:
    """Return a simulation in which a run started with `acknowledge=true` has failed, so the next run needs it again."""
    with TemporaryDirectory() as folder:
        simulation = ended("second-failure", Path(folder), acknowledge="true")
    simulation.advance(120)
    return simulation


def with_run(scenario: str, minutes: float, workflow: dict[str, object]) -> Simulation:
    simulation = world(scenario, minutes)
    put(simulation, workflow)
    return simulation


SITUATIONS: dict[str, Callable[[], Simulation]] = {
    "at-rest": partial(world, "converged"),
    "rolling": partial(watched, "thirteen", 40),
    "rolled-again": partial(rolled_again, 5),
    "unwatched": partial(world, "healthy", 14),
    "drain": partial(watched, "stuck-drain", 40),
    "no-node": partial(watched, "stuck", 50),
    "breach": partial(watched, "too-late-nodes", 11),
    "failed-again": failed_again,
    "paused": partial(world, "paused", 60),
    "refused": partial(world, "refusal", 3),
    "out-of-sight": partial(watched, "blind", 12),
    "queued": lambda: with_run("healthy", 3, run("Pending", message=LOCK)),
    "no-image": lambda: with_run("healthy", 3, run("Running", node("preflight", "Pending", NO_IMAGE))),
    "silent-run": partial(left, "healthy", 10),
}
MAIN_SITUATIONS = ("at-rest", "unwatched", "drain", "breach", "paused", "refused", "queued", "no-image")


def printed(now: Situation) -> str:
    lines = [line for line, _ in render_status(build_status(now), 80)]
    return "\n".join([*lines, "", "explain:", explain_situation(now).text, ""])


@pytest.mark.thorough
@pytest.mark.parametrize(
    "name",
    [
        *MAIN_SITUATIONS,
        *(pytest.param(each, marks=pytest.mark.deep) for each in SITUATIONS if each not in MAIN_SITUATIONS),
    ],
)
def test_status_screen_matches_golden_file_and_json_matches_schema(name: str) -> None:
    now = reader(SITUATIONS[name]()).poll()
    SCHEMA.validate(build_status(now).model_dump(mode="json", by_alias=True))
    text = printed(now)
    path = GOLDEN / f"{name}.txt"
    if UPDATE:
        path.write_text(text, encoding="utf-8")
    assert path.exists(), f"{path} is missing; write it with UPDATE_GOLDEN=1 and read it"
    assert text == path.read_text(encoding="utf-8")


def held_up(seconds: float) -> Situation:
    """Return the CLI's view of a cluster whose outdated control plane is blocked by unhealthy etcd.

    The most recently Ready control-plane machine has been Ready for `seconds`.
    """
    simulation = with_run("converged", 0, run("Running", node("control-plane", "Running")))
    upgrade_all_pools(simulation)
    now = reader(simulation).poll()
    seen = now.poll.snapshot
    last = replace(seen.machines[0], ready_since=seen.server_time - timedelta(seconds=seconds))
    pools = (replace(seen.pools[0], health_problems=(NO_LEADER,)), *seen.pools[1:])
    return replace(
        now, poll=replace(now.poll, snapshot=replace(seen, pools=pools, machines=(last, *seen.machines[1:])))
    )


@pytest.mark.deep
def test_explain_mentions_once_that_the_control_plane_provider_waits_for_etcd() -> None:
    """The etcd problem is not mentioned for 30 s after a machine becomes Ready, as the provider has yet to see it in
    etcd.
    """
    assert "provider" not in explain_situation(held_up(30))[0]
    paragraph, commands = explain_situation(held_up(300))
    assert paragraph.count(NO_LEADER) == 1
    assert "replaces no machine" in paragraph
    assert commands == (
        f"kubectl -n default describe taloscontrolplanes.controlplane.cluster.x-k8s.io {CONTROL_PLANE}",
    )


@pytest.mark.deep
def test_explain_command_mentions_a_version_skew_that_blocks_a_machine_set_only_once() -> None:
    simulation = with_run("converged", 0, run("Running", node("workers", "Running")))
    simulation.change_pool_spec(WORKERS, version="v1.36.0")
    simulation.advance(600)
    now = reader(simulation).poll()
    paragraph, _ = explain_situation(now)
    assert paragraph.count("version skew policy") == 1
    (insight,) = (each for each in build_status(now).insights if "version skew policy" in each.cause)
    assert insight.level == "warning"
    assert insight.commands == (f"kubectl -n default describe machinedeployments.cluster.x-k8s.io {WORKERS}",)


def test_explain_omits_the_unhealthy_etcd_warning_while_a_control_plane_machine_is_missing() -> None:
    now = held_up(300)
    short = replace(now.poll.snapshot, machines=now.poll.snapshot.machines[1:])
    assert "provider" not in explain_situation(replace(now, poll=replace(now.poll, snapshot=short)))[0]


def test_explain_reports_what_a_queued_run_waits_for_even_if_the_cluster_is_up_to_date() -> None:
    second = run("Pending", message=LOCK)
    second["metadata"]["name"] = "second"
    simulation = with_run("converged", 0, second)
    text, commands = explain_situation(reader(simulation).poll())
    assert text.splitlines()[0] == "Run second has not started yet."
    assert LOCK.partition(". ")[0] in text
    assert commands == ()
    put(simulation, run("Running", node("workers", "Running")))
    assert "Queued behind capi-homelab-x7k2p: second" in explain_situation(reader(simulation).poll()).text


@pytest.mark.deep
@pytest.mark.parametrize("width", [60, 80, 140])
def test_every_output_line_fits_the_terminal_width_except_kubectl_commands(width: int) -> None:
    lines = list(render_status(build_status(reader(SITUATIONS["breach"]()).poll()), width))
    assert [line for line, _ in lines if len(line) > width and not line.startswith("      kubectl ")] == []


def test_kubernetes_versions_are_listed_in_numeric_order_without_duplicates() -> None:
    assert sort_versions(["v1.10.0", "v1.9.10", "", "v1.9.9", "v1.10.0"]) == ("v1.9.9", "v1.9.10", "v1.10.0")


def test_suggested_command_includes_non_default_cluster_namespace() -> None:
    seen = reader(world("converged")).poll().poll.snapshot
    elsewhere = replace(seen, cluster=replace(seen.cluster, namespace="fleet"))
    assert cluster_command("release", elsewhere) == "capi-rollout release --cluster homelab --cluster-namespace fleet"
