"""The simulated Talos API: the machines' responses and the client credential."""

from datetime import timedelta

import pytest

from guards.core.evidence import EtcdView, FailedQuery, NoAnswerReason, TalosAnswer, TalosTarget
from guards.kube.access import MACHINE
from guards.simulator import LAB, SimulatedTalos, Simulation, faults
from guards.simulator.timing import NEVER
from guards.talos.ports import BadCredential, NoCredential, NotConnected, TalosMachines
from tests.support.simulator import extra_faults
from tests.support.simulator.machines import answer, reboot, target
from tests.support.simulator.reading import NAMESPACE

CP, WORKERS = "homelab-cp", "homelab-workers"
ALL = [*(f"{CP}-{n}" for n in (1, 2, 3)), *(f"{WORKERS}-{n}" for n in (1, 2, 3))]


@pytest.fixture
def simulation() -> Simulation:
    return Simulation(timings=LAB)


@pytest.fixture
def talos(simulation: Simulation) -> SimulatedTalos:
    return SimulatedTalos(simulation)


def why(talos: SimulatedTalos, asked: TalosTarget) -> NoAnswerReason:
    found = answer(talos, asked)
    assert isinstance(found, FailedQuery)
    return found.reason


def test_simulated_talos_client_has_a_credential_with_the_os_operator_role(talos: SimulatedTalos) -> None:
    door: TalosMachines = talos
    assert door.credential().roles == ("os:operator",)


def test_every_machine_reports_address_hostname_stage_and_version(
    simulation: Simulation, talos: SimulatedTalos
) -> None:
    targets = [target(simulation, name) for name in ALL]
    found = talos.ask(targets)
    assert found.begun_at == simulation.now()
    assert list(found.machines) == [t.uid for t in targets]
    assert list(found.etcd) == [t.uid for t in targets[:3]], "control plane only"
    for asked in targets:
        said = found.machines[asked.uid]
        assert isinstance(said, TalosAnswer)
        assert (said.address, said.hostname, said.stage) == (asked.addresses[0], asked.node_name, "running")
        assert said.version == "v1.12.0"
        assert said.boot_time < simulation.now().timestamp()
        os_image = simulation.get(MACHINE, NAMESPACE, asked.name)["status"]["nodeInfo"]["osImage"]
        assert said.version in os_image


def test_machine_addresses_are_the_same_in_both_api_versions(simulation: Simulation) -> None:
    addresses = [target(simulation, name).addresses for name in ALL]
    assert addresses == [(f"10.90.1.{n}",) for n in range(1, 7)]
    old = Simulation(timings=LAB, api="v1beta1")
    assert [target(old, name).addresses for name in ALL] == addresses
    hostnames = [a for a in old.get(MACHINE, NAMESPACE, ALL[0])["status"]["addresses"] if a["type"] == "Hostname"]
    assert hostnames == [{"type": "Hostname", "address": ALL[0]}]


def test_talos_api_of_a_new_machine_goes_from_an_untrusted_certificate_to_booting_to_running(
    simulation: Simulation, talos: SimulatedTalos
) -> None:
    """A machine reports "running" only after its boot, and has an address only once its infrastructure is ready."""
    address = target(simulation, f"{WORKERS}-1").addresses
    simulation.change_pool_spec(WORKERS, config=f"{WORKERS}-2")
    said: list[str] = []

    def poll() -> None:
        machine = simulation.machine(f"{WORKERS}-4")
        if machine is None:
            return
        asked = target(simulation, machine.name)
        by_address = answer(talos, TalosTarget(asked.uid, asked.name, "", address, is_control_plane=False))
        state = by_address.reason.value if isinstance(by_address, FailedQuery) else by_address.stage
        known = "listed" if asked.addresses else "unlisted"
        if said[-1:] != [f"{known} {state}"]:
            said.append(f"{known} {state}")

    simulation.event_callbacks.append(poll)
    simulation.advance(60)
    assert said == ["unlisted unknown authority", "listed booting", "listed running"]


def test_deleted_machine_is_unreachable_once_it_shuts_down(simulation: Simulation, talos: SimulatedTalos) -> None:
    asked = target(simulation, f"{WORKERS}-1")
    simulation.plan(f"{WORKERS}-1", drain=10, shutdown=100)
    faults.delete(simulation, f"{WORKERS}-1")
    simulation.advance(5)
    assert isinstance(answer(talos, asked), TalosAnswer), "it drains"
    simulation.advance(15)
    assert why(talos, asked) is NoAnswerReason.UNREACHABLE


