"""A Node that Cluster API would not drain is drained by the run, and is uncordoned if its machine stays."""

import pytest

from guards.drain.pods import read_node_pods
from guards.kube.errors import Unreachable
from guards.parameters import Parameters
from guards.shared.drain import DRAIN_SECRET
from guards.shared.naming import SKIP_DRAIN
from guards.shared.preconditions import parse_preconditions
from guards.shared.workload_access import KUBECONFIGS_SECRET
from guards.simulator import faults
from guards.simulator.state import KUBEADM
from tests.rollouts.explaining import WithAnOperator
from tests.rollouts.workloads.stacks import Stack
from tests.support.drained import MARK, Applications, _Account
from tests.support.hooks.argo import BEFORE, Hooked
from tests.support.rollouts.harness import CP, pages
from tests.support.rollouts.lab import HOUR, IN_PLACE, STABLE, Lab, in_place
from tests.support.rollouts.replacing import replace_machine
from tests.support.simulator import extra_faults, permit_edits

pytestmark = pytest.mark.thorough

RULE, LIMIT = "undrained-node", 480
ON = {"preconditions": "localVolumes"}
SKIP = {"cluster.x-k8s.io/drain": "skip"}


@pytest.fixture
def lab():
    return Lab("cp", workers={})


@pytest.fixture
def apps(lab, monkeypatch):
    return Applications(lab, monkeypatch)


def run_into_a_blocked_drain(lab, apps, **parameters):
    apps.add("web", "cp-1")
    apps.budgeted.add("web")
    run = lab.run(60, **ON, **parameters)
    assert (apps.cordoned, apps.marked, lab.grants) == (["cp-1"], ["cp-1"], [])
    return run


def test_applications_leave_each_node_before_its_permit(lab, apps):
    for node in CP:
        apps.add("web", node)
    apps.add("coredns", "cp-1", namespace="kube-system")
    run = lab.run(**ON)
    run.succeeded()
    assert (apps.stopped_abruptly, apps.cordons, apps.cordoned, pages(lab)) == ([], CP, [], [])
    assert "nothing undoes" not in run.sentence


def test_primary_is_switched_over_before_any_eviction_and_before_the_permit(lab, apps):
    apps.add_database(*CP)
    apps.add("operator", "cp-1")
    lab.run(until=lambda: apps.evictions, **ON)
    roles = [pod["metadata"]["labels"].get("cnpg.io/instanceRole") for pod in apps.pods]
    assert (roles, lab.grants) == (["replica", "primary", "replica", None], [])


def test_primary_that_nobody_switches_over_keeps_its_machine(lab, apps):
    apps.add_database(*CP)
    apps.has_operator = False
    run = lab.run(**ON)
    run.refused(RULE)
    assert "db/pg-1" in run.sentence
    assert (lab.grants, apps.cordoned) == ([], [])


def test_node_with_nothing_to_move_costs_no_time_and_needs_no_account(lab, apps):
    apps.secrets.remove(DRAIN_SECRET)
    apps.add("coredns", "cp-1", namespace="kube-system")
    apps.add("backup", "cp-1", "Job")
    apps.add("agent", "cp-1", "DaemonSet")
    apps.add_database("cp-1")
    apps.add_database("cp-2", namespace="staging")
    run = lab.run(**ON)
    run.succeeded()
    without = Lab("cp", workers={})
    without.run().succeeded()
    assert (lab.seconds, apps.cordons, run.logged(RULE)) == (without.seconds, [], "")


def test_pods_that_cannot_or_must_not_move_stay(lab, apps):
    apps.add("web", "cp-1")
    apps.add("agent", "cp-1", "DaemonSet")
    apps.add("static", "cp-1", "Node")
    apps.add("bare", "cp-1", "")
    apps.add("step", "cp-1", "Workflow", labels={"workflows.argoproj.io/workflow": "run-1"})
    apps.add("osd", "cp-1", labels={"ceph_daemon_type": "osd"})
    apps.add("manager", "cp-1", namespace="longhorn-system")
    apps.add("excluded", "cp-1", labels=SKIP)
    apps.add("done", "cp-1", "Job")["status"]["phase"] = "Succeeded"
    apps.add_database("cp-1")
    affinity = {"required": {"nodeSelectorTerms": []}}
    for name, source in {"local": {"nodeAffinity": affinity}, "host": {"hostPath": {"path": "/d"}}, "net": {}}.items():
        apps.add(name, "cp-1", volumes=[{"name": "data", "persistentVolumeClaim": {"claimName": name}}])
        spec = source | {"claimRef": {"namespace": "shop", "name": name}}
        apps.volumes.append({"metadata": {"name": name, "uid": name, "resourceVersion": "1"}, "spec": spec})
    lab.run(until=lambda: lab.grants, **ON, waive="local-volume,unguarded-volume")
    assert lab.grants
    assert [workload for workload, _ in apps.evictions] == ["web", "net"]


