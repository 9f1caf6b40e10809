"""Selection of the cluster to rehearse: from the config file, the management cluster, a snapshot, or the example."""

import shlex
from dataclasses import dataclass
from pathlib import Path

from guards.exits import Exit
from guards.flags import BadInput
from guards.kube.access import CLUSTER
from guards.shared.resources import CLUSTERS
from guards.shared.text import did_you_mean
from workflows.rehearse import blueprint, live, snapshots
from workflows.rehearse.blueprint import Blueprint
from workflows.rehearse.own import EXAMPLE
from workflows.site import Site
from workflows.terminal.console import Problem, say
from workflows.terminal.options import SITE, Target, Which, load_site

NEXT = "Next: add --from-cluster"


@dataclass(frozen=True, slots=True)
class Source:
    """The command-line options that select the cluster to rehearse."""

    which: Which
    """The options that all commands share: the config file, the kubeconfig and the run parameters."""
    from_cluster: bool
    snapshot: Path | None

    @property
    def given(self) -> bool:
        return bool(self.which.site or self.from_cluster or self.snapshot)

    @property
    def arguments(self) -> list[str]:
        """The command-line flags that chose the cluster to simulate, such as `--snapshot FILE`.

        They are printed in the command that repeats the simulation.
        """
        values = {
            "--site": self.which.site, "--snapshot": self.snapshot, "--kubeconfig": self.which.kubeconfig,
            "--context": self.which.context, "--namespace": self.which.namespace,
        }  # fmt: skip
        flags = [f"{flag} {shlex.quote(str(value))}" for flag, value in values.items() if value is not None]
        if self.from_cluster:
            flags.insert(0, "--from-cluster")
        return flags

    def blueprint(self) -> Blueprint:
        """Return the cluster to simulate, from the source that the options select. Raises Problem."""
        if self.snapshot is not None:
            return self._from_snapshot(self.snapshot)
        if self.from_cluster:
            return self._from_live_cluster()
        has_config = self.which.site is not None or SITE.exists()
        if not has_config and "clusterName" not in self.which.given:
            return EXAMPLE
        return self._from_config()

    def _from_snapshot(self, path: Path) -> Blueprint:
        """Load the snapshot file. Raise Problem if another option selects a different source or cluster."""
        if self.which.site or self.from_cluster:
            raise Problem(
                Exit.USAGE, "--snapshot cannot be combined with another source. Next: omit --site and --from-cluster"
            )
        try:
            saved = snapshots.load(path)
        except snapshots.BadSnapshot as error:
            advice = "fix it, or create a new one with --from-cluster --save"
            raise Problem(Exit.USAGE, f"{error}. Next: {advice}") from error

        identity = {"clusterName": saved.cluster, "clusterNamespace": saved.namespace}
        if any(self.which.given.get(name, value) != value for name, value in identity.items()):
            raise Problem(
                Exit.USAGE, f"{path} is a snapshot of {saved.namespace}/{saved.cluster}. Next: omit --cluster"
            )
        return saved

    def _from_live_cluster(self) -> Blueprint:
        """Read the pools from the management cluster, and the run parameters from its WorkflowTemplate."""
        target = self.which.target()
        with self.which.connected() as client:
            client.served_version(CLUSTER)  # fail at once if the API is unreachable, instead of retrying
            try:
                values = live.parameters_of_runs(client, target.namespace, target.parameters)
                if values is None:
                    values = self._parameters_from_config(target)
                return live.blueprint(client, client, target.parameters, values)
            except live.NothingToRehearse as error:
                raise Problem(Exit.REFUSED, f"{error}. Next: kubectl get {CLUSTERS} -A") from error
            except BadInput as error:
                raise Problem(error.exit, f"WorkflowTemplate in {target.namespace}: {error}") from error

    def _parameters_from_config(self, target: Target) -> dict[str, str]:
        """Return the config file's run parameters, as a fallback when the WorkflowTemplate cannot be read."""
        site = self._load_site_if_any()
        selection = target.parameters
        origin = f"the parameters in {self.which.site or SITE}" if site else "the default parameters"
        say(f"no readable WorkflowTemplate in namespace {target.namespace}; using {origin}")
        return blueprint.defaults_of(site, selection.cluster_namespace, selection.cluster_name) if site else {}

    def _load_site_if_any(self) -> Site | None:
        return load_site(self.which.site or SITE) if self.which.site or SITE.exists() else None

    def _from_config(self) -> Blueprint:
        """Return the cluster as the config file describes it, and print the pool sizes that had to be assumed."""
        parameters = self.which.target().parameters
        key = f"{parameters.cluster_namespace}/{parameters.cluster_name}"
        site = self._load_site_if_any()
        if site is None:
            raise Problem(Exit.USAGE, f"no config file describes {key}. {NEXT}")

        path = self.which.site or SITE
        clusters = {f"{cluster.namespace}/{cluster.name}": cluster for cluster in site.clusters}
        cluster = clusters.get(key)
        if cluster is None:
            hint = did_you_mean(key, clusters) or "."
            raise Problem(Exit.USAGE, f"{path} has no cluster {key}{hint} {NEXT}, or correct --cluster")

        configured, assumed = blueprint.of_site(site, cluster)
        if assumed:
            say(f"{path} does not list the pools of {cluster.name}; assuming {', '.join(assumed)}. {NEXT}")
        return configured
