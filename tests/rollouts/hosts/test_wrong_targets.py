"""What a run never reboots: a bound Server, another host, another installation, or a host that it has not freed."""

import pytest

from guards.core.evidence import NoAnswerReason
from guards.simulator import faults
from tests.rollouts.hosts.scenes import PARAMETERS, RESEND, SOON, Scene
from tests.support.rollouts.homelab import Homelab
from tests.support.simulator import extra_faults
from tests.support.simulator.hosts import FIRMWARE, WIPE

pytestmark = pytest.mark.thorough

VIRTUAL = "10.90.0.100"
WATCHED = 100
"""Seconds for which a test watches that no request is sent. Otherwise one is sent within twenty."""
REINSTALLED = FIRMWARE + WIPE + 30


# Too early


@pytest.mark.parametrize("stage", [pytest.param("drain", marks=pytest.mark.deep), "shutdown", "finalize"])
def test_host_is_not_rebooted_while_its_machine_exists(stage):
    lab = Scene()
    lab.plan("w-1", **{stage: RESEND + 30})
    gone_at = []
    lab.schedule_when(lambda: lab.machine("w-1") is None, lambda: gone_at.append(lab.seconds))
    lab.run().succeeded()
    assert lab.requested_at[0] >= gone_at[0]
    assert lab.urgent == []


def keep_binding(lab: Scene) -> None:
    bindings, reference = lab._bindings, {"namespace": "other", "name": "stranger"}
    lab._bindings = lambda: [
        *bindings(),
        {"metadata": {"name": lab.freed.uuid}, "spec": {"metalMachineRef": reference}},
    ]


def delete_server(lab: Scene) -> None:
    def read_as_deleted(read):
        return lambda item: read(item | {"metadata": item["metadata"] | {"deletionTimestamp": "2026-01-05T00:00:00Z"}})

    listed = lab.list
    lab.list = lambda kind, namespace, labels, read: listed(
        kind, namespace, labels, read_as_deleted(read) if kind.name == "Server" else read
    )


NOT_FREE = {
    "being deleted": delete_server,
    "not accepted": lambda lab: setattr(lab.freed, "accepted", False),
    "in use": lambda lab: setattr(lab.freed, "in_use", True),
    "being wiped": lambda lab: setattr(lab.freed, "wiping", True),
    "clean": lambda lab: setattr(lab.freed, "clean", True),
    "given a BMC": lambda lab: setattr(lab.freed, "bmc", True),
    "ServerBinding": keep_binding,
    "serverRef": lambda lab: lab.server_references.update(stranger=lab.freed.uuid),
}


@pytest.mark.parametrize("moment", [pytest.param(Scene.when_released, marks=pytest.mark.deep), Scene.when_recorded])
@pytest.mark.parametrize("state", NOT_FREE)
def test_server_that_is_not_free_is_not_rebooted_although_its_old_installation_answers(state, moment):
    lab, changed = Scene(), []
    lab.sidero_node = None

    def change() -> None:
        lab.release_and_stop_sidero()
        changed.append(NOT_FREE[state](lab))

    moment(lab, change)
    lab.run(WATCHED)
    assert changed
    assert lab.reboot_requests == {}


def test_request_that_was_withheld_after_its_record_is_sent_once_the_server_is_free_again():
    lab = Scene()
    lab.when_recorded(lambda: lab.server_references.update(stranger=lab.freed.uuid))
    lab.when_released(lab.server_references.clear, delay=60)
    lab.run().succeeded()
    assert lab.reboot_requests == {"w-1": 1}


def test_server_that_is_not_free_uses_up_no_request():
    lab = Scene()
    lab.when_released(lambda: lab.server_references.update(stranger=lab.freed.uuid))
    lab.when_released(lab.server_references.clear, delay=30)
    lab.run(until=lambda: lab.freed.requests)
    assert lab.requested_at[0] - lab.released_at < 30 + SOON


def test_server_that_is_bound_without_a_wipe_is_not_rebooted():
    lab = Scene()
    lab.when_recorded(lambda: (lab.advance(10), lab.sidero.bind(lab.freed, lab.machine("w-2"))))
    lab.run(RESEND + WATCHED)
    assert lab.freed.machine is lab.machine("w-2")
    assert lab.reboot_requests == {}


# Another host or installation at the address


def test_virtual_address_that_another_host_holds_is_passed_over():
    lab = Scene("cp-1")
    extra_faults.virtual_address(lab, VIRTUAL, listed_by="cp-1", answered_by="cp-2")
    lab.run().succeeded()
    assert lab.reboot_requests == {"cp-1": 1}


def test_virtual_address_that_moves_after_the_permit_is_passed_over():
    lab = Scene("cp-1")
    extra_faults.virtual_address(lab, VIRTUAL, listed_by="cp-1", answered_by="cp-1")
    lab.on_removal("cp-1", lab.virtual_ip_holders.update, {VIRTUAL: "cp-2"})
    lab.run().succeeded()
    assert lab.reboot_requests == {"cp-1": 1}


def test_host_that_has_taken_over_the_address_is_not_rebooted():
    lab = Scene(control_planes=3)
    lab.when_released(lambda: lab.virtual_ip_holders.update({lab.freed.address: "cp-2"}))
    lab.run(RESEND + WATCHED)
    assert lab.reboot_requests == {}
    assert lab.freed.uuid in lab.pages[0].text


def test_clone_with_the_same_installation_id_on_another_host_is_not_rebooted():
    lab = Scene(control_planes=3)
    lab.host("cp-2").installation = lab.freed.installation
    lab.when_released(lambda: lab.virtual_ip_holders.update({lab.freed.address: "cp-2"}))
    lab.run(WATCHED)
    assert lab.reboot_requests == {}


