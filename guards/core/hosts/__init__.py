"""Get a freed host without a BMC wiped. Sidero cannot reboot it, so a run does, or asks an operator to.

A run reboots a host once Sidero has released it (`tracking`), if its Machine left with a permit and the same Talos
installation still answers (`reboots`), and if its data is not needed (`last_copies`). Otherwise
`guards.core.advice.diagnoses.freed_hosts` tells an operator when to step in. The runner reads the facts for these
decisions, and sends the request.
"""