def test_pod_that_tolerates_the_cordon_is_evicted_once(lab, apps):
    apps.add("web", "cp-1", tolerations=[{"operator": "Exists"}])
    apps.pinned["web"] = "cp-1"
    lab.run(**ON).succeeded()
    assert len(apps.evictions) == 1


def test_eviction_is_repeated_until_the_budget_allows_it(lab, apps):
    apps.add("web", "cp-1")
    apps.budgeted.add("web")
    lab.after(400, apps.budgeted.clear)  # later than the step's timeout, which a drain does not use up
    lab.run(**ON).succeeded()
    assert (lab.grants[0].at > 400, apps.stopped_abruptly) == (True, [])


@pytest.mark.parametrize(
    ("loses_its_pod", "obstacle"),
    [
        pytest.param(False, "disruption budget web", marks=pytest.mark.deep),
        (False, "still terminating"),
        (False, "not completed"),
        (True, "disruption budget web"),
        pytest.param(True, "still terminating", marks=pytest.mark.deep),
        pytest.param(True, "not completed", marks=pytest.mark.deep),
    ],
)
def test_pod_that_never_leaves_fails_the_run_at_the_time_limit(lab, apps, obstacle, loses_its_pod):
    pod = apps.add("web", "cp-1")
    if obstacle == "still terminating":
        pod["metadata"]["finalizers"] = ["example.org/stuck"]
    elif obstacle == "not completed":
        pod["metadata"]["labels"] = {"cluster.x-k8s.io/drain": "wait-completed"}
    else:
        apps.budgeted.add("web")
    if loses_its_pod:
        lab.after(300, lab.kill_pod)
    run = lab.run(**ON)
    run.refused(RULE)
    assert all(text in run.sentence for text in ("shop/web-1", obstacle, "cluster.x-k8s.io/drain=skip"))
    assert (lab.grants, apps.cordoned, apps.marked) == ([], [], [])
    assert LIMIT <= lab.seconds < LIMIT + 60


def test_check_that_fails_after_the_drain_uncordons_and_names_the_pod_and_its_label(lab, apps):
    apps.add("web", "cp-1")
    apps.add("zigbee", "cp-1")
    apps.pinned["zigbee"] = "cp-1"
    lab.check(lambda: apps.is_running("zigbee") or bool(lab.removed))
    run = lab.run(**ON)
    run.refused(RULE)
    lab.advance(2)
    assert all(text in run.sentence for text in ("check storage", "pod shop/zigbee-", "cluster.x-k8s.io/drain=skip"))
    assert "web" not in run.sentence
    assert (lab.grants, apps.cordoned, apps.is_running("zigbee")) == ([], [], True)

    apps.pods[-1]["metadata"]["labels"] = SKIP
    lab.rerun(**ON).succeeded()


def test_checks_must_be_stable_again_after_the_drain(lab, apps):
    apps.add("web", "cp-1")
    lab.check()
    lab.run(**ON).succeeded()
    assert lab.grants[0].at >= apps.evictions[0][1] + 10 + STABLE


def test_nothing_is_drained_while_a_check_holds_the_machine(lab, apps):
    apps.add("web", "cp-1")
    lab.check(lambda: False)
    lab.run(600, **ON)
    assert apps.cordons == []


@pytest.mark.parametrize("lacks", ["the Secret", "a right"])
def test_node_with_applications_is_held_until_connect_has_created_the_account(lab, apps, lacks):
    apps.add("web", "cp-1")
    grants = apps.grants[DRAIN_SECRET]
    if lacks == "the Secret":
        apps.secrets.remove(DRAIN_SECRET)
    else:
        apps.grants[DRAIN_SECRET] = grants[:1]
    lab.after(900, apps.secrets.add, DRAIN_SECRET)
    lab.after(900, apps.grants.update, {DRAIN_SECRET: grants})
    lab.run(**ON).succeeded()
    (page,) = lab.urgent
    assert "capi-rollout connect" in page.text
    assert (apps.evictions[0][1] > 900, apps.stopped_abruptly) == (True, [])


