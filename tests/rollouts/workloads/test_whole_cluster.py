"""A workload breaks on a Node that is not being replaced, so that only a look at the whole cluster finds it."""

import pytest

from guards.kube.errors import Unreachable
from guards.simulator import faults
from tests.rollouts.workloads.stacks import HOUR, MINUTE, Stack, Unattended
from tests.support.workload_cluster import HOSTNAME, POOL, on_upgraded_nodes

pytestmark = pytest.mark.thorough

BOOT = 5 * MINUTE
"""How long the first successor takes. What happens until then precedes the second permit."""
A_WHILE = BOOT + 4 * MINUTE
DEAD, FLAPPING = 2, MINUTE
"""Lifetimes of a container. Only the second is long enough to become Ready."""
each_failure = pytest.mark.parametrize("life", [DEAD, FLAPPING], ids=["dead", "flapping"])


def bystander(kind="Deployment", *, workers=2, pools=("w",), **fields):
    """Return a cluster in which `app` runs on the pool `x`, which has no commit."""
    lab = Stack(*pools, workers={"w": workers, "x": 1})
    lab.plan(f"w-{workers + 1}", boot=BOOT)
    return lab, lab.apps.add(kind, "app", **{"selector": {POOL: "x"}} | fields)


def meanwhile(lab, seconds, action, *arguments, **keywords):
    """Act so long after the first worker has begun to leave."""
    lab.on_removal("w-1", lab.after, seconds, action, *arguments, **keywords)


def broken(kind="Deployment", life=DEAD, **options):
    lab, app = bystander(kind, **options)
    meanwhile(lab, 10, app.crash, life)
    return lab, app


def held(*arguments, **options):
    lab, app = broken(*arguments, **options)
    lab.run(A_WHILE)
    lab.assert_held(["w-1"], "shop/app")
    return lab, app


def of_revision(number):
    return lambda pod: pod.revision == number


# What holds


@pytest.mark.parametrize(
    ("kind", "life"),
    [
        pytest.param("Deployment", DEAD, id="Deployment-dead", marks=pytest.mark.deep),
        pytest.param("Deployment", FLAPPING, id="Deployment-flapping"),
        pytest.param("StatefulSet", DEAD, id="StatefulSet-dead"),
        pytest.param("StatefulSet", FLAPPING, id="StatefulSet-flapping", marks=pytest.mark.deep),
        pytest.param("DaemonSet", DEAD, id="DaemonSet-dead"),
        pytest.param("DaemonSet", FLAPPING, id="DaemonSet-flapping", marks=pytest.mark.deep),
    ],
)
def test_workload_that_breaks_holds_the_next_machine(kind, life):
    lab, _ = held(kind, life)
    assert f"{kind} shop/app" in lab.advice()


def test_workload_whose_pods_cannot_start_holds():
    lab, app = bystander()
    meanwhile(lab, 10, app.stick)
    meanwhile(lab, 11, app.delete_pods)
    lab.run(A_WHILE)
    lab.assert_held(["w-1"], "shop/app", "ContainerCreating")


def test_workload_with_one_working_pod_holds_nothing():
    lab, app = bystander()
    meanwhile(lab, 10, app.stick)
    meanwhile(lab, 11, app.scale, 2)
    lab.run().succeeded()
    assert app.ready == 1


def test_nothing_holds_without_the_precondition():
    lab, _ = broken()
    lab.run(preconditions="").succeeded()


@each_failure
def test_hold_ends_once_the_workload_works(life):
    lab, app = broken(life=life)
    lab.after(A_WHILE, app.heal)
    lab.run().succeeded()
    assert lab.removed_at("w-2") > A_WHILE


def test_cluster_that_cannot_be_read_holds():
    lab, _ = bystander()
    listing = lab.apps.list

    def refuse_stateful_sets(kind, namespace, *rest):
        if lab.removed and kind.name == "StatefulSet" and not namespace:
            raise Unreachable("https://workload:6443: timed out")
        return listing(kind, namespace, *rest)

    lab.apps.list = refuse_stateful_sets
    lab.run(A_WHILE)
    lab.assert_held(["w-1"], "timed out")


