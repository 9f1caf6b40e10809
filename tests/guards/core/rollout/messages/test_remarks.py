"""Tests of the informational findings that a waiting run reports: their rule, objects and deadline."""

from dataclasses import replace
from datetime import timedelta

from guards.core.model import MachineHealthCheck, Snapshot
from guards.core.poll import Poll
from guards.core.rollout.advance import build_poll
from guards.core.rollout.messages.remarks import collect_info_findings
from guards.core.run_state import RunState
from tests.support.core.builders import (
    CLUSTER,
    CP,
    NOON,
    WORKERS,
    after,
    deleting,
    down,
    machine,
    old,
    parameters,
    pool,
    snapshot,
)
from tests.support.core.outages import NAMES, make_poll
from tests.support.messages import says


def said(*looks: Snapshot, **told: object) -> list[str]:
    """Return the informational findings that a run reports at the last of these snapshots."""
    wanted, run_state = parameters(**told), RunState(started_at=looks[0].taken_at)
    for each in looks:
        run_state = build_poll(run_state, each, wanted).run_state
    return [str(finding) for finding in collect_info_findings(Poll(looks[-1], run_state, wanted))]


def test_healthy_cluster_or_normal_rollout_produces_no_informational_findings() -> None:
    assert said(snapshot()) == said(snapshot(old("w-1"), down("w-2"), deleting("w-3"))) == []


def test_message_names_the_starting_and_the_deleting_machine_and_until_when_both_may_be_down() -> None:
    pair = (deleting("cp-2", since=NOON), old("cp-3"))
    new = down("cp-4", created_at=NOON)
    (line,) = said(snapshot(*pair, new, at=after(30)))
    assert says(line, "[G3]", "cp-4 is up to date", "node-cp-4", "cp-2", "12:02:00 UTC")
    behind = replace(new, outdated_reasons=("version",))
    assert "cp-4 was up to date" in said(snapshot(*pair, behind, at=after(30)))[0]


def test_message_about_a_workload_api_outage_gives_its_cause_start_time_and_deadline() -> None:
    seen, away, deadline = make_poll(0), make_poll(30, NAMES), ("[G4]", "since 12:00:30", "until 12:10:30")
    assert says(said(seen, away)[-1], "unreachable", "ConnectionDown", *deadline)
    assert says(said(seen, make_poll(30, NAMES, probe=False))[-1], "connection refused", *deadline)
    assert says(said(seen, away, make_poll(40))[-1], "reachable again", *deadline)
    control_plane, workers = said(seen, away, make_poll(95, NAMES))[:2]
    assert says(control_plane, "[G4]", "cp-1, cp-2, cp-3")
    assert says(workers, "[G4]", "w-1, w-2, w-3")


def test_run_names_the_machines_whose_conditions_were_written_by_an_older_cluster_api() -> None:
    seen = make_poll(30, w_1={"has_only_legacy_conditions": True}, w_2={"has_only_legacy_conditions": True})
    assert says(said(make_poll(0), seen)[-1], "[G4]", "w-1, w-2", "older Cluster API")


def test_clock_jump_is_reported_until_the_clock_is_stable_again() -> None:
    jumped = replace(snapshot(at=after(10)), server_clock_offset=timedelta(hours=1))
    (line,) = said(snapshot(), jumped)
    assert says(line, "[clock]", "12:00:10 UTC", "12:10:10 UTC")
    calm = [replace(jumped, taken_at=after(second)) for second in (20, 50, 80)]
    assert said(snapshot(), jumped, *calm) == []


def test_orphaned_and_surplus_machines_are_reported_as_informational_findings_under_rule_g6() -> None:
    stranger = machine("w-9", pool="", orphan_reason="has no owner")
    four = [machine(f"w-{n}") for n in (1, 2, 3, 4)]
    foreign, surplus = said(snapshot(*four, stranger))
    assert says(foreign, "[G6]", "Machine w-9", "has no owner")
    assert says(surplus, "[G6]", "homelab-workers", "4 machines", "3 replicas")
    assert said(snapshot(*four, stranger), scope="control-plane") == []
    assert said(snapshot(*four[:3], deleting("w-0"))) == [], "it is on its way out"


def test_run_logs_an_informational_message_when_a_pool_is_paused_or_its_spec_changes() -> None:
    paused = pool(WORKERS, generation=2, paused_object_names=("MachineSet x",))
    notes = replace(snapshot(pools=(pool(CP), paused)), notes=("read at v1beta1",), taken_at=after(9))
    pause, note, commit = said(snapshot(), notes)
    assert says(pause, "[paused]", "MachineSet x")
    assert note == "read at v1beta1 [note]"
    assert says(commit, "[newest-spec]", "homelab-workers", "generation 2", "with 1")
    assert said(snapshot(cluster=replace(CLUSTER, paused=True)))[0].startswith("Cluster homelab is paused")


def test_short_machine_health_check_startup_timeout_is_only_logged_if_remediation_is_off() -> None:
    """With remediation enabled, preflight refuses the run instead of reporting an informational finding."""
    hasty = replace(snapshot(), machine_health_checks=(MachineHealthCheck("boot", timedelta(minutes=5), ("w-1",)),))
    assert [line.partition(":")[0] for line in said(hasty)] == ["MachineHealthCheck boot"]
    assert said(hasty, maxRemediations="1") == []


def test_rollout_outside_the_maintenance_windows_is_reported() -> None:
    """The time is Thursday, 12:00 UTC.

    An active rollout is reported but not stopped; an idle cluster needs no window.
    """
    closed, rolling = "sat 22:00 6h; thu 12:01 1h", snapshot(old("w-1"))
    (outside,) = said(rolling, windows=closed)
    assert says(outside, "[window]", closed)
    assert said(rolling, windows="thu 12:00 1h") == said(snapshot(), windows=closed) == []
    for zone in ("Nowhere/Land", "Europe", "Europe/", "leapseconds"):
        (unknown,) = said(rolling, windows=f"22:00 6h {zone}")
        assert says(unknown, "[window]", "No time zone")
