"""With a `storage` entry, the data is judged at the reboot."""

import pytest

from guards.simulator import faults
from tests.rollouts.hosts.scenes import RESEND, SOON
from tests.rollouts.replicated.freed_hosts import replicated_scene
from tests.support.rollouts.homelab import BY_HAND

pytestmark = [pytest.mark.thorough, pytest.mark.usefixtures("quick_hosts"), pytest.mark.poll_lag(10)]


@pytest.fixture
def lab():
    """The volume `apps/data-0` is on `w-1`, which is replaced, and on `b-1`."""
    with replicated_scene(copies=2) as scene:
        yield scene


@pytest.mark.parametrize("copies", [3, pytest.param(2, marks=pytest.mark.deep)])
def test_three_hosts_are_replaced_although_each_reboot_lacks_a_copy(copies):
    with replicated_scene(copies) as lab:
        lab.commit("b", "c")
        lab.run().succeeded()
    assert lab.reboot_requests == {"w-1": 1, "b-1": 1, "c-1": 1}
    assert lab.erased_last_copies == lab.urgent == []


def test_failed_disk_of_a_peer_withholds_the_reboot_until_it_is_waived(lab):
    lab.on_removal("w-1", lab.failed_disks.add, "b-1")
    lab.run(until=lambda: lab.pages)
    assert lab.seconds < lab.released_at + SOON
    assert "last-copy/apps/data-0" in lab.pages[0].text

    lab.revert("w")
    lab.rerun(SOON, waive="last-copy/apps/data-1")
    assert lab.reboot_requests == {}
    lab.rerun(SOON, waive="last-copy/apps/data-0")
    assert lab.erased_last_copies == ["w-1"]


def test_unreadable_storage_withholds_the_reboot_and_pages_nobody_if_it_returns(lab):
    grants = lab.linstor_api.grants
    lab.on_removal("w-1", setattr, lab.linstor_api, "grants", ())
    lab.when_released(lambda: setattr(lab.linstor_api, "grants", grants), delay=RESEND + SOON)
    lab.run(until=lambda: lab.freed.wipes)
    assert RESEND + SOON <= lab.requested_at[0] - lab.released_at < RESEND + 2 * SOON
    assert lab.urgent == []


def test_storage_that_stays_unreadable_pages_once_after_stuck_after(lab):
    lab.on_removal("w-1", setattr, lab.linstor_api, "grants", ())
    lab.run(400, stuckAfter="3m")
    (page,) = lab.urgent
    assert "last-copy/w " in page.text
    assert lab.reboot_requests == {}


@pytest.mark.poll_lag(0)
def test_known_risk_pages_at_once_while_the_storage_is_unreadable(lab):
    lab.on_removal("w-1", setattr, lab.linstor_api, "grants", ())
    lab.on_removal("w-1", faults.not_ready, lab, "b-1")
    lab.run(200, until=lambda: lab.pages, maxConcurrentUnavailable="2")
    assert lab.seconds < lab.released_at + SOON
    assert "b-1 has failed" in lab.pages[0].text


def test_waiver_of_the_pool_covers_unreadable_storage_and_heartbeats(lab):
    lab.on_removal("w-1", setattr, lab.linstor_api, "grants", ())
    lab.on_removal("w-1", setattr, lab, "readable", False)
    lab.run(200, until=lambda: lab.freed.requests, waive="last-copy/w")
    assert lab.reboot_requests == {"w-1": 1}


def test_reboot_that_lacks_heartbeats_pages_after_stuck_after_with_its_waiver(lab):
    lab.on_removal("w-1", setattr, lab, "readable", False)
    lab.run(400, until=lambda: lab.pages, stuckAfter="3m")
    assert lab.reboot_requests == {}
    assert lab.released_at + 180 - SOON < lab.seconds < lab.released_at + 180 + SOON
    assert "last-copy/w " in lab.pages[0].text


def test_request_is_not_repeated_after_a_disk_has_failed(lab):
    lab.freed.drops_requests = 1
    lab.schedule_when(lambda: lab.freed.requests, lambda: lab.failed_disks.add("b-1"))
    lab.run(400, until=lambda: lab.pages)
    assert lab.reboot_requests == {"w-1": 1}
    assert "apps/data-0" in lab.pages[0].text


def test_first_page_of_a_reboot_by_hand_names_the_last_copy(lab):
    lab.on_removal("w-1", lab.failed_disks.add, "b-1")
    lab.run(200, until=lambda: lab.pages, **BY_HAND)
    assert "apps/data-0" in lab.pages[0].text


def test_operator_who_was_asked_to_reboot_is_told_of_a_later_failure(lab):
    lab.schedule_when(lambda: lab.pages, lambda: lab.failed_disks.add("b-1"))
    lab.run(200, until=lambda: len(lab.pages) > 1, **BY_HAND)
    assert ["exists elsewhere" in page.text for page in lab.pages] == [False, True]


def test_third_copy_lets_the_reboot_go_ahead_after_a_disk_has_failed():
    with replicated_scene(copies=3) as lab:
        lab.on_removal("w-1", lab.failed_disks.add, "b-1")
        lab.run(200, until=lambda: lab.freed.wipes)
    assert lab.reboot_requests == {"w-1": 1}
    assert lab.erased_last_copies == lab.pages == []


@pytest.mark.poll_lag(0)
def test_waiver_of_a_deleted_peer_or_of_the_pool_gives_up_no_volume(lab):
    lab.run(until=lambda: lab.removed)
    lab.stop_run()
    lab.revert("w")
    faults.delete(lab, "b-1")
    lab.advance(120)
    lab.rerun(SOON, waive="last-copy/b-1,last-copy/w", maxConcurrentUnavailable="2")
    assert lab.reboot_requests == {}
    assert any("last-copy/apps/data-0" in page.text for page in lab.pages)
