"""The commands with which an operator acts on the gate: `gate open`, `gate close`, `gate skip` and `approve`.

Start with `change`, which polls, asks and writes for the first three. For `gate open`, `opening` decides what is
admitted, `risks` has the warnings, and `expiry` handles `--for`. `skipping` builds what `gate skip` writes.
"""
