"""Complete runs in watch mode: changes outside the run's scope, pools that scale or are paused, and a second run after
a failure.
"""

import pytest

from guards.exits import Exit
from guards.kube.errors import Forbidden
from guards.simulator import LAB, Simulation, faults
from guards.simulator.timing import NEVER
from tests.rollouts.oracle.judge import unfinished
from tests.rollouts.oracle.processes import Run, Stage, play

CP, WORKERS = "homelab-cp", "homelab-workers"


def run(world: Simulation, name: str = "run", **settings: str) -> Run:
    return play(Stage(world, run=name), settings)


def rolling(pool: str, **options: object) -> Simulation:
    world = Simulation(seed=1, timings=LAB, **options)
    world.change_pool_spec(pool, config="next")
    world.advance(3)
    return world


def scale(world: Simulation, pool: str, replicas: int) -> None:
    for _ in range(replicas - world.pool(pool).replicas):
        world.servers.add(pool)
    world.change_pool_spec(pool, replicas=replicas)


def break_new_control_plane(world: Simulation) -> None:
    for number in (4, 5, 6):
        world.plan(f"{CP}-{number}", ready=NEVER)
    world.change_pool_spec(CP, config="broken")


@pytest.mark.thorough
def test_second_run_also_fails_if_the_control_plane_is_still_down_after_the_first_run_failed() -> None:
    world = Simulation(seed=1, timings=LAB)
    break_new_control_plane(world)
    assert run(world).exit is Exit.REFUSED
    world.advance(600)
    assert world.count_down_replicas("control-plane") == 3
    assert [run(world, scope, scope=scope).exit for scope in ("all", "workers")] == [Exit.REFUSED] * 2


@pytest.mark.parametrize(("before", "after"), [(3, 5), pytest.param(1, 4, marks=pytest.mark.deep), (0, 2)])
@pytest.mark.parametrize("delay", [0, 10])
@pytest.mark.thorough
def test_run_succeeds_if_the_worker_pool_is_only_being_scaled_up(before: int, after: int, delay: int) -> None:
    world = Simulation(seed=1, timings=LAB, workers={WORKERS: before})
    scale(world, WORKERS, after)
    world.advance(delay)
    assert run(world).exit is Exit.DONE


@pytest.mark.thorough
def test_workers_only_run_fails_when_the_control_plane_exceeds_its_budget() -> None:
    world = rolling(WORKERS, workers={WORKERS: 8})
    world.at(10, lambda: break_new_control_plane(world))
    ended = run(world, scope="workers")
    assert ended.exit is Exit.REFUSED
    assert ended.sentence.startswith("control-plane: ")
    assert ended.rules & {"G2", "G5"}
    assert f"taloscontrolplanes.controlplane.cluster.x-k8s.io {CP}" in ended.sentence


@pytest.mark.thorough
@pytest.mark.parametrize("change", ["rollout", "scale-up"])
@pytest.mark.parametrize(("ours", "other", "scope"), [(WORKERS, CP, "workers"), (CP, WORKERS, "control-plane")])
def test_healthy_rollout_or_scale_up_outside_the_runs_scope_does_not_fail_the_run(
    ours: str, other: str, scope: str, change: str
) -> None:
    world = rolling(ours)
    world.at(
        10, lambda: world.change_pool_spec(other, config="other") if change == "rollout" else scale(world, other, 5)
    )
    ended = run(world, scope=scope)
    assert ended.exit is Exit.DONE, ended.log


@pytest.mark.thorough
def test_control_plane_run_finishes_its_rollout_before_failing_because_too_many_workers_are_down() -> None:
    world = rolling(CP)
    world.at(10, lambda: world.change_pool_spec(WORKERS, config="next", max_unavailable=3))
    ended = run(world, scope="control-plane")
    assert ended.exit == Exit.REFUSED
    assert "workers: " in ended.sentence
    assert ended.rules & {"G1", "G2"}
    assert unfinished(world, "control-plane") == []


@pytest.mark.thorough
def test_workers_run_succeeds_without_permission_to_read_the_control_plane() -> None:
    class Restricted(Simulation):
        def get(self, kind, namespace, name):
            if kind.name == "TalosControlPlane":
                raise Forbidden("get taloscontrolplanes")
            return super().get(kind, namespace, name)

    world = Restricted(seed=1, timings=LAB)
    for pool in (CP, WORKERS):
        world.change_pool_spec(pool, config="next")
    ended = run(world, scope="workers")
    assert ended.exit == Exit.DONE
    assert "get taloscontrolplanes [note]" in ended.log


@pytest.mark.thorough
def test_run_succeeds_when_a_worker_scale_up_has_to_wait_for_the_control_plane_upgrade() -> None:
    world = Simulation(seed=1, timings=LAB, workers={WORKERS: 3, "burst": 0})
    world.change_pool_spec(CP, version="v1.35.1")
    world.at(20, lambda: scale(world, "burst", 3))
    ended = run(world)
    assert ended.exit is Exit.DONE, ended.log
    assert unfinished(world, "control-plane", "workers") == []


@pytest.mark.thorough
@pytest.mark.parametrize("released", [True, False])
def test_paused_pool_does_not_block_others_and_run_waits_for_its_resume(released: bool) -> None:
    world = Simulation(seed=1, timings=LAB, workers={"a": 2, "b": 2})
    faults.pause(world, "MachineDeployment", "a")
    for pool in "ab":
        world.change_pool_spec(pool, config=f"{pool}-next")
    if released:
        world.at(480, lambda: faults.resume(world, "MachineDeployment", "a"))
    ended = run(world, workersTimeout="10m")
    assert all(m.up_to_date and m.is_serving for m in world.machines(world.pool("b")))
    assert (ended.exit, "paused" in ended.rules) == ((Exit.DONE, False) if released else (Exit.TIMED_OUT, True))
