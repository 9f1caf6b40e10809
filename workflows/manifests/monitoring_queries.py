"""The names and PromQL queries that the alerts and the dashboard share."""

from guards.shared.naming import lease_name

NAME = "capi-rollout"
ARGO_PREFIX = "argo_workflows_"
MACHINES_IN_TRANSITION = 'capi_machine_status_phase{phase=~"Pending|Provisioning|Provisioned|Deleting"} == 1'
"""PromQL for the Machines that are being provisioned or deleted."""
LEASE_AGE = f'time() - kube_lease_renew_time{{lease=~"{lease_name(".+")}"}}'
"""PromQL for the seconds since a run last renewed its Cluster's Lease, which it does every 15 s."""
