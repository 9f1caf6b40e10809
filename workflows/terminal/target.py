"""Resolve the cluster and the parameters of a run against the config file. Shared by the CLI and the Python API."""

from dataclasses import dataclass
from typing import TYPE_CHECKING

from guards.exits import Exit
from guards.flags import BadInput, read_parameters
from guards.parameters import Parameters
from guards.shared.naming import ARGO_NAMESPACE as ARGO_NAMESPACE
from guards.shared.naming import RUN_DEADLINE
from guards.shared.text import did_you_mean
from workflows.terminal.no_effect import unused_parameters
from workflows.terminal.problem import Problem

if TYPE_CHECKING:
    from workflows.site import Site


@dataclass(frozen=True, slots=True)
class Target:
    """The cluster that a command acts on, with its validated run parameters and the namespace of its runs.

    `given` holds the cluster's name and namespace, and the parameters that the caller set explicitly.
    """

    parameters: Parameters
    given: dict[str, str]
    namespace: str
    instance_id: str | None = None
    """The Argo controller instance ID from the config file.

    None if it is unset, or if the runs use a namespace other than `argo.namespace`.
    """
    deadline: str = RUN_DEADLINE
    """The maximum duration of a run.

    Runs in `argo.namespace` use `argo.deadline` from the config file. Runs in any other namespace use the default,
    RUN_DEADLINE.
    """
    warning: str = ""
    """A warning if the config file does not list the cluster, else empty."""
    unused: tuple[str, ...] = ()
    """A warning for each parameter in `given` that has no effect on this cluster's run."""


@dataclass(frozen=True, slots=True)
class Hints:
    """The "Next: ..." advice for errors about an ambiguous cluster or invalid parameters.

    The defaults name CLI flags; the Python API supplies its own.
    """

    cluster: str = "add --cluster {}"
    parameters: str = "the same command with --help"


FLAGS = Hints()


def resolve(site: "Site | None", namespace: str | None, given: dict[str, str], hints: Hints = FLAGS) -> Target:
    """Return the cluster and run parameters that a command acts on. Raise Problem if a value is invalid.

    If `given` lacks the cluster's name or namespace, it is taken from the config file. No other value from the config
    file is submitted with the run, because the WorkflowTemplate already has them.
    """
    given = split_cluster(given)
    clusters = site.clusters if site else ()
    names = [cluster.name for cluster in clusters]
    if not given.get("clusterName") and len(names) > 1:
        hint = hints.cluster.format(names[0])
        raise Problem(Exit.USAGE, f"the config file has several clusters: {', '.join(names)}. Next: {hint}")
    name = given.get("clusterName") or "".join(names)
    of_site = [cluster.namespace for cluster in clusters if cluster.name == name]
    if "clusterNamespace" not in given and len(of_site) > 1:
        hint = hints.cluster.format(f"{of_site[0]}/{name}")
        raise Problem(Exit.USAGE, f"{name} exists in namespaces {', '.join(of_site)}. Next: {hint}")
    given = {"clusterName": name, "clusterNamespace": of_site[0] if of_site else "default"} | given
    of_runs = site.parameters_of(given["clusterNamespace"], name) if site else {}
    parameters = checked(of_runs | given, hints)
    namespace = namespace or (site.argo.namespace if site else ARGO_NAMESPACE)
    checked({"clusterName": "any", "workflowNamespace": namespace}, hints)
    warning = f"{name} is not in the config file{did_you_mean(name, names)}" if site and not of_site else ""
    remediates = None
    if site and parameters.cluster_namespace in of_site and namespace == site.argo.namespace:
        is_set = "maxRemediations" in of_runs | given
        remediates = parameters.max_remediations > 0 if is_set else site.remediation.enabled
    unused = tuple(unused_parameters(parameters, given, remediates=remediates))
    if site is None or namespace != site.argo.namespace:
        return Target(parameters, given, namespace, warning=warning, unused=unused)
    return Target(parameters, given, namespace, site.argo.instance_id, site.argo.deadline, warning, unused)


def split_cluster(given: dict[str, str]) -> dict[str, str]:
    """Split a clusterName of the form NAMESPACE/NAME into clusterName and clusterNamespace."""
    namespace, slash, name = given.get("clusterName", "").partition("/")
    if not (slash and name):
        return given
    if given.get("clusterNamespace", namespace) != namespace:
        other = given["clusterNamespace"]
        raise Problem(
            Exit.USAGE, f"the cluster is {namespace}/{name}, but its namespace is {other}. Next: pass only one"
        )
    return given | {"clusterName": name, "clusterNamespace": namespace}


def checked(given: dict[str, str], hints: Hints = FLAGS) -> Parameters:
    """Parse and validate the run parameters. Raise one Problem that names all the invalid ones."""
    try:
        return read_parameters(given)
    except BadInput as error:
        raise Problem(error.exit, f"{error}. Next: {hints.parameters}") from error
