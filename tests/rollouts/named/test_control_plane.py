"""`--replace` of a control-plane machine: the evidence before the delete, and the member that it can leave behind."""

from functools import partial
from pathlib import Path

import pytest

from guards.core.evidence import NoAnswerReason
from guards.shared.messages.layout import is_command_line
from guards.shared.naming import HOSTS_FOLDER
from guards.simulator import etcd_faults, faults
from guards.simulator.admission import ETCD_HOOK
from guards.simulator.timing import NEVER
from guards.talos.ports import NoCredential
from guards.talos.talosconfig import load_talosconfig
from tests.rollouts.workloads.test_from_the_rules import Kubelets
from tests.support.rollouts.harness import Cluster, Run
from tests.support.rollouts.replacing import attend, replace_machine
from tests.support.simulator import permit_edits

pytestmark = [pytest.mark.thorough, pytest.mark.poll_lag(10)]

TALOS_PROVIDERS = ["talos", "talos-community"]
PROVIDERS = [*TALOS_PROVIDERS, "kubeadm"]


def members(cluster: Cluster) -> list[str]:
    return sorted(member.machine.name for member in cluster.etcd.members)


def kill(cluster: Cluster, name: str) -> None:
    faults.cut_power(cluster, name)
    cluster.advance(1800)


def replace_dead(cluster: Cluster, name: str) -> Run:
    return replace_machine(cluster, name, repairMachines=name)


def removal_command(cluster: Cluster, name: str) -> str:
    member = etcd_faults.member_of(cluster, name)
    return f"talosctl -n {cluster.machine('cp-1').address} etcd remove-member {member.id:016x}"


def assert_held(cluster: Cluster, run: Run) -> None:
    assert run.exit, run.sentence
    assert run.logged("quorum")
    assert "delete machines" not in run.sentence
    assert not cluster.removed


def assert_replaced(cluster: Cluster, run: Run) -> None:
    assert run.exit == 0, run.sentence
    assert cluster.removed == ["cp-2"]
    assert members(cluster) == ["cp-1", "cp-3", "cp-4"]
    assert cluster.etcd.first_quorum_loss is None


# Before the delete


@pytest.mark.parametrize("provider", PROVIDERS)
def test_healthy_machine_is_replaced(provider):
    cluster = Cluster(provider=provider)
    assert_replaced(cluster, replace_machine(cluster, "cp-2"))


@pytest.mark.parametrize("provider", PROVIDERS)
def test_dead_machine_is_replaced(provider):
    cluster = Cluster(provider=provider)
    kill(cluster, "cp-2")
    assert_replaced(cluster, replace_dead(cluster, "cp-2"))


def stop_etcd_unnoticed(cluster: Cluster, name: str) -> None:
    """Nothing makes the provider look, so it goes on reporting a healthy etcd."""
    cluster.machine(name).etcd_stopped = True


DOUBTS = {
    "its etcd has stopped": stop_etcd_unnoticed,
    "it does not answer": lambda cluster, name: faults.fail_talos_api(cluster, name, NoAnswerReason.UNREACHABLE),
    "it has no leader": etcd_faults.report_no_leader,
    "it has an alarm": etcd_faults.raise_alarm,
    "it is a learner": etcd_faults.demote_to_learner,
    "it lists other members": lambda cluster, name: etcd_faults.omit_from_member_list(cluster, name, "cp-2"),
    "it has a dead namesake": etcd_faults.add_stale_member,
}


@pytest.mark.parametrize(
    ("doubt", "is_dead"),
    [
        *(pytest.param(doubt, False, id=f"{doubt}-healthy") for doubt in DOUBTS),
        pytest.param("its etcd has stopped", True, id="its etcd has stopped-dead"),
        *(
            pytest.param(doubt, True, id=f"{doubt}-dead", marks=pytest.mark.deep)
            for doubt in DOUBTS
            if doubt != "its etcd has stopped"
        ),
    ],
)
def test_doubt_about_another_member_holds_the_machine(doubt, is_dead):
    cluster = Cluster()
    if is_dead:
        kill(cluster, "cp-2")
    DOUBTS[doubt](cluster, "cp-3")
    assert_held(cluster, replace_dead(cluster, "cp-2"))


