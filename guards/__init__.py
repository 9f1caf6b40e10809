"""The workflow's steps: they poll a Cluster API management cluster and apply the rollout's safety rules.

    parameters ◀─ flags               steps ─▶ runner: poll, decide, log, wait
                                                 │         ▲
    kube/   API objects ─▶ Snapshot ─┐           │         │
                                     ├▶ Poll ─▶ core/rollout     ─▶ Verdict ─▶ output ─▶ log, exit code
            Lease ◀──────▶ RunState ─┘   ├────▶ core/gate        ─▶ permits
                                         └────▶ core/remediation ─▶ Order ─▶ one reboot or delete
    talos/  machines ─────▶ Round ───────────────▲

`guards.steps.run_step` runs one step. `simulator` implements the interfaces of `kube` and `talos` in memory.
"""

__version__ = "0.2.0"
"""The version shared by the CLI, the image and the exported manifests."""
