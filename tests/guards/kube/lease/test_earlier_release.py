"""Lease compatibility with the previous release in both directions, so a run survives an upgrade or downgrade.

The Leases were recorded from release 0.1.0, in the simulation that `bench` runs with the same seed, so the UIDs match.
"""

import json
from pathlib import Path
from typing import Any

import pytest

from guards.core.lease_state import Action, ActionState
from guards.exits import Exit
from guards.kube.access import LEASE
from guards.kube.lease.annotations import parse_lease_state
from guards.simulator.rehearsals.scenarios import WORKERS
from guards.simulator.stored import StoredObject
from tests.support.driver import Killed
from tests.support.remediation.bench import LEASE_NAME, MINUTE, UID, Bench, hang_at_birth, kill, next_run

RECORDED = json.loads((Path(__file__).parents[1] / "recorded" / "lease-v0.1.0.json").read_text())["leases"]
NAME = f"{WORKERS}-4"
RUNNING = {"act-sent": 38.6, "reboot-proven": 45.0}
"""The Lease recordings that were taken while the run was still in progress, each with its simulated time in minutes."""


def annotations(lease: Any) -> dict[str, Any]:
    kept = lease["metadata"]["annotations"]
    return {key.removeprefix("capi-rollout/"): json.loads(text) for key, text in kept.items()}


def until(minute: float, **parameters: str) -> Bench:
    """Simulate a run of the current release until its pod is killed at this minute, and return the test harness."""
    bench = Bench(parameters=parameters).roll()
    hang_at_birth(bench, NAME, heals=False)
    bench.simulation.at(minute * MINUTE, kill)
    with pytest.raises(Killed):
        bench.run()
    bench.again()
    return bench


def replaced(bench: Bench, moment: str) -> None:
    """Replace the simulated Lease with the one that the previous release wrote at this moment."""
    record = bench.simulation.find("Lease", LEASE_NAME)
    assert isinstance(record, StoredObject)
    record.annotations.clear()
    record.annotations.update(RECORDED[moment]["metadata"]["annotations"])
    record.body = {**record.body, "spec": RECORDED[moment]["spec"]}
    bench.simulation.touch(record)


@pytest.mark.parametrize(
    ("moment", "states"),
    [
        ("act-sent", [ActionState.SENT]),
        ("reboot-proven", [ActionState.PROVEN]),
        ("ended", [ActionState.PROVEN, ActionState.PROVEN]),
    ],
)
def test_previous_release_lease_is_parsed_with_all_remediation_records(moment: str, states: list[ActionState]) -> None:
    ledger = parse_lease_state(RECORDED[moment])
    assert [act.state for act in ledger.remediations] == states
    assert ledger.remediations[0].action is Action.REBOOT
    assert (ledger.remediations[0].machine_name, ledger.remediations[0].run_uid, ledger.saved_by_run_uid) == (
        NAME,
        UID,
        UID,
    )
    assert ledger.run_state is not None
    uid = annotations(RECORDED[moment])["progress"]["memory"]["cluster_uid"]
    assert ledger.run_state.cluster.cluster_uid == uid
    pins = annotations(RECORDED[moment])["progress"]["memory"]["pins"]
    assert {uid: (pin.name, pin.generation, pin.replicas) for uid, pin in ledger.run_state.pinned_pools.items()} == {
        uid: (pin["name"], pin["generation"], pin["replicas"]) for uid, pin in pins.items()
    }


def test_current_format_is_read_if_the_lease_also_holds_the_same_data_in_the_legacy_format() -> None:
    """Check that the Lease's `pinned` key wins over the legacy `pins` key.

    Both can be present after switching between an older and a newer release.
    """
    kept = annotations(RECORDED["act-sent"])["progress"]
    pins = {uid: {**pin, "generation": 77} for uid, pin in kept["memory"]["pins"].items()}
    kept["memory"]["pinned"] = pins
    lease = {"metadata": {"annotations": {"capi-rollout/progress": json.dumps(kept)}}}
    memory = parse_lease_state(lease).run_state
    assert memory is not None
    assert {pin.generation for pin in memory.pinned_pools.values()} == {77}


@pytest.mark.thorough
@pytest.mark.parametrize("moment", RUNNING)
def test_run_resumes_from_a_lease_written_by_the_previous_release(moment: str) -> None:
    """Check that a run resumes from the previous release's Lease: that release rebooted a stuck machine at minute 38,
    and this one deletes it half an hour after the boot.
    """
    bench = until(RUNNING[moment])
    replaced(bench, moment)
    assert bench.reboots == 1
    ending = bench.run()
    assert ending.exit is Exit.DONE, bench.text
    assert (bench.reboots, bench.deletes) == (1, 1)
    assert "reboot of homelab-workers-4 at 2026-01-05 00:38:04 UTC (proven)" in ending.sentence
    assert 69 * 60 <= deleted_after(bench) <= 71 * 60


def deleted_after(bench: Bench) -> float:
    found = annotations(bench.simulation.get(LEASE, "default", LEASE_NAME))["budget"]
    (act,) = [act for act in found if act["action"] == "delete"]
    start = bench.simulation.engine.start
    return float((start.fromisoformat(act["at"]) - start).total_seconds())


@pytest.mark.thorough
def test_remediations_recorded_by_the_previous_release_count_towards_max_remediations() -> None:
    bench = until(45, maxRemediations="1")
    replaced(bench, "reboot-proven")
    ending = bench.run()
    assert ending.exit is Exit.REFUSED, bench.text
    assert (bench.reboots, bench.deletes) == (1, 0)
    assert "[R-budget]" in ending.sentence


@pytest.mark.thorough
def test_new_run_is_refused_if_a_run_of_an_older_release_rebooted_a_machine_and_left_no_result() -> None:
    bench = until(45)
    replaced(bench, "reboot-proven")
    again = next_run(bench, "another-run")
    assert again.run().exit is Exit.REFUSED
    assert "[last-run]" in again.text, "the run before did not say how it ended, after an act"


# downgrade: the keys that the previous release requires are still written


def keys(rows: Any) -> set[str]:
    return set.intersection(*(set(row) for row in rows)) if rows else set()


@pytest.mark.thorough
@pytest.mark.parametrize("moment", RUNNING)
def test_lease_still_has_every_key_that_previous_release_requires(moment: str) -> None:
    """Check that the Lease has every key that the previous release requires.

    That release ignores unknown keys and treats absent maps as empty.
    """
    bench = until(RUNNING[moment])
    ours, theirs = annotations(bench.simulation.get(LEASE, "default", LEASE_NAME)), annotations(RECORDED[moment])
    assert ours.keys() == theirs.keys()
    assert ours["progress"].keys() >= {"run", "step", "memory"}
    assert ours["outcome"].keys() >= theirs["outcome"].keys()
    name = "intent" if "intent" in theirs else "budget"
    assert keys(ours[name]) >= keys(theirs[name])
    assert ours["progress"]["memory"].keys() >= {"started_at", "cluster_uid", "progress"}
    for part in ("milestones", "progress"):
        own, other = (each["progress"]["memory"].get(part, {}).values() for each in (ours, theirs))
        assert keys(list(own)) >= keys(list(other))


def test_remediation_states_and_machine_stages_in_the_lease_are_readable_by_the_previous_release() -> None:
    known = {"intended", "sent", "unknown", "proven", "not come back", "unproven", "refused"}
    assert {state.value for state in ActionState} <= known
    memory = parse_lease_state(RECORDED["act-sent"]).run_state
    assert memory is not None
    assert {milestone.stage for milestone in memory.progress.milestones.values()} <= set(range(4))
