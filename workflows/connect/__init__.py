"""The `connect` command, which gives runs their own access to a workload cluster.

Start with `connection`, which does the writes for the CLI and the Python API. `accounts` derives the ServiceAccounts
and their rights from the config file, and `admin` tells which rights amount to admin. `objects` and `kubeconfigs`
decide what to write to the workload and the management cluster. `workload` finds the operator's access, and `proof`
tries the new accounts. `volumes` looks for storage systems, and for volumes that nothing accounts for.
"""
