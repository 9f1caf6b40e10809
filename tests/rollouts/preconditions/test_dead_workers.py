"""A dead worker goes although its storage is unhealthy, if that proves other copies. LINSTOR stands for all systems."""

import pytest

from guards.shared.check_specs import Check
from guards.simulator import faults
from guards.simulator.controllers.health_checks import add_health_check
from tests.rollouts.preconditions.test_linstor import ENTRY, OnLinstor, api  # noqa: F401 - a fixture
from tests.support.hooks.argo import AFTER, BEFORE
from tests.support.rollouts.lab import HOUR, REPAIR
from tests.support.rollouts.replacing import attend, replace_machine
from tests.support.storage.linstor_api import WIPED, LinstorApi
from workflows.site.storage_levels import storage_entry_checks

pytestmark = [pytest.mark.thorough, pytest.mark.poll_lag(10)]

WORD = "--replace w-2 --data-exists-elsewhere"


@pytest.fixture
def lab(api: LinstorApi) -> OnLinstor:  # noqa: F811
    """Four workers, of which w-2 has copies of data-1 and data-2. As with Rook, no check has `skipForRepair`."""
    lab = OnLinstor(api)
    checks = (Check(check.name, check.stable_seconds, check.source) for check in storage_entry_checks(WIPED))
    lab.checks = dict.fromkeys(checks, lab._is_healthy)
    return lab


def kill(lab: OnLinstor, *names: str, seconds: float = REPAIR + 60) -> None:
    for name in names:
        faults.not_ready(lab, name)
        if name in lab.linstor.nodes:
            lab.linstor.fail(name)
    lab.advance(seconds)


def replace(lab: OnLinstor, name: str = "w-2", **parameters: str):
    return replace_machine(lab, name, 2 * HOUR, **ENTRY | parameters)


def test_proven_worker_goes_without_the_word_and_its_successor_must_pass_the_check(lab):
    kill(lab, "w-2")
    assert not lab._is_healthy()
    run = replace(lab)
    assert (run.exit, lab.removed, lab.urgent) == (0, ["w-2"], []), run.sentence
    assert (lab._is_healthy(), lab.fewest_copies) == (True, 1)
    assert [call.machine for phase in (BEFORE, AFTER) for call in lab.called(phase)] == ["w-2", "w-2"]


def test_replacement_stays_open_while_the_check_fails(lab):
    kill(lab, "w-2")
    lab.linstor.sync = lambda: None
    run = replace_machine(lab, "w-2", HOUR / 2, **ENTRY, workersTimeout="20m")
    assert (run.exit != 0, lab.removed, len(lab.records)) == (True, ["w-2"], 1)


@pytest.mark.parametrize("repair", ["true", "false"])
def test_outdated_worker_goes_by_the_same_rule(lab, repair):
    lab.change_pool_spec("w", config="v2")
    kill(lab, "w-2")
    lab.roll(HOUR / 2, until=lambda: lab.removed, repair=repair)
    assert lab.removed[:1] == ["w-2"]


def test_stale_status_holds_the_worker_until_the_printed_command_is_run(lab):
    faults.cut_power(lab, "w-2")  # LINSTOR does not notice, so its check passes
    lab.advance(REPAIR + 60)
    held = replace(lab)
    held.refused("last-copy")
    assert (lab.grants, "apps/data-1" in held.sentence, WORD in held.sentence) == ([], True, True)
    assert (replace(lab, repairMachines="w-2").exit, lab.removed) == (0, ["w-2"])


def test_ordinary_run_pages_and_advises_a_stop_before_the_word(lab):
    lab.change_pool_spec("w", config="v2")
    faults.not_ready(lab, "w-2")
    lab.advance(REPAIR + 60)
    lab.roll(900)
    (page,) = (page.text for page in lab.urgent if "[last-copy]" in page.text)
    assert (lab.grants, page.index("capi-rollout stop") < page.index(WORD)) == ([], True)