def test_node_whose_pods_cannot_be_read_is_held(lab, apps, monkeypatch):
    def fail(*_):
        raise OSError("connection reset")

    monkeypatch.setattr("guards.runner.drainer.read_node_pods", fail)
    assert lab.run(600, **ON).logged(RULE)
    assert lab.grants == []


@pytest.mark.parametrize("waiver", [RULE, f"{RULE}/cp"])
def test_waiver_turns_the_drain_off(lab, apps, waiver):
    apps.add("web", "cp-1")
    lab.run(**ON, waive=waiver).succeeded()
    assert (apps.cordons, len(apps.lost("web"))) == ([], 1)


def test_only_a_machine_that_cluster_api_would_not_drain_is_drained(monkeypatch):
    lab = Lab("cp", "w", provider=KUBEADM)
    apps = Applications(lab, monkeypatch)
    for node in ("cp-1", "cp-2", "w-1", "w-2"):
        apps.add("web", node)
    for name in ("cp-2", "w-2"):
        faults.annotate_machine(lab, name, SKIP_DRAIN)
    lab.run(**ON, controlPlaneProvider="kubeadm").succeeded()
    assert apps.cordons == ["cp-2", "w-2"]


def test_named_machine_is_drained_before_its_go_ahead(monkeypatch):
    lab = Lab()
    apps = Applications(lab, monkeypatch)
    apps.add("web", "cp-2")
    apps.add_database("cp-2", "cp-3")
    assert replace_machine(lab, "cp-2", HOUR, **ON).exit == 0
    assert (lab.removed, apps.cordons, apps.lost("web")) == (["cp-2"], ["cp-2"], [])
    assert [pod["metadata"]["labels"]["cnpg.io/instanceRole"] for pod in apps.lost("pg")] == ["replica"]


def test_stop_uncordons_and_the_next_run_finishes(lab, apps):
    run_into_a_blocked_drain(lab, apps)
    lab.stop_run()
    assert (apps.cordoned, apps.marked) == ([], [])
    apps.budgeted.clear()
    lab.rerun(**ON).succeeded()
    assert apps.stopped_abruptly == []


@pytest.mark.parametrize("has_drained", [True, False])
def test_stop_says_so_if_it_cannot_uncordon(lab, apps, has_drained):
    run = run_into_a_blocked_drain(lab, apps) if has_drained else lab.run(20, **ON)
    apps.is_reachable = False
    run.fail_pod()
    assert ("may stay cordoned" in run.step("report").sentence) is has_drained


def test_revert_uncordons(lab, apps):
    apps.add("web", "cp-1")
    apps.budgeted.add("web")
    lab.after(60, lab.revert, "cp")
    lab.run(**ON)
    assert (apps.cordons, apps.cordoned, lab.removed) == (["cp-1"], [], [])
    assert lab.seconds < LIMIT


@pytest.mark.parametrize("disturbance", ["another machine fails", "suspension"])
def test_node_is_uncordoned_while_its_machine_is_held_and_drained_again_afterwards(lab, apps, disturbance):
    apps.add("web", "cp-1")
    apps.budgeted.add("web")
    if disturbance == "suspension":
        lab.after(60, lab.set_suspend, True)
        lab.after(200, lab.set_suspend, False)
    else:
        lab.after(60, faults.not_ready, lab, "cp-3")
        lab.after(150, extra_faults.recover, lab, "cp-3")
    meanwhile = []
    lab.after(140, lambda: meanwhile.extend(apps.cordoned))
    lab.after(140, apps.budgeted.clear)
    lab.run(**ON).succeeded()
    assert (meanwhile, apps.cordons[:2], apps.stopped_abruptly) == ([], ["cp-1", "cp-1"], [])


@pytest.mark.parametrize("dies_during_its_drain", [False, True])
def test_dead_node_is_not_waited_for(lab, apps, dies_during_its_drain):
    apps.add("web", "cp-1")
    apps.budgeted.add("web")
    if dies_during_its_drain:
        lab.after(20, faults.cut_power, lab, "cp-1")
        assert RULE not in lab.run(**ON).sentence
    else:
        faults.cut_power(lab, "cp-1")
        lab.advance(300)
    started_at = lab.seconds
    replace_machine(lab, "cp-1", HOUR, **ON, acknowledge="true")
    assert (lab.removed, len(apps.cordons)) == (["cp-1"], int(dies_during_its_drain))
    assert lab.removed_at("cp-1") - started_at < LIMIT


