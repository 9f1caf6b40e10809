"""Selection of the cluster to rehearse: from the config file, the management cluster, a snapshot, or the example.

Each source gives a `Blueprint`, which describes the pools and the run parameters. A `Site` is the parsed config file.
"""

import shlex
from dataclasses import dataclass
from pathlib import Path

from guards.exits import Exit
from guards.flags import BadInput
from guards.kube.access import CLUSTER
from guards.shared.resources import CLUSTERS
from guards.shared.text import did_you_mean
from workflows.rehearse import live, site_blueprint, snapshots
from workflows.rehearse.blueprint import Blueprint
from workflows.rehearse.own import EXAMPLE_CLUSTER
from workflows.site import Site
from workflows.terminal.console import print_message
from workflows.terminal.options import DEFAULT_SITE_FILE, ClusterOptions, Target, load_site
from workflows.terminal.problem import CommandError

FROM_CLUSTER_HINT = "Next: add --from-cluster"


@dataclass(frozen=True, slots=True)
class ClusterSource:
    """The command-line options that select the cluster to rehearse."""

    options: ClusterOptions
    """The options that all commands share: the config file, the kubeconfig and the run parameters."""
    from_cluster: bool
    snapshot_path: Path | None

    @property
    def is_specified(self) -> bool:
        """Whether --site, --from-cluster or --snapshot was passed."""
        return bool(self.options.site or self.from_cluster or self.snapshot_path)

    @property
    def command_line_flags(self) -> list[str]:
        """The command-line flags that chose the cluster to simulate, such as `--snapshot FILE`.

        They are printed in the command that repeats the simulation.
        """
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
        has_config = self.options.site is not None or DEFAULT_SITE_FILE.exists()
        if not has_config and "clusterName" not in self.options.arguments:
            return EXAMPLE_CLUSTER
        return self._from_config()

    def _from_snapshot(self, path: Path) -> Blueprint:
        """Load the snapshot file. Raise CommandError if another option selects a different source or cluster."""
        if self.options.site or self.from_cluster:
            message = "--snapshot cannot be combined with another source. Next: omit --site and --from-cluster"
            raise CommandError(Exit.USAGE, message)
        try:
            blueprint = snapshots.load(path)
        except snapshots.BadSnapshot as error:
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
                values = live.read_applied_parameters(client, target.namespace, target.parameters)
                if values is None:
                    values = self._parameters_from_config(target)
                return live.read_blueprint(client, clock=client, target=target.parameters, run_parameters=values)
            except live.NothingToRehearseError as error:
                raise CommandError(Exit.REFUSED, f"{error}. Next: kubectl get {CLUSTERS} -A") from error
            except BadInput as error:
                raise CommandError(error.exit, f"WorkflowTemplate in {target.namespace}: {error}") from error

    def _parameters_from_config(self, target: Target) -> dict[str, str]:
        """Return the config file's run parameters, as a fallback when the WorkflowTemplate cannot be read."""
        site = self._load_site_if_any()
        problem = f"no readable WorkflowTemplate in namespace {target.namespace}"
        if site is None:
            print_message(f"{problem}; using the default parameters")
            return {}
        print_message(f"{problem}; using the parameters in {self.options.site or DEFAULT_SITE_FILE}")
        parameters = target.parameters
        return site_blueprint.default_run_parameters(site, parameters.cluster_namespace, parameters.cluster_name)

    def _load_site_if_any(self) -> Site | None:
        if self.options.site:
            return load_site(self.options.site)
        return load_site(DEFAULT_SITE_FILE) if DEFAULT_SITE_FILE.exists() else None

    def _from_config(self) -> Blueprint:
        """Return the cluster as the config file describes it, and print the pool sizes that had to be assumed."""
        parameters = self.options.resolve_target().parameters
        key = f"{parameters.cluster_namespace}/{parameters.cluster_name}"
        site = self._load_site_if_any()
        if site is None:
            raise CommandError(Exit.USAGE, f"no config file describes {key}. {FROM_CLUSTER_HINT}")

        path = self.options.site or DEFAULT_SITE_FILE
        clusters = {f"{cluster.namespace}/{cluster.name}": cluster for cluster in site.clusters}
        cluster = clusters.get(key)
        if cluster is None:
            hint = did_you_mean(key, clusters) or "."  # a suggestion brings its own question mark
            message = f"{path} has no cluster {key}{hint} {FROM_CLUSTER_HINT}, or correct --cluster"
            raise CommandError(Exit.USAGE, message)

        blueprint, assumed_sizes = site_blueprint.blueprint_from_site(site, cluster)
        if assumed_sizes:
            sizes = ", ".join(assumed_sizes)
            print_message(f"{path} does not list the pools of {cluster.name}; assuming {sizes}. {FROM_CLUSTER_HINT}")
        return blueprint