def test_waiver_is_no_proof(lab):
    lab.linstor.volume("single", "w-2")
    kill(lab, "w-2")
    held = replace(lab, waive="last-copy,storage-setup")
    held.refused("last-copy")
    assert (lab.grants, "apps/single" in held.sentence, WORD in held.sentence) == ([], True, True)
    replace(lab, waive="last-copy,storage-setup", repairMachines="w-2", workersTimeout="30m")
    assert lab.removed == ["w-2"]


def test_word_does_not_wipe_a_known_last_copy(lab):
    lab.linstor.volume("single", "w-2")
    kill(lab, "w-2")
    held = replace(lab, repairMachines="w-2")
    held.refused("last-copy")
    assert (lab.grants, "last-copy/apps/single" in held.sentence) == ([], True)


def test_failed_read_is_no_proof(lab):
    kill(lab, "w-2")
    lab.checks = {}
    lab.linstor.get = lambda _path: (503, "")
    held = replace(lab, waive="last-copy")
    held.refused("last-copy")
    assert (lab.grants, "cannot be read" in held.sentence) == ([], True)


def test_probe_that_has_not_run_is_no_proof(lab):
    kill(lab, "w-2")
    replace(lab, preconditions="references").refused("last-copy")
    assert lab.grants == []


def test_word_from_before_the_failure_is_no_proof(lab):
    attend(lab, "w-2")
    run = lab.start(replaceMachine="w-2", repairMachines="w-2", **ENTRY)
    run.publish("Pending")
    lab.advance(10)
    faults.cut_power(lab, "w-2")
    lab.advance(60)
    run.execute(HOUR)
    assert (WORD in run.sentence, lab.grants) == (True, [])


def test_users_own_check_still_holds(lab):
    lab.check(lambda: False)
    kill(lab, "w-2")
    replace(lab).refused("check")
    assert lab.grants == []


@pytest.mark.parametrize("other", ["w-4", "cp-2"])
def test_only_the_word_counts_while_another_machine_is_down(lab, other):
    kill(lab, "w-2", other)  # w-4 shares no volume with w-2
    assert (replace(lab).exit, lab.grants) == (3, [])
    replace(lab, repairMachines="w-2")
    assert lab.removed == ["w-2"]


def test_proof_does_not_count_beside_an_open_replacement(lab):
    lab.linstor.sync = lambda: None
    lab.change_pool_spec("w", config="v2")
    lab.roll(HOUR / 2)
    lab.stop_run()
    kill(lab, "w-3")
    replace(lab, "w-3", workersTimeout="30m")
    assert lab.removed == ["w-1"]


@pytest.mark.parametrize("is_noticed", [True, False])
def test_named_control_plane_machine_needs_the_same_proof(lab, is_noticed):
    del lab.linstor.nodes["cp-2"]
    lab.linstor.join("cp-2", with_disks=True)
    lab.linstor.volume("member", "cp-2", "w-1")
    faults.cut_power(lab, "cp-2")
    if is_noticed:
        lab.linstor.fail("cp-2")
    lab.advance(REPAIR + 60)
    run = replace(lab, "cp-2", workersTimeout="30m")
    assert (lab.removed, "apps/member" in run.sentence) == ((["cp-2"], False) if is_noticed else ([], True))


def test_ready_worker_whose_storage_has_failed_goes_on_the_proof(lab):
    lab.linstor.fail("w-2")
    run = replace(lab)
    assert (run.exit, lab.removed, lab._is_healthy(), lab.fewest_copies) == (0, ["w-2"], True, 1), run.sentence


def test_ready_worker_stays_if_the_storage_has_failed_on_another(lab):
    lab.linstor.fail("w-1")
    replace_machine(lab, "w-2", 900, **ENTRY, waive="last-copy,storage-setup")
    assert lab.grants == []
    assert any("not proven" in page.text and WORD in page.text for page in lab.urgent)


