"""The gate: may this machine go now? Pure decisions, which an auditor can read in this order.

1. `machines.prediction`: which write each controller will try next, and what it would cost (`Loss`).
2. `conditions.priority`: one queue for the whole cluster. A removal never waits for one that is behind it.
3. `plan`: takes the queue in order. A removal is allowed if it has no hold and no wait.
4. `holds`: the vetoes, such as quorum and budget. The table in its `__init__.py` says which apply to each `Loss`.
5. `waits`: the delays that the user has configured, such as soak time and checks, with a table of their own.
6. `transitions`: turns the permits of the allowed removals into the next status of the RolloutPermit.

`preconditions` has the reasons, known in advance, not to replace a machine.
`conditions` has one module for each other subject of a hold or a wait. Below it, `replacements` decides when an earlier
replacement is complete, and `machines` has the facts.

docs/design/safety.md shows how a permit is checked, written and enforced. `guards.core.advice` only reports: it cannot
cause a permit.
"""