def test_deleted_machine_without_a_node_also_becomes_unreachable(simulation: Simulation, talos: SimulatedTalos) -> None:
    simulation.plan(f"{WORKERS}-4", boot=NEVER, shutdown=100)
    simulation.change_pool_spec(WORKERS, config=f"{WORKERS}-2")
    simulation.advance(60)
    asked = target(simulation, f"{WORKERS}-4")
    assert isinstance(answer(talos, asked), TalosAnswer)
    faults.delete(simulation, f"{WORKERS}-4")
    simulation.advance(5)
    assert why(talos, asked) is NoAnswerReason.UNREACHABLE


@pytest.mark.parametrize("silence", list(NoAnswerReason))
def test_machine_that_does_not_answer_gives_the_same_failure_for_talos_and_etcd_queries(
    simulation: Simulation, talos: SimulatedTalos, silence: NoAnswerReason
) -> None:
    asked = target(simulation, f"{CP}-2")
    faults.fail_talos_api(simulation, f"{CP}-2", silence)
    found = talos.ask([asked, target(simulation, f"{CP}-1")])
    for said in (found.machines[asked.uid], found.etcd[asked.uid]):
        assert isinstance(said, FailedQuery)
        assert said.reason is silence
        assert "10.90.1.2" in said.message
    assert sum(isinstance(said, TalosAnswer) for said in found.machines.values()) == 1
    faults.fail_talos_api(simulation, f"{CP}-2", None)
    assert isinstance(answer(talos, asked), TalosAnswer)


def test_powered_off_machine_is_unreachable(simulation: Simulation, talos: SimulatedTalos) -> None:
    asked = target(simulation, f"{WORKERS}-1")
    faults.cut_power(simulation, f"{WORKERS}-1")
    assert why(talos, asked) is NoAnswerReason.UNREACHABLE


def test_machine_without_an_address_is_not_queried(simulation: Simulation, talos: SimulatedTalos) -> None:
    assert why(talos, TalosTarget("uid", "none", "", (), is_control_plane=False)) is NoAnswerReason.NOT_ASKED


def test_talos_query_uses_the_first_machine_address_that_responds(
    simulation: Simulation, talos: SimulatedTalos
) -> None:
    asked = target(simulation, f"{WORKERS}-1")
    second = TalosTarget(
        asked.uid, asked.name, asked.node_name, ("10.90.99.1", *asked.addresses), is_control_plane=False
    )
    said = answer(talos, second)
    assert isinstance(said, TalosAnswer)
    assert said.address == asked.addresses[0]


def test_query_to_a_machines_virtual_ip_can_be_answered_by_a_different_machine(
    simulation: Simulation, talos: SimulatedTalos
) -> None:
    extra_faults.virtual_address(simulation, "10.90.0.1", listed_by=f"{CP}-1", answered_by=f"{CP}-2")
    asked = target(simulation, f"{CP}-1")
    assert asked.addresses == ("10.90.0.1", "10.90.1.1")
    said = answer(talos, asked)
    assert isinstance(said, TalosAnswer)
    assert (said.address, said.hostname) == ("10.90.0.1", f"{CP}-2")


def test_credential_is_valid_for_a_year_and_rejected_after_expiry(
    simulation: Simulation, talos: SimulatedTalos
) -> None:
    assert talos.credential().not_after == simulation.now() + timedelta(days=365)
    talos.not_after, talos.roles = simulation.now() + timedelta(minutes=9), ("os:admin",)
    assert talos.credential().roles == ("os:admin",)
    simulation.advance(9 * 60)
    with pytest.raises(BadCredential, match="expired"):
        talos.credential()


@pytest.mark.parametrize("error", [NoCredential("no key default.homelab"), BadCredential("not PEM")])
def test_no_machine_is_queried_or_rebooted_without_a_usable_credential(
    simulation: Simulation, talos: SimulatedTalos, error: NoCredential | BadCredential
) -> None:
    talos.credential_error = error
    with pytest.raises(type(error)):
        talos.credential()
    assert why(talos, target(simulation, f"{WORKERS}-1")) is NoAnswerReason.NOT_ASKED
    with pytest.raises(NotConnected, match=str(error)):
        reboot(simulation, talos, f"{WORKERS}-1")
    assert simulation.reboot_times_by_uid == {}
    talos.credential_error = None
    assert isinstance(talos.ask([target(simulation, f"{CP}-1")]).etcd.popitem()[1], EtcdView)