def test_word_for_a_ready_worker_does_not_wipe_what_a_later_disk_failure_has_made_a_last_copy(lab):
    lab.linstor.fail("w-4")  # the check fails from the start, so the word postpones it
    lab.seconds_of[BEFORE] = 120
    lab.after(90, lab.linstor.fail, "w-1")
    replace_machine(lab, "w-2", 900, **ENTRY, repairMachines="w-2")
    assert (len(lab.called(BEFORE)), lab.grants) == (1, [])
    assert any("[last-copy]" in page.text and "apps/data-1" in page.text for page in lab.urgent)


def test_word_beside_an_open_replacement_does_not_wipe_the_copy_that_it_waits_for(lab):
    lab.linstor.sync = lambda: None
    lab.change_pool_spec("w", config="v2")
    lab.roll(HOUR / 2)
    lab.stop_run()
    kill(lab, "w-2")
    run = replace_machine(lab, "w-2", 900, **ENTRY, repairMachines="w-2")
    assert (lab.removed, "apps/data-1" in run.logged("last-copy")) == (["w-1"], True), run.log


def test_run_waits_quietly_until_the_storage_can_have_noticed(lab):
    faults.not_ready(lab, "w-2")
    lab.at(150, lambda: lab.linstor.fail("w-2"))
    lab.advance(35)
    run = replace(lab, repairAfter="30s")
    assert (run.exit, lab.urgent) == (0, []), run.sentence
    assert 150 < lab.granted_at("w-2") < 300


def test_no_proof_counts_in_the_first_minute(lab):
    faults.not_ready(lab, "w-2")
    lab.linstor.fail("w-2")
    lab.checks, lab.seconds_of[BEFORE] = {}, 0
    lab.advance(31)
    run = replace(lab, repairAfter="1s")
    assert (run.exit, "may not have noticed" in run.log) == (0, True)


def run_for_health_check(lab: OnLinstor, *, is_noticed: bool):
    add_health_check(lab, "w", {"cluster.x-k8s.io/deployment-name": "w"}, 20, 0)
    lab.plan("w-5", provision=200)
    faults.cut_power(lab, "w-2")
    if is_noticed:
        lab.linstor.fail("w-2")
    lab.advance(90)
    return lab.roll(2 * HOUR, repair="true", repairAfter="1h")


def test_health_check_replaces_a_proven_worker_without_repair_after(lab):
    run = run_for_health_check(lab, is_noticed=True)
    assert (run.exit, lab.removed, lab.urgent, lab._is_healthy()) == (0, ["w-2"], [], True), run.sentence
    assert lab.granted_at("w-2") < 300


def test_health_check_pages_with_a_command_that_works_if_nothing_is_proven(lab):
    held = run_for_health_check(lab, is_noticed=False)
    held.refused("last-copy")
    assert (lab.removed, WORD in held.sentence) == ([], True)
    assert (replace(lab, repairMachines="w-2", repairAfter="1h").exit, lab.removed) == (0, ["w-2"])


@pytest.mark.parametrize("has_noticed", [True, False])
def test_member_that_a_health_check_wants_deleted_needs_the_same_proof(lab, has_noticed):
    lab.upgrade_provider("talos", "0.6")
    add_health_check(lab, "cp", {"cluster.x-k8s.io/control-plane": ""}, 120)
    lab.advance(60)
    del lab.linstor.nodes["cp-2"]
    lab.linstor.join("cp-2", with_disks=True)
    lab.linstor.volume("member", "cp-2", "w-1")
    faults.cut_power(lab, "cp-2")
    if has_noticed:
        lab.linstor.fail("cp-2")
    lab.advance(REPAIR + 60)
    run = lab.roll(HOUR, repair="true")
    assert lab.removed == (["cp-2"] if has_noticed else []), run.sentence
    assert ("apps/member" in run.sentence) != has_noticed
