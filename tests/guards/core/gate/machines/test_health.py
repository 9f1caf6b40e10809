"""When a machine is stable, down, broken or degraded (docs/design/decisions.md, "Unavailable machines")."""

from datetime import datetime, timedelta
from typing import Any

import pytest

from guards.core.gate.machines import health
from guards.core.model import Machine
from guards.shared.values import Ready
from tests.support.core.builders import LONG_AGO, WORKERS, machine, pool, starting, with_state
from tests.support.gate.builders import ago, failed, hostless, make_poll, ready

STATES = {
    "stable": health.is_stable,
    "down": health.is_down,
    "broken": health.is_broken,
    "degraded": health.is_degraded,
}


@pytest.mark.parametrize(
    ("one", "cluster", "states"),
    [
        (ready("w-1", 5), {}, "stable"),
        (ready("w-1", 4), {}, ""),
        (ready("w-1", 60, available_status=Ready.FALSE), {}, ""),
        (ready("w-1", 60, is_leaving_etcd=True), {}, ""),
        (ready("w-1", 900, update_changed_at=ago(89)), {}, ""),
        (ready("w-1", 900, update_changed_at=ago(90)), {}, "stable"),
        (machine("w-1", update_changed_at=ago(86399), outdated_kubelet_version="v1.35.0"), {}, ""),
        (machine("w-1", update_changed_at=ago(86400), outdated_kubelet_version="v1.35.0"), {}, "stable"),
        (ready("w-1", 10, update_changed_at=ago(3609)), {}, ""),
        (ready("w-1", 10, update_changed_at=ago(3610)), {}, "stable"),
        (failed("w-1", 29), {}, ""),
        (failed("w-1", 30), {}, "down"),
        (failed("w-1", 599), {}, "down"),
        (failed("w-1", 600), {}, "down broken"),
        (failed("w-1", 600, node_ready_status=Ready.UNKNOWN), {}, "down broken"),
        (failed("w-1", 600, node_ready_since=ago(60)), {}, "down"),
        (failed("w-1", 600, node_ready_since=None), {}, "down"),
        (failed("w-1", 600, is_status_stale=True), {}, ""),
        (failed("w-1", 600, in_place_update_message="running"), {}, ""),
        (failed("w-1", 600, update_changed_at=ago(89)), {}, ""),
        (failed("w-1", 600, update_changed_at=ago(90)), {}, "down broken"),
        (failed("w-1", 900), {"remote_connection_status": Ready.FALSE}, "down"),
        (failed("w-1", 900), {"remote_connection_since": ago(599)}, "down"),
        (failed("w-1", 900), {"remote_connection_since": ago(600)}, "down broken"),
        (failed("w-1", 29, node_ready_status=Ready.TRUE), {}, ""),
        (failed("w-1", 900, node_ready_status=Ready.TRUE), {}, "down degraded"),
        (machine("w-1", unmet_condition_messages=("Settled is False",)), {}, "down degraded"),
        (starting("w-1", ago(599)), {}, "down"),
        (starting("w-1", ago(600), node_ready_since=ago(600)), {}, "down degraded"),
    ],
)
def test_machine_health_is_classified_from_its_conditions_and_how_long_they_have_lasted(
    one: Machine, cluster: dict[str, Any], states: str
) -> None:
    assert [name for name, applies in STATES.items() if applies(one, make_poll(cluster=cluster))] == states.split()


@pytest.mark.parametrize(
    ("one", "expected"),
    [
        (hostless("w-1"), True),
        (hostless("cp-1"), False),
        (starting("w-1"), False),
        (machine("w-1", has_host=False), False),
    ],
)
def test_worker_without_a_node_and_without_a_host_counts_as_never_having_joined_the_cluster(
    one: Machine, expected: bool
) -> None:
    assert health.never_had_a_node(one) is expected


@pytest.mark.parametrize(
    ("one", "min_ready", "since"),
    [
        (ready("w-1", 200), None, ago(200)),
        (ready("w-1", 200), 30, ago(170)),
        (machine("w-1", ready_since=None), 0, LONG_AGO),
        (ready("w-1", 200, update_changed_at=ago(150)), 30, ago(60)),
        (ready("w-1", 200, update_changed_at=ago(300)), 30, ago(110)),
        (ready("w-1", 200, update_changed_at=ago(300)), 120, ago(80)),
    ],
)
def test_ready_machine_becomes_available_once_min_ready_seconds_and_any_post_update_delay_have_passed(
    one: Machine, min_ready: int | None, since: datetime
) -> None:
    workers = None if min_ready is None else pool(WORKERS, min_ready_duration=timedelta(seconds=min_ready))
    assert health.available_since(one, workers) == since


def test_machine_counts_as_last_changed_when_it_was_created_or_finished_an_in_place_update() -> None:
    assert (
        health.spec_applied_at(machine("w-1", in_place_update_message="running", update_changed_at=ago(5))) == LONG_AGO
    )
    assert health.spec_applied_at(machine("w-1", update_changed_at=ago(5))) == ago(5)


@pytest.mark.parametrize(
    ("machines", "seconds"),
    [
        ([ready("w-1", 5)], None),
        ([ready("w-1", 4.5)], 0.5),
        ([failed("w-1", 10)], 20),
        ([failed("w-1", 10), ready("w-2", 1)], 4),
        ([failed("w-1", 30)], 570),
        ([failed("w-1", 600)], None),
        ([starting("w-1", ago(100))], 600),
        ([ready("w-1", 20, update_changed_at=ago(40))], 70),
    ],
)
def test_next_health_change_is_the_earliest_time_at_which_a_machine_becomes_stable_down_or_broken(
    machines: list[Machine], seconds: float | None
) -> None:
    assert health.time_until_health_change(make_poll(*machines)) == (
        timedelta.max if seconds is None else timedelta(seconds=seconds)
    )


def test_stability_is_judged_again_once_the_run_state_has_a_clock_jump() -> None:
    poll = make_poll()
    assert health.unstable_machines(poll) == ()
    after_jump = with_state(poll, last_clock_jump_at=poll.now)
    assert health.unstable_machines(after_jump) == poll.snapshot.machines != ()
