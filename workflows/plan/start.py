"""Predict what starts the rollout of a commit: the sync, the trigger, the backstop or a person."""

from collections.abc import Collection, Iterable
from dataclasses import dataclass, replace

from guards.core.model import Pool
from guards.core.requests.continuation import SPEC_QUIET_PERIOD
from guards.kube.capi.control_planes.registry import ANY_PROVIDER, DEFAULT_PROVIDER
from guards.kube.capi.control_planes.talos import TALOS
from guards.parameters import AutomaticRuns, Parameters, Scope
from guards.shared.durations import format_duration
from guards.shared.messages.advised_runs import AdvisedRun
from workflows.plan.model import Start, Starter

START_WITHOUT_PERMITS = Start(by=Starter.SYNC, text="Cluster API starts at the sync: these pools need no permit.")


@dataclass(frozen=True, slots=True)
class GatedCommit:
    """What a commit asks of a cluster whose gate holds the machines until a run permits them."""

    scopes: Collection[Scope]
    """The parts that need permits. A control plane that is scaled down does, and an exempt one does not."""
    replaces_control_plane: bool
    has_unread: bool  # whether it has changes whose effect on the cluster is unknown
    is_watched: bool  # see `is_control_plane_watched`


def is_control_plane_watched(configured_provider: str, pools: Iterable[Pool]) -> bool:
    """Return whether the control plane is sure to be served at the API version that the exported EventSource watches.

    If no provider is configured, that is the default provider's. A pool from git shows only its API version.
    """
    return configured_provider != ANY_PROVIDER or all(
        pool.api_version == TALOS.version or (pool.provider == DEFAULT_PROVIDER and not pool.provider_doubt)
        for pool in pools
        if pool.scope is Scope.CONTROL_PLANE
    )


def ungated_start(parameters: Parameters | None) -> Start:
    """Return the start of a rollout that no gate is known to hold. `parameters` are None if they are unknown."""
    if parameters is None or parameters.enforce:
        return Start(by=Starter.SYNC, text="Cluster API can start at the sync: no gate is known to hold every pool.")
    windows = f", even outside the windows {parameters.windows}" if parameters.windows else ""
    return Start(by=Starter.SYNC, text=f"Cluster API starts at the sync{windows}: nothing holds it in watch mode.")


def gated_start(commit: GatedCommit, automatic_runs: AutomaticRuns, run: AdvisedRun) -> Start:
    """Return how the commit gets its run. `run` is the one that a person would submit for the whole cluster."""
    # A triggered run takes workers only if it also replaces control-plane machines: see `core.requests.workers`.
    is_triggered = commit.replaces_control_plane or Scope.WORKERS not in commit.scopes
    if not (is_triggered or commit.has_unread or Scope.CONTROL_PLANE in commit.scopes or run.pools):
        run = replace(run, scope=Scope.WORKERS)

    def by_person(reason: str) -> Start:
        return Start(by=Starter.PERSON, text=f"{reason}. After the sync, submit a run:", command=str(run))

    def unknown(reason: str) -> Start:
        return Start(by=Starter.UNKNOWN, text=f"{reason}. If no run starts after the sync:", command=str(run))

    if automatic_runs is AutomaticRuns.NONE:
        return by_person("The trigger is off for this cluster")
    if automatic_runs is AutomaticRuns.UNKNOWN:
        return unknown("Whether the trigger is on is unknown")
    if is_triggered and not commit.is_watched:
        return unknown(f"Without controlPlaneProvider, the trigger watches only {TALOS.kind.name} {TALOS.version}")
    if is_triggered:
        source = "the trigger" if automatic_runs is AutomaticRuns.TRIGGER else "the trigger or the backstop"
        return Start(by=Starter.TRIGGER, text=f"After the sync, {source} starts a run.")
    if automatic_runs is AutomaticRuns.ALL:
        rest = format_duration(SPEC_QUIET_PERIOD)
        text = f"The backstop starts a run, at least {rest} after the sync, once all machines are available."
        return Start(by=Starter.BACKSTOP, text=text)
    if commit.has_unread:
        return unknown("What was not read may change the control plane too")
    return by_person("Workers get no run by themselves unless control-plane machines are replaced too")
