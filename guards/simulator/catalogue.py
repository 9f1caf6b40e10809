"""The catalogue of named faults that `rehearse` can inject."""

from guards.simulator.community_faults import COMMUNITY_FAULTS
from guards.simulator.fault import Fault
from guards.simulator.quorum_faults import QUORUM_FAULTS
from guards.simulator.remediation_faults import REMEDIATION_FAULTS
from guards.simulator.roll_faults import ROLL_FAULTS

FAULTS: dict[str, Fault] = {
    fault.name: fault for fault in (*ROLL_FAULTS, *REMEDIATION_FAULTS, *QUORUM_FAULTS, *COMMUNITY_FAULTS)
}
"""All faults by name, in display order."""