@pytest.mark.parametrize(("life", "removed"), [(15 * MINUTE, ["w-1", "w-2"]), (FLAPPING, ["w-1"])])
def test_crashing_is_judged_against_how_the_workload_behaved_before(life, removed):
    lab, app = bystander(life=lambda _: 15 * MINUTE)
    lab.plan("w-3", boot=20 * MINUTE)
    meanwhile(lab, 10, app.crash, life)
    lab.run(25 * MINUTE)
    assert lab.removed == removed


def test_daemon_set_that_always_restarted_holds_if_it_gets_much_worse_on_new_nodes():
    lab = Stack("w")
    lab.apps.add("DaemonSet", "agent", life=lambda pod: MINUTE if on_upgraded_nodes(pod) else 15 * MINUTE)
    lab.plan("w-5", boot=BOOT)
    lab.run(A_WHILE + 2 * MINUTE)
    assert len(lab.removed) <= 2
    assert "shop/agent" in lab.advice()


# How long it lasts


@pytest.mark.parametrize("life", [pytest.param(DEAD, marks=pytest.mark.deep), FLAPPING], ids=["dead", "flapping"])
def test_hold_lasts_across_a_stop_and_a_new_commit(life):
    lab, _ = held(life=life)
    lab.rerun(3 * MINUTE)
    lab.assert_held(["w-1"], "shop/app")
    lab.change(lab.commit, "w", "cp", seconds=3 * MINUTE)
    lab.assert_held(["w-1"], "shop/app")


@pytest.mark.parametrize(
    ("lost_at", "life"),
    [
        pytest.param(11, DEAD, id="11-dead", marks=pytest.mark.deep),
        pytest.param(11, FLAPPING, id="11-flapping"),
        pytest.param(BOOT + 2 * MINUTE, DEAD, id="420-dead"),
        pytest.param(BOOT + 2 * MINUTE, FLAPPING, id="420-flapping", marks=pytest.mark.deep),
    ],
)
def test_hold_lasts_across_a_lost_pod(life, lost_at):
    lab, _ = broken(life=life)
    meanwhile(lab, lost_at, lab.kill_pod)
    lab.run(A_WHILE + 3 * MINUTE)
    lab.assert_held(["w-1"], "shop/app")


@pytest.mark.parametrize("life", [pytest.param(DEAD, marks=pytest.mark.deep), FLAPPING], ids=["dead", "flapping"])
def test_workload_that_breaks_between_two_runs_holds_the_second(life):
    lab, app = bystander()
    lab.run(MINUTE)
    lab.stop_run()
    app.crash(life)
    lab.advance(A_WHILE)
    lab.rerun(3 * MINUTE)
    lab.assert_held(["w-1"], "shop/app")


def test_hold_lasts_across_a_continuation_and_pages():
    lab = Unattended()
    try:
        app = lab.apps.add("Deployment", "app")
        lab.push("cp")
        run = lab.until_removed()
        app.crash()
        lab.live(3 * MINUTE)
        run.lose_pod()
        lab.live(HOUR)
        assert len(lab.automatic_runs) == 1
        assert lab.removed == ["cp-1"]
        assert any("shop/app" in page.text for page in lab.urgent)
        app.heal()
        lab.live(until=lambda: lab.converged)
        assert lab.converged
    finally:
        lab.end_processes()


def test_workload_that_breaks_between_two_rollouts_holds_nothing():
    lab, app = bystander()
    lab.run().succeeded()
    app.crash()
    lab.advance(5 * MINUTE)
    lab.change(lab.commit, "w").succeeded()


def held_at_the_end(life):
    lab, app = bystander()
    lab.plan("w-3", boot=3)
    lab.plan("w-4", boot=BOOT)
    lab.on_removal("w-2", app.crash, life)
    lab.run(A_WHILE + MINUTE)
    lab.assert_held(["w-1", "w-2"], "shop/app")
    return lab


@pytest.mark.parametrize("life", [pytest.param(DEAD, marks=pytest.mark.deep), FLAPPING], ids=["dead", "flapping"])
def test_fault_at_the_last_machine_holds_the_success_until_it_is_skipped(life):
    lab = held_at_the_end(life)
    lab.skip_as_advised()
    lab.rerun().succeeded()


