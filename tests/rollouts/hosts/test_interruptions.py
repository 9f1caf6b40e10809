"""Repeated requests, lost answers, killed pods and later runs: only the old installation is ever rebooted."""

from collections.abc import Callable
from itertools import count, pairwise

import pytest

from guards.kube.errors import Unreachable
from guards.simulator import faults
from guards.talos.ports import OutcomeUnknown, RequestRejected
from tests.rollouts.hosts.scenes import PARAMETERS, RESEND, SOON, TIMEOUT, Scene
from tests.support.driver import Killed
from tests.support.rollouts.homelab import BY_HAND, SEVEN, Homelab

pytestmark = [pytest.mark.thorough, pytest.mark.usefixtures("quick_hosts")]

SIDES = pytest.mark.parametrize("arrives", [False, True], ids=["before", "after"])


def fail(error: BaseException, *, arrives: bool) -> Callable[[Callable[[], object]], None]:
    def wrapper(send: Callable[[], object]) -> None:
        if arrives:
            send()
        raise error

    return wrapper


def kill_at_write(lab: Homelab, number: int, *, arrives: bool, outage: float = 0) -> list[str]:
    """Kill the pod at the write with this number. The list receives the kind that was written."""
    killed, numbers = [], count()

    def write(body, send):
        if next(numbers) != number:
            return send()
        killed.append(body["kind"])
        if arrives:
            send()
        lab.advance(outage)
        raise Killed

    lab.around_write = write
    return killed


def kill_at_every_write(new_lab: Callable[[], Homelab], *, arrives: bool, outage: float = 0) -> None:
    kinds = set()
    for number in count():
        lab = new_lab()
        old_installations = {host.hostname: host.installation for host in lab.sidero.hosts}
        killed = kill_at_write(lab, number, arrives=arrives, outage=outage)
        print(f"=== killed at write {number}")
        run = lab.run(**PARAMETERS)
        requests = [(host.hostname, each) for host in lab.sidero.hosts for each in host.requests]
        assert not any(request.bound for _, request in requests), number
        assert all(request.installation == old_installations[name] for name, request in requests), number
        assert lab.reboot_requests == dict.fromkeys(lab.removed, 1), number
        assert lab.urgent == [], number
        run.succeeded()
        if not killed:
            break
        kinds.update(killed)
    assert kinds == {"Lease", "RolloutPermit"}


@pytest.mark.parametrize("outage", [0, pytest.param(150, marks=pytest.mark.deep)])
@pytest.mark.parametrize(
    ("name", "arrives"),
    [
        pytest.param("w-1", False, id="w-1-before"),
        pytest.param("cp-1", True, id="cp-1-after"),
        pytest.param("w-1", True, id="w-1-after", marks=pytest.mark.deep),
        pytest.param("cp-1", False, id="cp-1-before", marks=pytest.mark.deep),
    ],
)
def test_pod_killed_at_any_write_reboots_the_old_installation_once_and_finishes(name, outage, arrives):
    kill_at_every_write(lambda: Scene(name), arrives=arrives, outage=outage)


@pytest.mark.deep
@SIDES
def test_pod_killed_at_any_write_of_seven_replacements_reboots_each_old_installation_once_and_finishes(arrives):
    kill_at_every_write(lambda: Homelab("cp", *SEVEN["workers"], **SEVEN), arrives=arrives)


@SIDES
@pytest.mark.parametrize("name", ["w-1", pytest.param("cp-1", marks=pytest.mark.deep)])
@pytest.mark.parametrize("error", [Killed(), OutcomeUnknown("connection reset")], ids=["killed", "no answer"])
def test_request_of_unknown_outcome_is_repeated_only_if_it_was_lost(error, name, arrives):
    lab = Scene(name)
    lab.around_request(fail(error, arrives=arrives))
    lab.run().succeeded()
    (requested_at,) = lab.requested_at
    assert (requested_at - lab.released_at >= RESEND) is not arrives
    assert lab.urgent == []


def test_refused_request_is_repeated():
    lab = Scene()
    lab.around_request(fail(RequestRejected("PermissionDenied"), arrives=False))
    lab.run().succeeded()
    assert lab.reboot_requests == {"w-1": 1}


