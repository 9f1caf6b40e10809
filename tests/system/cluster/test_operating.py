"""Tests of `plan`, `watch --arm-brake`, `brake` and `release` against the real providers."""

import json
import shlex
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass

import pytest

from guards.core.advice.remedies.pause_commands import pause_commands
from guards.shared.naming import CLUSTER_LABEL, PAUSED_ANNOTATION
from tests.support.core import builders
from tests.system.cluster.stuck_machines.remediating import annotate, born_late, machines, note
from tests.system.cluster.support.labs import newer, ready, roll, roll_and_submit
from tests.system.cluster.support.management import SITE, Management, Object, wait_for, wait_for_lab
from tests.system.cluster.support.recording import Recording, is_ready, recording

pytestmark = [pytest.mark.cluster("capi"), pytest.mark.deep]


def about(lab: str) -> tuple[str, ...]:
    return "--site", str(SITE), "--cluster", lab


def taken(seen: Recording) -> list[str]:
    """Return the names of the deleted machines, in order of deletion."""
    gone = [each["metadata"] for each in list(seen.seen.values()) if "deletionTimestamp" in each["metadata"]]
    return [each["name"] for each in sorted(gone, key=lambda each: each["deletionTimestamp"])]


def planned(management: Management, lab: str) -> tuple[Object, list[str]]:
    """Commit to both paused pools, run `plan`, then unpause; return the plan and the machines actually deleted."""
    paused = {PAUSED_ANNOTATION: "true"}
    with recording(management, lab) as seen:
        with (
            note(management, "taloscontrolplanes", f"{lab}-cp", **paused),
            note(management, "machinedeployments", f"{lab}-workers", **paused),
        ):
            roll(management, lab, newer(management, lab))
            plan = json.loads(management.workflows("plan", *about(lab), "-o", "json").stdout)
        wait_for_lab("six machines to go", lambda: len(taken(seen)) >= 6, 600)
        ready(management, ("talos", lab))
    return plan, taken(seen)


@pytest.mark.plays.with_args(planned)
def test_plan_predicts_the_deleted_machines_and_their_order(played: tuple[Object, list[str]]) -> None:
    plan, gone = played
    assert sorted(machine["name"] for pool in plan["pools"] for machine in pool["machines"]) == sorted(gone)
    for pool in plan["pools"]:
        names = [machine["name"] for machine in pool["machines"]]
        assert not pool["inOrder"] or names == [name for name in gone if name in names]


@dataclass(frozen=True)
class Braked:
    """The exit code and stderr of `watch --arm-brake`, and the machines deleted while paused and in total."""

    exit: int
    said: str
    held_at: list[str]
    gone: list[str]


@contextmanager
def armed(management: Management, lab: str) -> Iterator[subprocess.Popen[str]]:
    command = (sys.executable, "-m", "workflows", "watch", "--arm-brake", *about(lab))
    pipe = subprocess.PIPE
    with subprocess.Popen(command, env=management.environment, stdout=pipe, stderr=pipe, text=True) as watch:
        try:
            yield watch
        finally:
            watch.kill()


def braked(management: Management, lab: str) -> Braked:
    """Run a rollout with slow Nodes under `watch --arm-brake`, which pauses the provider before it deletes all three
    machines.
    """
    with born_late(management, lab, 2) as seen, armed(management, lab) as watch:
        roll_and_submit(management, lab, "--scope", "control-plane", workers=False)
        _, said = watch.communicate(timeout=420)
        for machine in machines(management, lab, "control-plane"):
            annotate(management, machine["metadata"]["name"], node=None)
        wait_for("the late Nodes", lambda: all(map(is_ready, list(seen.machines.values()))), 240)
        held_at = taken(seen)
        released = management.workflows("release", *about(lab), "--yes")
        assert released.returncode == 0, released.stderr
        wait_for("the third machine to go", lambda: len(taken(seen)) >= 3, 240)
        ready(management, ("talos", lab))
    return Braked(watch.returncode, said, held_at, taken(seen))


@pytest.mark.plays.with_args(braked)
def test_watch_with_the_arm_brake_flag_pauses_an_unsafe_rollout_before_a_third_machine_is_deleted(
    played: Braked,
) -> None:
    assert played.exit == 3, played.said
    assert "brake: " in played.said
    assert (len(played.held_at), len(played.gone)) == (2, 3)


@dataclass(frozen=True)
class Released:
    """The workers created while `brake` was in effect, and the kinds that were paused after each
    step of the scenario.
    """

    created: set[str]
    paused: dict[str, set[str]]


POOL_PARTS = ("taloscontrolplanes", "machinedeployments", "machinesets")


def released_pool_by_pool(management: Management, lab: str) -> Released:
    """Pause both pools with `brake`, release the control plane, then pause the workers manually and run `release`
    again.

    The manual pause uses the kubectl commands that a run prints.
    """
    labels, paused = f"{CLUSTER_LABEL}={lab}", {}
    pool = builders.pool(builders.WORKERS, name=f"{lab}-workers")
    own = builders.snapshot(builders.old("w-1", pool=pool.name), pools=(pool,))
    pause_deployment, pause_sets = map(shlex.split, pause_commands(own))

    def workers() -> set[str]:
        return {each["metadata"]["name"] for each in machines(management, lab, "workers")}

    def step(name: str, *command: str) -> None:
        done = management.workflows(*command, *about(lab), "--yes")
        assert done.returncode == 0, done.stderr
        found = [each for kind in POOL_PARTS for each in management.list(kind, labels=labels)]
        paused[name] = {each["kind"] for each in found if PAUSED_ANNOTATION in each["metadata"].get("annotations", {})}

    version = newer(management, lab)
    try:
        roll(management, lab, version, control_plane=False)
        step("workers braked", "brake")
        before = workers()
        found = [each["metadata"] for each in machines(management, lab, "workers")]
        lost = min(each["name"] for each in found if "deletionTimestamp" not in each)  # its set then lacks one
        management.kubectl("-n", "default", "delete", "machine", lost, "--wait=false")
        wait_for_lab("the deleted worker to go", lambda: lost not in workers(), 240)
        time.sleep(20)  # noqa: TID251 - an active MachineSet creates a Machine within a second or two
        created = workers() - before

        roll(management, lab, version, workers=False)
        step("both braked", "brake")
        step("control plane released", "release", "--pool", f"{lab}-cp")

        management.run(*pause_deployment, "--overwrite")
        step("deployment paused by hand", "release")
        wait_for("a MachineSet to create a worker under its paused deployment", lambda: workers() - before, 600)
        management.run(*pause_sets)
        step("all paused by hand", "release")
    finally:
        management.kubectl("-n", "default", "annotate", ",".join(POOL_PARTS), "-l", labels, f"{PAUSED_ANNOTATION}-")
    ready(management, ("talos", lab))
    return Released(created, paused)


@pytest.mark.plays.with_args(released_pool_by_pool)
def test_brake_pauses_machine_sets_and_release_lifts_only_pauses_set_by_brake(played: Released) -> None:
    workers = {"MachineDeployment", "MachineSet"}
    assert played.created == set()
    assert played.paused == {
        "workers braked": workers,
        "both braked": {"TalosControlPlane", *workers},
        "control plane released": workers,
        "deployment paused by hand": {"MachineDeployment"},
        "all paused by hand": workers,
    }
