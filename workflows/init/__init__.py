"""The `init` command, which writes the first rollout.yaml from the management cluster or from flags.

Start with `config_file`. `found` reads the Clusters, and decides which can be gated and which strategy edits they need.
`argo` reads Argo's settings, and `text` renders the file. The only write to a cluster is that of the RolloutPermit CRD,
in `management`.
"""
