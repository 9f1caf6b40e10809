"""`rehearse`: run the production steps against a simulation of the example cluster or your own.

`source` loads a `blueprint` of the cluster's pools, timings and parameters, and `own` applies a commit and any faults
to it. `play` performs the run, in which `workflow` and `rounds` take Argo's part, and `surroundings` that of hooks,
checks and approvers. The result is a `rehearsal`, which `show` prints and `compare` draws for both modes.

Start with `play`. The named scenarios and faults are in `guards/simulator/rehearsals`.
"""
