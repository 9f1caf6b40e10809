"""Which workloads one survey finds broken or idle, and what the first one learns of their restarts."""

from datetime import timedelta

import pytest

from guards.core.workloads import RestartHistory
from guards.workloads.reader import WorkloadReader
from guards.workloads.survey import survey_cluster
from guards.workloads.templates import TemplateWatch
from tests.guards.workloads.test_workload_requests import RecordedListing
from tests.support.applications import (
    AFTER,
    BEFORE,
    MEANWHILE,
    NEW,
    OLD,
    OTHER,
    app,
    down,
    pending,
    restarted,
    stamp,
    terminating,
    unready,
    up,
)
from tests.support.workloads import Listing, node

WEB = "Deployment shop/web"
FIRST, LATER = None, RestartHistory()
CRASHING = restarted(NEW, AFTER)


def survey(objects, history=LATER, now=AFTER, templates=None):
    reader = WorkloadReader(Listing([node(NEW), node(OTHER), *objects]), now, history)
    return survey_cluster(reader, templates or TemplateWatch())


def restarting_every(minutes):
    """Return a pod that has restarted twice after running for so long, and has just come back."""
    state = restarted(NEW, AFTER, ago=0, count=2, ran=minutes * 60)
    state["status"]["startTime"] = stamp(AFTER, -2 * minutes * 60 - 10)
    return state


@pytest.mark.parametrize(
    ("states", "history", "is_broken"),
    [
        pytest.param([up(NEW)], LATER, False, id="works"),
        pytest.param([unready(NEW), up(OTHER), unready(NEW)], LATER, False, id="one pod works"),
        pytest.param([unready(NEW), unready(OTHER)], LATER, True, id="none does"),
        pytest.param([terminating(CRASHING), up(OTHER)], LATER, False, id="a crashing pod is leaving"),
        pytest.param([up(OTHER), CRASHING, unready(OTHER), up(OTHER)], LATER, True, id="one has begun to crash"),
        pytest.param([up(OTHER), CRASHING], FIRST, False, id="one crashed before the rollout"),
        pytest.param([restarting_every(15)], FIRST, False, id="restarted often before the rollout"),
        pytest.param([restarting_every(15)], LATER, True, id="has begun to"),
    ],
)
def test_workload_is_broken_without_a_working_pod_or_with_new_crashes(states, history, is_broken):
    found = survey(app("Deployment", *states), history)
    assert [each.name for each in found.broken] == [WEB] * is_broken
    assert found.is_first is (history is None)


def test_workload_that_crashes_is_reported_with_the_pod_that_does():
    (workload,) = survey(app("Deployment", unready(OTHER), CRASHING, unready(OTHER))).broken
    assert workload.regression.crashing_pod.name == "web-1"


def test_survey_goes_on_after_what_is_idle_or_works():
    found = survey([
        *app("Job", up(NEW), name="task"),
        *app("Deployment", name="scaled-down", created=BEFORE),
        *app("Deployment", pending(), name="leftover", nodeName=OLD, created=MEANWHILE),
        *app("Deployment", up(NEW), name="works"),
        *app("Deployment", down(NEW), name="pinned", nodeName=NEW, created=BEFORE),
    ])  # fmt: skip
    assert [(each.name, each.created_at) for each in found.broken] == [("Deployment shop/pinned", BEFORE)]
    assert found.idle_created_at == {"Deployment shop/scaled-down": BEFORE, "Deployment shop/leftover": MEANWHILE}
    assert found.idle_names == tuple(found.idle_created_at)


def test_nodes_are_not_listed_for_a_workload_that_is_pinned_to_none():
    client = RecordedListing(app("Deployment", down(NEW)))
    survey_cluster(WorkloadReader(client, AFTER), TemplateWatch())
    assert "Node" not in [kind for kind, *_ in client.requests]


def test_newest_workload_seen_is_from_before_the_surveys_own_second():
    objects = [*app("Deployment", created=MEANWHILE), *app("Deployment", name="new", created=AFTER)]
    found = survey(objects, now=AFTER + timedelta(seconds=0.5))
    assert (found.began_at, found.newest_created_at) == (AFTER, MEANWHILE)
    assert survey([]).newest_created_at is None


def test_workload_that_its_update_has_broken_is_marked():
    templates = TemplateWatch()
    survey(app("Deployment", up(NEW)), templates=templates)
    (workload,) = survey(app("Deployment", down(NEW), version=2), templates=templates).broken
    assert workload.was_updated


@pytest.mark.parametrize(
    ("states", "seconds"),
    [
        pytest.param([up(NEW), up(OTHER)], None, id="no restarts"),
        pytest.param([restarting_every(15)], 900, id="regular restarts"),
        pytest.param([restarting_every(20), restarting_every(15), up(OTHER)], 900, id="the shortest run"),
        pytest.param([up(OTHER), CRASHING], 0, id="works despite a crashing pod"),
        pytest.param([CRASHING], None, id="does not work"),
    ],
)
def test_only_the_first_survey_records_the_usual_runs(states, seconds):
    assert survey(app("Deployment", *states), FIRST).usual_run_seconds.get(WEB) == seconds
    assert survey(app("Deployment", *states), LATER).usual_run_seconds == {}


def test_waiver_for_any_node_matches_the_node_of_the_pod_although_the_labels_select_another():
    objects = app("Deployment", down(NEW), name=f"exporter-{NEW}", nodeSelector={"server": "1"})
    (workload,) = survey([node("third", {"server": "1"}), *objects]).broken
    assert workload.regression.waiver_name == "shop/exporter-NODE"
