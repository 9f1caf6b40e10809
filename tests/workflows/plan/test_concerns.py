"""The warnings and notes that `plan` prints beside the machine list, each only when it applies."""

from dataclasses import replace
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest
from cryptography.hazmat.primitives.serialization import Encoding

from guards.core.model import MachineHealthCheck
from guards.core.poll import Poll
from guards.core.verdict import Finding
from guards.kube.access import LEASE
from guards.shared.messages.advised_runs import AdvisedRun
from guards.shared.messages.remedies import safe_remedy, suggest_rerun
from guards.shared.naming import lease_name
from guards.simulator import faults
from guards.simulator.rehearsals.scenarios import WORKERS
from tests.support.status.world import Person, parameters, reader, supervised, world
from tests.support.talos.certificates import TALOS
from tests.support.talos.pki import NOW
from tests.workflows.plan.test_screens import next_roll
from workflows.live.diagnosis import diagnose
from workflows.plan.ahead import preview_run, read_certificate_expiry
from workflows.plan.concerns import collect_plan_notices
from workflows.plan.document import build_live_plan
from workflows.plan.grouping import group_by_way_out
from workflows.plan.preview import RunPreview
from workflows.plan.screen import render_plan


def ahead(simulation: Person | None = None, **changes: str) -> RunPreview:
    return preview_run(reader(simulation or world("healthy")), parameters(**changes))


def said(found: RunPreview) -> str:
    return "\n".join(f"{each.level} {each.cause} {each.impact}" for each in collect_plan_notices(found))


def of_cluster_named(name: str, namespace: str = "default") -> dict[str, Any]:
    marks = {"cluster.x-k8s.io/cluster-name": name, "cluster.x-k8s.io/cluster-namespace": namespace}
    return {"apiVersion": "v1", "kind": "Node", "metadata": {"name": "n", "annotations": marks}}


@pytest.mark.parametrize(
    ("nodes", "expected"),
    [
        ([of_cluster_named("homelab")], "homelab is self-managed:"),
        ([of_cluster_named("other"), of_cluster_named("homelab", "lab"), {"metadata": {"name": "n"}}], ""),
        (None, "whether homelab is self-managed"),
    ],
)
def test_self_managed_cluster_is_detected_from_node_annotations(nodes: Any, expected: str) -> None:
    simulation = world("healthy")
    simulation.nodes = nodes
    found = said(ahead(simulation))
    assert ("self-managed" in found) == bool(expected)
    assert expected in found


def test_plan_does_not_warn_that_a_cluster_manages_itself_if_no_machine_is_outdated() -> None:
    simulation = world("converged")
    simulation.nodes = [of_cluster_named("homelab")]
    assert collect_plan_notices(ahead(simulation)) == ()


@pytest.mark.parametrize(("hours", "warned"), [(1, True), (23, True), (25, False)])
@pytest.mark.thorough
def test_warns_when_client_certificate_expires_during_rollout(hours: int, warned: bool) -> None:
    """Check the warning about a client certificate that expires during the rollout.

    One day is assumed when the rollout's duration is unknown.
    """
    found = ahead()
    ends = found.poll.snapshot.server_time + timedelta(hours=hours)
    assert ("client certificate" in said(replace(found, credential_expires_at=ends))) is warned


def test_client_certificate_expiry_is_none_if_the_certificate_file_is_missing_or_invalid(tmp_path: Path) -> None:
    """Check that a missing or invalid certificate file gives no expiry, since most users authenticate without a client
    certificate.
    """
    file = tmp_path / "client.crt"
    assert read_certificate_expiry(None) is read_certificate_expiry(str(file)) is None
    file.write_text("a token")
    assert read_certificate_expiry(str(file)) is None
    file.write_bytes(TALOS.public_bytes(Encoding.PEM))
    assert read_certificate_expiry(str(file)) == NOW.replace(microsecond=0)


@pytest.mark.thorough
def test_warns_about_short_node_startup_timeout_of_health_check() -> None:
    found = ahead()
    check = MachineHealthCheck("quick", timedelta(minutes=5), (f"{WORKERS}-1",))
    snapshot = replace(found.poll.snapshot, machine_health_checks=(check,))
    poll = Poll(snapshot, found.poll.run_state, found.poll.parameters)
    text = said(replace(found, present=replace(found.present, poll=poll)))
    assert "warning MachineHealthCheck quick: its node startup timeout is 5m" in text


@pytest.mark.thorough
def test_active_run_is_noted_but_plan_stays_feasible() -> None:
    """Check that `plan` notes an active run but stays feasible, because a new run would wait for the lock.

    Only a Lease of another installation causes a refusal.
    """
    simulation = world("healthy")
    supervised(simulation, 1)
    found = ahead(simulation)
    assert found.preflight_result.exit == 0
    assert "is active" in said(found)


@pytest.mark.deep
def test_plan_warns_that_a_run_would_poll_again_before_refusing_if_a_machines_status_is_stale() -> None:
    """Check that `plan` marks its refusal as provisional when two machines are down and the state of a third is not yet
    known.
    """
    found = ahead(world("too-late-nodes", 11))
    assert found.preflight_result.exit == 3
    assert "Before it is refused" not in said(found)
    machines = tuple(replace(m, is_status_stale=m.name == f"{WORKERS}-2") for m in found.poll.snapshot.machines)
    poll = replace(found.poll, snapshot=replace(found.poll.snapshot, machines=machines))
    text = said(replace(found, situation=replace(found.situation, poll=poll)))
    assert f"refused, a run would be waiting for Cluster API to report the status of {WORKERS}-2" in text


