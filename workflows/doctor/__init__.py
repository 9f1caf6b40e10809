"""`doctor`: check an installation against its requirements.

Start with `catalogue`, which lists each check with its name, its requirement and a command for manual inspection.
`collect` and `workload_clusters` first read the facts, which is the only network access. The functions in `checks/`
turn those facts into rows, and `table` prints them. `init` and `install` run some of them through `prerequisites`.

To add a check, write it in `checks/` and list it in `catalogue`. If it needs another object, add that to `expected`.
"""
