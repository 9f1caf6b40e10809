"""Rehearsals of the example cluster, and the rules that none of them triggers."""

from collections.abc import Mapping

from workflows.rehearse.own import Settings, prepare_example
from workflows.rehearse.play import perform
from workflows.rehearse.rehearsal import Rehearsal

NOT_PLAYED = {
    "R-memory": (
        "it takes thousands of machines to overflow the state in the Lease",
        "tests/guards/core/remediation/test_objections_name_their_evidence.py",
    ),
    "R-data": (
        "rehearsals assume that health checks pass",
        "tests/guards/simulator/rehearsals/test_enforced_objections.py",
    ),
    "R-successor": (
        "it takes a second commit that upgrades the control plane of an enforced cluster",
        "tests/guards/simulator/rehearsals/test_enforced_objections.py",
    ),
    "Q-others": (
        "a control plane of one machine is refused before the run begins",
        "tests/guards/core/remediation/test_quorum_names_its_evidence.py",
    ),
}
"""The remediation (R) and quorum (Q) rules that no `rehearse` scenario triggers.

Each rule ID maps to the reason, and to the test file that covers the rule instead.
"""


def example(name: str, seed: int = 0, api: str = "v1beta2", given: Mapping[str, str] | None = None) -> Rehearsal:
    """Simulate a rollout of the example cluster. Raises ValueError.

    `name` is a scenario, a fault, or the ID of the rule that a fault triggers. With a fault, only the affected pool
    rolls out.
    """
    return perform(prepare_example(name, Settings(given or {}, seed, api)))
