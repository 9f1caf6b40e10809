"""Clusters with everyday blemishes finish unaided and page nobody, although their hosts take 20 minutes."""

import math
from functools import partial
from random import Random

import pytest

from guards.simulator.timing import METAL
from tests.rollouts.workloads.stacks import HOUR, MINUTE, SLOW, Stack
from tests.support.workload_cluster import CONTROL_PLANE, HOSTNAME, SERVER, everywhere

pytestmark = pytest.mark.thorough

CEPH = {"apiVersion": "ceph.rook.io/v1", "kind": "CephCluster", "name": "ceph", "uid": "ceph", "controller": True}


def pods_crash_while_a_node_starts(lab):
    def life(pod):
        return 8 if 0 < pod.host.joined > pod.start - 100 else math.inf

    for workload in (lab.apps.add("DaemonSet", "csi", tolerates_all=True), *lab.apps.static_pods):
        workload.life = life


def operators_lose_their_election(lab, *, also_at_joins=False):
    operators = [lab.apps.add("Deployment", "operator"), *lab.apps.static_pods[1:]]
    for number in (1, 2, 3):
        for operator in operators:
            lab.on_removal(f"cp-{number}", lab.after, 15, operator.exit_once)
            if also_at_joins:
                lab.on_ready(f"cp-{number + 3}", operator.exit_once)


def always_restart(name, life, lab):
    lab.apps.add("DaemonSet", f"logs-{name}", tolerates_all=True, life=life)
    lab.apps.add("StaticPod", f"vip-{name}", selector={CONTROL_PLANE: ""}, tolerates_all=True, life=life)
    lab.apps.add("Deployment", f"leak-{name}", life=life)


def every(minutes):
    return partial(always_restart, str(minutes), lambda _: minutes * MINUTE)


def irregularly(seed):
    def life(pod):
        return Random(f"{seed}/{pod.workload.name}/{pod.host.name}/{pod.exits}").uniform(3, 40) * MINUTE

    return partial(always_restart, f"random{seed}", life)


def long_broken_and_scaled_to_zero(lab):
    for kind in ("Deployment", "StatefulSet", "DaemonSet"):
        lab.apps.add(kind, f"dead-{kind.lower()}", life=lambda _: 2)
        lab.apps.add(kind, f"flapping-{kind.lower()}", life=lambda _: MINUTE)
        lab.apps.add(kind, f"nowhere-{kind.lower()}", selector={"example.org/gpu": "true"})
    lab.apps.add("Deployment", "unmounted", is_stuck=everywhere)
    lab.apps.add("Deployment", "idle", replicas=0)


def rook_daemon(lab, app, suffix, node, **options):
    labels = {"app": f"rook-ceph-{app}", "node_name": node}
    fields = {"namespace": "rook-ceph", "owner": CEPH, "labels": labels, "selector": {HOSTNAME: node}}
    lab.apps.add("Deployment", f"rook-ceph-{app}-{suffix}", **fields, **options)


def rook_leaves_deployments_behind(lab):
    """Only the successor of w-1 runs a Ceph daemon, and so gets Deployments of its own."""
    for app in ("crashcollector", "exporter"):
        for node in ("w-1", "w-2", "w-3"):
            rook_daemon(lab, app, node, node)
        lab.on_ready("w-4", rook_daemon, lab, app, "w-4", "w-4", is_new=True, delay=20)


def single_replicas_start_slowly(lab):
    lab.apps.add("Deployment", "wiki", startup=3 * MINUTE)
    lab.apps.add("StatefulSet", "queue", startup=MINUTE)


def stateful_sets_wait_for_their_host(lab):
    lab.apps.add("StatefulSet", "db", replicas=3, one_per_node=True, startup=MINUTE)
    for name in ("w-1", "w-3"):
        lab.apps.add("StatefulSet", f"disk{name[-1]}", selector={SERVER: lab.machine(name).address})


def firewall_fails_a_test_on_all_workers(lab):
    lab.apps.fail_test("resolver", lambda host: not host.is_control_plane)


BLEMISHES = {
    "start-up": pods_crash_while_a_node_starts,
    "elections": operators_lose_their_election,
    "every-5m": every(5),
    "every-15m": every(15),
    "every-25m": every(25),
    "irregular": irregularly(0),
    "long-broken": long_broken_and_scaled_to_zero,
    "rook": rook_leaves_deployments_behind,
    "single-replicas": single_replicas_start_slowly,
    "local-disks": stateful_sets_wait_for_their_host,
    "firewall": firewall_fails_a_test_on_all_workers,
}
ALONE = dict(BLEMISHES)
ALONE["elections-twice"] = partial(operators_lose_their_election, also_at_joins=True)
ALONE |= {f"irregular-{seed}": irregularly(seed) for seed in range(1, 6)}


def finishes(*blemishes, budget=1):
    workers = {"w": 3} | ({"x": 1} if budget == 2 else {})
    lab = Stack("cp", *workers, workers=workers, timings=SLOW)
    for blemish in blemishes:
        blemish(lab)
    lab.run(4 * HOUR, until=lambda: lab.urgent, maxConcurrentUnavailable=str(budget))
    assert [page.text for page in lab.urgent] == []
    lab.runs[0].succeeded()
    return lab


@pytest.mark.parametrize("budget", [pytest.param(1, marks=pytest.mark.deep), 2])
def test_stack_with_every_blemish_finishes(budget):
    lab = finishes(*BLEMISHES.values(), budget=budget)
    first, second = (lab.removed_at(name) for name in lab.removed[3:5])
    assert (second - first < 10 * MINUTE) == (budget == 2)


@pytest.mark.deep
@pytest.mark.parametrize("name", ALONE)
def test_stack_with_one_blemish_finishes(name):
    finishes(ALONE[name])


@pytest.mark.parametrize(("app", "suffix", "removed"), [("crashcollector", "w-1", 3), ("osd", "0", 1)])
def test_rook_leftover_needs_no_namesake_but_an_osd_holds(app, suffix, removed):
    lab = Stack("w")
    rook_daemon(lab, app, suffix, "w-1")
    lab.run(5 * MINUTE)
    assert len(lab.removed) == removed


@pytest.mark.parametrize("is_waiting", [pytest.param(False, marks=pytest.mark.deep), True])
def test_all_pods_are_listed_at_most_once_for_each_permit_and_once_at_the_end(is_waiting):
    lab = Stack("cp", "w", timings=METAL, workers={"w": 2})
    lab.apps.add("Deployment", "web", replicas=2)
    lab.apps.add("StatefulSet", "db")
    if is_waiting:
        lab.check_interval = 15
        lab.check(lambda: not 0 < len(lab.removed) < 2 or lab.seconds > 25 * MINUTE)
    lab.run(3 * HOUR).succeeded()
    assert len(lab.apps.pod_lists) <= len(lab.grants) + 1 == 6
