"""`plan` warns when Argo would end the run before the rollout is done."""

from dataclasses import replace
from datetime import timedelta

import pytest

from guards.core.verdict import Level
from guards.kube.access import WORKFLOW_TEMPLATE_KIND, Kind
from guards.kube.ports import Object
from guards.simulator.rehearsals.scenarios import WORKERS
from tests.support.status.world import Person, parameters, reader
from tests.workflows.plan.test_screens import next_roll
from workflows.live.diagnosis import diagnose
from workflows.plan.ahead import preview_run
from workflows.plan.concerns import collect_plan_notices
from workflows.plan.preview import RunPreview
from workflows.submission.preview import describe_new_run
from workflows.terminal.target import Target

pytestmark = pytest.mark.thorough


def warns(ahead: RunPreview) -> bool:
    return any(each.level is Level.WARNING and "argo.deadline" in str(each) for each in collect_plan_notices(ahead))


@pytest.mark.parametrize(("minutes", "expected"), [(30, True), pytest.param(90, False, marks=pytest.mark.deep)])
def test_plan_warns_when_estimated_rollout_time_exceeds_the_workflow_deadline(minutes: int, expected: bool) -> None:
    """Check the deadline warning against an estimate from the previous rollout, which took about 50 minutes."""
    ahead = preview_run(reader(next_roll()), parameters())
    assert warns(replace(ahead, run_timeout=timedelta(minutes=minutes))) is expected


@pytest.mark.deep
@pytest.mark.parametrize(
    ("applied", "configured", "expected"),
    [
        (None, "48h", True),
        (None, "72h", False),
        ({"activeDeadlineSeconds": 48 * 3600}, "72h", True),
        ({"activeDeadlineSeconds": 72 * 3600}, "48h", False),
        ({}, "48h", True),
        ({"activeDeadlineSeconds": 365 * 24 * 3600}, "48h", True),
    ],
)
def test_deadline_of_the_installed_workflow_template_takes_precedence_over_the_config_file(
    applied: Object | None, configured: str, expected: bool
) -> None:
    """Check that `plan` prefers the installed WorkflowTemplate's deadline to the configured one, for a first rollout of
    100 workers (about 50 hours on bare metal).
    """

    class Installed(Person):
        def get(self, kind: Kind, namespace: str, name: str) -> Object:
            if kind is WORKFLOW_TEMPLATE_KIND and applied is not None:
                return {"spec": applied}
            return super().get(kind, namespace, name)

    simulation = Installed(seed=1, workers={WORKERS: 100})
    simulation.change_pool_spec(WORKERS, config="2")
    simulation.advance(5)
    assert warns(preview_run(reader(simulation), parameters(), deadline=configured)) is expected


@pytest.mark.deep
def test_status_and_submit_warn_too() -> None:
    simulation = next_roll()
    asked = parameters(deadline="10m")
    live = reader(simulation)
    live.poller.observer.parameters = asked
    assert "run-limit" in [insight.rule for insight in diagnose(live.poll())]
    (warning,) = describe_new_run(simulation, Target(asked, {}, "argo"))
    assert "deadline" in warning
