"""The `drill` command, which tries a cluster's checks and hooks in real pods without replacing a machine.

`workflow` submits the drill and reads its rows, and `gate` adds those about the gate. The pods run `guards/drill`.
"""
