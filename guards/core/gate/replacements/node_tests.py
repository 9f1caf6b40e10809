"""Decide which node tests a successor must pass, and which Nodes show what is usual in the cluster.

A survey treats each test on each Node like a workload, so the cluster's baseline knows what has worked since the
rollout began. `guards.core.gate.conditions.node_tests` has the rules in which a test differs from a workload.
"""

from dataclasses import replace

from guards.core.gate.machines.roster import is_departing
from guards.core.gate.replacements.cluster_baseline import renewed_baseline
from guards.core.gate.replacements.rollout_machines import is_from_this_rollout
from guards.core.model import Machine
from guards.core.poll import Poll, is_available
from guards.core.workloads import WorkloadBaseline, node_test_name
from guards.shared.node_test import NodeTest

_MAX_WITNESSES = 3


def with_required_tests(poll: Poll, baseline: WorkloadBaseline) -> WorkloadBaseline:
    """Return a Node's baseline with the tests that it has passed earlier in the rollout, unless they are accepted."""
    cluster_baseline = renewed_baseline(poll)
    if cluster_baseline is None or not poll.parameters.tests_nodes:
        return baseline
    unblamed_names = {*cluster_baseline.accepted_names, *cluster_baseline.excused_names}
    required = [
        test.value
        for test in NodeTest
        if test in baseline.passed_tests or node_test_name(test, baseline.node_name) not in unblamed_names
    ]
    return replace(baseline, passed_tests=tuple(required))


def unaccepted_tests(poll: Poll) -> tuple[str, ...]:
    """Return the tests for the successor of a Node that was down: all whose failure no operator has accepted."""
    cluster_baseline = renewed_baseline(poll)
    accepted_names = cluster_baseline.accepted_names if cluster_baseline else ()
    tests = NodeTest if poll.parameters.tests_nodes else ()
    return tuple(test.value for test in tests if node_test_name(test) not in accepted_names)


def witness_node_names(poll: Poll, successor: Machine) -> tuple[str, ...]:
    """Return some available Nodes that the rollout has not replaced, first those of the successor's pool."""
    if not poll.parameters.tests_nodes:
        return ()
    witnesses = []
    for machine in poll.snapshot.machines:
        is_old = machine.name != successor.name and not is_from_this_rollout(poll, machine)
        if is_old and machine.node_name and is_available(machine) and not is_departing(machine):
            witnesses.append(machine)
    witnesses.sort(key=lambda machine: machine.pool != successor.pool)
    return tuple(machine.node_name for machine in witnesses[:_MAX_WITNESSES])