def test_node_is_uncordoned_after_its_in_place_update_and_before_the_next_drain(monkeypatch):
    lab = in_place(workers={})
    apps = Applications(lab, monkeypatch)
    most = []
    for name in CP:
        faults.annotate_machine(lab, name, SKIP_DRAIN)
        apps.add("web", name)
    lab.event_callbacks.append(lambda: most.append(len(apps.cordoned)))
    lab.run(**ON, **IN_PLACE).succeeded()
    assert (sorted(apps.cordons), max(most), apps.cordoned) == (CP, 1, [])


@pytest.mark.parametrize("is_reverted", [True, False])
def test_after_terminate_explain_names_the_cordon_and_the_next_run_lifts_it(monkeypatch, is_reverted):
    lab = WithAnOperator("cp", workers={})
    apps = Applications(lab, monkeypatch)
    run = run_into_a_blocked_drain(lab, apps)
    run.fail_pod()
    run.publish("Failed")
    lab.installed = lambda: {"enforce": "true"} | ON
    assert "kubectl patch node cp-1" in lab.explain(run)

    if is_reverted:
        lab.revert("cp")
    else:
        lab.check(lambda: False)
    lab.advance(120)
    lab.rerun(120, **ON)
    assert (apps.cordoned, apps.marked) == ([], [])


@pytest.mark.parametrize("when", ["before the drain", "after a terminated run's cordon was lifted by hand"])
def test_cordon_of_somebody_else_stays(lab, apps, when):
    if when != "before the drain":
        apps.node("cp-1")["metadata"]["annotations"][MARK] = "run-0"
    apps.cordon("cp-1")
    apps.add("web", "cp-1")
    apps.add("queue", "cp-1")
    apps.budgeted.add("web")
    lab.run(**ON).refused(RULE)
    assert (apps.cordoned, apps.marked, len(apps.evictions)) == (["cp-1"], [], 1)


def test_drain_follows_the_hooks(monkeypatch):
    lab = Hooked("cp", workers={})
    apps = Applications(lab, monkeypatch)
    apps.add("web", "cp-1")
    lab.run(**ON).succeeded()
    assert lab.called(BEFORE)[0].ended < apps.evictions[0][1] < lab.grants[0].at
    assert len(lab.called(BEFORE)) == 3


def test_cordon_of_a_users_drain_hook_lasts_until_its_machine_goes(monkeypatch):
    lab = Hooked("cp", workers={})
    lab.seconds_of[BEFORE] = 90
    apps = Applications(lab, monkeypatch)

    def cordon():
        metadata = {"annotations": {MARK: "run-1"}, "resourceVersion": apps.node("cp-1")["metadata"]["resourceVersion"]}
        apps.patch("cp-1", {"metadata": metadata, "spec": {"unschedulable": True}})

    lab.during(BEFORE, cordon)
    lab.during(BEFORE, lab.after, 30, lab.kill_pod)
    lab.run(until=lambda: lab.grants, **ON)
    assert (len(lab.grants), apps.cordoned) == (1, ["cp-1"])


def test_successor_is_compared_with_the_node_as_it_was_before_the_drain(monkeypatch):
    lab = Stack("cp", workers={"w": 1})
    queue = lab.apps.add("StatefulSet", "queue", selector={"kubernetes.io/hostname": "cp-1"}, tolerates_all=True)
    apps = Applications(lab, monkeypatch)
    apps.add("web", "cp-1")
    apps.budgeted.add("web")
    lab.schedule_when(lambda: apps.cordons, queue.delete)
    lab.after(100, lab.kill_pod)
    lab.after(200, apps.budgeted.clear)
    lab.run(until=lambda: lab.grants, preconditions="localVolumes,workloads")
    assert "queue" in str(permit_edits.status(lab)["replacements"])


def delay_the_provider(lab, seconds):
    lab.admission.admits_leaving = lambda _: False
    lab.after(seconds, delattr, lab.admission, "admits_leaving")


def wiped_roles(apps):
    return [pod["metadata"]["labels"]["cnpg.io/instanceRole"] for pod in apps.lost("pg")]


