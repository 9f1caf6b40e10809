"""The loops of the steps, and everything that they write: permits, remediation actions, notifications and the Lease."""