@pytest.mark.parametrize("provider", PROVIDERS)
def test_every_other_member_counts_even_if_a_majority_would_remain(provider):
    cluster = Cluster(provider=provider, control_planes=5)
    kill(cluster, "cp-2")
    etcd_faults.stop_etcd(cluster, "cp-5")
    cluster.advance(60)
    assert replace_dead(cluster, "cp-2").exit
    assert not cluster.removed


@pytest.mark.parametrize("provider", PROVIDERS)
def test_healthy_machine_stays_while_another_is_dead(provider):
    cluster = Cluster(provider=provider)
    kill(cluster, "cp-3")
    assert replace_machine(cluster, "cp-2").exit
    assert not cluster.removed


@pytest.mark.poll_lag(0)
def test_member_that_fails_under_the_go_ahead_revokes_it():
    cluster = Cluster()
    person = attend(cluster, "cp-2", deletes=False)
    cluster.schedule_when(lambda: person.read_at <= cluster.seconds, lambda: stop_etcd_unnoticed(cluster, "cp-3"))
    run = cluster.run(replaceMachine="cp-2")
    assert person.read_at < cluster.seconds
    assert_held(cluster, run)


@pytest.mark.parametrize("provider", TALOS_PROVIDERS)
def test_talos_without_the_credential_is_refused(provider):
    cluster = Cluster(provider=provider)
    cluster.talos.credential_error = NoCredential("no talosconfig")
    replace_machine(cluster, "cp-2").refused("replace")
    assert not cluster.removed


def test_missing_credential_is_named_by_its_key_and_the_commands_that_store_it_come_first():
    cluster = Cluster(provider="talos")
    with pytest.raises(NoCredential) as missing:
        load_talosconfig(Path(HOSTS_FOLDER, "default.homelab"), cluster.now())
    cluster.talos.credential_error = missing.value
    lines = replace_machine(cluster, "cp-2").log.splitlines()
    assert lines[1].endswith("it can lose cp-2: the Talos Secret has no key default.homelab [replace]")
    issue, store, repeat = (line.strip() for line in lines if is_command_line(line))
    assert issue.startswith("talosctl ")
    assert "create secret generic capi-rollout-talos --from-file=default.homelab" in store
    assert "--replace cp-2" in repeat
    assert "/var/run" not in "".join(lines)


@pytest.mark.parametrize(("provider", "name"), [("kubeadm", "cp-2"), ("talos", "w-2")])
def test_kubeadm_and_workers_need_no_credential(provider, name):
    cluster = Cluster(provider=provider)
    cluster.talos.credential_error = NoCredential("no talosconfig")
    replace_machine(cluster, name).succeeded()


@pytest.mark.parametrize("provider", PROVIDERS)
@pytest.mark.parametrize("replicas", [1, 2])
def test_fewer_than_three_machines_are_refused_even_if_a_rollout_may_have_two(provider, replicas):
    cluster = Cluster(provider=provider, control_planes=replicas)
    replace_machine(cluster, "cp-1", allowTwoControlPlanes="true").refused("replace")
    assert not cluster.removed


@pytest.mark.parametrize("provider", PROVIDERS)
def test_pending_change_reaches_only_the_successor(provider):
    cluster = Cluster("cp", provider=provider)
    run = replace_machine(cluster, "cp-2")
    cluster.advance(1800)
    assert_replaced(cluster, run)
    assert [machine.name for machine in cluster.machines(cluster.control_plane) if machine.up_to_date] == ["cp-4"]