def test_advice_for_a_primary_does_not_offer_its_abrupt_stop_as_safe(lab, apps):
    apps.add_database(*CP)
    apps.has_operator = False
    safe_advice = lab.run(**ON).sentence.partition("last resort")[0]
    assert ("drain=skip" in safe_advice, "kubectl cnpg promote" in safe_advice) == (False, True)


def test_primary_that_arrives_under_an_unused_permit_is_switched_over(lab, apps):
    apps.add_database("cp-2", "cp-1")
    delay_the_provider(lab, 200)
    lab.after(60, apps.pods[0]["metadata"]["labels"].update, {"cnpg.io/instanceRole": "replica"})
    lab.after(60, apps.pods[1]["metadata"]["labels"].update, {"cnpg.io/instanceRole": "primary"})
    lab.run(HOUR, until=lambda: apps.stopped_abruptly, **ON)
    assert wiped_roles(apps) == ["replica"]


def test_run_after_terminate_does_not_uncordon_the_node_that_it_permits(lab, apps):
    apps.add("web", "cp-1")
    apps.pinned["web"] = "cp-1"  # like the third of three replicas with an anti-affinity
    lab.check(lambda: not apps.evictions)
    run = lab.run(60, **ON)
    run.fail_pod()
    run.publish("Failed")
    lab.checks.clear()
    lab.advance(120)
    lab.rerun(HOUR, until=lambda: lab.removed, **ON)
    lab.advance(5)
    assert (lab.removed, apps.lost("web")) == (["cp-1"], [])


def test_node_that_is_not_ready_before_cluster_api_says_so_is_not_drained(lab, apps):
    apps.add_database(*CP)
    apps.has_operator = False
    objects = apps.objects

    def with_restarting_kubelet(plural):
        if 60 <= lab.seconds < 75 and not lab.removed:
            apps.node("cp-1")["status"] = {"conditions": [{"type": "Ready", "status": "False"}]}
        return objects(plural)

    apps.objects = with_restarting_kubelet
    lab.run(200, **ON)
    assert (lab.removed, wiped_roles(apps)) == ([], [])


@pytest.mark.parametrize(("waive", "count"), [((), 0), (("local-volume/shop/pihole/srv/pihole",), 1)])
def test_pod_is_not_moved_away_from_its_host_path(lab, apps, waive, count):
    """No hold precedes the drain of a worker that is updated in place (`_exclude_in_place_updates`)."""
    mounts = [{"name": "main", "volumeMounts": [{"name": "data", "mountPath": "/data"}]}]
    apps.add("pihole", "cp-1", volumes=[{"name": "data", "hostPath": {"path": "/srv/pihole"}}], containers=mounts)
    parameters = Parameters.model_construct(
        workflow_name="run-1", waive=waive, preconditions=parse_preconditions("localVolumes")
    )
    reading = read_node_pods(_Account(apps, apps.grants[KUBECONFIGS_SECRET]), "cp-1", parameters, None)
    assert len(reading.pods) == count


def test_explain_names_a_leftover_cordon_despite_the_waiver(monkeypatch):
    lab = WithAnOperator("cp", workers={})
    apps = Applications(lab, monkeypatch)
    run = run_into_a_blocked_drain(lab, apps)
    run.fail_pod()
    run.publish("Failed")
    lab.revert("cp")
    lab.advance(120)
    lab.installed = lambda: {"enforce": "true", "waive": RULE} | ON
    run = lab.rerun(120, **ON, waive=RULE)
    assert apps.cordoned == ["cp-1"]  # such a run has no account with which to lift it
    assert "kubectl patch node cp-1" in lab.explain(run)


def test_permit_is_revoked_for_a_primary_although_the_drains_account_gets_no_answer(lab, apps, monkeypatch):
    def fail(_client):
        raise Unreachable("connection refused")

    monkeypatch.setattr("guards.drain.cordons.require_drain_access", fail)
    delay_the_provider(lab, 200)
    lab.after(60, apps.add_database, "cp-1", "cp-2")
    lab.run(400, until=lambda: apps.stopped_abruptly, **ON)
    assert (wiped_roles(apps), lab.removed) == ([], [])


def test_primary_that_arrives_after_the_drain_is_switched_over(lab, apps):
    apps.add("web", "cp-1")
    delay_the_provider(lab, 300)
    lab.after(80, lambda: apps.cordon("cp-1", is_set=False))
    lab.after(90, apps.add_database, "cp-1", "cp-2")
    lab.run(600, until=lambda: apps.stopped_abruptly, **ON)
    assert wiped_roles(apps) == ["replica"]
