"""A change whose replacements never become Ready costs one machine; a revert or a roll-forward recovers."""

import pytest

from tests.system.cluster.gate.support.lab import CP, ENDED, WEB, Lab, NewLab, scope_of
from tests.system.cluster.gate.test_replace import replacing, store_talos_credential
from tests.system.cluster.support.management import played_well

pytestmark = pytest.mark.cluster("capi")
RECOVERIES = pytest.mark.parametrize("revision", [0, 2], ids=["revert", "roll-forward"])


def roll_out_a_broken_change(lab: Lab, pool: str, **faults: str) -> str:
    """Roll out a change whose first replacement never becomes Ready, and return that Machine's name."""
    lab.plan_births(pool, {"node": "broken", **faults})
    lab.commit(1, pool)
    run = lab.submit(scope_of(pool), f"--{scope_of(pool)}-timeout", "75s")
    lab.finish(run, 4)
    lab.assert_held(5)
    assert len(lab.seen.departures) == 1
    assert "Brake:" not in run.message
    lab.plan_births(pool, None)
    return lab.machines(pool)[-1]


def assert_recovered(lab: Lab, pool: str, revision: int, broken: str) -> None:
    assert lab.available(pool, revision) == 3
    assert lab.seen.departures[1].machine == broken
    assert len(lab.seen.departures) == (4 if revision else 2)


def test_worker_that_never_becomes_ready_stops_the_rollout(new_lab: NewLab) -> None:
    lab = new_lab({CP: 1, WEB: 2})
    roll_out_a_broken_change(lab, WEB)
    assert lab.seen.violations() == []
    assert lab.available(WEB, 0) == 1


@pytest.mark.deep
@RECOVERIES
def test_bad_worker_commit_breaks_only_one_machine_and_a_later_commit_repairs_it(
    new_lab: NewLab, revision: int
) -> None:
    lab = new_lab({CP: 1, WEB: 3})
    broken = roll_out_a_broken_change(lab, WEB)
    lab.commit(revision, WEB)
    lab.finish(lab.submit("workers"))
    assert lab.seen.violations() == []
    assert_recovered(lab, WEB, revision, broken)


@pytest.mark.deep
@RECOVERIES
def test_control_plane_recovers_from_a_broken_machine_that_joined_etcd(new_lab: NewLab, revision: int) -> None:
    def recover() -> tuple[Lab, str]:
        lab = new_lab({CP: 3})
        broken = roll_out_a_broken_change(lab, CP)
        lab.commit(revision, CP)
        run = lab.submit()
        if revision:  # the provider would take the oldest outdated machine, which is healthy
            lab.execute(
                lab.printed(
                    run, rf"kubectl (-n \S+ )?annotate machines.cluster.x-k8s.io {broken} .*?delete-machine=\w*"
                )
            )
        lab.finish(run)
        return lab, broken

    lab, broken = played_well(recover)
    assert lab.seen.violations() == []
    assert_recovered(lab, CP, revision, broken)


@pytest.mark.deep
@RECOVERIES
def test_control_plane_recovers_once_an_operator_replaces_a_broken_machine_that_never_joined_etcd(
    new_lab: NewLab, revision: int
) -> None:
    lab = new_lab({CP: 3})
    broken = roll_out_a_broken_change(lab, CP, etcd="absent")
    lab.commit(revision, CP)
    run = lab.submit()
    assert f"--replace {broken}" in lab.printed(run, r".*\[manual-delete\].*")
    lab.cli("stop")
    lab.until(run, "the end of the run", lambda: run.phase in ENDED)
    store_talos_credential(lab)
    with replacing(lab, broken) as (command, replacement):
        lab.finish(replacement)
        assert command.wait() == 0
    lab.finish(lab.submit())
    assert lab.seen.violations(exempt=[broken]) == []
    assert_recovered(lab, CP, revision, broken)
