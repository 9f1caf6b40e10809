"""`rehearse`: run the production steps against a simulation of the example cluster or your own.

`source` loads a `blueprint` of the cluster's pools, timings and parameters, which `configured` derives from the config
file, and `snapshot` stores. `upgrade` builds the simulated cluster and its commit, and `own` adds the user's faults.
`play` performs the run, in which `workflow` and `rounds` take Argo's part, and `surroundings` that of hooks, checks and
approvers. The result is a `rehearsal`, which `show` prints and `compare` draws for both modes.

`simulate` uses the same `configured`, `upgrade` and `workflow`, with the surroundings and faults of a test.

Start with `play`. The named scenarios and faults are in `guards/simulator/rehearsals`.
"""
