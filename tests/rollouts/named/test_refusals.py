"""`--replace` refuses what it cannot do safely, also if that becomes so while it waits."""

import pytest

from guards.simulator import faults
from guards.simulator.state import KUBEADM
from tests.support.rollouts.lab import HOUR, Lab
from tests.support.rollouts.replacing import attend, replace_machine
from tests.support.simulator import permit_edits

pytestmark = pytest.mark.thorough


def scale_down_under_protection(lab: Lab) -> None:
    lab.admission.admits_replicas = lambda *_arguments, **_keywords: False
    lab.scale("w", 2)


def upgrade(lab: Lab) -> None:
    lab.change_pool_spec("cp", version="v1.36.0")


NO_SUCCESSOR = {
    "paused pool": lambda lab: faults.pause(lab, "MachineDeployment", "w"),
    "paused set": lambda lab: faults.pause(lab, "MachineSet", lab.machine("w-2").owner.name),
    "paused cluster": lambda lab: faults.pause(lab, "Cluster", "homelab"),
    "surplus": scale_down_under_protection,
    "pending upgrade": upgrade,
    "open gate": lambda lab: permit_edits.override(lab, "MachineDeployment/w"),
}


@pytest.mark.parametrize("cause", NO_SUCCESSOR)
def test_worker_is_refused(cause: str) -> None:
    lab = Lab()
    NO_SUCCESSOR[cause](lab)
    lab.advance(5)
    replace_machine(lab, "w-2", HOUR).refused("replace")
    assert (lab.grants, lab.removed) == ([], [])


@pytest.mark.parametrize("cause", NO_SUCCESSOR)
def test_go_ahead_is_revoked_if_a_refusal_arises(cause: str) -> None:
    lab = Lab()
    attend(lab, "w-2", deletes=False)
    lab.on_grant(NO_SUCCESSOR[cause], lab, delay=1)
    lab.run(replaceMachine="w-2").refused("replace")
    (grant,) = lab.grants
    assert grant.ended - grant.at < 35  # one poll


@pytest.mark.parametrize("parameters", [
    {"repair": "true"}, {"pools": "w"}, {"repairMachines": "w-1"}, {"scope": "control-plane"}, {"enforce": "false"},
    {"exempt": "workers/w"},
], ids=str)  # fmt: skip
def test_contradictory_parameters_are_refused(parameters: dict) -> None:
    lab = Lab()
    replace_machine(lab, "w-2", HOUR, **parameters).refused("replace")
    assert lab.grants == []


def test_unknown_name_does_not_start_the_pending_rollout() -> None:
    lab = Lab("cp", "w")
    replace_machine(lab, "w-9", HOUR).refused("replace")
    assert lab.grants == []


def test_machine_without_an_owner_is_refused() -> None:
    lab = Lab()
    known = {machine.name for machine in lab.machines()}
    faults.add_orphan_machine(lab)
    (orphan,) = {record.name for record in lab.records_of_kind("Machine")} - known
    replace_machine(lab, orphan, HOUR).refused("replace")


def test_worker_whose_old_version_could_not_join_is_refused() -> None:
    lab = Lab(provider=KUBEADM)
    upgrade(lab)
    lab.change_pool_spec("w", version="v1.36.0")
    assert lab.run(scope="control-plane").exit == 0
    replace_machine(lab, "w-2", HOUR).refused("replace")


@pytest.mark.parametrize("members", [1, 2])
def test_control_plane_without_a_spare_vote_is_refused(members: int) -> None:
    lab = Lab(control_planes=members)
    assert (replace_machine(lab, "cp-1", HOUR).exit, lab.grants) == (3, [])


def test_other_pool_may_stay_paused_and_outdated() -> None:
    lab = Lab("v", workers={"v": 1, "w": 2})
    faults.pause(lab, "MachineDeployment", "v")
    assert (replace_machine(lab, "w-2", HOUR).exit, lab.removed) == (0, ["w-2"])


def test_repeating_a_finished_replacement_names_no_other_machine() -> None:
    lab = Lab()
    assert replace_machine(lab, "w-2").exit == 0
    again = replace_machine(lab, "w-2", HOUR)
    again.refused("replace")
    assert [machine.name for machine in lab.machines() if machine.name in again.sentence] == []
