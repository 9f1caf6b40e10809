"""Permits exist only inside a maintenance window, and only while the replacement can finish inside it.

The simulation starts on a Monday at 00:00 UTC. A replacement takes 6 to 12 minutes.
"""

import pytest

from guards.simulator import METAL, faults
from tests.support.rollouts.harness import Cluster, pages

pytestmark = [pytest.mark.thorough, pytest.mark.poll_lag(10)]
MINUTE, HOUR, DAY = 60, 3600, 86400
TIMEOUTS = {"controlPlaneTimeout": "12m", "workersTimeout": "12m"}


def metal(*changed: str, **options) -> Cluster:
    return Cluster(*changed, timings=METAL, **options)


def downtimes(cluster: Cluster) -> list[float]:
    """Return a list that collects, every 20 s, the times at which a pool is missing a serving machine."""
    found = []

    def sample() -> None:
        if sum(m.is_serving and m.deleted is None for m in cluster.machines()) < sum(
            p.replicas for p in cluster.pools()
        ):
            found.append(cluster.seconds)
        cluster.after(20, sample)

    sample()
    return found


def test_machines_are_down_only_inside_the_windows() -> None:
    cluster = metal("cp", "w")
    down = downtimes(cluster)
    run = cluster.run(windows="01:00 45m; 03:00 45m; 05:00 45m; 07:00 45m; 09:00 45m", **TIMEOUTS)
    run.succeeded()
    assert len({at // HOUR for at in down}) > 1
    assert all(at // HOUR % 2 == 1 and at % HOUR < 45 * MINUTE for at in down)
    assert pages(cluster) == []


def test_waiting_for_next_weeks_maintenance_window_does_not_count_towards_the_runs_deadline() -> None:
    cluster = metal("cp")
    cluster.run(windows="mon 00:00 25m", deadline="2h", **TIMEOUTS).succeeded()
    assert {grant.at // DAY % 7 for grant in cluster.grants} == {0}
    assert cluster.grants[-1].at >= 7 * DAY


@pytest.mark.poll_lag(0)
def test_unused_permit_is_revoked_once_the_replacement_could_no_longer_finish_in_the_window() -> None:
    cluster = metal("w", workers={"w": 1})
    cluster.back_off()
    down = downtimes(cluster)
    cluster.run(windows="00:00 48m; 02:00 1h", scope="workers", **TIMEOUTS).succeeded()
    first = cluster.grants[0]
    assert first.at < first.ended < 40 * MINUTE
    assert all(2 * HOUR <= at < 3 * HOUR for at in down)


@pytest.mark.poll_lag(0)
def test_run_is_refused_if_the_window_is_shorter_than_the_slowest_replacement_of_an_earlier_run() -> None:
    cluster = metal("w", workers={"w": 2})
    cluster.plan("w-3", ready=15 * MINUTE)
    cluster.run(scope="workers", workersTimeout="30m").succeeded()
    cluster.commit("w")
    cluster.advance(5)
    removed = cluster.removed
    run = cluster.run(windows="02:00 20m", scope="workers", **TIMEOUTS)
    run.refused("no-window")
    assert "capi-rollout/progress-" in run.sentence
    assert "clock step" in run.sentence, "that annotation records clock steps too"
    assert cluster.removed == removed


@pytest.mark.poll_lag(0)
@pytest.mark.parametrize("windows", ["00:00 2m", "00:00 6h Nowhere/Land"], ids=["too short", "unknown zone"])
def test_run_is_refused_if_the_window_is_too_short_for_one_replacement_or_has_an_unknown_zone(windows: str) -> None:
    cluster = metal("w")
    cluster.run(windows=windows, scope="workers", **TIMEOUTS).refused("no-window")
    assert cluster.grants == []


@pytest.mark.parametrize(
    ("windows", "period", "warned"), [("00:00 18m", "0s", True), ("00:00 1h", "0s", False), ("00:00 18m", "1m", False)]
)
def test_run_warns_if_controller_back_off_leaves_too_little_of_the_window_to_replace_one_machine(
    windows: str, period: str, warned: bool
) -> None:
    run = metal("w").run(MINUTE, windows=windows, syncPeriod=period, scope="workers", **TIMEOUTS)
    assert ("back off" in run.logged("window")) is warned


def test_adjacent_windows_do_not_interrupt_a_rollout() -> None:
    cluster = metal("cp")
    windows = "; ".join(f"00:{minute:02} 5m" for minute in range(0, 60, 5))
    cluster.run(windows=windows, **TIMEOUTS).succeeded()
    assert cluster.seconds < HOUR


def test_a_broken_machine_goes_first_once_the_window_opens() -> None:
    cluster = Cluster("w")
    faults.not_ready(cluster, "w-3")
    cluster.advance(610)
    cluster.run(windows="02:00 1h", scope="workers").succeeded()
    assert cluster.grants[0].machines == ["w-3"]
    assert all(grant.at >= 2 * HOUR for grant in cluster.grants)


def test_control_plane_scale_down_waits_for_the_maintenance_window() -> None:
    cluster = Cluster(control_planes=5)
    cluster.scale("cp", 3)
    cluster.advance(5)
    cluster.run(windows="02:00 1h").succeeded()
    assert [grant.at >= 2 * HOUR for grant in cluster.grants] == [True, True]


def test_control_plane_commit_made_while_waiting_for_a_window_is_rolled_out_in_that_window() -> None:
    cluster = Cluster("cp")
    cluster.after(HOUR, lambda: cluster.commit("cp"))
    cluster.run(windows="02:00 6h").succeeded()
    assert [grant.at >= 2 * HOUR for grant in cluster.grants] == [True] * 3


def test_run_fails_if_the_workers_spec_changes_while_it_waits_for_a_maintenance_window() -> None:
    cluster = Cluster("w")
    cluster.after(HOUR, lambda: cluster.commit("w"))
    cluster.run(windows="02:00 6h").refused("new-run")
    assert not cluster.grants


@pytest.mark.poll_lag(0)
@pytest.mark.parametrize("windows", ["00:00 30s", "00:00 6h Nowhere/Land"], ids=["too short", "unknown zone"])
def test_control_plane_scale_down_gets_no_permit_if_the_maintenance_window_is_too_short_or_invalid(
    windows: str,
) -> None:
    cluster = Cluster(control_planes=5)
    cluster.scale("cp", 3)
    cluster.advance(5)
    cluster.run(windows=windows).refused("no-window")
    assert cluster.grants == []
