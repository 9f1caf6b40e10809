"""Predict what starts the rollout of a commit: the sync, the trigger, the backstop or a person."""

from collections.abc import Collection, Sequence
from dataclasses import dataclass, replace

from guards.core.model import Pool
from guards.core.requests.continuation import SPEC_QUIET_PERIOD
from guards.core.requests.workers import needs_claim
from guards.kube.capi.control_planes.registry import ANY_PROVIDER, DEFAULT_PROVIDER
from guards.kube.capi.control_planes.talos import TALOS
from guards.parameters import AutomaticRuns, Parameters, Scope
from guards.shared.durations import format_duration
from guards.shared.messages.advised_runs import AdvisedRun
from workflows.gitops.range_analysis import PoolChange
from workflows.plan.model import Start, Starter


@dataclass(frozen=True, slots=True)
class ClusterCommit:
    """What a commit asks of one cluster, according to the repository or to the live cluster."""

    changes: Sequence[PoolChange]
    pools: Sequence[Pool]  # those that are known; from git, only the changed ones
    parameters: Parameters | None  # None if they are unknown
    run: AdvisedRun  # what a person would submit for the whole cluster
    is_gated: bool
    held_scopes: Collection[Scope]
    """The parts that need permits. A control plane that is scaled down does, and an exempt one does not."""
    has_unread: bool  # whether it has changes whose effect on the cluster is unknown
    is_stopped: bool = False
    has_unsupported_control_plane: bool = False

    @property
    def replaces_control_plane(self) -> bool:
        return any(change.pool.scope is Scope.CONTROL_PLANE for change in self.changes)


def predict_commit_start(commit: ClusterCommit) -> Start | None:
    """Return None if no machine goes by itself."""
    if commit.is_gated and commit.held_scopes:
        if commit.is_stopped:  # the stop's finding has the command
            return Start(by=Starter.PERSON, text="A stop holds the machines until you end it.")
        return _start_of_run(commit)
    if all(change.pool.strategy.type == "OnDelete" for change in commit.changes):
        return None

    parameters = commit.parameters
    if commit.is_gated:
        return Start(by=Starter.SYNC, text="Cluster API starts at the sync: these pools need no permit.")
    if parameters is None or parameters.enforce:
        return Start(by=Starter.SYNC, text="Cluster API can start at the sync: no gate is known to hold every pool.")
    windows = f", even outside the windows {parameters.windows}" if parameters.windows else ""
    return Start(by=Starter.SYNC, text=f"Cluster API starts at the sync{windows}: nothing holds it in watch mode.")


def _start_of_run(commit: ClusterCommit) -> Start:
    edits_control_plane = commit.replaces_control_plane or Scope.CONTROL_PLANE in commit.held_scopes
    run = commit.run
    if not (edits_control_plane or commit.has_unread or run.pools):
        run = replace(run, scope=Scope.WORKERS)

    def by_person(reason: str) -> Start:
        return Start(by=Starter.PERSON, text=f"{reason}. After the sync, submit a run:", command=str(run))

    def unknown(reason: str) -> Start:
        return Start(by=Starter.UNKNOWN, text=f"{reason}. If no run starts after the sync:", command=str(run))

    parameters = commit.parameters
    if parameters is None or parameters.automatic_runs is AutomaticRuns.UNKNOWN:
        return unknown("Whether the trigger is on is unknown")
    if parameters.automatic_runs is AutomaticRuns.NONE:
        return by_person("The trigger is off for this cluster")

    must_claim = Scope.WORKERS in commit.held_scopes and needs_claim(parameters.with_scope(Scope.ALL))
    leaves_workers = must_claim and not commit.replaces_control_plane
    if edits_control_plane and not leaves_workers:
        if commit.has_unsupported_control_plane or not _is_control_plane_watched(parameters, commit.pools):
            return unknown(f"Without controlPlaneProvider, the trigger watches only {TALOS.kind.name} {TALOS.version}")
        source = "the trigger" if parameters.automatic_runs is AutomaticRuns.TRIGGER else "the trigger or the backstop"
        return Start(by=Starter.TRIGGER, text=f"After the sync, {source} starts a run.")
    if parameters.automatic_runs is AutomaticRuns.ALL:
        rest = format_duration(SPEC_QUIET_PERIOD)
        text = f"The backstop starts a run, at least {rest} after the sync, once all machines are available."
        return Start(by=Starter.BACKSTOP, text=text)
    if commit.has_unread:
        return unknown("What was not read may change the control plane too")
    return by_person("Workers get no run by themselves unless control-plane machines are replaced too")


def _is_control_plane_watched(parameters: Parameters, pools: Sequence[Pool]) -> bool:
    """Return whether the control plane is sure to be served at the API version that the exported EventSource watches.

    If no provider is configured, that is the default provider's. A pool from git shows only its API version.
    """
    return parameters.control_plane_provider != ANY_PROVIDER or all(
        pool.api_version == TALOS.version or (pool.provider == DEFAULT_PROVIDER and not pool.provider_doubt)
        for pool in pools
        if pool.scope is Scope.CONTROL_PLANE
    )
