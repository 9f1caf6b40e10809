"""The commands of a person beside the real providers: plan before a roll, an armed brake in it, release after it."""

import json
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass

import pytest

from guards.naming import PAUSED_ANNOTATION
from tests.cluster.labs import newer, ready, roll
from tests.cluster.management import SITE, Management, Object, wait_for, wait_for_lab
from tests.cluster.recording import Recording, is_ready, recording
from tests.cluster.remediating import annotate, born_late, machines, note

pytestmark = [pytest.mark.cluster("capi"), pytest.mark.deep]


def about(lab: str) -> tuple[str, ...]:
    return "--site", str(SITE), "--cluster", lab


def taken(seen: Recording) -> list[str]:
    """Names of the machines that were deleted, the first one first."""
    gone = [each["metadata"] for each in list(seen.seen.values()) if "deletionTimestamp" in each["metadata"]]
    return [each["name"] for each in sorted(gone, key=lambda each: each["deletionTimestamp"])]


def planned(management: Management, lab: str) -> tuple[Object, list[str]]:
    """A commit to both pools, which stand still until `plan` has seen it. Its answer, and who was then taken."""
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
def test_plan_names_the_machines_that_then_go_in_their_order(played: tuple[Object, list[str]]) -> None:
    plan, gone = played
    assert sorted(machine["name"] for pool in plan["pools"] for machine in pool["machines"]) == sorted(gone)
    for pool in plan["pools"]:
        names = [machine["name"] for machine in pool["machines"]]
        assert not pool["inOrder"] or names == [name for name in gone if name in names]


@dataclass(frozen=True)
class Braked:
    """How `watch` ended and what it said; who had gone while the brake held, and who in the end."""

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
    """New Nodes are late, and the provider does not wait for them: left alone it takes all three machines."""
    with born_late(management, lab, 2) as seen, armed(management, lab) as watch:
        management.submit(lab, "--scope", "control-plane")
        roll(management, lab, newer(management, lab), workers=False)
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
def test_an_armed_brake_saves_the_third_machine_and_release_finishes_the_roll(played: Braked) -> None:
    assert played.exit == 3, played.said
    assert "brake: " in played.said
    assert (len(played.held_at), len(played.gone)) == (2, 3)
