"""Load the cluster to rehearse: from the config file, the management cluster, a snapshot, or the example.

Each source gives a `Blueprint`, which describes the pools and the run parameters. The management cluster is read with
the user's kubeconfig. That changes nothing and reads no Secret.
"""

import shlex
from dataclasses import dataclass
from datetime import timedelta
from pathlib import Path

from guards.core.model import Pool as LivePool
from guards.core.model import Snapshot
from guards.core.rollout.tracking.replacements import measure_pace
from guards.exits import Exit
from guards.flags import BadInput
from guards.kube.access import CLUSTER, MACHINE_DEPLOYMENT, WORKFLOW_TEMPLATE_KIND
from guards.kube.api.client import Client
from guards.kube.argo.applied import config_map_reader, read_installed_parameters
from guards.kube.argo.run_status import read_active_deadline
from guards.kube.capi.listings import read_api_version
from guards.kube.capi.observe import Observer
from guards.kube.capi.teardown import read_drain_timeout
from guards.kube.errors import Forbidden, NotFound, NotServed, UnknownApi
from guards.kube.fields import get_str
from guards.kube.ports import ManagementCluster, Object
from guards.parameters import KNOBS, Parameters, Scope
from guards.shared.durations import format_duration
from guards.shared.files import may_exist
from guards.shared.messages.cli_hints import CLUSTERS
from guards.shared.messages.remedies import command_remedy
from guards.shared.messages.text import did_you_mean
from guards.shared.naming import CLUSTER_LABEL, WORKFLOW_TEMPLATE
from guards.shared.preconditions import WORKLOADS_ENTRY
from workflows.live.progress import PoolTimings, Source
from workflows.rehearse.blueprint import DEFAULT_POOL_SIZE, Blueprint, Pool, version_or_default, with_unique_name
from workflows.rehearse.configured import (
    blueprint_from_site,
    configured_parameters,
    configured_sizes,
    require_exportable_pools,
)
from workflows.rehearse.own import EXAMPLE_CLUSTER, Settings, commit_play
from workflows.rehearse.play import PreparedRun
from workflows.rehearse.snapshot import BadSnapshot, read_snapshot, write_snapshot
from workflows.rehearse.upgrade import require_simulated_provider
from workflows.site import Site, SiteError
from workflows.terminal.console import print_message
from workflows.terminal.options import DEFAULT_SITE_FILE, ClusterOptions, load_site
from workflows.terminal.problem import CommandError
from workflows.terminal.target import Target

_MANY_MACHINES = 100
"""Above this size a rehearsal is slow, because each poll of each replacement reads every machine."""

_FROM_CLUSTER_HINT = "Next: add --from-cluster"

# Cluster API's defaults for a rolling update
_DEFAULT_MAX_SURGE = 1
_DEFAULT_MAX_UNAVAILABLE = 0

_MIN_PLAUSIBLE_DELETION = timedelta(minutes=3)  # of a control-plane machine


