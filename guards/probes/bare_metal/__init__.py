"""The hosts of Sidero Metal and Metal3, for `preconditions.hosts` and `hosts.rebootFreed` (docs/hosts.md).

Start with `hosts`, the probe. To support another provider, write a module like `sidero` or `metal3`, and add it to
`INVENTORY_READERS`. `consumers` has what they share.

For hosts without a BMC, `rebootable` proves before a permit that the run can reach them, and `sidero_servers` tells the
runner how far their wipe has come.
"""
