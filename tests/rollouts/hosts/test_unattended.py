"""Rollouts on hosts without a BMC that need nobody, and the holds before the first permit."""

from dataclasses import replace

import pytest

from guards.core.evidence import NoAnswerReason
from guards.parameters import RebootMode
from guards.simulator import faults
from guards.talos.ports import BadCredential, NoCredential
from tests.rollouts.hosts.scenes import PARAMETERS, SOON, Scene
from tests.support.rollouts.homelab import BY_HAND, SEVEN, Homelab

pytestmark = [pytest.mark.thorough, pytest.mark.usefixtures("quick_hosts")]

HELD = 150
"""Seconds for which a test watches a hold. An unheld machine goes within ten."""


def test_seven_machines_are_replaced_on_their_own_hosts_with_one_forced_reboot_each():
    lab = Homelab("cp", *SEVEN["workers"], **SEVEN)
    before = {(machine.hostname, machine.address) for machine in lab.machines()}
    old_installations = [host.installation for host in lab.sidero.hosts]

    lab.run(**PARAMETERS).succeeded()

    requests = [request for host in lab.sidero.hosts for request in host.requests]
    assert len(lab.removed) == 7
    assert [request.installation for request in requests] == old_installations
    assert {request.mode for request in requests} == {RebootMode.FORCE}
    assert not any(request.bound for request in requests)
    assert [host.wipes for host in lab.sidero.hosts] == [1] * 7
    assert {(machine.hostname, machine.address) for machine in lab.machines()} == before
    assert lab.judge.peak == 1
    assert lab.urgent == []


def test_host_is_rebooted_soon_after_its_release_and_reboot_mode_is_ignored():
    lab = Scene()
    lab.run(rebootMode="default", maxRemediations="0").succeeded()
    (request,) = lab.freed.requests
    assert request.mode is RebootMode.FORCE
    assert request.at - lab.released_at < SOON
    assert lab.reboot_requests == {"w-1": 1}


def test_second_commit_reboots_the_second_installation_of_the_same_host():
    lab = Homelab("w", control_planes=1, workers={"w": 1})
    lab.run(**PARAMETERS).succeeded()
    second = lab.host("w-1").installation
    lab.commit("w")
    lab.advance(3)

    lab.run(**PARAMETERS).succeeded()

    _, request = lab.host("w-1").requests
    assert request.installation == second
    assert not request.bound
    assert lab.urgent == []


@pytest.mark.parametrize("parameters", [{}, {"rebootFreed": "false"}, BY_HAND], ids=["set", "not set", "waived"])
def test_host_with_a_bmc_gets_no_request_and_no_page(parameters):
    lab = Scene()
    lab.freed.bmc = True
    lab.when_released(lab.stop_sidero)
    lab.when_released(lab.start_sidero, delay=150)
    lab.run(**parameters).succeeded()
    assert lab.reboot_requests == {}
    assert lab.urgent == []


def test_host_with_a_bmc_need_not_answer_before_the_permit():
    lab = Scene()
    lab.freed.bmc = True
    lab.host_client.credential_error = NoCredential("no talosconfig")
    lab.run().succeeded()


@pytest.mark.parametrize("name", ["w-1", "cp-1"])
def test_without_the_setting_no_machine_goes_and_the_hold_names_the_setting(name):
    lab = Scene(name)
    run = lab.run(HELD, rebootFreed="false")
    assert lab.grants == []
    assert "rebootFreed: true" in run.logged("host-power")
    assert lab.freed.uuid in run.logged("host-power")


@pytest.mark.parametrize(
    ("field", "value"),
    [
        ("credential_error", NoCredential("no talosconfig")),
        ("credential_error", BadCredential("the client certificate has expired")),
        ("roles", ("os:reader",)),
    ],
    ids=["missing", "expired", "may not reboot"],
)
def test_unusable_credential_holds_the_permit_until_it_is_replaced(field, value):
    lab = Scene()
    usable = getattr(lab.host_client, field)
    setattr(lab.host_client, field, value)
    lab.after(HELD, setattr, lab.host_client, field, usable)

    run = lab.run(until=lambda: lab.freed.requests)

    assert run.logged("host-power")
    assert lab.granted_at("w-1") > HELD
    assert lab.reboot_requests == {"w-1": 1}


@pytest.mark.parametrize(
    "why", [NoAnswerReason.UNREACHABLE, NoAnswerReason.UNKNOWN_AUTHORITY], ids=["dead", "maintenance mode"]
)
def test_host_that_does_not_answer_holds_the_permit_until_it_does(why):
    lab = Scene()
    faults.fail_talos_api(lab, "w-1", why)
    lab.after(HELD, faults.fail_talos_api, lab, "w-1", None)

    run = lab.run()

    assert lab.freed.uuid in run.logged("host-power")
    assert lab.granted_at("w-1") > HELD
    run.succeeded()


@pytest.mark.parametrize("silent", ["cp-3", "w-1"])
def test_first_permit_waits_for_the_host_of_every_machine_that_is_to_be_replaced(silent):
    lab = Homelab("cp", "w", workers={"w": 1})
    faults.fail_talos_api(lab, silent, NoAnswerReason.UNREACHABLE)
    run = lab.run(HELD, **PARAMETERS)
    assert lab.grants == []
    assert lab.host(silent).uuid in run.logged("host-power")


def test_host_of_a_machine_that_stays_need_not_answer():
    lab = Scene(control_planes=3)
    faults.fail_talos_api(lab, "cp-3", NoAnswerReason.UNREACHABLE)
    lab.run().succeeded()


def test_host_that_answers_with_another_uuid_holds_the_permit():
    lab = Scene()
    answer = lab.host_client._installation
    lab.host_client._installation = lambda address: replace(answer(address), host_uuid="another")
    run = lab.run(HELD)
    assert lab.grants == []
    assert lab.freed.uuid in run.logged("host-power")


@pytest.mark.parametrize("bmc", [False, True], ids=["no BMC", "BMC"])
def test_template_with_server_ref_holds_the_permit_although_a_spare_exists(bmc):
    lab = Scene()
    lab.freed.bmc = bmc
    lab.sidero.add("w")
    templates, spec = lab._templates, {"template": {"spec": {"serverRef": {"kind": "Server", "name": lab.freed.uuid}}}}
    lab._templates = lambda: [template | {"spec": spec} for template in templates()]
    run = lab.run(HELD)
    assert lab.grants == []
    assert "serverRef" in run.logged("host-match")


@pytest.mark.parametrize("wiped", [False, True], ids=["not wiped", "wiped"])
def test_host_freed_by_a_scale_down_is_a_spare_only_once_it_is_wiped(wiped):
    lab = Homelab(control_planes=1, workers={"w": 2})
    lab.change_pool_spec("w", replicas=1)
    lab.advance(30)
    (gone,), (staying,) = lab.removed, lab.machines(lab.pool("w"))
    if wiped:
        lab.press_reset(gone)
    faults.fail_talos_api(lab, staying.name, NoAnswerReason.UNREACHABLE)
    lab.commit("w")
    lab.advance(100)

    run = lab.run(HELD, until=lambda: staying.name in lab.removed, **PARAMETERS)

    assert (staying.name in lab.removed) is wiped
    assert lab.host(gone).uuid not in run.logged("host-power")
    assert lab.reboot_requests == {}
