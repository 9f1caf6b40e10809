"""The wording of findings and remedies. The code that writes permits does not import this package, even indirectly.

Each part sits directly above the decisions that it describes, and the import contracts give that order:

- `backstop/`: what is announced between runs.
- `run/`: the status messages, log lines and notifications of a run.
- `reports/`: what the gate is doing, and warnings that hold nothing.
- `remedies/`: what an operator can do about a rollout that does not move, and which run would help.
- `diagnoses/`: why one machine, permit or host is stuck.
- `wiping`: the remedies that get a machine wiped, which are withheld if it may have a last copy.
- `host_providers`: what each provider does with the host of a deleted Machine, and how to retire that host.
- `commands` and `phrases`: the commands and the lists of names from which any rule builds a finding.

`Finding` (`guards.core.verdict`), `Remedy` and the rule ids (`guards.shared.messages`) are data, and lie below.
"""