def test_fault_at_the_last_machine_holds_the_success_across_a_stop():
    lab = held_at_the_end(DEAD)
    lab.rerun(3 * MINUTE)
    lab.assert_held(["w-1", "w-2"], "shop/app")


def test_fault_at_the_last_machine_holds_the_success_across_a_lost_pod():
    lab, app = bystander()
    lab.on_removal("w-2", app.crash)
    lab.on_removal("w-2", lab.after, 2 * MINUTE, lab.kill_pod)
    lab.run(A_WHILE + 3 * MINUTE)
    lab.assert_held(["w-1", "w-2"], "shop/app")


def test_fault_at_the_last_control_plane_machine_holds_the_workers():
    lab, app = bystander(pools=("cp", "w"))
    lab.on_removal("cp-3", app.crash)
    lab.run(A_WHILE)
    lab.assert_held(["cp-1", "cp-2", "cp-3"], "shop/app")


# What holds nothing


@pytest.mark.parametrize("remedy", [lambda app: app.delete(), lambda app: app.scale(0)], ids=["deleted", "zero"])
def test_hold_ends_if_the_workload_is_deleted_or_wants_no_pods(remedy):
    lab, app = broken()
    lab.after(A_WHILE, remedy, app)
    lab.run().succeeded()
    assert lab.removed_at("w-2") > A_WHILE


def test_daemon_set_that_matches_no_node_holds_nothing():
    lab, _ = broken("DaemonSet")
    meanwhile(lab, MINUTE, lab.apps.hosts["x-1"].labels.pop, POOL)
    lab.run().succeeded()


def test_daemon_set_that_wants_no_pods_holds_nothing_although_one_is_left():
    lab, _ = broken("DaemonSet")
    meanwhile(lab, MINUTE, lab.apps.taint, "example.org/reserved", lambda host: host.name == "x-1")
    lab.run(A_WHILE + MINUTE).succeeded()


@pytest.mark.parametrize("sizes", [[3], [0, 1]])
def test_scaling_excuses_nothing(sizes):
    lab, app = broken()
    for index, size in enumerate(sizes):
        meanwhile(lab, (index + 2) * MINUTE, app.scale, size)
    lab.run(A_WHILE)
    lab.assert_held(["w-1"], "shop/app")


def test_workload_that_is_scaled_to_zero_for_one_permit_holds_the_next():
    lab, app = broken(workers=3)
    lab.after(A_WHILE, app.scale, 0)
    lab.on_removal("w-2", app.scale, 1)
    lab.run(A_WHILE + 5 * MINUTE)
    lab.assert_held(["w-1", "w-2"], "shop/app")


def test_workload_that_had_no_pods_at_the_start_holds_nothing():
    lab, app = broken(replicas=0)
    meanwhile(lab, MINUTE, app.scale, 1)
    lab.run().succeeded()


@pytest.mark.parametrize("kind", ["Deployment", "StatefulSet"])
def test_workload_that_is_pinned_to_a_node_that_is_gone_holds_nothing(kind):
    lab, app = bystander(kind, selector={HOSTNAME: "x-1"})
    meanwhile(lab, 10, faults.delete, lab, "x-1")
    lab.run(maxConcurrentUnavailable="2").succeeded()
    assert app.ready == 0


def test_workload_that_is_pinned_to_a_node_that_exists_holds():
    held(selector={HOSTNAME: "x-1"})


def test_job_holds_nothing():
    lab, _ = broken("Job")
    lab.run().succeeded()


@pytest.mark.parametrize("works_for", [0, 2 * MINUTE])
def test_new_workload_holds_nothing(works_for):
    lab, _ = bystander()

    def deploy():
        new = lab.apps.add("Deployment", "new", selector={POOL: "x"}, is_new=True)
        lab.after(works_for, new.crash)

    meanwhile(lab, 10, deploy)
    lab.run().succeeded()


# Pod templates


