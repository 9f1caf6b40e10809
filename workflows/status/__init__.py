"""The commands that inspect and control a cluster's rollout, such as `status`, `watch` and `explain`.

They read the cluster, its Lease and its latest run, detect enforce mode and test the gate. From that they derive the
blocked pools, timings and notices, and print one document as JSON or text. `watch` polls until the run ends.
"""
