"""Follow machines and pools from one poll to the next. `advance.STATE_UPDATERS` gives the order of the updates.

- What is left to do: `completion`. What counts as progress or a stall: `progress`
- Exceptions to the budget: `handover` (G3) and `connectivity` (G4)
- Whether etcd has lost its quorum, and what a message then says: `lost_quorum`
- When a long wait pages an operator: `attention`
- When a machine's before hooks must run again: `preparations`
- Stepped clocks: `clock_skew`. In-place updates: `updates`. Nodes without a Machine: `stray_nodes`
"""
