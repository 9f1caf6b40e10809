"""Report on the gate, and on what a run does not enforce.

- Which machine goes next, or what it waits for: `gate_summary`.
- Warnings that hold nothing: expiring `certificates`, `no_effect`, `storage_setup` and `unchecked`.
- A run that is too large, or outlasts its deadline: `forecast`.
"""
