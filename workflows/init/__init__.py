"""The `init` command, which writes the first rollout.yaml from the management cluster or from flags.

The module `found` reads the Clusters, and `argo` reads Argo's settings. `advice` decides which Clusters can be gated,
and which strategy edits they need. `storage` looks into the workload clusters. `register` creates the RolloutPermit
CRD, which is the only write to a cluster. `text` renders the file.
"""
