"""End-to-end tests of the conditions that block remediation: no machine is touched, and the output names the rule."""

from collections.abc import Callable
from dataclasses import replace

import pytest

from guards.core.evidence import NoAnswerReason
from guards.exits import Exit
from guards.simulator import etcd_faults, faults
from guards.simulator.rehearsals.scenarios import CONTROL_PLANE, WORKERS
from guards.simulator.simulation import Simulation
from tests.support.remediation.bench import MINUTE, Bench, hang_at_birth

CP, WORKER = f"{CONTROL_PLANE}-4", f"{WORKERS}-4"
Lever = Callable[[Simulation], object]

ON_A_WORKER: list[tuple[str, Lever]] = [
    ("R-paused", lambda w: faults.pause(w, "Machine", WORKER)),
    ("R-hands-off", lambda w: annotate(w, WORKER, "cluster.x-k8s.io/skip-remediation")),
    ("R-hands-off", lambda w: annotate(w, WORKER, "cluster.x-k8s.io/remediate-machine")),
    ("R-hold", lambda w: annotate_cluster(w, "capi-rollout/hold", "disk swap")),
    ("R-maintenance", lambda w: faults.fail_talos_api(w, WORKER, NoAnswerReason.UNKNOWN_AUTHORITY)),
    ("R-silence", lambda w: faults.fail_talos_api(w, WORKER, NoAnswerReason.DENIED)),
    ("R-silence", lambda w: faults.fail_talos_api(w, WORKER, NoAnswerReason.BROKEN)),
    ("R-silence", lambda w: faults.fail_talos_api(w, f"{WORKERS}-2", NoAnswerReason.UNREACHABLE)),
    ("R-silence", lambda w: faults.fail_talos_api(w, f"{WORKERS}-3", NoAnswerReason.UNKNOWN_AUTHORITY)),
    ("R-identity", lambda w: faults.misreport_hostname(w, WORKER, "somebody-else")),
    ("R-identity", lambda w: faults.misreport_hostname(w, f"{WORKERS}-2", "somebody-else")),
    ("R-stage", lambda w: faults.set_talos_stage(w, WORKER, "installing")),
    ("R-stage", lambda w: faults.set_talos_stage(w, WORKER, "upgrading")),
    ("R-stage", lambda w: faults.set_talos_stage(w, WORKER, "resetting")),
    ("R-stage", lambda w: faults.set_talos_stage(w, WORKER, "maintenance")),
]
ON_A_CONTROL_PLANE: list[tuple[str, Lever]] = [
    ("Q-learner", lambda w: etcd_faults.demote_to_learner(w, f"{CONTROL_PLANE}-2")),
    ("Q-alarm", lambda w: etcd_faults.raise_alarm(w, f"{CONTROL_PLANE}-2")),
    ("Q-silent", lambda w: etcd_faults.stop_etcd(w, f"{CONTROL_PLANE}-2")),
    ("Q-lists", lambda w: etcd_faults.omit_from_member_list(w, f"{CONTROL_PLANE}-2", f"{CONTROL_PLANE}-3")),
    ("Q-leader", lambda w: etcd_faults.report_no_leader(w, f"{CONTROL_PLANE}-2")),
    ("R-silence", lambda w: faults.fail_talos_api(w, f"{CONTROL_PLANE}-2", NoAnswerReason.UNREACHABLE)),
]


def annotate(world: Simulation, name: str, key: str, value: str = "") -> None:
    machine = world.machine(name)
    assert machine is not None
    machine.annotations[key] = value
    world.touch(machine)


def annotate_cluster(world: Simulation, key: str, value: str) -> None:
    world.cluster.annotations[key] = value
    world.touch(world.cluster)


def refused(step: str, stuck: str, lever: Lever, **parameters: str) -> Bench:
    """Run with a machine that hangs from minute 9, call the fault injector `lever` at minute 20, and assert that no
    machine is rebooted or deleted.
    """
    bench = Bench(step, parameters=parameters).roll()
    hang_at_birth(bench, stuck, heals=False)
    bench.simulation.at(20 * MINUTE, lambda: lever(bench.simulation))
    ending = bench.run()
    assert (bench.reboots, bench.deletes) == (0, 0), bench.text
    assert ending.exit in (Exit.TIMED_OUT, Exit.REFUSED), bench.text
    return bench


@pytest.mark.thorough
@pytest.mark.parametrize(("rule", "lever"), ON_A_WORKER, ids=range(len(ON_A_WORKER)))
def test_blocked_worker_remediation_names_rule_in_status_message(rule: str, lever: Lever) -> None:
    bench = refused("workers", WORKER, lever)
    ending = bench.text.rpartition(" exit ")[2]
    assert f"[{rule}]" in ending
    assert CONTROL_PLANE not in ending.splitlines()[0], "its machines are Ready"


