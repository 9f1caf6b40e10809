"""Get a freed host without a BMC wiped. Sidero cannot reboot it, so a run does, or asks an operator to.

`tracking` follows each host from its Machine's permit to its wipe, and `peers` records the other Machines meanwhile.
`last_copies` decides whether its data is still needed, `reboots` whether a run may reboot it, and `advice` tells an
operator when to step in.
"""
