"""The `init` command, which writes the first rollout.yaml from the management cluster or from flags.

Start with `config_file`. `found` reads the Clusters, and `argo` reads Argo's settings. `advice` decides which Clusters
can be gated, and which strategy edits they need. `text` renders the file. The only write to a cluster is that of the
RolloutPermit CRD, in `management`.
"""
