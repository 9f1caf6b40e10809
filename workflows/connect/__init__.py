"""The `connect` command, which gives runs their own access to a workload cluster.

`accounts` derives the ServiceAccounts and their rights from the config file, and `admin` tells which rights amount to
admin. `objects` and `kubeconfigs` decide what to write to the workload and the management cluster. `workload` finds the
operator's access, `connection` does the writes, and `proof` tries the new accounts.
`detect` looks for storage systems.
"""
