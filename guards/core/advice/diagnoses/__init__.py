"""Say why one machine, permit or host is stuck, and what to do about it.

- A permit that no controller uses: `unused_permits`, and `back_off` for when the controller tries again.
- A deletion that does not end: `deletions`, and `etcd_hook` for a control-plane machine.
- The etcd member of a deleted machine, and the command that removes it: `leftover_members`.
- Whether a new machine has failed or is still booting: `new_machines`.
- A freed host that needs an operator: `freed_hosts`.
"""
