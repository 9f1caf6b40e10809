"""The result of analyzing a git range offline. The module `files` computes it, and `document` turns it into a plan."""

from collections.abc import Mapping
from dataclasses import dataclass, field

from guards.core.model import Pool
from guards.shared.canary import pool_key
from workflows.holding.evidence import GateGap
from workflows.live.insight import Insight
from workflows.plan.accounting.model import FileClassification
from workflows.plan.changes import ClusterKey
from workflows.plan.commit import PoolReduction
from workflows.plan.objections import ChangesByCluster


@dataclass(frozen=True, slots=True)
class RangeAnalysis:
    """What a git range does to machines, as far as its files show."""

    revision_range: str
    """The range as the user typed it, such as `origin/main..`."""
    rollouts_by_cluster: ChangesByCluster
    """The pools whose machines the commits replace, by cluster."""
    notices: tuple[Insight, ...]
    """The problems found in the files, most severe first."""
    worker_order_by_gated_cluster: dict[ClusterKey, tuple[str, ...]] = field(default_factory=dict)
    """The affected clusters that are in enforce mode, each with its order of worker pools (`workerOrder`)."""
    reductions_by_cluster: dict[ClusterKey, list[PoolReduction]] = field(default_factory=dict)
    """The pools that the commits scale down, delete or drop from the applied manifests, by cluster."""
    unevaluated_by_cluster: dict[ClusterKey, list[str]] = field(default_factory=dict)
    """For each cluster, the changes that may replace machines but that `plan` could not evaluate.

    Changes that belong to no particular cluster are stored under the special key `ANY_CLUSTER`.
    """
    exempt_pools_by_cluster: dict[ClusterKey, tuple[str, ...]] = field(default_factory=dict)
    """The pools that are exempt from the gate, as `control-plane` or `workers/NAME`, by cluster."""
    unchecked_templates: dict[ClusterKey, list[str]] = field(default_factory=dict)
    """The templates that the commits newly reference, and that may exist only outside the repository, by cluster."""
    parameters_by_cluster: dict[ClusterKey, Mapping[str, str]] = field(default_factory=dict)
    """The run parameters of each cluster that the commits would roll out.

    A cluster's parameters are empty if the repository does not deploy this tool's WorkflowTemplate.
    """
    not_checked_messages: tuple[str, ...] = ()
    """What the rules could not check from the files, such as whether the images exist."""
    file_classifications: tuple[FileClassification, ...] = ()
    """The status of each changed file."""
    deleted_host_names: tuple[str, ...] = ()
    """The hosts that the commits remove or power off."""
    gate_gaps_by_cluster: dict[ClusterKey, list[GateGap]] = field(default_factory=dict)
    """The pools that the gate does not hold before or after the commits, for each affected cluster."""
    application_chart_names: tuple[str, ...] = ()
    """The changed charts that were not rendered, and are assumed to concern no machine."""

    def is_pool_exempt(self, cluster_key: ClusterKey, pool: Pool | PoolReduction) -> bool:
        return pool_key(pool.scope, pool.name) in self.exempt_pools_by_cluster.get(cluster_key, ())
