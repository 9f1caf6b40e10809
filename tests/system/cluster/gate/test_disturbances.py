"""Machines fail and commits arrive during a rollout: no machine departs without a permit, and nothing deadlocks."""

import time
from concurrent.futures import ThreadPoolExecutor
from threading import Event

import pytest

from tests.system.cluster.gate.support.faults import binding_removed, deletes_failing, permits_unused
from tests.system.cluster.gate.support.lab import CP, DB, WEB, NewLab, scope_of
from tests.system.cluster.gate.support.verdict import condition
from tests.system.cluster.support.management import wait_for_lab

pytestmark = [pytest.mark.cluster("capi"), pytest.mark.deep]


@pytest.mark.parametrize("pools", [{CP: 3}, {WEB: 2, CP: 1, DB: 1}], ids=["control-plane", "workers"])
def test_recreated_admission_policy_binding_still_blocks_a_removal_whose_permit_was_revoked(
    new_lab: NewLab, pools: dict[str, int]
) -> None:
    """The admission policy must see the revocation: a stale cached RolloutPermit would still allow the removal."""
    lab, names = new_lab(pools), list(pools)
    pool, bystander = names[0], lab.machines(names[-1])[-1]
    with permits_unused(lab):
        lab.commit(1, pool)
        run = lab.submit(scope_of(pool))
        lab.until(run, "a permit", lambda: lab.seen.outstanding)
        with binding_removed(lab):
            Event().wait(5)  # admission reloads its policies every second
        lab.set_node(bystander, "not-ready")
        lab.until(run, "the revocation", lambda: lab.seen.down and not lab.seen.outstanding)
    lab.assert_held()
    assert lab.seen.departures == []

    with permits_unused(lab), binding_removed(lab):
        lab.set_node(bystander, None)
        lab.printed(run, r"no permit is granted.*\[gate\]")
        assert lab.seen.outstanding == []
    lab.finish(run)
    assert lab.seen.violations() == []
    assert lab.available(pool, 1) == pools[pool]


def test_powered_off_worker_blocks_the_rollout_until_it_gets_the_delete_machine_annotation(new_lab: NewLab) -> None:
    """Cluster API does not delete a Machine with an Unknown Node first, so a permit would remove a healthy machine."""
    lab = new_lab({CP: 1, WEB: 3})
    off = max(lab.machines(WEB))  # machines of equal rank are deleted in the order of their names
    lab.set_node(off, "off")
    wait_for_lab("the Node to be Unknown", lambda: lab.seen.down)
    lab.commit(1, WEB)
    run = lab.submit("workers", "--repair-after", "30s")
    command = lab.printed(run, rf"kubectl (-n \S+ )?annotate machines.cluster.x-k8s.io {off} .*?delete-machine=\w*")
    lab.assert_held(35)
    assert lab.seen.grants == []
    lab.execute(command)
    lab.finish(run)
    assert lab.seen.violations() == []
    assert (lab.seen.departures[0].machine, lab.available(WEB, 1)) == (off, 3)


def test_no_second_machine_leaves_etcd_while_deleting_the_first_one_keeps_failing(new_lab: NewLab) -> None:
    """The Machine that left etcd still reports Ready.

    Marking another Machine for deletion must not remove a second etcd member.
    """
    lab = new_lab({CP: 3})
    other = lab.machines(CP)[-1]
    with deletes_failing(lab):
        lab.commit(1, CP)
        run = lab.submit()
        (first,) = lab.until(run, "etcd-leaving", lambda: lab.seen.departures)
        lab.annotate("machines", other, "cluster.x-k8s.io/delete-machine", "yes")
        lab.assert_held(50)
        assert condition(lab.management.get("machines", first.machine, lab.namespace), "Ready") == "True"
        assert len(lab.seen.grants) == 1
        lab.annotate("machines", other, "cluster.x-k8s.io/delete-machine", None)
    lab.finish(run)
    assert lab.seen.violations() == []
    assert lab.available(CP, 1) == 3


def test_burst_of_twenty_commits_ends_the_run_and_a_new_run_completes_the_rollout(new_lab: NewLab) -> None:
    lab = new_lab({CP: 3, WEB: 2})
    lab.commit(1, CP, WEB)
    run = lab.submit()
    lab.until(run, "a departure", lambda: lab.seen.departures)
    began = time.monotonic()
    with ThreadPoolExecutor() as threads:
        list(threads.map(lambda pool: [lab.commit(revision, pool) for revision in range(2, 22)], (CP, WEB)))
    print(f"20 commits in {time.monotonic() - began:.1f} s")
    lab.finish(run, 3, "new-run")
    assert lab.available(WEB, 0) == 2
    lab.finish(lab.submit())
    assert lab.seen.violations(order=(CP, WEB)) == []
    assert (lab.available(CP, 21), lab.available(WEB, 21)) == (3, 2)


def test_workers_only_run_fails_and_lets_the_queued_run_start_when_the_control_plane_spec_changes(
    new_lab: NewLab,
) -> None:
    """The workers run must release the mutex to the run that is queued behind it."""
    lab = new_lab({CP: 3, WEB: 2})
    lab.plan_births(WEB, [{"node": "not-ready"}])
    lab.commit(1, WEB)
    run = lab.submit("workers")
    starting = lab.until(run, "the first replacement", lab.faulty)
    lab.commit(1, CP)
    queued = lab.submit()
    lab.set_node(starting, None)
    assert run.ended().exit == 3, run.message
    assert "[new-run]" in run.message
    lab.finish(queued)
    assert lab.seen.violations(order=(WEB, CP, WEB)) == []
    assert (lab.available(CP, 1), lab.available(WEB, 1)) == (3, 2)
