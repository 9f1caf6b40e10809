"""The predicted start of a run on a live cluster. `ahead` computes it, and `document` turns it into a plan."""

from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import TYPE_CHECKING

from guards.core.gate.machines.outdated import is_outdated
from guards.core.gate.plan import plan
from guards.core.model import Pool
from guards.core.outcomes import PreconditionOutcome
from guards.core.poll import Poll
from guards.core.verdict import Finding, Result
from guards.parameters import Parameters
from guards.shared.durations import parse_duration
from guards.shared.naming import RUN_DEADLINE
from workflows.live.gate import are_all_pools_gated
from workflows.live.situation import Situation

if TYPE_CHECKING:  # `doctor` imports this module, and does not need the analysis of git
    from workflows.gitops.range_analysis import PoolChange, PoolGrowth, PoolReduction

_DEFAULT_DEADLINE = parse_duration(RUN_DEADLINE)


@dataclass(frozen=True, slots=True)
class RunPreview:
    """The data from which `plan` builds its preview for one live cluster."""

    situation: Situation  # the cluster's current state, or its predicted state after the commits
    situation_with_waits: Situation
    """Like `situation`, but with the waits of each pending removal, for the gate's status.

    It uses the installed settings and not those of the local config file, unless commits are previewed.
    """
    present: Situation  # what is diagnosed: `situation_with_waits`, or the state before the commits
    preflight_result: Result
    refusals: tuple[Finding, ...]  # empty if preflight would not refuse the run
    is_self_managed: bool | None  # None if the Nodes cannot be read
    requested: Parameters  # from the flags and the local config file
    revision_range: str = ""  # previewed as if its commits were applied; empty if there is none
    git_notices: tuple[Finding, ...] = ()  # the problems in the manifests of those commits
    commit_outcomes: tuple[PreconditionOutcome, ...] = ()
    """The preconditions that did not pass for the commits' next machines, given the machines that run now."""
    other_cluster_pool_names: tuple[str, ...] = ()  # the pools of other Clusters that the commits change too
    credential_expires_at: datetime | None = None  # of the caller's client certificate
    pool_reductions: tuple[PoolReduction, ...] = ()  # in the live cluster, or by the commits
    pool_growths: tuple[PoolGrowth, ...] = ()  # by the commits
    unevaluated_changes: tuple[str, ...] = ()
    """Objects or changes that may replace this Cluster's machines but could not be evaluated."""
    run_timeout: timedelta = _DEFAULT_DEADLINE
    exempt_pool_changes: tuple[PoolChange, ...] = ()
    """The commits' changes to exempt MachineDeployments, which the snapshot of the live cluster leaves out."""
    breaks_gate: bool = False  # whether the commits leave the gate with a fault
    pool_changes: tuple[PoolChange, ...] = ()  # the commits' changes to this Cluster, with the exempt ones

    @property
    def is_enforced(self) -> bool:
        """Whether the gate holds every pool that it should, both now and after the previewed commits."""
        return are_all_pools_gated(self.poll.snapshot) and not (self.situation.unintended_gate_gaps or self.breaks_gate)

    @property
    def pools_needing_permits(self) -> list[Pool]:
        return [turn.pool for turn in plan(self.poll) if not turn.pool.is_exempt]

    @property
    def has_outdated_pools(self) -> bool:
        return any(is_outdated(self.poll.snapshot, pool) for pool in self.poll.pools)

    @property
    def poll(self) -> Poll:
        return self.situation.poll
