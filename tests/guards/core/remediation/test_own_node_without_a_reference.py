"""The machine that the step runs on is never remediated, even if it has no nodeRef and only its host name matches."""

from dataclasses import replace

import pytest

from guards.core.evidence import FailedQuery, NoAnswerReason
from guards.core.lease_state import Action
from guards.parameters import SCOPES, Scope
from tests.support.remediation.stuck_worlds import rung, stuck


@pytest.mark.parametrize("action", Action)
@pytest.mark.parametrize("scope", SCOPES)
def test_run_does_not_remediate_the_machine_that_hosts_its_own_pod_even_if_the_node_ref_is_missing(
    scope: Scope, action: Action
) -> None:
    world = stuck(scope, action).with_machine(0, node_name="")
    assert world.order() is not None
    ours = "node-cp-1" if scope is Scope.CONTROL_PLANE else "node-w-1"
    world = replace(world, parameters=world.parameters.model_copy(update={"node_name": ours}))
    assert world.order() is None
    assert world.against(rung(action)) == {"R-own-node"}
    assert "own-node" in world.violated(rung(action))


@pytest.mark.thorough
def test_remediation_spares_the_machine_it_runs_on_even_if_only_the_hostname_identifies_it() -> None:
    silent = FailedQuery(NoAnswerReason.UNREACHABLE, "10.0.1.1: no answer")
    world = stuck(Scope.WORKERS, Action.DELETE, nodeName="node-w-1")
    world = world.with_machine(0, node_name="", hostnames=("node-w-1",)).with_answer(0, silent)
    assert "R-own-node" in world.against(rung(Action.DELETE))
    assert "own-node" in world.violated(rung(Action.DELETE))
