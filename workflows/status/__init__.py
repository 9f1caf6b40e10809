"""The commands that inspect and control a cluster's rollout, such as `status`, `watch` and `explain`.

They read the cluster, its Lease and its latest run. In enforce mode they also test that the admission gate works. They
then print the blocked pools, timings and notices, as JSON or text. `watch` polls until the run ends.
"""