@pytest.mark.thorough
def test_plan_exits_3_if_the_clusters_lease_has_an_unknown_holder() -> None:
    simulation = world("healthy")
    lease = {"metadata": {"name": lease_name("homelab"), "namespace": "default"}, "spec": {"holderIdentity": "me"}}
    simulation.create(LEASE, "default", {"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", **lease})
    found = build_live_plan(ahead(simulation))
    assert (found.exit, found.insights[0].rule) == (3, "fence")


@pytest.mark.deep
def test_workers_only_plan_notes_that_the_workers_must_wait_for_the_control_plane() -> None:
    found = build_live_plan(ahead(scope="workers"))
    assert [pool.name for pool in found.pools] == [WORKERS]
    assert sum("until the whole control plane" in each.cause for each in found.insights) == 1


def test_plan_exits_3_with_a_single_message_if_the_cluster_is_unhealthy() -> None:
    simulation = world("converged")
    faults.cut_power(simulation, f"{WORKERS}-1")
    simulation.advance(600)
    found = build_live_plan(ahead(simulation))
    assert (found.exit, found.decision, len(found.insights)) == (3, "unhealthy", 1)
    assert found.insights[0].cause == f"nothing is outdated, but {WORKERS}-1 has failed"


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("windows", "expected"),
    [
        pytest.param(
            "01:00 1h",
            "info The rollout fits in the maintenance window Mon 05 Jan 01:00 – Mon 02:00 UTC",
            marks=pytest.mark.deep,
        ),
        (
            "00:00 80m",
            "does not fit in the maintenance window Mon 05 Jan 00:00 – Mon 01:20 UTC, which is open for 36m",
        ),
        pytest.param("", "", marks=pytest.mark.deep),
    ],
    ids=["next", "open", "none"],
)
def test_plan_reports_whether_the_rollout_fits_in_the_maintenance_window(windows: str, expected: str) -> None:
    """Check whether `plan` reports that a rollout of about 50 minutes, starting at 00:45, fits the
    maintenance window.
    """
    found = said(ahead(next_roll(), windows=windows))
    assert expected in found
    assert ("maintenance window" in found) is bool(expected)


@pytest.mark.deep
def test_plan_says_rollout_may_not_fit_the_window_when_no_earlier_rollout_gives_an_estimate() -> None:
    assert "may not fit in the maintenance window" in said(ahead(windows="sat 22:00 6h"))


def test_plan_names_each_pool_that_the_topology_controller_has_yet_to_upgrade() -> None:
    found = ahead(Person())
    pools = tuple(replace(pool, pending_upgrade_message="v9 is pending") for pool in found.poll.snapshot.pools)
    poll = replace(found.poll, snapshot=replace(found.poll.snapshot, pools=pools))
    later = said(replace(found, present=replace(found.present, poll=poll)))
    assert [f"{pool}: v9 is pending" in later for pool in pools] == [True] * len(pools)


@pytest.mark.parametrize("zone", ["Nowhere/Land", "Europe"])
@pytest.mark.deep
def test_window_in_an_unknown_time_zone_is_reported_as_not_checked(zone: str) -> None:
    assert "not checked, a time zone is unknown" in said(ahead(windows=f"sat 22:00 6h {zone}"))


@pytest.mark.deep
@pytest.mark.parametrize("down", [1, 3])
def test_plan_has_the_diagnosis_and_prints_each_cause_and_each_command_once(down: int) -> None:
    simulation = world("converged")
    for number in range(1, down + 1):
        faults.cut_power(simulation, f"{WORKERS}-{number}")
    simulation.advance(600)
    simulation.change_pool_spec(WORKERS, config="2")
    preview = ahead(simulation)
    plan = build_live_plan(preview)

    causes = [each.cause for each in plan.insights]
    assert (plan.exit, len(set(causes))) == (3, len(causes))
    assert {each.cause for each in diagnose(preview.present)} <= set(causes)
    commands = [line for line, _ in render_plan(plan, 500) if line.startswith("    ")]
    assert len(set(commands)) == len(commands) > 0


def test_findings_with_a_common_command_stand_together_above_it() -> None:
    def finding(text: str, *commands: str) -> Finding:
        return Finding("", text, remedies=tuple(safe_remedy("do", command) for command in commands))

    groups = group_by_way_out([finding("a", "x"), finding("b"), finding("c", "y"), finding("d", "y", "x")])
    assert [[(each.text, each.commands) for each in group] for group in groups] == [
        [("a", ()), ("c", ()), ("d", ("x", "y"))],
        [("b", ())],
    ]


def test_findings_that_ask_for_the_next_run_with_different_flags_share_one_command() -> None:
    runs = AdvisedRun("lab", scope="workers"), AdvisedRun("lab", acknowledge=True)
    findings = [Finding("", "held", remedies=(suggest_rerun(run),)) for run in runs]
    (group,) = group_by_way_out(findings)
    assert [each.commands for each in group] == [(), (str(runs[0]),)]