@dataclass(frozen=True, slots=True)
class ClusterSource:
    """The command-line options that select the cluster to rehearse."""

    options: ClusterOptions
    from_cluster: bool
    snapshot_path: Path | None

    @property
    def is_specified(self) -> bool:
        """Whether --site, --from-cluster or --snapshot was passed."""
        return bool(self.options.site or self.from_cluster or self.snapshot_path)

    @property
    def command_line_flags(self) -> list[str]:
        """The flags that chose the cluster, such as `--snapshot FILE`, for the command that repeats the simulation."""
        values = {
            "--site": self.options.site,
            "--snapshot": self.snapshot_path,
            "--kubeconfig": self.options.kubeconfig,
            "--context": self.options.context,
            "--namespace": self.options.namespace,
        }
        flags = [f"{flag} {shlex.quote(str(value))}" for flag, value in values.items() if value is not None]
        if self.from_cluster:
            flags.insert(0, "--from-cluster")
        return flags

    def load_blueprint(self) -> Blueprint:
        """Return the cluster to simulate, from the source that the options select. Raises CommandError."""
        if self.snapshot_path is not None:
            return self._from_snapshot(self.snapshot_path)
        if self.from_cluster:
            return self._from_live_cluster()
        has_config = self.options.site is not None or may_exist(DEFAULT_SITE_FILE)
        if not has_config and "clusterName" not in self.options.arguments:
            return EXAMPLE_CLUSTER
        return self._from_config()

    def _from_snapshot(self, path: Path) -> Blueprint:
        """Load the snapshot file. Raise CommandError if another option selects a different source or cluster."""
        if self.options.site or self.from_cluster:
            message = "--snapshot cannot be combined with another source. Next: omit --site and --from-cluster"
            raise CommandError(Exit.USAGE, message)
        try:
            blueprint = read_snapshot(path)
        except BadSnapshot as error:
            message = f"{error}. Next: fix it, or create a new one with --from-cluster --save"
            raise CommandError(Exit.USAGE, message) from error

        requested_name = self.options.arguments.get("clusterName", blueprint.cluster)
        requested_namespace = self.options.arguments.get("clusterNamespace", blueprint.namespace)
        if requested_name != blueprint.cluster or requested_namespace != blueprint.namespace:
            message = f"{path} is a snapshot of {blueprint.namespace}/{blueprint.cluster}. Next: omit --cluster"
            raise CommandError(Exit.USAGE, message)
        return blueprint

    def _from_live_cluster(self) -> Blueprint:
        """Read the pools from the management cluster, and the run parameters from its WorkflowTemplate."""
        target = self.options.resolve_target()
        with self.options.connect() as client:
            client.served_version(CLUSTER)  # fail at once if the API is unreachable, instead of retrying
            try:
                values = _read_applied_parameters(client, target.namespace, target.parameters)
                if values is None:
                    values = self._parameters_from_config(target)
                return _read_blueprint(client, target.parameters, values)
            except BadInput as error:
                raise CommandError(error.exit, f"WorkflowTemplate in {target.namespace}: {error}") from error

    def _parameters_from_config(self, target: Target) -> dict[str, str]:
        """Return the config file's run parameters, as a fallback when the WorkflowTemplate cannot be read."""
        site = self._load_site_if_any()
        problem = f"no readable WorkflowTemplate in namespace {target.namespace}"
        if site is None:
            print_message(f"{problem}; using the default parameters")
            return {"enforce": "true", "preconditions": WORKLOADS_ENTRY}
        print_message(f"{problem}; using the parameters in {self.options.site or DEFAULT_SITE_FILE}")
        values = configured_parameters(site, target.parameters.cluster_namespace, target.parameters.cluster_name)
        return values if site.remediation.enabled else values | {"maxRemediations": "0"}

    def _load_site_if_any(self, *, for_export: bool = False) -> Site | None:
        if self.options.site or may_exist(DEFAULT_SITE_FILE):
            return load_site(self.options.site or DEFAULT_SITE_FILE, for_export=for_export)
        return None

    def _from_config(self) -> Blueprint:
        """Return the cluster as the config file describes it, and print the pool sizes that had to be assumed."""
        parameters = self.options.resolve_target().parameters
        key = f"{parameters.cluster_namespace}/{parameters.cluster_name}"
        site = self._load_site_if_any(for_export=True)
        if site is None:
            raise CommandError(Exit.USAGE, f"no config file describes {key}. {_FROM_CLUSTER_HINT}")

        path = self.options.site or DEFAULT_SITE_FILE
        clusters = {f"{cluster.namespace}/{cluster.name}": cluster for cluster in site.clusters}
        cluster = clusters.get(key)
        if cluster is None:
            hint = did_you_mean(key, clusters) or "."  # a suggestion brings its own question mark
            message = f"{path} has no cluster {key}{hint} {_FROM_CLUSTER_HINT}, or correct --cluster"
            raise CommandError(Exit.USAGE, message)

        try:
            require_exportable_pools(site, cluster)
        except SiteError as error:
            raise CommandError(Exit.USAGE, str(error)) from error

        sizes = configured_sizes(cluster)
        if assumed := ", ".join(name for name, size in sizes.items() if size is None):
            assumption = f"assuming {DEFAULT_POOL_SIZE} machines each in {assumed}"
            print_message(f"{path} does not list the pools of {cluster.name}; {assumption}. {_FROM_CLUSTER_HINT}")
        return blueprint_from_site(site, cluster, sizes)


def prepare_upgrades(
    source: ClusterSource,
    settings_per_mode: list[Settings],
    *,
    faults: list[str],
    only: str | None,
    save: Path | None,
) -> list[PreparedRun]:
    """Load the user's cluster, save it if asked to, and set up its upgrade in each mode."""
    blueprint = _load_blueprint(source)
    if save is not None:
        _save_snapshot(blueprint, save)
    flags = source.command_line_flags
    return [commit_play(blueprint, faults, only, settings, flags) for settings in settings_per_mode]


def _load_blueprint(source: ClusterSource) -> Blueprint:
    """Return the description of the cluster. Refuse an unsupported provider, and warn of a large cluster."""
    blueprint = source.load_blueprint()
    require_simulated_provider(blueprint)
    machines = sum(pool.replicas for pool in blueprint.pools)
    if machines > _MANY_MACHINES:
        print_message(
            f"With {machines} machines, each simulated replacement takes seconds. For a quick answer, pass --only POOL "
            "with a small pool, or lower the replicas in a snapshot from --save FILE."
        )

    return blueprint


