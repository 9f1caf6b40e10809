"""A waiver accepts what it names, in the survey as in the comparison, and nothing else."""

import pytest

from guards.workloads.reader import WorkloadReader
from guards.workloads.survey import survey_cluster
from guards.workloads.templates import TemplateWatch
from tests.support.applications import AFTER, NEW, OLD, OTHER, app, down, pending
from tests.support.workloads import HOSTNAME, Listing, node

NODES = [node(NEW, {"server": "1", "os": "linux", HOSTNAME: "host-1"}), node(OTHER, {"server": "2", "os": "linux"})]
FOR_ANY_NODE = ("workload/shop/exporter-NODE",)


def surveyed(name, state, **pod_spec):
    reader = WorkloadReader(Listing([*NODES, *app("Deployment", state, name=name, **pod_spec)]), AFTER)
    (workload,) = survey_cluster(reader, TemplateWatch()).broken
    return workload


@pytest.mark.parametrize(
    ("name", "state", "pod_spec"),
    [
        (f"exporter-{NEW}", down(NEW), {}),
        ("exporter-host-1", pending(), {"nodeSelector": {HOSTNAME: "host-1"}}),
        (f"exporter-{NEW}", pending(), {"nodeSelector": {"server": "1", "os": "linux"}}),
        ("exporter-host-1", pending(), {"nodeSelector": {"server": "1"}}),
    ],
)
def test_survey_prints_and_matches_the_waiver_for_any_node(name, state, pod_spec):
    workload = surveyed(name, state, **pod_spec)
    assert workload.regression.waiver_name == "shop/exporter-NODE"
    assert workload.is_waived_by(FOR_ANY_NODE)
    assert workload.is_waived_by([f"workload/shop/{name}"])
    assert not workload.is_waived_by(["workload/shop/NODE", "workload/lab/exporter-NODE"])


@pytest.mark.parametrize(("server", "state"), [("1", down(NEW)), ("gone", pending())])
def test_workload_for_one_host_can_be_named_after_its_former_node(server, state):
    workload = surveyed(f"exporter-{OLD}", state, nodeSelector={"server": server})
    assert workload.is_waived_by(FOR_ANY_NODE)
    assert not workload.is_waived_by(["workload/shop/collector-NODE"])


@pytest.mark.parametrize("selector", [{}, {"os": "linux"}, {HOSTNAME: "host-1"}])
def test_node_stands_for_no_other_word(selector):
    workload = surveyed("exporter-central", down(NEW), nodeSelector=selector)
    assert workload.regression.waiver_name == "shop/exporter-central"
    assert not workload.is_waived_by(FOR_ANY_NODE)
