"""When the gate blocks a removal, the suggested `gate open` command unblocks it; `gate close` cleans up after a dead
run.
"""

import pytest

from guards.simulator import faults
from guards.simulator.rehearsals.scenarios import NEW_VERSION
from tests.support.cli.enforced import CP, FIRST, SECOND, Enforced
from tests.support.cli.guarded import supervise
from tests.support.simulator import extra_faults, permit_edits
from tests.support.status.world import RUN, supervised

pytestmark = pytest.mark.thorough

HOURS = 3 * 3600


def follow_advice(lab: Enforced, rule: str) -> None:
    """Run the override that `status` prints for this rule, and let the controllers work."""
    found = (each for each in lab.document("status")["insights"] if each["rule"] == rule and each["level"] == "warning")
    (command,) = {command for each in found for command in each["commands"] if " gate open " in command}
    done = lab.cli(*command.split()[1:])
    assert done.exit_code == 0, done.output
    lab.person.advance(HOURS)


def open_gate(lab: Enforced, machine: str) -> int:
    return lab.cli("gate", "open", "--reason", "repair", "--machine", machine).exit_code


@pytest.mark.parametrize(("fault", "minutes"), [(faults.not_ready, 15), (extra_faults.pressure, 60)])
def test_faulty_machine_under_a_failing_check_is_advised_replace_and_an_override_still_works(
    lab: Enforced, fault, minutes: int
) -> None:
    extra_faults.add_lease(lab.person)
    lab.commit(FIRST)
    *healthy, down = lab.outdated(FIRST)
    fault(lab.person, down)
    assert supervise(lab, minutes) is None
    advice = lab.cli("explain").stdout
    assert (f"--replace {down} --data-exists-elsewhere" in advice, " gate open " in advice) == (True, False)
    assert open_gate(lab, down) == 0
    lab.person.advance(HOURS)
    assert lab.outdated(FIRST) == healthy


def test_suggested_gate_open_command_lets_a_blocked_scale_down_proceed(lab: Enforced) -> None:
    lab.commit(FIRST)
    lab.person.change_pool_spec(FIRST, replicas=2)
    lab.person.advance(60)
    assert "[scale-down]" in supervise(lab, 10, lambda: True).sentence
    lab.person.drop_workflow(RUN)
    follow_advice(lab, "scale-down")
    assert (len(lab.outdated(FIRST)), len(lab.person.machines(lab.person.pool(FIRST)))) == (1, 2)


def test_suggested_override_unblocks_a_control_plane_and_workers_that_wait_for_each_other(lab: Enforced) -> None:
    for pool in (CP, FIRST):
        lab.person.change_pool_spec(pool, version=NEW_VERSION)
    lab.person.advance(60)
    faults.delete(lab.person, f"{FIRST}-1")
    lab.person.advance(1800)
    assert supervise(lab, 20, step="control-plane") is None
    assert "Revert" in lab.cli("explain").stdout
    _, *others = lab.outdated(CP)
    follow_advice(lab, "cycle")
    assert lab.outdated(CP) == others


def test_gate_open_command_lets_several_broken_workers_be_removed_one_by_one(lab: Enforced) -> None:
    lab.commit(FIRST, SECOND)
    healthy, *broken = lab.outdated(FIRST)
    broken.append(lab.outdated(SECOND)[1])
    for name in broken:
        faults.not_ready(lab.person, name)
    lab.person.advance(900)
    for name in broken:
        assert open_gate(lab, name) == 0
        lab.person.advance(HOURS)
        assert lab.person.find("Machine", name) is None
    assert (lab.outdated(FIRST), len(lab.outdated(SECOND))) == ([healthy], 1)


def test_gate_open_command_for_a_broken_worker_does_not_unblock_another_machine_set(lab: Enforced) -> None:
    lab.commit(FIRST)
    open_gate(lab, f"{FIRST}-1")
    lab.person.advance(HOURS)
    lab.person.change_pool_spec(FIRST, config="3")
    lab.person.advance(60)
    older, newer = f"{FIRST}-2", f"{FIRST}-4"
    for name in (older, newer):
        faults.not_ready(lab.person, name)
    lab.person.advance(900)
    assert (
        f"--machine {newer} " in lab.cli("gate", "open", "--reason", "repair", "--machine", older, "--for", "8h").stdout
    )
    lab.person.advance(HOURS)
    assert newer in lab.outdated(FIRST)
    assert open_gate(lab, newer) == 0
    lab.person.advance(HOURS)
    assert lab.outdated(FIRST) == [f"{FIRST}-3"]


@pytest.mark.parametrize("polling", [True, False])
def test_gate_close_command_unblocks_new_machine_sets_only_if_the_run_has_stopped_polling(
    lab: Enforced, polling: bool
) -> None:
    lab.commit(FIRST)
    supervised(lab.person, 1, enforce="true")
    permit_edits.patch(lab.person, currentSets={FIRST: "current"})
    lab.person.advance(0 if polling else 120)
    assert lab.cli("gate", "close").exit_code == 0
    assert bool(permit_edits.status(lab.person)["currentSets"]) == polling
