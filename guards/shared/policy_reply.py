"""The parts of the message with which the admission policy answers a run's test request.

A run sends a dry-run write to the RolloutPermit, and an active policy always rejects it. The message tells the run
that the policy is in effect, and which features the installed release of it has.
"""

GATE_LIVE_PREFIX = "capi-rollout gate is live at resourceVersion "
"""The start of the message. The resourceVersion of the RolloutPermit that the policy sees follows, and a full stop."""

GATES_SPEC_MARKER = " It ties each permit to a spec."
"""Present if the policy supports the RolloutPermit's `status.currentSets`."""

GATE_CLOCK_PREFIX = " Its clock reads "
"""Present if permits can expire. The time follows."""

GATES_DELETE_MARKER = " It gates the DELETE of the control-plane provider."
"""Present if the policy also blocks Machine deletions without a permit.

That is needed for a control-plane provider that deletes a Machine before it removes the etcd member.
"""
