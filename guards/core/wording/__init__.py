"""The parts from which any rule builds a finding. This folder lies below the rules, and imports none of them.

- `commands`: the shell commands, and the remedies that several rules share.
- `phrases`: counts, and lists of names.
- `host_providers`: what each provider does with the host of a deleted Machine, and how to retire that host.

`Finding` (`guards.core.verdict`), `Remedy` and the rule ids (`guards.shared.messages`) are data, and lie below.
"""
