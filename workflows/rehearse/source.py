"""Selection of the cluster to rehearse: from the config file, the management cluster, a snapshot, or the example."""

import shlex
from dataclasses import dataclass
from pathlib import Path

from guards.exits import Exit
from guards.flags import BadInput
from guards.kube.access import CLUSTER
from guards.shared.resources import CLUSTERS
from guards.shared.text import did_you_mean
from workflows.rehearse import blueprint, live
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
    from_cluster: bool
    snapshot: Path | None

    @property
    def given(self) -> bool:
        return bool(self.which.site or self.from_cluster or self.snapshot)

    @property
    def typed(self) -> list[str]:
        """The command-line flags that chose the cluster to simulate, such as `--snapshot FILE`.

        They are printed in the command that repeats the simulation.
        """
        values = {
            "--site": self.which.site, "--snapshot": self.snapshot, "--kubeconfig": self.which.kubeconfig,
            "--context": self.which.context, "--namespace": self.which.namespace,
        }  # fmt: skip
        flags = [f"{flag} {shlex.quote(str(value))}" for flag, value in values.items() if value is not None]
        return [*(["--from-cluster"] if self.from_cluster else []), *flags]

    def blueprint(self) -> Blueprint:
        """Return the description of the cluster to simulate, from the snapshot file, live cluster, config file or
        built-in example. Raises Problem.
        """
        if self.snapshot is not None:
            return self._recorded(self.snapshot)
        if self.from_cluster:
            return self._live()
        if self.which.site is None and not SITE.exists() and "clusterName" not in self.which.given:
            return EXAMPLE
        return self._described()

    def _recorded(self, path: Path) -> Blueprint:
        if self.which.site or self.from_cluster:
            raise Problem(
                Exit.USAGE, "--snapshot cannot be combined with another source. Next: omit --site and --from-cluster"
            )
        try:
            found = blueprint.load(path)
        except blueprint.BadBlueprint as error:
            again = "fix it, or create a new one with --from-cluster --save"
            raise Problem(Exit.USAGE, f"{error}. Next: {again}") from error
        own = {"clusterName": found.cluster, "clusterNamespace": found.namespace}
        if own | self.which.given != self.which.given | own:
            raise Problem(
                Exit.USAGE, f"{path} is a snapshot of {found.namespace}/{found.cluster}. Next: omit --cluster"
            )
        return found

    def _live(self) -> Blueprint:
        where = self.which.target()
        with self.which.connected() as client:
            client.served_version(CLUSTER)  # fail at once if the API is unreachable, instead of retrying
            try:
                of_runs = live.parameters_of_runs(client, where.namespace, where.parameters)
                return live.blueprint(
                    client, client, where.parameters, self._defaults(where) if of_runs is None else of_runs
                )
            except live.NothingToRehearse as error:
                raise Problem(Exit.REFUSED, f"{error}. Next: kubectl get {CLUSTERS} -A") from error
            except BadInput as error:
                raise Problem(error.exit, f"WorkflowTemplate in {where.namespace}: {error}") from error

    def _defaults(self, where: Target) -> dict[str, str]:
        """Return the config file's run parameters, as a fallback when the WorkflowTemplate cannot be read."""
        site, asked = self._site(), where.parameters
        origin = f"the parameters in {self.which.site or SITE}" if site else "the default parameters"
        say(f"no readable WorkflowTemplate in namespace {where.namespace}; using {origin}")
        return blueprint.defaults_of(site, asked.cluster_namespace, asked.cluster_name) if site else {}

    def _site(self) -> Site | None:
        return load_site(self.which.site or SITE) if self.which.site or SITE.exists() else None

    def _described(self) -> Blueprint:
        """Return the description of the cluster to simulate from the config file, and print any pool sizes that had to
        be assumed.
        """
        where = self.which.target().parameters
        wanted = f"{where.cluster_namespace}/{where.cluster_name}"
        site = self._site()
        if site is None:
            raise Problem(Exit.USAGE, f"no config file describes {wanted}. {NEXT}")
        path, listed = self.which.site or SITE, {f"{each.namespace}/{each.name}": each for each in site.clusters}
        if (found := listed.get(wanted)) is None:
            near = did_you_mean(wanted, listed) or "."
            raise Problem(Exit.USAGE, f"{path} has no cluster {wanted}{near} {NEXT}, or correct --cluster")
        described, assumed = blueprint.of_site(site, found)
        if assumed:
            say(f"{path} does not list the pools of {found.name}; assuming {', '.join(assumed)}. {NEXT}")
        return described
