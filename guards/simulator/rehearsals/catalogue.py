"""The catalogue of named faults that `rehearse` can inject."""

from guards.simulator.rehearsals.community_faults import COMMUNITY_FAULTS
from guards.simulator.rehearsals.fault import Fault
from guards.simulator.rehearsals.remediation_faults import QUORUM_FAULTS, REMEDIATION_FAULTS
from guards.simulator.rehearsals.roll_faults import ROLL_FAULTS

FAULTS: dict[str, Fault] = {
    fault.name: fault for fault in (*ROLL_FAULTS, *REMEDIATION_FAULTS, *QUORUM_FAULTS, *COMMUNITY_FAULTS)
}
"""All faults by name, in display order."""
