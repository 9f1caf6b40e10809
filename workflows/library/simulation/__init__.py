"""`simulate` and `evaluate_check`: test a config without a cluster (docs/testing.md).

Start with `run`, which builds on `workflows/rehearse`. `pools`, `faults` and `hooks` each handle the argument of that
name, and `caveats` tells the caller what the simulation has not proved. `evaluate_check` is in `checks`.
"""
