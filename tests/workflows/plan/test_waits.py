"""`plan --git` lists what the run would wait for, and refuses windows that leave no time."""

from pathlib import Path

import pytest

from tests.support.checks.config import POOL, query
from tests.support.plan.enforced import GATED, change, planned
from tests.support.verify.trees import newer
from workflows.plan.document import of_files

pytestmark = pytest.mark.thorough

SLOW = query("ceph") | {"stableFor": "2h"}


def test_plan_lists_windows_soak_times_approvals_health_checks_and_hooks(tmp_path: Path) -> None:
    hooks = {"beforeMachine": [{"name": "snapshot", "templateRef": {"name": "backups", "template": "run"}}]}
    stops = {"afterFirstMachine": True}
    found = planned(tmp_path, soak="10m", approval=stops, windows=["sat 22:00 6h"], checks=[SLOW], hooks=hooks)
    course = found.clusters[0].course
    assert [(step.text, step.command) for step in course.waits] == [
        ("Machines go only in the windows sat 22:00 6h.", ""),
        ("Soak times add 40m (after each machine: homelab-workers 10m).", ""),
        (
            "The run stops after the first machine of homelab-workers, until you approve:",
            "capi-rollout approve --cluster homelab --cluster-namespace default",
        ),
    ]
    assert (course.settings, found.insights) == (("checks: ceph for 2h", "hooks: beforeMachine snapshot"), ())


@pytest.mark.parametrize(
    ("windows", "level"),
    [
        (["sat 22:00 2h2m40s"], "error"),
        (["sat 22:00 2h3m"], "warning"),
        (["sat 22:00 2h", "sun 00:00 2h"], ""),
    ],
)
def test_plan_fails_if_a_maintenance_window_is_too_short_for_a_health_check_to_become_stable(
    windows: list[str], level: str, tmp_path: Path
) -> None:
    found = planned(tmp_path, windows=windows, checks=[SLOW])
    assert "".join(each.level for each in found.insights if "window" in each.rule) == level
    assert (found.exit, found.clusters[0].exit) == ((3, 3) if level == "error" else (0, 0))


@pytest.mark.deep
@pytest.mark.parametrize(("pool", "code"), [("workers", 0), ("storage", 3)])
def test_plan_fails_if_the_maintenance_window_is_too_short_for_the_health_check_of_a_changed_pool(
    pool: str, code: int, tmp_path: Path
) -> None:
    cluster = {"workers": [POOL | {"name": "homelab-storage", "checks": [SLOW]}]}
    assert planned(tmp_path, cluster, pool, windows=["sat 22:00 2h"]).exit == code


@pytest.mark.deep
def test_too_short_maintenance_window_does_not_make_plan_infeasible_in_watch_mode(tmp_path: Path) -> None:
    found = planned(tmp_path, enforce=False, windows=["sat 22:00 30s"])
    assert (found.exit, found.insights) == (0, ())
    assert "even outside the windows sat 22:00 30s" in found.clusters[0].course.start.text


@pytest.mark.deep
def test_plan_says_that_it_cannot_predict_delays_if_the_repository_lacks_the_workflow_template(tmp_path: Path) -> None:
    found = of_files(change(tmp_path, GATED, newer("workers", text=GATED)))
    assert ["not checked" in step.text for step in found.clusters[0].course.waits] == [True]
