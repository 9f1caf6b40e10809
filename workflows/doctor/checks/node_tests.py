"""Check the node test of `preconditions.nodeTest`.

A test that fails on a Node today does not protect that Node's replacement, and one that passes nowhere holds the
rollout. Both are only warnings, because the pods may just have been deployed.
"""

from collections.abc import Collection, Iterator

from guards.core.wording.phrases import join_truncated
from guards.shared.node_test import DAEMON_SET, NAMESPACE, NodeTest, NodeTestResult
from guards.workloads.node_tests import describe_failure
from guards.workloads.node_verdicts import find_untested
from workflows.doctor.facts import DoctorFacts
from workflows.doctor.node_tests import NodeTestSurvey
from workflows.doctor.rows import ResultRow, failure_row, good, warning_row
from workflows.manifests.node_test.objects import is_current

_NAME = f"DaemonSet {NAMESPACE}/{DAEMON_SET}"
_LIST_PODS = f"in the workload cluster: kubectl -n {NAMESPACE} get pods -o wide"


def check_node_tests(facts: DoctorFacts) -> Iterator[ResultRow]:
    site = facts.site
    if not site.enforced:
        yield good("not needed: no cluster has a gate")
    elif not site.preconditions.node_test:
        yield good("not enabled: preconditions.nodeTest is false")

    for cluster in site.clusters:
        name = f"{cluster.namespace}/{cluster.name}"
        if name in facts.node_test_surveys:
            waivers = site.waivers_of(cluster)
            for row in _check_cluster(name, facts.node_test_surveys[name], site.node_test_image_of(cluster), waivers):
                yield row.for_cluster(name)


def _check_cluster(cluster: str, survey: NodeTestSurvey, image: str, waivers: Collection[str]) -> Iterator[ResultRow]:
    """Yield the rows of one cluster. `image` is empty if it is not to have the test."""
    connect = f"capi-rollout connect --cluster {cluster}"
    if not image:
        if survey.daemon_set:
            yield warning_row(f"the node test is off, but {_NAME} still exists", f"{connect},\nor remove it from git")
    elif survey.read_error:
        yield warning_row(f"its node test could not be read from this machine: {survey.read_error}")
    elif survey.daemon_set is None:
        yield failure_row(f"preconditions.nodeTest is on, but {_NAME} does not exist, so no Node is tested", connect)
    else:
        if not is_current(survey.daemon_set, image):
            yield warning_row(f"{_NAME} is from another release, or has another image", connect)
        yield from _report_outcomes(survey)
        yield from _report_untested(survey, waivers)


def _report_untested(survey: NodeTestSurvey, waivers: Collection[str]) -> Iterator[ResultRow]:
    if untested := find_untested(survey.outcomes_by_node, waivers):
        names = ", ".join(dict.fromkeys(f"workload/{regression.waiver_name}" for regression in untested.values()))
        yield warning_row(
            f"no healthy machine goes until these tests pass on some Ready Node: {', '.join(untested)}",
            f"fix the cause, or add to preconditions.waive: {names}",
        )


def _report_outcomes(survey: NodeTestSurvey) -> list[ResultRow]:
    """Return a row for each test that fails, and one for the Nodes that lack a result."""
    failures: dict[NodeTest, dict[str, str]] = {}  # the detail for each test and Node
    missing: dict[str, str] = {}
    for node, outcomes in survey.outcomes_by_node.items():
        is_log_readable = outcomes[NodeTest.KUBELET].result is not NodeTestResult.FAIL
        for test, outcome in outcomes.items():
            if outcome.result is NodeTestResult.FAIL:
                failures.setdefault(test, {})[node] = outcome.detail
            elif outcome.result is None and is_log_readable:
                missing.setdefault(node, outcome.detail)

    rows = []
    for test, details in failures.items():
        cause = f"{describe_failure(test, join_truncated(details))} ({next(iter(details.values()))})"
        rows.append(warning_row(f"test {test} fails: {cause}", _LIST_PODS))
    if missing:
        cause = next(iter(missing.values()))
        rows.append(warning_row(f"the node test has no result for {join_truncated(missing)}: {cause}", _LIST_PODS))
    if rows:
        return rows

    count = len(survey.outcomes_by_node)
    if not count:
        return [warning_row("no Node is Ready, so none is tested", "in the workload cluster: kubectl get nodes")]
    if count < survey.ready_node_count:
        return [good(f"no test fails on the newest {count} of {survey.ready_node_count} Ready Nodes")]
    return [good("no test fails on any Ready Node")]
