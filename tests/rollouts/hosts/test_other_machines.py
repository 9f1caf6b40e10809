"""What other machines and spare hosts change about a freed host."""

import pytest

from guards.shared.naming import SKIP_REMEDIATION
from guards.simulator import faults
from tests.rollouts.hosts.scenes import PARAMETERS, RESEND, SOON, Scene
from tests.support.rollouts.homelab import BY_HAND, Homelab

pytestmark = pytest.mark.thorough

CONDITION = "exists elsewhere"


def peer_fails_during_the_drain() -> Scene:
    lab = Scene(control_planes=3)
    lab.plan("w-1", drain=60)
    lab.on_removal("w-1", lab.after, 10, faults.not_ready, lab, "cp-2")
    return lab


def test_host_is_not_rebooted_while_a_machine_that_failed_after_the_permit_is_down():
    lab = peer_fails_during_the_drain()
    lab.run(until=lambda: lab.seconds > lab.released_at + RESEND + SOON)
    assert lab.reboot_requests == {}
    (page,) = lab.pages
    assert "cp-2" in page.text
    assert CONDITION in page.text


def test_machine_that_fails_before_a_stale_cache_admits_the_removal_has_failed_after_the_permit():
    lab = Scene(control_planes=3)
    lab.stall("w")
    lab.admission.cache_lag_seconds = 10
    lab.on_grant(faults.not_ready, lab, "cp-2", delay=15)
    lab.on_grant(lab.trigger_reconcile, "w", delay=20)
    lab.run(until=lambda: lab.seconds > lab.released_at + RESEND + SOON)
    assert list(lab.removed) == ["w-1"]
    assert lab.reboot_requests == {}
    assert "cp-2" in lab.pages[0].text


def test_operator_is_warned_of_the_data_if_a_machine_has_failed_after_the_permit():
    lab = peer_fails_during_the_drain()
    lab.run(until=lambda: lab.pages, **BY_HAND)
    assert CONDITION in lab.pages[0].text


def test_successor_that_is_deleted_by_hand_does_not_inherit_the_permit_of_its_predecessor():
    lab = Scene()
    lab.check(lambda: not lab.removed)
    lab.on_ready("w-2", lab.after, 60, faults.delete, lab, "w-2")
    lab.run(until=lambda: lab.pages)
    assert "left without a permit" in lab.pages[0].text
    assert CONDITION in lab.pages[0].text
    assert lab.reboot_requests == {"w-1": 1}


def test_return_of_an_old_installation_pages_although_a_spare_host_took_its_place():
    lab = Homelab("cp", workers={})
    lab.sidero.add("cp")
    lab.host("cp-1").disk_first = True
    lab.run(900, until=lambda: lab.urgent, **PARAMETERS)
    (page,) = lab.urgent
    assert lab.host("cp-1").uuid in page.text
    assert "old installation again" in page.text


def test_host_of_a_scale_down_is_not_blamed_while_a_successor_waits_for_its_own():
    lab = Homelab("w", control_planes=1, workers={"w": 1, "s": 2})
    lab.on_ready("w-2", lab.change_pool_spec, "s", replicas=1)
    lab.run(900, **PARAMETERS)
    lab.commit("w")
    lab.advance(3)
    lab.run(900, **PARAMETERS).succeeded()
    assert lab.urgent == []


def test_host_is_not_rebooted_while_a_pause_hides_that_a_peer_has_failed():
    lab = peer_fails_during_the_drain()
    lab.on_removal("w-1", lab.after, 5, faults.pause, lab, "Machine", "cp-2")
    lab.run(until=lambda: lab.seconds > lab.released_at + SOON)
    assert lab.reboot_requests == {}


def test_no_pod_reboots_the_host_of_a_machine_that_was_marked_during_its_drain():
    lab = Scene()
    lab.plan("w-1", drain=60)
    lab.on_removal("w-1", lab.after, 10, faults.annotate_machine, lab, "w-1", SKIP_REMEDIATION)
    lab.when_released(lab.kill_pod, delay=5)
    lab.run(until=lambda: lab.seconds > lab.released_at + RESEND + SOON)
    assert lab.reboot_requests == {}
    assert "was marked for maintenance" in lab.pages[0].text


def test_deleting_the_failed_peer_releases_the_reboot_only_with_a_waiver():
    lab = peer_fails_during_the_drain()
    lab.when_released(lambda: faults.delete(lab, "cp-2"), delay=20)
    lab.run(until=lambda: lab.seconds > lab.released_at + RESEND)
    assert lab.machine("cp-2") is None
    lab.rerun(SOON)
    assert lab.reboot_requests == {}
    assert any("last-copy/cp-2" in page.text for page in lab.pages)
    lab.rerun(SOON, waive="last-copy/cp-2")
    assert lab.reboot_requests == {"w-1": 1}


def test_peer_that_is_deleted_between_two_runs_withholds_the_reboot():
    lab = Scene(control_planes=3)
    lab.run(until=lambda: lab.removed)
    lab.stop_run()
    faults.delete(lab, "cp-2")
    lab.advance(600)
    lab.rerun(SOON)
    assert lab.reboot_requests == {}
    assert any("last-copy/cp-2" in page.text for page in lab.pages)


def test_withheld_reboot_pages_at_once():
    lab = peer_fails_during_the_drain()
    lab.run(until=lambda: lab.pages)
    assert lab.seconds < lab.released_at + SOON


def test_healthy_peer_that_leaves_with_a_permit_withholds_no_reboot():
    lab = Homelab("a", "b", control_planes=1, workers={"a": 1, "b": 1})
    lab.run(900, until=lambda: lab.reboot_requests, maxConcurrentUnavailable="2", **PARAMETERS)
    assert lab.removed == ["a-1", "b-1"]
    assert lab.reboot_requests
    assert lab.urgent == []


def test_host_is_not_rebooted_if_the_lease_had_no_room_for_its_peers(monkeypatch):
    monkeypatch.setattr("guards.kube.lease.annotations.MAX_STATE_BYTES", 0)
    lab = Scene()
    lab.on_removal("w-1", lab.kill_pod)
    lab.run(RESEND)
    assert lab.reboot_requests == {}
    assert "last-copy/w" in lab.pages[0].text


@pytest.mark.parametrize("reboot", [{}, BY_HAND], ids=["by the run", "by hand"])
def test_run_that_a_second_failure_ends_warns_against_the_reset_button(reboot):
    lab = Scene(workers={"w": 1, "b": 1})
    lab.plan("w-1", drain=100)
    lab.on_removal("w-1", lab.after, 5, faults.delete, lab, "b-1")
    assert lab.run(**reboot).exit == 3
    assert [lab.freed.uuid in page.text for page in lab.pages] == [True]

    lab.advance(600)
    for kind in ({}, {"repair": "true"}):
        refused = lab.rerun(700, **reboot, **kind)
        assert refused.exit == 3
        assert "[freed-host]" in refused.sentence
    assert lab.reboot_requests == {}
