"""The exported objects of the gate: the RolloutPermit CRD, the admission policies, and their installation order.

`validations`, `control_planes` and `health_checks` say what the gate admits. `guards/simulator/admission.py` is an
independent copy, so change both, and add a row to `tests/support/admission/table.py`, which runs against both. `policy`
wraps the rules into a policy, and `objects` lists all that is exported.

`withdrawal` limits what the backstop may write. Only a real API server tests it, because the simulator has no users.

The key `protect` adds the policies of `protection` (pools), `deletion` (Clusters), `namespaces`, `infrastructure`
(hosts, infrastructure objects and RolloutPermits) and `definitions` (CRDs).
"""
