"""Every decision about a *precondition*: a reason, known in advance, not to replace a machine.

A precondition that does not pass gives a `PreconditionOutcome` (`guards.core.outcomes`) for one rule and one object:
FAILED, UNKNOWN (it could not be evaluated) or SKIPPED (it does not apply). The first two are *unmet* unless the config
file waives them. `unmet` collects the outcomes, and `findings` gives them their remedies. `blocking` decides which
removals they block, and `volumes` does so for those about a machine's data.

Where a rule goes depends on what it needs:

- Only the snapshot: beside `versions`, and `unmet` calls it at every poll.
- Other objects or a registry: here, as `host_supply` (with the model `hosts`), `images` and `disruption_budgets` are. A
  probe in `guards.probes` reads its facts, and `probe_rules` lists it under that probe.
- The templates of the next machine: in `guards.judge`. `export` and `verify` share those rules, and they call
  talosctl, which the core may not.

docs/design/architecture.md has the steps to add one.
"""
