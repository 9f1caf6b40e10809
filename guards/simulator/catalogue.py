"""The catalogue of named faults that `rehearse` can inject.

It also lists the safety rules that none of them triggers.
"""

from guards.simulator.community_faults import COMMUNITY_FAULTS
from guards.simulator.fault import Fault
from guards.simulator.quorum_faults import QUORUM_FAULTS
from guards.simulator.remediation_faults import REMEDIATION_FAULTS
from guards.simulator.roll_faults import ROLL_FAULTS

FAULTS: dict[str, Fault] = {
    fault.name: fault for fault in (*ROLL_FAULTS, *REMEDIATION_FAULTS, *QUORUM_FAULTS, *COMMUNITY_FAULTS)
}
"""All faults by name, in display order."""

NOT_PLAYED = {
    "R-memory": (
        "it takes thousands of machines to overflow the state in the Lease",
        "tests/remediation/test_objections_name_their_evidence.py",
    ),
    "R-data": (
        "rehearsals assume that health checks pass",
        "tests/simulator/test_enforced_objections.py",
    ),
    "R-successor": (
        "it takes a second commit that upgrades the control plane of an enforced cluster",
        "tests/simulator/test_enforced_objections.py",
    ),
    "Q-others": (
        "a control plane of one machine is refused before the run begins",
        "tests/core/test_quorum_names_its_evidence.py",
    ),
}
"""The remediation (R) and quorum (Q) rules that no `rehearse` scenario triggers.

Each rule ID maps to the reason, and to the test file that covers the rule instead.
"""