@pytest.mark.parametrize(
    ("kind", "life"),
    [
        pytest.param("Deployment", DEAD, id="Deployment-dead"),
        pytest.param("Deployment", FLAPPING, id="Deployment-flapping", marks=pytest.mark.deep),
        pytest.param("StatefulSet", DEAD, id="StatefulSet-dead", marks=pytest.mark.deep),
        pytest.param("StatefulSet", FLAPPING, id="StatefulSet-flapping"),
        pytest.param("DaemonSet", DEAD, id="DaemonSet-dead"),
        pytest.param("DaemonSet", FLAPPING, id="DaemonSet-flapping", marks=pytest.mark.deep),
    ],
)
def test_workload_that_worked_until_its_template_changed_holds_nothing(kind, life):
    lab, app = bystander(kind, recreates=kind == "Deployment")
    app.crash(life, of_revision(2))
    meanwhile(lab, MINUTE, app.deploy)
    lab.run().succeeded()


def test_excuse_lasts_across_a_stop():
    lab, app = bystander(recreates=True, workers=3)
    app.crash(where=of_revision(2))
    meanwhile(lab, MINUTE, app.deploy)
    lab.on_removal("w-2", lab.lose_pod)
    lab.run()
    lab.rerun().succeeded()


@pytest.mark.parametrize(
    ("at", "life"),
    [
        pytest.param(3 * MINUTE, DEAD, id="before-the-hold-dead"),
        pytest.param(3 * MINUTE, FLAPPING, id="before-the-hold-flapping", marks=pytest.mark.deep),
        pytest.param(BOOT + 2 * MINUTE, DEAD, id="during-the-hold-dead", marks=pytest.mark.deep),
        pytest.param(BOOT + 2 * MINUTE, FLAPPING, id="during-the-hold-flapping"),
    ],
)
@pytest.mark.parametrize("kind", ["Deployment", pytest.param("DaemonSet", marks=pytest.mark.deep)])
def test_rollout_restart_lifts_no_hold(kind, at, life):
    lab, app = broken(kind, life)
    meanwhile(lab, at, app.rollout_restart)
    lab.run(A_WHILE + 3 * MINUTE)
    lab.assert_held(["w-1"], "shop/app")


def test_second_rollout_restart_while_the_new_pod_is_ready_lifts_no_hold():
    lab, app = broken(life=FLAPPING)
    meanwhile(lab, 3 * MINUTE, app.rollout_restart)
    meanwhile(lab, 3 * MINUTE + 50, app.rollout_restart)
    lab.run(A_WHILE + 3 * MINUTE)
    lab.assert_held(["w-1"], "shop/app")


def test_deleting_the_crashing_pod_lifts_no_hold():
    lab, app = broken(life=FLAPPING)
    meanwhile(lab, BOOT + 2 * MINUTE, app.delete_pods)
    lab.run(A_WHILE + 3 * MINUTE)
    lab.assert_held(["w-1"], "shop/app")


@each_failure
def test_new_template_after_the_break_excuses_nothing(life):
    lab, app = broken(life=life, recreates=True)
    meanwhile(lab, 3 * MINUTE, app.deploy)
    lab.run(A_WHILE)
    lab.assert_held(["w-1"], "shop/app")


def test_new_template_between_two_runs_excuses_nothing():
    lab, app = bystander(recreates=True)
    lab.run(MINUTE)
    lab.stop_run()
    app.crash()
    lab.advance(2 * MINUTE)
    app.deploy()
    lab.rerun(A_WHILE)
    lab.assert_held(["w-1"], "shop/app")


def test_new_template_that_worked_excuses_no_later_break():
    lab, app = bystander(workers=3)
    meanwhile(lab, 10, app.deploy)
    lab.plan("w-4", boot=15 * MINUTE)
    lab.on_removal("w-2", app.crash)
    lab.run(21 * MINUTE)
    lab.assert_held(["w-1", "w-2"], "shop/app")


@pytest.mark.parametrize("life", [pytest.param(DEAD, marks=pytest.mark.deep), FLAPPING], ids=["dead", "flapping"])
def test_new_template_that_cures_the_workload_ends_the_hold(life):
    lab, app = bystander()
    meanwhile(lab, 10, app.crash, life, of_revision(1))
    lab.after(A_WHILE, app.deploy)
    lab.run().succeeded()
    assert lab.removed_at("w-2") > A_WHILE


