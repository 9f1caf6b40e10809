"""Exempt pools, and pools with another strategy (docs/design/decisions.md, "Exempt pools")."""

from dataclasses import replace

import pytest

from guards.core.model import MachineSet, Pool, Snapshot, Strategy
from guards.core.rollout.rules.exemptions import describe_on_delete_pools, with_exemptions
from tests.support.core.builders import CP, HEALTHY_CP, WORKERS, machine, old, parameters, pool, snapshot
from tests.support.gate.builders import CP_KEY, CP_POOL, W_2, WORKER_POOL, WORKERS_KEY

ON_DELETE, SURGING = Strategy("OnDelete", None, None), Strategy("RollingUpdate", 1, 2)
OTHER, OTHER_MACHINE = pool(WORKERS, name="other", uid="other", manual_delete_count=2), old("x-1", pool="other")
KEEPS = "MachineDeployment {} is OnDelete and keeps {} outdated until you delete them"


def applied(seen: Snapshot, **settings: object) -> Snapshot:
    """Return the snapshot with exemptions applied, and assert that a second pass changes nothing."""
    asked = parameters(**{"enforce": True, **settings})
    result = with_exemptions(seen, asked)
    assert with_exemptions(result, asked) == result
    return result


def test_admission_policy_does_not_have_to_cover_an_exempt_control_plane() -> None:
    seen = snapshot(pools=(pool(CP, ungated_reason="too old"), WORKER_POOL))
    assert applied(seen, exempt=CP_KEY) == snapshot(pools=(pool(CP, is_exempt=True), WORKER_POOL))


@pytest.mark.parametrize("enforce", [True, False])
def test_exempt_machine_deployment_and_its_machines_are_dropped_from_the_snapshot(enforce: bool) -> None:
    seen = snapshot(W_2, OTHER_MACHINE, pools=(CP_POOL, WORKER_POOL, OTHER), notes=("earlier",))
    result = applied(seen, exempt=WORKERS_KEY, enforce=enforce)
    assert (result.pools, result.machines) == ((CP_POOL, OTHER), (OTHER_MACHINE, *HEALTHY_CP))
    assert result.notes == ("earlier", f"{WORKER_POOL} is exempt: it is neither gated nor watched")


@pytest.mark.parametrize(
    ("one", "enforce"),
    [(pool(WORKERS, strategy=SURGING), False), (pool(CP, strategy=SURGING), True), (WORKER_POOL, True)],
)
def test_max_surge_is_not_flagged_as_unsupported_in_watch_mode_or_for_a_control_plane(one: Pool, enforce: bool) -> None:
    assert applied(snapshot(pools=(one,)), enforce=enforce).pools == (one,)


def test_message_about_an_unsupported_rollout_strategy_names_both_max_surge_and_max_unavailable() -> None:
    control_plane, workers = applied(snapshot(pools=(CP_POOL, pool(WORKERS, strategy=SURGING)))).pools
    assert control_plane == CP_POOL
    assert workers.unsupported_strategy_reason.startswith("maxSurge is 1")
    assert "machine); maxUnavailable is 2" in workers.unsupported_strategy_reason


@pytest.mark.parametrize(("left", "unfinished"), [(1, ()), (1, ("old has 1 replica",)), (0, ("old has 1 replica",))])
def test_an_on_delete_pool_counts_as_up_to_date(left: int, unfinished: tuple[str, ...]) -> None:
    old_set = MachineSet("old", "old", 1, 1, is_outdated=True)
    workers = pool(WORKERS, strategy=ON_DELETE, unfinished_reasons=unfinished, machine_sets=(old_set,))
    first = old("w-1") if left else machine("w-1")
    result = applied(snapshot(first, W_2, OTHER_MACHINE, pools=(workers, OTHER), notes=("earlier",)))
    done = replace(
        workers, unfinished_reasons=(), machine_sets=(replace(old_set, is_outdated=False),), manual_delete_count=left
    )
    notes = ("earlier", *[KEEPS.format("homelab-workers", 1)] * left)
    assert result == snapshot(machine("w-1"), W_2, OTHER_MACHINE, pools=(done, OTHER), notes=notes)


def test_successful_run_reports_the_outdated_machines_left_in_a_pool_with_the_ondelete_strategy() -> None:
    assert describe_on_delete_pools(snapshot(pools=(WORKER_POOL, OTHER))) == [KEEPS.format("other", 2)]
