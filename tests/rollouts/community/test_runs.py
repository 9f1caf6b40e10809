"""Whole simulated runs with the community provider: the gate, in-place updates, remediation and provider upgrades."""

from functools import partial

import pytest

from guards.shared.naming import UPDATE_IN_PROGRESS
from guards.simulator import faults
from guards.simulator.admission import ETCD_HOOK
from guards.simulator.controllers.community import CLEANUP_STARTED_ANNOTATION
from guards.simulator.rehearsals import community_faults
from guards.simulator.rehearsals.fault import hang_on_first_boot
from tests.support.rollouts.harness import CP, Cluster, Run, W

pytestmark = pytest.mark.thorough

COMMUNITY = "talos-community"
REMEDIATING = {
    "enforce": "false",
    "maxRemediations": "2",
    "stuckAfter": "2m",
    "controlPlaneTimeout": "10m",
    "remediate": "reboot-delete",
}


def community(*changed: str, **options: object) -> Cluster:
    return Cluster(*changed, provider=COMMUNITY, **options)


def run(cluster: Cluster, **parameters: str) -> Run:
    return cluster.run(controlPlaneProvider=COMMUNITY, **parameters)


def test_community_provider_deletes_each_machine_only_after_it_gets_a_permit() -> None:
    cluster = community("cp", "w")
    machines = cluster.machines(cluster.control_plane)
    cluster.advance(600)
    assert cluster.removed == []

    def members_stay_until_drained() -> None:
        assert all(cluster.etcd.member_of(m) or m.hook_wait_started_at for m in machines)

    cluster.event_callbacks.append(members_stay_until_drained)
    run(cluster).succeeded()
    assert cluster.removed == CP + W
    assert all(each.permitted for each in cluster.judge.removals.values())
    assert cluster.judge.peak == 1
    assert cluster.etcd_quorum_lost is False


@pytest.mark.parametrize(("enforce", "exit", "at_once"), [(True, 0, 1), (False, 3, 3)])
def test_enforce_mode_limits_in_place_updates_of_the_control_plane_to_one_machine_at_a_time(
    enforce: bool, exit: int, at_once: int
) -> None:
    cluster = community(enforce=enforce)
    cluster.control_plane.in_place = True
    busy: list[int] = []
    cluster.event_callbacks.append(
        lambda: busy.append(sum(UPDATE_IN_PROGRESS in m.annotations or m.is_rebooting for m in cluster.machines()))
    )
    cluster.commit("cp")
    assert run(cluster, enforce=str(enforce).lower()).exit == exit
    cluster.advance(60)
    assert (max(busy), cluster.etcd_quorum_lost, cluster.removed) == (at_once, not enforce, [])
    assert all(m.up_to_date for m in cluster.machines())


def test_failed_in_place_update_blocks_the_other_machines_and_is_not_remediated() -> None:
    cluster = community(remediator=True)
    cluster.control_plane.in_place = faults.get_machine(cluster, "cp-1").update_fails = True
    cluster.commit("cp")
    ended = run(cluster, **REMEDIATING | {"enforce": "true"})
    assert ended.exit == 4
    assert "[update-failed]" in ended.sentence
    assert [m.name for m in cluster.machines(cluster.control_plane) if m.up_to_date] == ["cp-1"]
    assert (cluster.reboot_times_by_uid, cluster.api_deleted_uids) == ({}, [])


def broken_replacement() -> Cluster:
    cluster = community("cp", enforce=False, remediator=True)
    hang_on_first_boot(cluster, "cp-4", heals=False)
    return cluster


def test_remediation_deletes_a_stuck_machine_even_if_it_has_a_pre_terminate_hook() -> None:
    cluster = broken_replacement()
    ended = run(cluster, **REMEDIATING)
    ended.succeeded()
    assert cluster.api_deleted_uids == [cluster.make_uid("Machine", "cp-4")]
    assert "nodeDrainTimeoutSeconds" in ended.logged("act")


@pytest.mark.parametrize("flaw", ["no hook", "a peer is being cleaned up"])
def test_stuck_machine_is_rebooted_but_not_deleted_if_its_etcd_member_cannot_be_removed_safely(
    flaw: str,
) -> None:
    cluster = broken_replacement()

    def strike() -> None:
        community_faults.stop_provider(cluster)
        if flaw == "no hook":
            del faults.get_machine(cluster, "cp-4").annotations[ETCD_HOOK]
        else:
            faults.annotate_machine(cluster, "cp-3", CLEANUP_STARTED_ANNOTATION, "2026-01-05T00:00:00Z")

    cluster.schedule_when(lambda: cluster.machine("cp-4") is not None, strike)
    ended = run(cluster, **REMEDIATING)
    assert ended.exit == 4
    assert "[R-hook]" in ended.sentence
    assert (len(cluster.reboot_times_by_uid), cluster.api_deleted_uids) == (1, [])


@pytest.mark.parametrize(
    "seconds", [5, 35, *(pytest.param(seconds, marks=pytest.mark.deep) for seconds in (15, 25, 45, 55, 65))]
)
def test_watch_mode_run_succeeds_if_the_control_plane_provider_is_upgraded_during_the_run(
    seconds: int,
) -> None:
    cluster = Cluster("cp", enforce=False)
    cluster.silent_watches = True
    cluster.after(seconds, cluster.upgrade_provider)
    cluster.after(seconds + 1, partial(cluster.change_pool_spec, "cp", extension="siderolabs/nvme-cli"))
    ended = cluster.run(enforce="false", scope="control-plane", pollInterval="5s")
    assert cluster.provider == COMMUNITY
    ended.succeeded()


def test_run_times_out_if_only_one_of_the_two_talos_providers_was_upgraded_to_the_community_version() -> None:
    cluster = Cluster(enforce=False)
    cluster.upgrade_provider()
    cluster.talos_versions["TalosConfig"] = ("v1alpha3",)
    assert cluster.run(enforce="false").exit == 4


def test_enforce_mode_is_refused_if_a_control_plane_machine_lacks_the_providers_etcd_hook() -> None:
    cluster = community("cp")
    community_faults.stop_provider(cluster)
    del faults.get_machine(cluster, "cp-2").annotations[ETCD_HOOK]
    cluster.touch(faults.get_machine(cluster, "cp-2"))
    ended = run(cluster)
    ended.refused("provider")
    assert "cp-2" in ended.sentence
    assert "paused=true" in ended.sentence
    assert cluster.grants == []


@pytest.mark.parametrize(("installed", "exported"), [(COMMUNITY, "talos"), ("talos", COMMUNITY)])
def test_enforce_mode_is_refused_if_the_configured_talos_provider_is_not_the_installed_one(
    installed: str, exported: str
) -> None:
    cluster = Cluster(provider=installed)
    cluster.commit("cp")
    ended = cluster.run(controlPlaneProvider=exported)
    ended.refused("provider")
    assert "paused=true" in ended.sentence
    assert cluster.grants == []


def test_enforce_mode_run_fails_before_the_next_deletion_if_the_provider_is_upgraded_mid_run() -> None:
    cluster = Cluster("cp")
    cluster.on_removal("cp-1", cluster.upgrade_provider)
    ended = cluster.run(controlPlaneProvider="talos")
    ended.refused("provider")
    assert "paused=true" in ended.sentence
    assert cluster.removed == ["cp-1"]
