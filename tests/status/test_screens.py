"""What a person sees of a cluster, as it is printed at 80 columns.

A golden is written only on request: UPDATE_GOLDEN=1 python -m pytest tests/status/test_screens.py
"""

import json
import os
from collections.abc import Callable
from dataclasses import replace
from datetime import timedelta
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest
from jsonschema import Draft202012Validator

from guards.simulator import Simulation
from guards.simulator.scenarios import CONTROL_PLANE, WORKERS, commit
from tests.status.ended import ended
from tests.status.world import RUN, node, put, reader, run, supervised, world
from workflows.status.document import document, in_order_of_age
from workflows.status.explain import explanation
from workflows.status.insight import ours
from workflows.status.screen import screen
from workflows.status.situation import Situation

GOLDEN = Path(__file__).parent / "golden"
SCHEMA = Draft202012Validator(
    json.loads((Path(__file__).parents[2] / "status.schema.json").read_text(encoding="utf-8"))
)
"""What programs have been promised of `status -o json`."""
UPDATE = os.environ.get("UPDATE_GOLDEN") == "1"
LOCK = "Waiting for capi-rollout/Mutex/default/homelab lock. Lock status: 0/1"
NO_LEADER = "EtcdClusterHealthy is False: no leader"
NO_IMAGE = "ImagePullBackOff: Back-off pulling image"


def watched(scenario: str, minutes: float, **arguments: str) -> Simulation:
    simulation = world(scenario)
    supervised(simulation, minutes, **arguments)
    return simulation


def left(scenario: str, minutes: float) -> Simulation:
    """The pod of the run has gone, and none has come in its place."""
    simulation = watched(scenario, minutes)
    simulation.advance(12 * 60)
    return simulation


def rolled_again(minutes: float) -> Simulation:
    """A run has seen the first roll to its end, and another one watches the next."""
    with TemporaryDirectory() as folder:
        simulation = ended("healthy", Path(folder))
    simulation.drop_workflow(RUN)
    simulation.change(WORKERS, version="v1.35.2")
    supervised(simulation, minutes)
    return simulation


def failed_again() -> Simulation:
    """A run that had acknowledged the one before it has ended badly too: the next one has to, as well."""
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


def printed(now: Situation) -> str:
    paragraph, commands = explanation(now)
    lines = [line for line, _ in screen(document(now), 80)]
    return "\n".join([*lines, "", "explain:", paragraph, *(f"  {command}" for command in commands), ""])


@pytest.mark.thorough
@pytest.mark.parametrize("name", SITUATIONS)
def test_the_screen_is_the_golden_one(name: str) -> None:
    now = reader(SITUATIONS[name]()).look()
    SCHEMA.validate(document(now).model_dump(mode="json", by_alias=True))
    text = printed(now)
    path = GOLDEN / f"{name}.txt"
    if UPDATE:
        path.write_text(text, encoding="utf-8")
    assert path.exists(), f"{path} is missing; write it with UPDATE_GOLDEN=1 and read it"
    assert text == path.read_text(encoding="utf-8")


def held_up(seconds: float) -> Situation:
    """A control plane to replace whose provider waits for etcd. Its last machine has been Ready for so long."""
    simulation = with_run("converged", 0, run("Running", node("control-plane", "Running")))
    commit(simulation)
    now = reader(simulation).look()
    seen = now.look.snapshot
    last = replace(seen.machines[0], ready_since=seen.server_time - timedelta(seconds=seconds))
    pools = (replace(seen.pools[0], held_up=(NO_LEADER,)), *seen.pools[1:])
    return replace(
        now, look=replace(now.look, snapshot=replace(seen, pools=pools, machines=(last, *seen.machines[1:])))
    )


def test_a_provider_that_waits_for_etcd_is_explained_once() -> None:
    """And not in the half minute in which it has not found a new machine there yet."""
    assert "Its provider" not in explanation(held_up(30))[0]
    paragraph, commands = explanation(held_up(300))
    assert paragraph.count(NO_LEADER) == 1
    assert "replaces no machine" in paragraph
    assert commands == (f"kubectl -n default describe taloscontrolplane {CONTROL_PLANE}",)


def test_a_machine_set_that_may_not_create_a_machine_is_explained_once() -> None:
    simulation = with_run("converged", 0, run("Running", node("workers", "Running")))
    simulation.change(WORKERS, version="v1.36.0")
    simulation.advance(600)
    now = reader(simulation).look()
    paragraph, _ = explanation(now)
    assert paragraph.count("version skew policy") == 1
    (insight,) = (each for each in document(now).insights if "version skew policy" in each.what)
    assert insight.level == "warning"
    assert insight.commands == (f"kubectl -n default describe machinedeployment {WORKERS}",)


def test_between_two_machines_what_the_provider_misses_is_no_warning() -> None:
    now = held_up(300)
    short = replace(now.look.snapshot, machines=now.look.snapshot.machines[1:])
    assert "Its provider" not in explanation(replace(now, look=replace(now.look, snapshot=short)))[0]


def test_a_run_in_the_queue_is_explained_though_no_machine_is_waited_for() -> None:
    second = run("Pending", message=LOCK)
    second["metadata"]["name"] = "second"
    simulation = with_run("converged", 0, second)
    assert explanation(reader(simulation).look()) == (f"Run second is waiting: {LOCK}.", ())
    put(simulation, run("Running", node("workers", "Running")))
    behind = "Queued behind capi-homelab-x7k2p: second. A cluster has one run at a time."
    assert explanation(reader(simulation).look()) == (behind, ())


@pytest.mark.thorough
@pytest.mark.parametrize("width", [60, 80, 140])
def test_only_commands_are_wider_than_the_screen(width: int) -> None:
    lines = list(screen(document(reader(SITUATIONS["breach"]()).look()), width))
    assert [line for line, _ in lines if len(line) > width and not line.startswith("    kubectl ")] == []


def test_versions_are_told_in_their_order() -> None:
    assert in_order_of_age(["v1.10.0", "v1.9.10", "", "v1.9.9", "v1.10.0"]) == ("v1.9.9", "v1.9.10", "v1.10.0")


def test_a_command_names_the_namespace_where_it_has_to() -> None:
    seen = reader(world("converged")).look().look.snapshot
    elsewhere = replace(seen, cluster=replace(seen.cluster, namespace="fleet"))
    assert ours("release", elsewhere) == "capi-rollout release --cluster homelab --cluster-namespace fleet"
