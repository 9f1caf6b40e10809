"""End-to-end escalation for a stuck machine: it is rebooted, deleted, or left alone with a reason."""

from collections.abc import Callable

import pytest

from guards.exits import Exit
from guards.simulator import etcd_faults, faults
from guards.simulator.records import RebootFault
from guards.simulator.rehearsals.scenarios import CONTROL_PLANE, WORKERS
from guards.simulator.simulation import Simulation
from tests.support.messages import says
from tests.support.remediation.bench import MINUTE, Bench, hang_at_birth, next_run, node_registered_condition, votes
from tests.support.simulator import extra_faults

pytestmark = pytest.mark.thorough

NEW = {"workers": f"{WORKERS}-4", "control-plane": f"{CONTROL_PLANE}-4"}
BOTH = pytest.mark.parametrize("step", NEW)


@BOTH
def test_run_succeeds_after_one_reboot_fixes_stuck_machine(step: str) -> None:
    bench = Bench(step).roll()
    hang_at_birth(bench, NEW[step], heals=True)
    ending = bench.run()
    assert (ending.exit, bench.reboots, bench.deletes) == (Exit.DONE, 1, 0), bench.text
    assert f"reboot of {NEW[step]}" in ending.sentence
    assert "(proven)" in ending.sentence
    assert not bench.simulation.etcd_quorum_lost


@BOTH
def test_machine_still_stuck_after_reboot_is_deleted_and_replaced(step: str) -> None:
    bench = Bench(step).roll()
    hang_at_birth(bench, NEW[step], heals=False)
    ending = bench.run()
    assert (ending.exit, bench.reboots, bench.deletes) == (Exit.DONE, 1, 1), bench.text
    assert f"delete of {NEW[step]}" in ending.sentence
    assert not bench.simulation.etcd_quorum_lost


@BOTH
def test_reboot_only_mode_fails_with_reason_when_reboot_does_not_help(step: str) -> None:
    bench = Bench(step, parameters={"remediate": "reboot"}).roll()
    hang_at_birth(bench, NEW[step], heals=False)
    ending = bench.run()
    assert (ending.exit, bench.reboots, bench.deletes) == (Exit.REFUSED, 1, 0), bench.text
    assert "remediate is reboot" in ending.sentence
    assert f"kubectl -n default describe machines.cluster.x-k8s.io {NEW[step]}" in ending.sentence


def test_exhausted_remediation_budget_also_blocks_later_runs() -> None:
    bench = Bench(parameters={"maxRemediations": "1"}).roll()
    hang_at_birth(bench, NEW["workers"], heals=False)
    ending = bench.run()
    assert (ending.exit, bench.reboots, bench.deletes) == (Exit.REFUSED, 1, 0), bench.text
    assert says(ending.sentence, "[R-budget]", "maxRemediations is 1", "reboot of homelab-workers-4")
    again = next_run(bench, "another-run")
    assert again.run().exit is Exit.REFUSED
    assert "[last-run]" in again.text
    assert "--acknowledge" in again.text
    third = next_run(bench, "third-run")
    assert third.run(acknowledge="true").exit is Exit.REFUSED
    assert "[R-budget]" in third.text
    assert (bench.reboots, bench.deletes) == (1, 0)


def test_exhausted_remediation_budget_is_renewed_for_a_new_commit_a_day_later() -> None:
    bench = Bench(parameters={"maxRemediations": "1"}).roll()
    hang_at_birth(bench, NEW["workers"], heals=True)
    assert bench.run().exit is Exit.DONE
    bench.simulation.advance(25 * 3600)
    bench.simulation.change_pool_spec(WORKERS, version="v1.35.7")
    hang_at_birth(bench, f"{WORKERS}-7", heals=True)
    again = next_run(bench, "another-run")
    assert again.run().exit is Exit.DONE, again.text
    assert bench.reboots == 2


def test_machine_is_deleted_only_after_being_unreachable_for_the_whole_stuck_after_period() -> None:
    """Check that the delete waits until the machine has been unreachable for half an hour, although it counted as stuck
    earlier while still responding.
    """
    bench = Bench(parameters={"workersTimeout": "2h"}).roll()
    world, name = bench.simulation, NEW["workers"]
    hang_at_birth(bench, name, heals=False)
    silent: list[float] = []

    def fall_silent() -> None:
        silent.append(world.engine.elapsed_seconds)
        faults.cut_power(world, name)

    world.schedule_when(node_registered_condition(world, name), lambda: world.engine.after(25 * MINUTE, fall_silent))
    deleted: list[float] = []
    world.schedule_when(lambda: bool(world.api_deleted_uids), lambda: deleted.append(world.engine.elapsed_seconds))
    assert bench.run().exit is Exit.DONE, bench.text
    assert (bench.reboots, bench.deletes) == (0, 1), bench.text
    assert deleted[0] - silent[0] >= 30 * MINUTE


@pytest.mark.parametrize(
    ("fault", "reboots", "deletes", "sentence"),
    [
        (RebootFault.IGNORED, 0, 0, "(unproven): it is not repeated"),
        (RebootFault.LOST_BEFORE, 0, 0, "(unproven): it is not repeated"),
        (RebootFault.LOST_AFTER, 1, 1, "(proven) did not fix it"),
        (RebootFault.REFUSED, 0, 0, "Talos has refused 3 reboots"),
    ],
)
def test_reboot_request_is_repeated_only_if_talos_refused_it(
    fault: RebootFault, reboots: int, deletes: int, sentence: str
) -> None:
    bench = Bench().roll()
    world = bench.simulation
    hang_at_birth(bench, NEW["workers"], heals=False)
    world.schedule_when(
        node_registered_condition(world, NEW["workers"]), lambda: faults.set_reboot_fault(world, NEW["workers"], fault)
    )
    bench.run()
    assert (bench.reboots, bench.deletes) == (reboots, deletes), bench.text
    assert sentence in bench.text


def fails_as_a_member(bench: Bench, fail: Callable[[Simulation, str], object]) -> None:
    """Make the new control-plane machine fail once it is an etcd voter.

    The Talos provider then stalls, because it needs every member.
    """
    world, stuck = bench.simulation, NEW["control-plane"]
    world.schedule_when(votes(world, stuck), lambda: fail(world, stuck))


def hangs_and_is_gone_from_etcd(world: Simulation, name: str) -> None:
    extra_faults.hang(world, name)
    etcd_faults.leave_etcd(world, name)


def hangs_with_its_etcd(world: Simulation, name: str) -> None:
    extra_faults.hang(world, name)
    etcd_faults.stop_etcd(world, name)


@pytest.mark.parametrize("fail", [hangs_with_its_etcd, hangs_and_is_gone_from_etcd])
def test_stuck_control_plane_machine_is_rebooted_although_etcd_is_reported_unhealthy(
    fail: Callable[[Simulation, str], object],
) -> None:
    bench = Bench("control-plane").roll()
    fails_as_a_member(bench, fail)
    ending = bench.run()
    assert (ending.exit, bench.reboots, bench.deletes) == (Exit.DONE, 1, 0), bench.text
    assert not bench.simulation.etcd_quorum_lost


def test_powered_off_control_plane_machine_is_deleted_although_etcd_is_reported_unhealthy() -> None:
    bench = Bench("control-plane").roll()
    fails_as_a_member(bench, faults.cut_power)
    ending = bench.run()
    assert (ending.exit, bench.reboots, bench.deletes) == (Exit.DONE, 0, 1), bench.text
    assert not bench.simulation.etcd_quorum_lost
