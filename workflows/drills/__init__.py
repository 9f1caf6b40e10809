"""The `drill` command, which tries a cluster's checks and hooks in real pods without replacing a machine.

`workflow` submits the drill and returns its rows, with those of `gate` about the gate. The pods run `guards/drill`.
"""