@pytest.mark.parametrize("provider", PROVIDERS)
def test_pending_change_with_a_surge_is_refused(provider):
    """Beside a dead machine, two of the providers add the extra Machine only once that one is gone."""
    cluster = Cluster(provider=provider)
    kill(cluster, "cp-2")
    cluster.change_pool_spec("cp", config="next", max_surge=1)
    cluster.advance(60)
    assert replace_dead(cluster, "cp-2").exit == 3
    assert not cluster.removed


def test_machine_without_the_providers_hook_keeps_every_other_from_going():
    cluster = Cluster("cp", provider="talos-community")
    cluster.is_provider_down = True
    del cluster.machine("cp-3").annotations[ETCD_HOOK]
    cluster.touch(cluster.machine("cp-3"))
    replace_machine(cluster, "cp-2").refused("provider")
    assert not cluster.removed


def test_control_plane_that_is_not_read_is_refused():
    cluster = Cluster()
    replace_machine(cluster, "cp-2", controlPlaneProvider="other").refused("provider")
    assert not cluster.removed


# After the delete


def missing_the_audit(**options) -> Cluster:
    cluster = Cluster(**options)
    cluster.etcd.removes_stale_members = False
    return cluster


@pytest.mark.parametrize("is_dead", [False, True], ids=["healthy", "dead"])
def test_leftover_member_fails_the_run_with_the_command_that_removes_it(is_dead):
    cluster = missing_the_audit()
    if is_dead:
        kill(cluster, "cp-2")
    command, old = removal_command(cluster, "cp-2"), cluster.machine("cp-2")
    run = replace_machine(cluster, "cp-2", repairMachines="cp-2", controlPlaneTimeout="1h")
    run.refused("etcd-member")
    assert command in run.sentence

    cluster.etcd.remove(old)
    assert_replaced(cluster, replace_machine(cluster, "cp-2"))


@pytest.mark.parametrize("is_dead", [pytest.param(False, marks=pytest.mark.deep), True], ids=["healthy", "dead"])
def test_run_prints_the_command_if_no_successor_starts(is_dead):
    cluster = missing_the_audit()
    if is_dead:
        kill(cluster, "cp-2")
    command = removal_command(cluster, "cp-2")
    cluster.plan("cp-4", boot=NEVER)
    run = replace_dead(cluster, "cp-2")
    assert run.exit
    assert command in run.sentence


def test_successor_of_the_same_name_is_not_taken_for_the_old_member():
    cluster = missing_the_audit()
    cluster.servers.keeps_hostnames = True
    command = removal_command(cluster, "cp-2")
    join = cluster.etcd.join
    cluster.etcd.join = lambda machine: machine.name != "cp-4" and join(machine)
    run = replace_machine(cluster, "cp-2")
    assert cluster.machine("cp-4").hostname == "cp-2"
    run.refused("etcd-member")
    assert command in run.sentence


def test_successor_of_the_same_name_that_has_removed_the_old_member_completes_the_run():
    cluster = missing_the_audit()
    cluster.servers.keeps_hostnames = True
    assert_replaced(cluster, replace_machine(cluster, "cp-2"))


def test_member_is_not_gone_while_etcd_cannot_be_asked():
    cluster = Cluster()
    for name in ("cp-1", "cp-3"):
        cluster.on_removal("cp-2", faults.fail_talos_api, cluster, name, NoAnswerReason.UNREACHABLE)
    assert replace_machine(cluster, "cp-2").exit
    assert members(cluster) == ["cp-1", "cp-3", "cp-4"]


def test_member_id_outlives_the_pod():
    cluster = missing_the_audit()
    command = removal_command(cluster, "cp-2")

    def lose_pod_at_the_go_ahead(body, send):
        if body.get("status", {}).get("goAheads") and not cluster.removed:
            cluster.abandon_at = 0
        return send()

    cluster.around_write = lose_pod_at_the_go_ahead
    lost = replace_machine(cluster, "cp-2")
    cluster.advance(600)
    lost.fail_pod()
    assert command in lost.execute().sentence