@SIDES
def test_no_request_follows_a_record_whose_write_failed(arrives):
    lab, failed_at = Scene(), []

    def write(body, send):
        lab.around_write = lambda body, send: send()
        failed_at.append(lab.seconds)
        fail(Unreachable("connection reset"), arrives=arrives)(send)

    lab.when_connected(lambda: setattr(lab, "around_write", write))
    lab.run().succeeded()
    (requested_at,) = lab.requested_at
    assert requested_at > failed_at[0]


def test_no_permit_is_granted_until_the_lease_has_the_installation():
    lab, refused = Scene(), []

    def write(body, send):
        if body["kind"] == "Lease" and lab.freed.installation in repr(body) and lab.seconds < 20:
            refused.append(lab.seconds)
            raise Unreachable("connection reset")
        return send()

    lab.around_write = write
    lab.run(until=lambda: lab.grants)
    assert refused
    assert lab.granted_at("w-1") >= 20


def test_request_without_effect_is_repeated_after_two_minutes():
    lab = Scene()
    lab.freed.drops_requests = 1
    lab.run().succeeded()
    first, second = lab.requested_at
    assert RESEND <= second - first < RESEND + SOON
    assert lab.urgent == []


def test_pod_that_is_killed_after_each_request_keeps_the_pause_and_the_limit():
    lab = Scene()
    lab.freed.drops_requests = 9
    receive = lab.sidero.request_reboot
    lab.sidero.request_reboot = lambda host, mode: fail(Killed(), arrives=True)(lambda: receive(host, mode))
    lab.run(4 * RESEND + SOON)
    assert len(lab.requested_at) == 3
    assert min(later - earlier for earlier, later in pairwise(lab.requested_at)) >= RESEND


# Later runs


@pytest.mark.parametrize("name", ["w-1", pytest.param("cp-1", marks=pytest.mark.deep)])
@pytest.mark.parametrize("moment", ["removed", "released", "requested"])
def test_later_run_continues_from_the_record(moment, name):
    lab = Scene(name)
    reached = {
        "removed": lambda: lab.removed,
        "released": lambda: lab.freed.machine is None,
        "requested": lambda: lab.freed.requests,
    }
    lab.run(until=reached[moment])
    lab.stop_run()
    lab.advance(20)
    lab.run(acknowledge="true").succeeded()
    assert lab.reboot_requests == {name: 1}
    assert lab.pages == []


@pytest.mark.parametrize("pool", ["w", "cp"], ids=["the last machine", "the first of three"])
def test_later_run_reboots_a_host_for_which_a_machine_has_waited_longer_than_the_timeout(pool):
    lab = Homelab(pool, workers={"w": 1})
    lab.run(until=lambda: lab.removed, **PARAMETERS)
    lab.stop_run()
    lab.advance(2 * TIMEOUT)
    lab.run(acknowledge="true", **PARAMETERS).succeeded()
    assert lab.reboot_requests == dict.fromkeys(lab.removed, 1)
    assert not any("[freed-host]" in page.text for page in lab.urgent)


def test_later_run_waits_for_the_button_although_a_machine_has_waited_longer_than_the_timeout():
    lab = Scene()
    lab.run(until=lambda: lab.pages, **BY_HAND)
    lab.stop_run()
    lab.advance(2 * TIMEOUT)
    lab.after(60, lab.press_reset, "w-1")
    lab.run(acknowledge="true", **BY_HAND).succeeded()


@pytest.mark.parametrize(("fault", "value", "requests"), [("drops_requests", 9, 3), ("disk_first", True, 1)])
def test_later_run_sends_no_request_that_the_earlier_one_would_not_have_sent(fault, value, requests):
    lab = Scene()
    setattr(lab.freed, fault, value)
    lab.run(until=lambda: lab.pages)
    lab.rerun(RESEND + SOON)
    assert lab.reboot_requests == {"w-1": requests}


def test_host_is_still_rebooted_after_a_machine_health_check_has_deleted_the_waiting_successor():
    lab = Scene()
    lab.when_released(lab.release_and_stop_sidero)
    lab.when_released(lambda: faults.delete(lab, "w-2"), delay=30)
    lab.when_released(lab.start_sidero, delay=90)
    lab.run().succeeded()
    assert lab.freed.machine is lab.machine("w-3")
    assert lab.reboot_requests == {"w-1": 1}