@pytest.mark.thorough
@pytest.mark.parametrize(("rule", "lever"), ON_A_CONTROL_PLANE, ids=range(len(ON_A_CONTROL_PLANE)))
def test_etcd_or_peer_problem_blocks_control_plane_remediation(rule: str, lever: Lever) -> None:
    bench = refused("control-plane", CP, lever)
    assert f"[{rule}]" in bench.text


@pytest.mark.thorough
def test_stuck_drain_is_reported_and_never_remediated() -> None:
    bench = Bench().roll()
    bench.simulation.plan(f"{WORKERS}-1", drain=float("inf"))
    ending = bench.run()
    assert (ending.exit, bench.reboots, bench.deletes) == (Exit.TIMED_OUT, 0, 0)
    assert "DrainingNode" in ending.sentence


@pytest.mark.thorough
def test_machine_hosting_the_step_is_not_remediated() -> None:
    bench = refused("workers", WORKER, lambda w: None, nodeName=WORKER)
    assert "[R-own-node]" in bench.text


@pytest.mark.thorough
def test_machine_down_before_run_is_not_remediated() -> None:
    """Check that a machine that was already stuck for longer than the timeout when the run started is not remediated,
    since no run was waiting for it.
    """
    bench = Bench().roll()
    hang_at_birth(bench, WORKER, heals=True)
    bench.simulation.advance(75 * MINUTE)
    ending = bench.run()
    assert (ending.exit, bench.reboots, bench.deletes) == (Exit.TIMED_OUT, 0, 0), bench.text
    assert "[R-before]" in ending.sentence


@pytest.mark.thorough
def test_unreachable_workload_api_blocks_remediation() -> None:
    bench = refused("workers", WORKER, faults.cut_workload_api)
    assert "[G4]" in bench.text


@pytest.mark.thorough
def test_remediation_waits_a_minute_after_management_api_outage() -> None:
    """Check that a machine stuck from minute 38 is rebooted no earlier than a minute after a management API outage from
    minute 30 to 39.
    """
    bench = Bench().roll()
    world = bench.simulation
    hang_at_birth(bench, WORKER, heals=True)
    world.at(30 * MINUTE, lambda: faults.cut_management_api(world, 9 * MINUTE))
    ending = bench.run()
    assert (ending.exit, bench.reboots) == (Exit.DONE, 1), bench.text
    assert "[R-sight]" in bench.text
    (instants,) = [found for found in world.reboot_times_by_uid.values() if found]
    assert (instants[0] - world.engine.start).total_seconds() >= 40 * MINUTE


@pytest.mark.thorough
def test_talos_admin_credential_is_used_for_remediation_when_allow_talos_admin_is_set() -> None:
    bench = Bench(parameters={"allowTalosAdmin": "true"}).roll()
    bench.talos.roles = ("os:admin",)
    hang_at_birth(bench, WORKER, heals=True)
    assert bench.run().exit is Exit.DONE
    assert bench.reboots == 1


@pytest.mark.thorough
def test_run_without_a_talos_credential_reboots_nothing_and_logs_why_it_only_monitors() -> None:
    from guards.talos.ports import NoCredential

    bench = Bench().roll()
    bench.talos.credential_error = NoCredential("the Talos Secret has no key default.homelab")
    hang_at_birth(bench, WORKER, heals=True)
    ending = bench.run()
    assert (ending.exit, bench.reboots) == (Exit.TIMED_OUT, 0)
    assert "watch mode (the Talos Secret has no key default.homelab" in bench.text.splitlines()[0]


@pytest.mark.thorough
def test_step_needs_no_talos_client_when_remediation_is_off() -> None:
    bench = Bench(simulation=Simulation(seed=7), parameters={"maxRemediations": "0"}).roll()
    hang_at_birth(bench, WORKER, heals=True)
    world = replace(bench.world(), talos=None)
    from guards.steps import run_step

    ending = run_step("workers", world, bench.settings())
    assert ending.exit is Exit.TIMED_OUT
    assert "waits for workers" in bench.text


@pytest.mark.thorough
def test_step_fails_without_permission_to_delete_machines_unless_remediation_is_limited_to_reboots() -> None:
    bench = Bench(simulation=Simulation(seed=7)).roll()
    ending = bench.run()
    assert ending.exit is Exit.FORBIDDEN
    assert "delete machines.cluster.x-k8s.io in default" in ending.sentence
    assert Bench(simulation=Simulation(seed=7), parameters={"remediate": "reboot"}).run().exit is not Exit.FORBIDDEN