@pytest.mark.parametrize(
    ("skips_record", "later"),
    [
        pytest.param(False, {"acknowledge": "true"}, id="open-acknowledge"),
        pytest.param(True, {"acknowledge": "true"}, id="skipped-acknowledge"),
        pytest.param(True, {"repair": "true"}, id="skipped-repair"),
        pytest.param(True, {"replaceMachine": "cp-1"}, id="skipped-replace"),
        pytest.param(False, {"repair": "true"}, id="open-repair", marks=pytest.mark.deep),
        pytest.param(False, {"replaceMachine": "cp-1"}, id="open-replace", marks=pytest.mark.deep),
    ],
)
def test_no_later_run_takes_a_machine_beside_the_leftover_member(later, skips_record):
    cluster = missing_the_audit()
    replace_machine(cluster, "cp-2").refused("etcd-member")
    if skips_record:
        del permit_edits.status(cluster)["replacements"]
    cluster.commit("cp")
    attend(cluster, "cp-1")
    cluster.run(**later)
    assert cluster.removed == ["cp-2"]
    assert cluster.etcd.first_quorum_loss is None


def test_ordinary_run_closes_the_replacement_once_the_provider_reports_a_healthy_etcd():
    cluster = missing_the_audit()
    command, old = removal_command(cluster, "cp-2"), cluster.machine("cp-2")
    replace_machine(cluster, "cp-2").refused("etcd-member")
    cluster.commit("w")
    assert command in cluster.run(acknowledge="true").sentence
    assert cluster.removed == ["cp-2"]

    cluster.etcd.remove(old)
    cluster.advance(60)
    cluster.run(acknowledge="true").succeeded()


@pytest.mark.parametrize("stop", [Cluster.hold, lambda cluster: cluster.runs[0].stop()], ids=["hold", "stop"])
def test_stop_after_the_delete_still_reports_the_member(stop):
    cluster = missing_the_audit()
    command = removal_command(cluster, "cp-2")
    cluster.on_removal("cp-2", stop, cluster)
    run = replace_machine(cluster, "cp-2")
    assert run.exit
    assert command in run.sentence


@pytest.mark.parametrize("provider", PROVIDERS)
def test_second_failure_after_the_delete_fails_the_run_and_nothing_else_goes(provider):
    cluster = Cluster("cp", provider=provider, control_planes=5)
    cluster.on_removal("cp-2", faults.cut_power, cluster, "cp-3")
    assert replace_machine(cluster, "cp-2").exit
    replace_machine(cluster, "cp-1")
    assert cluster.removed == ["cp-2"]
    assert cluster.etcd.first_quorum_loss is None


def test_second_failure_beside_the_leftover_member_still_prints_the_command():
    cluster = missing_the_audit(control_planes=5)
    command = removal_command(cluster, "cp-2")
    cluster.plan("cp-6", boot=NEVER)
    fail_later = partial(cluster.after, 90, faults.cut_power, cluster, "cp-3")
    cluster.schedule_when(lambda: bool(cluster.find("Machine", "cp-6")), fail_later)
    run = replace_machine(cluster, "cp-2")
    assert run.exit == 3
    assert command in run.sentence


def test_successor_that_never_joins_can_be_replaced_in_its_turn():
    cluster = Cluster()
    cluster.plan("cp-4", boot=NEVER)
    assert replace_machine(cluster, "cp-2").exit
    cluster.advance(1800)
    replace_dead(cluster, "cp-4").succeeded()
    assert members(cluster) == ["cp-1", "cp-3", "cp-5"]


def test_run_for_a_dead_machine_awaits_the_member_although_it_awaits_no_workload():
    cluster = Kubelets()
    cluster.without_static_pods = {"cp-4"}
    kill(cluster, "cp-2")
    for name in ("cp-1", "cp-3"):
        cluster.on_removal("cp-2", faults.fail_talos_api, cluster, name, NoAnswerReason.UNREACHABLE)
    run = replace_machine(cluster, "cp-2", 1800, repairMachines="cp-2", preconditions="workloads")
    assert cluster.removed == ["cp-2"]
    assert run.exit != 0
