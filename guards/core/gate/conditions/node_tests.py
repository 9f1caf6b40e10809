"""The two rules in which a node test differs from a workload.

- A test that works on no Node would let every successor pass. So it holds each healthy machine, even if it has never
  worked, until it is waived or accepted.
- A Node that fails a test is not healthy, so it may itself go. Its successor must pass that test.
"""

from collections.abc import Collection, Iterator

from guards.core.gate.machines.removals import Removal, removal_candidates
from guards.core.gate.machines.tracking import tracked_records
from guards.core.gate.replacements.baselines import describe_regressions, relaxed_config_remedy, waiver_remedies
from guards.core.gate.replacements.cluster_baseline import renewed_baseline, untested_workloads
from guards.core.model import Machine, Pool
from guards.core.poll import Poll
from guards.core.verdict import Wait
from guards.core.wording import commands
from guards.core.workloads import node_test_name
from guards.shared.messages.remedies import Remedy, Risk, safe_remedy
from guards.shared.node_test import NodeTest


def untested_waits(poll: Poll, key: str) -> Iterator[Wait]:
    """Yield a reason to wait while the latest survey shows a test that works on no Ready Node."""
    untested = untested_workloads(poll)
    if not untested:
        return
    regressions = list(dict.fromkeys(workload.regression for workload in untested))
    skip = accept_untested_remedy(poll)
    deploy, opt_out = node_test_setup_remedies(poll)
    yield Wait(
        "baseline",
        describe_untested([workload.name for workload in untested]),
        detail=describe_regressions(regressions),
        key=key,
        remedies=(*regressions[0].remedies, deploy, skip, *waiver_remedies(poll, regressions), opt_out),
        is_failed_read=True,  # so that it pages only after `stuckAfter`: the test may just have been deployed
        awaited_description="the node test",
    )


def last_untested_names(poll: Poll) -> tuple[str, ...]:
    """Return the tests that worked on no Node at the last run's survey, if they would hold a machine of the next."""
    baseline = tracked_records(poll).cluster_baseline
    if baseline is None or not poll.parameters.tests_nodes:
        return ()
    return baseline.untested_names if any(machine.outdated_reasons for machine in poll.machines) else ()


def describe_untested(names: Collection[str]) -> str:
    tests = ", ".join(test for test in NodeTest if node_test_name(test) in names)
    return f"these node tests pass on no Ready Node: {tests}"


def accept_untested_remedy(poll: Poll) -> Remedy:
    text = "if this rollout is to fix that, accept the failures, so that no successor must pass those tests"
    return Remedy(text, commands.cli(poll, "gate skip", "--workloads"), Risk.SAFEGUARDS)


def node_test_setup_remedies(poll: Poll) -> tuple[Remedy, Remedy]:
    """Return how to deploy the node test, and how to do without it."""
    deploy = "deploy the current node test, with an image in preconditions.nodeTest if the Nodes cannot pull its own"
    opt_out = "to roll out without the node test, set preconditions.nodeTest: false, and run install"
    return safe_remedy(deploy, commands.cli(poll, "connect")), relaxed_config_remedy(poll, opt_out)


def takes_only_failing_nodes(poll: Poll, pool: Pool, removal: Removal) -> bool:
    """Return whether the removal can take only machines whose own replacement may end all that is owed."""
    failing = _failing_machines(poll)
    return bool(failing) and all(machine in failing for machine in removal_candidates(poll, pool, removal))


def failing_node_remedies(poll: Poll) -> tuple[Remedy, ...]:
    """Return how to make a failing Node go before the healthy machines that wait for it."""
    failing = _failing_machines(poll)
    if not failing or any(machine.has_delete_annotation for machine in failing):
        return ()
    text = f"if only Node {failing[0].node_name} is at fault, make {failing[0].name} go first in its pool"
    return (safe_remedy(text, commands.mark_for_deletion(poll, failing[0].name)),)


def _failing_machines(poll: Poll) -> list[Machine]:
    """Return the outdated machines whose Nodes owe a test. There is none if anything else is owed too."""
    baseline = renewed_baseline(poll)
    other_names = set(baseline.owed_names if baseline else ())
    machines = []
    for machine in poll.snapshot.machines:
        if other_names and machine.outdated_reasons and machine.node_name:
            names = {node_test_name(test, machine.node_name) for test in NodeTest}
            if names & other_names:
                machines.append(machine)
                other_names -= names
    return [] if other_names else machines
