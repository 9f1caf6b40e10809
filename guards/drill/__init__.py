"""Try a run's checks and hooks before any machine is removed.

`examine` tries everything but the hooks, and `calls` builds their inputs. `verdict` then waits for the hooks' pods.
Both steps report `rows`.
"""
