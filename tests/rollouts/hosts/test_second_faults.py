"""A second fault at each moment between the permit and the wipe. With `--deep -s`, every loss is printed."""

from collections.abc import Callable
from dataclasses import dataclass
from itertools import count

import pytest

from guards.simulator import faults
from tests.rollouts.replicated.freed_hosts import ReplicatedScene, replicated_scene

pytestmark = [pytest.mark.thorough, pytest.mark.usefixtures("quick_hosts")]

PEER, DRAIN = "b-1", 15
UNNOTICED = 16
"""The seconds for which a dead kubelet's heartbeat can look fresh: 12 until it is overdue, and two reads."""
LAST_READS = 11
"""The requests after the last read of the data begins. They check Sidero, the Machines, the run and the Server."""


def fail_disk(lab: ReplicatedScene) -> None:
    lab.failed_disks.add(PEER)


FAULTS = {
    "disk fails": fail_disk,
    "disk fails, storage unreadable": lambda lab: (fail_disk(lab), setattr(lab.linstor_api, "grants", ())),
    "disk fails, pod killed": lambda lab: (fail_disk(lab), lab.kill_pod()),
    "not Ready": lambda lab: faults.not_ready(lab, PEER),
    "not Ready, then deleted": lambda lab: (faults.not_ready(lab, PEER), lab.after(5, faults.delete, lab, PEER)),
    "deleted": lambda lab: faults.delete(lab, PEER),
    "power loss": lambda lab: faults.cut_power(lab, PEER),
}
Moment = Callable[[ReplicatedScene, Callable[[], None]], object]


def after_the_permit(seconds: float) -> Moment:
    return lambda lab, strike: lab.on_grant(strike, delay=seconds)


def before_request(number: int) -> Moment:
    """The API requests are counted from the host's release. They take no simulated time."""

    def arrange(lab: ReplicatedScene, strike: Callable[[], None]) -> None:
        numbers = count()
        lab.when_released(lambda: lab.before_each_request.append(lambda: next(numbers) == number and strike()))

    return arrange


@dataclass
class Story:
    lost: bool = False
    is_after_the_reboot: bool = True
    seconds_to_notice: float = 0
    requests_to_notice: int = 0


def play(fault: str, moment: Moment, copies: int = 2) -> Story:
    """Roll with this fault. If it ends the run, an operator starts another."""
    story = Story()
    with replicated_scene(copies) as lab:

        def strike() -> None:
            struck_at, story.is_after_the_reboot = lab.seconds, bool(lab.freed.requests)

            def count_request() -> None:
                if not lab.freed.requests:
                    story.requests_to_notice += 1
                    story.seconds_to_notice = lab.seconds - struck_at

            lab.before_each_request.append(count_request)
            FAULTS[fault](lab)

        lab.plan("w-1", drain=DRAIN)
        moment(lab, strike)
        if lab.run(150, until=lambda: lab.freed.wipes).exit:
            lab.rerun(60, until=lambda: lab.freed.wipes)
        lab.advance(10)
    assert lab.freed.wipes or lab.urgent or "w-1" not in lab.removed, "the reboot is withheld, and nobody is told"
    story.lost = bool(lab.erased_last_copies)
    return story


@pytest.mark.parametrize(
    ("fault", "moment"),
    [
        ("power loss", after_the_permit(5)),
        ("not Ready, then deleted", after_the_permit(5)),
        ("disk fails, pod killed", ReplicatedScene.when_released),
        ("disk fails", ReplicatedScene.when_recorded),
        ("deleted", ReplicatedScene.when_recorded),
    ],
)
def test_second_fault_costs_no_last_copy(fault, moment):
    story = play(fault, moment)
    assert not story.is_after_the_reboot
    assert not story.lost


@pytest.mark.deep
@pytest.mark.parametrize("moments", [after_the_permit, before_request])
@pytest.mark.parametrize("fault", FAULTS)
def test_only_a_fault_that_no_read_could_show_costs_a_last_copy(fault, moments):
    for number in count():
        story = play(fault, moments(number))
        if story.lost:
            print(f"{fault}, {moments.__name__}({number}): {story}")
        if story.is_after_the_reboot:
            break
        if story.lost and fault == "power loss":
            assert story.seconds_to_notice <= UNNOTICED
        elif story.lost:
            assert story.seconds_to_notice == 0
            assert story.requests_to_notice <= LAST_READS
    assert number > 10


@pytest.mark.deep
@pytest.mark.parametrize("fault", FAULTS)
def test_third_copy_survives_a_fault_that_comes_too_late(fault):
    def with_the_request(lab: ReplicatedScene, strike: Callable[[], None]) -> None:
        lab.around_request(lambda send: (send(), strike()))

    assert not play(fault, with_the_request, copies=3).lost