def test_another_installation_on_the_freed_host_is_not_rebooted():
    lab = Scene()
    lab.when_released(lambda: setattr(lab.freed, "installation", "installed by somebody else"))
    lab.run(RESEND + WATCHED)
    assert lab.reboot_requests == {}
    assert lab.freed.uuid in lab.pages[0].text


@pytest.mark.parametrize("moment", [Scene.when_connected, Scene.when_recorded])
def test_pod_that_freezes_until_the_successor_runs_does_not_reboot_it(moment):
    lab = Scene()
    moment(lab, lambda: (lab.press_reset("w-1"), lab.advance(REINSTALLED)))
    lab.run().succeeded()
    assert lab.reboot_requests == {}
    assert lab.urgent == []


def test_record_of_an_earlier_run_does_not_cover_a_successor_that_left_without_a_permit():
    lab = Scene()
    lab.run(until=lambda: lab.freed.machine is None)
    lab.stop_run()
    lab.press_reset("w-1")
    lab.advance(REINSTALLED)
    assert lab.freed.machine is lab.machine("w-2")
    faults.delete(lab, "w-2")
    lab.advance(30)

    lab.run(RESEND + WATCHED, acknowledge="true")

    assert lab.reboot_requests == {}


# Hosts that the run has not freed


def test_host_freed_by_a_scale_down_is_only_logged():
    lab = Scene(workers={"w": 1, "shrinking": 2})
    lab.on_ready("w-2", lab.change_pool_spec, "shrinking", replicas=1)
    run = lab.run()
    run.succeeded()
    assert lab.reboot_requests == {"w-1": 1}
    assert lab.host(lab.removed[1]).uuid in run.logged("freed-host")
    assert lab.urgent == []


def test_scale_down_in_the_same_commit_as_an_upgrade_reboots_only_the_host_of_the_replaced_machine():
    lab = Homelab("w", workers={"w": 2})
    lab.change_pool_spec("w", replicas=1)
    lab.advance(3)
    lab.run(**PARAMETERS).succeeded()
    assert len(lab.removed) == 2
    assert lab.reboot_requests == {lab.removed[1]: 1}


def test_permitted_removal_that_a_commit_turns_into_a_scale_down_reboots_no_host():
    lab = Scene()
    lab.plan("w-1", drain=20)
    lab.check_fails_after_a_removal()  # keeps the record open
    lab.on_removal("w-1", lab.after, 5, lab.change_pool_spec, "w", replicas=0)
    lab.run(WATCHED)
    assert lab.freed.machine is None
    assert lab.reboot_requests == {}


@pytest.mark.parametrize("remove", [faults.delete, Scene.override], ids=["deleted", "override"])
def test_identified_host_whose_machine_left_without_a_permit_is_not_rebooted_and_pages_at_once(remove):
    lab = Scene()
    lab.check(lambda: bool(lab.removed))
    lab.after(60, remove, lab, "w-1")
    lab.run(60 + WATCHED)
    assert not lab.judge.removals["w-1"].permitted
    assert lab.reboot_requests == {}
    (page,) = lab.pages
    assert lab.freed.uuid in page.text
    assert page.at - lab.released_at < SOON


def test_machine_that_is_deleted_after_its_permit_was_revoked_left_without_a_permit():
    lab = Scene()
    lab.stall("w")
    lab.check(lambda: not lab.grants or bool(lab.removed))
    lab.on_grant(faults.delete, lab, "w-1", delay=150)
    lab.run(until=lambda: lab.seconds > lab.released_at + WATCHED)
    assert not lab.judge.removals["w-1"].permitted
    assert lab.reboot_requests == {}


@pytest.mark.parametrize("name", ["w-1", "cp-1"])
def test_machine_that_is_deleted_after_the_run_was_stopped_left_without_a_permit(name):
    lab = Scene(name)
    lab.stall(name.partition("-")[0])
    lab.run(until=lambda: lab.grants)
    lab.stop_run()
    lab.advance(120)
    assert lab.removed == []
    faults.delete(lab, name)
    lab.advance(30)

    lab.run(WATCHED, acknowledge="true")

    assert lab.reboot_requests == {}
    assert "exists elsewhere" in lab.pages[0].text


def test_no_host_is_rebooted_after_a_restore_of_the_management_cluster():
    lab = Scene()
    lab.run(until=lambda: lab.freed.machine is None)
    lab.simulated_restore_evidence = "the resourceVersion went back"
    lab.rerun(WATCHED)
    assert lab.reboot_requests == {}


def test_host_that_could_not_be_identified_before_the_permit_is_not_rebooted_although_it_answers_later():
    lab = Scene()
    faults.fail_talos_api(lab, "w-1", NoAnswerReason.UNREACHABLE)
    lab.plan("w-1", drain=RESEND + 30)
    lab.run(until=lambda: lab.seconds > lab.released_at + WATCHED, waive="host-power")
    assert lab.reboot_requests == {}
    (page,) = lab.pages
    assert lab.freed.uuid in page.text
    assert page.at - lab.released_at < SOON


def test_later_run_without_the_setting_does_not_act_on_the_record():
    lab = Scene()
    lab.run(until=lambda: lab.freed.machine is None)
    lab.rerun(WATCHED, rebootFreed="false", waive="host-power")
    assert lab.reboot_requests == {}
    assert lab.freed.uuid in lab.pages[0].text


def test_host_is_not_rebooted_if_an_override_removed_its_machine_after_the_permit_had_lapsed():
    lab = Scene()
    lab.stall("w")
    lab.run(until=lambda: lab.grants)
    lab.stop_run()
    lab.advance(150)
    lab.override("w-1")
    lab.advance(90)
    lab.run(300, acknowledge="true")
    assert "w-1" in lab.removed
    assert lab.reboot_requests == {}
