"""The loops of the steps, and everything that they write: permits, reboots, deletes, notifications and the Lease.

Start with `loop`. A permit's path is `poller`, `gatekeeper`, `gate_updater` and `permit_writer`, and later `renewal`
and `revocation`.

- When a freed host is rebooted: `freed_hosts`. When a stuck machine is rebooted or deleted: `remediator`
- What etcd's members say before and after a person's delete: `etcd_reader`
- What a restarted pod remembers: `session`. Whether a run only repeats an earlier request: `requests`
- A new type of notification receiver: `receivers`. Delivery and retries: `notifier`
- The other pods: `standby` (the `wait` step), `rounds`, `submitter` (a rollout as a step) and `backstop/`
"""
