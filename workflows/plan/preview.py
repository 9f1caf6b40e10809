"""The predicted start of a run on a live cluster. `ahead` computes it, and `document` turns it into a plan."""

from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import TYPE_CHECKING

from guards.core.outcomes import PreconditionOutcome
from guards.core.poll import Poll
from guards.core.verdict import Finding, Result
from guards.shared.durations import parse_duration
from guards.shared.naming import RUN_DEADLINE
from workflows.live.gate import are_all_pools_gated
from workflows.live.insight import Insight
from workflows.live.situation import Situation

if TYPE_CHECKING:  # `doctor` imports this module, and does not need the analysis of git
    from workflows.gitops.range_analysis import PoolChange, PoolReduction

_DEFAULT_DEADLINE = parse_duration(RUN_DEADLINE)


@dataclass(frozen=True, slots=True)
class RunPreview:
    """The data from which `plan` builds its preview for one live cluster."""

    situation: Situation
    """The cluster's current state, or its predicted state after the commits."""
    situation_with_waits: Situation
    """Like `situation`, but with the waits of each pending removal, for the notices about the gate.

    It uses the installed settings and not those of the local config file, unless commits are previewed.
    """
    preflight_result: Result
    """The result that preflight would give if a run started in the cluster state that `plan` is previewing."""
    refusals: tuple[Finding, ...]
    """The reasons for which preflight would refuse the run. Empty if it would not."""
    is_self_managed: bool | None
    """True if the cluster is its own management cluster. None if the Nodes cannot be read."""
    revision_range: str = ""
    """The git range that `plan` previews, as if its commits were already applied. Empty if there is none."""
    git_notices: tuple[Insight, ...] = ()
    """The problems that `plan` found in the manifests of the commits that it is previewing."""
    commit_outcomes: tuple[PreconditionOutcome, ...] = ()
    """The preconditions that did not pass for the commits' next machines, given the machines that run now."""
    other_cluster_pool_names: tuple[str, ...] = ()
    """The pools of other Clusters that are also changed by the commits being previewed."""
    credential_expires_at: datetime | None = None
    """Expiry of the caller's client certificate, if known."""
    pool_reductions: "tuple[PoolReduction, ...]" = ()
    """Pools that are scaled down or deleted, either in the live cluster or by the commits being previewed."""
    unevaluated_changes: tuple[str, ...] = ()
    """Objects or changes that may replace this Cluster's machines but could not be evaluated."""
    run_timeout: timedelta = _DEFAULT_DEADLINE
    """The maximum duration of a run."""
    exempt_pool_changes: "tuple[PoolChange, ...]" = ()
    """The changes that the previewed commits make to MachineDeployments that are exempt from the gate.

    They need their own field because the snapshot of the live cluster leaves out exempt pools.
    """
    breaks_gate: bool = False
    """Whether the previewed commits leave the gate with a fault."""

    @property
    def is_enforced(self) -> bool:
        """Whether the gate holds every pool that it should, both now and after the previewed commits."""
        return are_all_pools_gated(self.poll.snapshot) and not (self.situation.unintended_gate_gaps or self.breaks_gate)

    @property
    def poll(self) -> Poll:
        return self.situation.poll