def _save_snapshot(blueprint: Blueprint, path: Path) -> None:
    try:
        write_snapshot(blueprint, path)
    except BadSnapshot as error:
        raise CommandError(Exit.REFUSED, f"{error}. Next: pass another file to --save") from error
    except OSError as error:
        raise CommandError(Exit.REFUSED, f"{path}: cannot be written ({error.strerror})") from error
    next_command = f"capi-rollout rehearse --snapshot {path}"
    print_message(f"saved {blueprint.cluster} to {path}, without secrets. Next: {next_command}")


# The live cluster


def _read_blueprint(client: Client, target: Parameters, run_parameters: dict[str, str]) -> Blueprint:
    """Read the pools and the measured timings of the Cluster that `target` selects. Raises CommandError, KubeError."""
    whole_cluster = target.with_scope(Scope.ALL).model_copy(update={"enforce": False})
    snapshot = Observer(client, client, whole_cluster).poll()  # the client is also the clock
    selector = f"{CLUSTER_LABEL}={target.cluster_name}"
    drain_timeouts = dict(client.list(MACHINE_DEPLOYMENT, target.cluster_namespace, selector, _name_and_drain_timeout))

    control_planes = snapshot.pools_in_scope(Scope.CONTROL_PLANE)
    if not control_planes:
        reason = snapshot.control_plane_kind_error or "no control plane"
        raise CommandError(
            Exit.REFUSED, f"Cluster {target.cluster_name}: {reason}", command_remedy(f"kubectl get {CLUSTERS} -A")
        )
    (live_control_plane,) = control_planes
    workers = tuple(
        _convert_pool(snapshot, live_pool, drain_timeouts.get(live_pool.name))
        for live_pool in snapshot.pools_in_scope(Scope.WORKERS)
        if live_pool.replicas
    )
    return Blueprint(
        cluster=target.cluster_name,
        namespace=target.cluster_namespace,
        version=version_or_default(live_control_plane.version),
        control_plane=with_unique_name(_convert_pool(snapshot, live_control_plane), workers),
        workers=workers,
        parameters=run_parameters | {"controlPlaneProvider": live_control_plane.provider},
    )


def _name_and_drain_timeout(deployment: Object) -> tuple[str, timedelta | None]:
    name = get_str(deployment, "metadata", "name")
    api_version = read_api_version(deployment, MACHINE_DEPLOYMENT)
    return name, read_drain_timeout(deployment, api_version)


def _convert_pool(snapshot: Snapshot, live_pool: LivePool, drain_timeout: timedelta | None = None) -> Pool:
    """Return a live pool's size and strategy, with the timings measured during its last rollout."""
    timings = PoolTimings(measure_pace(snapshot.machines_in_pool(live_pool)), Source.LAST_ROLL)
    surge = live_pool.strategy.max_surge
    unavailable = live_pool.strategy.max_unavailable
    return Pool(
        name=live_pool.name,
        replicas=live_pool.replicas,
        max_surge=_DEFAULT_MAX_SURGE if surge is None else surge,
        max_unavailable=_DEFAULT_MAX_UNAVAILABLE if unavailable is None else unavailable,
        strategy=live_pool.strategy.type,
        starting=timings.typical_durations.startup_duration,
        deleting=_deletion_time(live_pool, timings.deletion_duration),
        drain_timeout=drain_timeout,
    )


def _deletion_time(live_pool: LivePool, measured: timedelta | None) -> timedelta | None:
    """Return the estimated time to delete one of the pool's machines, or None if it is unknown or implausibly short.

    The measured time can be too short for a control plane, because its provider starts deleting the next machine before
    the new one is Ready. A simulation with that time would wrongly show two machines down at once.
    """
    if measured is not None and live_pool.scope is Scope.CONTROL_PLANE and measured < _MIN_PLAUSIBLE_DELETION:
        return None
    return measured


def _read_applied_parameters(cluster: ManagementCluster, namespace: str, target: Parameters) -> dict[str, str] | None:
    """Return the run parameters that the applied WorkflowTemplate gives this cluster, or None if it cannot be read.

    Those at their default are left out, as they are in a config file.
    """
    try:
        template = cluster.get(WORKFLOW_TEMPLATE_KIND, namespace, WORKFLOW_TEMPLATE)
        read_config_map = config_map_reader(cluster, namespace)
        values = read_installed_parameters(template, target.cluster_namespace, target.cluster_name, read_config_map)
    except Forbidden, NotFound, NotServed, UnknownApi:
        return None
    defaults = {spec.name: spec.default for spec in KNOBS}
    values = {name: value for name, value in values.items() if value != defaults.get(name)}
    # Where the template leaves the deadline to Argo, the simulated steps apply it.
    deadline = read_active_deadline(template)
    return {"deadline": format_duration(deadline), **values} if deadline else values