# Ways out


@pytest.mark.parametrize("waiver", ["workload/shop/app", pytest.param("workload/shop/*", marks=pytest.mark.deep)])
def test_waiver_ends_the_hold(waiver):
    lab, _ = held()
    assert "workload/shop/app" in lab.advice()
    lab.rerun(3 * MINUTE, waive="workload/shop/other,workload/other/*")
    lab.assert_held(["w-1"])
    lab.rerun(waive=waiver).succeeded()


@pytest.mark.parametrize("life", [DEAD, pytest.param(FLAPPING, marks=pytest.mark.deep)], ids=["dead", "flapping"])
def test_printed_skip_accepts_the_workload_for_the_whole_rollout(life):
    lab, _ = held(life=life, workers=3)
    lab.skip_as_advised()
    lab.on_removal("w-2", lab.lose_pod)
    lab.rerun()
    lab.rerun().succeeded()


def test_skip_reaches_the_active_run():
    lab, _ = broken()
    lab.after(A_WHILE, lab.skip_as_advised)
    lab.run().succeeded()
    assert lab.removed_at("w-2") > A_WHILE


def test_skip_accepts_nothing_that_breaks_later():
    lab, _ = broken(workers=3)
    other = lab.apps.add("Deployment", "other", selector={POOL: "x"})
    lab.after(A_WHILE, lab.skip_as_advised)
    lab.on_removal("w-2", other.crash)
    lab.run(A_WHILE + 5 * MINUTE)
    lab.assert_held(["w-1", "w-2"], "shop/other")


def test_skip_ends_with_its_rollout():
    lab, app = held()
    lab.skip_as_advised()
    lab.rerun().succeeded()
    app.heal()
    lab.advance(20 * MINUTE)
    lab.schedule_when(lambda: len(lab.removed) == 3, app.crash)
    lab.change(lab.commit, "w", seconds=4 * MINUTE)
    assert len(lab.removed) == 3
    assert "shop/app" in lab.advice()


def heal_without_upgraded_nodes(lab, app):
    lab.schedule_when(lambda: not any(host.is_upgraded for host in lab.apps.nodes), app.heal)


@pytest.mark.parametrize(
    ("count", "pool"),
    [
        pytest.param(1, "cp", marks=pytest.mark.deep),
        (1, "w"),
        pytest.param(2, "cp", marks=pytest.mark.deep),
        pytest.param(2, "w", marks=pytest.mark.deep),
        (3, "cp"),
        pytest.param(3, "w", marks=pytest.mark.deep),
    ],
)
def test_revert_finishes_however_many_machines_were_replaced(pool, count):
    lab, app = bystander(pools=(pool,), workers=3)
    lab.plan("w-4", boot=3)
    lab.on_removal(f"{pool}-{count}", app.crash)
    lab.run((count + 3) * MINUTE)
    lab.assert_held([f"{pool}-{number + 1}" for number in range(count)], "shop/app")
    heal_without_upgraded_nodes(lab, app)
    lab.stop_run()
    pages = lab.urgent
    lab.change(lab.revert, pool).succeeded()
    assert len(lab.removed) == 2 * count
    assert lab.urgent == pages


def test_revert_of_one_pool_frees_no_machine_of_another():
    lab, app = bystander(pools=("cp", "w"))
    lab.on_removal("cp-1", app.crash)
    lab.run(3 * MINUTE)
    lab.change(lab.revert, "cp", seconds=5 * MINUTE)
    lab.assert_held(["cp-1", "cp-4"], "shop/app")


def test_machine_that_dies_during_the_hold_is_repaired_and_no_other():
    lab, _ = held(workers=3)
    faults.cut_power(lab, "w-3")
    faults.annotate_machine(lab, "w-3", "cluster.x-k8s.io/delete-machine", "true")
    lab.rerun(12 * MINUTE)
    lab.assert_held(["w-1", "w-3"], "shop/app")
