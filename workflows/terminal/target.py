"""Resolve the cluster and the parameters of a run against the config file. Shared by the CLI and the Python API.

A flag that a command accepts but cannot use, such as `--repair` in watch mode, gets a warning. It is not an error,
because a script may pass the same flags for every cluster.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from guards.exits import Exit
from guards.flags import BadInput, read_parameters
from guards.parameters import USER_PARAMETER_SPECS, Parameters, Scope
from guards.shared.messages.cli_hints import MACHINES
from guards.shared.messages.remedies import command_remedy
from guards.shared.messages.text import did_you_mean, short_repr
from guards.shared.naming import ARGO_NAMESPACE, RUN_DEADLINE
from workflows.terminal.problem import CommandError

if TYPE_CHECKING:
    from workflows.site import Site


@dataclass(frozen=True, slots=True)
class Target:
    """The cluster that a command acts on, with its validated run parameters and the namespace of its runs.

    `arguments` holds the cluster's name and namespace, and the parameters that the caller set explicitly.
    """

    parameters: Parameters
    arguments: dict[str, str]
    namespace: str
    argo_instance_id: str | None = None  # None if it is unset, or if the runs are not in `argo.namespace`
    run_deadline: str = RUN_DEADLINE  # `argo.deadline`, but only for runs in `argo.namespace`
    unlisted_cluster_warning: str = ""  # set if the config file does not list the cluster
    flag_warnings: tuple[str, ...] = ()  # for each of the `arguments` that has no effect on this cluster's run


@dataclass(frozen=True, slots=True)
class ErrorHints:
    """The "Next: ..." advice for errors about an ambiguous cluster or invalid parameters.

    The defaults name CLI flags; the Python API supplies its own.
    """

    ambiguous_cluster_hint: str = "add --cluster {}"
    invalid_parameters_hint: str = "the same command with --help"


_CLI_HINTS = ErrorHints()


def build_target(
    site: Site | None, namespace: str | None, arguments: dict[str, str], hints: ErrorHints = _CLI_HINTS
) -> Target:
    """Return the cluster and run parameters that a command acts on. Raise `CommandError` if a value is invalid.

    If `arguments` lacks the cluster's name or namespace, it comes from the config file. No other value from the config
    file is submitted with the run, because the WorkflowTemplate already has them.
    """
    arguments = _complete_cluster_arguments(site, split_cluster_argument(arguments), hints)
    cluster_name = arguments["clusterName"]
    site_defaults = site.parameters_of(arguments["clusterNamespace"], cluster_name) if site else {}
    _check_replacement(arguments)
    arguments = rename_control_plane(arguments, _find_control_plane_name(site, arguments))
    parameters = parse_run_parameters(site_defaults | arguments, hints)
    if "pools" in arguments and not parameters.pools:  # such as an unset shell variable, which must not mean all pools
        raise CommandError(Exit.USAGE, "pools has no name. Next: name a pool, or leave it out to roll out all")

    if not namespace:
        namespace = site.argo.namespace if site else ARGO_NAMESPACE
    # The parser requires a cluster, so it gets a placeholder.
    parse_run_parameters({"clusterName": "any", "workflowNamespace": namespace}, hints)  # validates the namespace

    unlisted_warning = _unlisted_cluster_warning(site, cluster_name)
    if site is None or namespace != site.argo.namespace:
        # The config file does not describe this installation, so it is unknown (None) whether its runs remediate.
        flag_warnings = tuple(_unused_parameter_warnings(parameters, arguments, remediates=None))
        return Target(
            parameters, arguments, namespace, unlisted_cluster_warning=unlisted_warning, flag_warnings=flag_warnings
        )

    is_listed = parameters.cluster_namespace in _find_cluster_namespaces(site, cluster_name)
    remediates = parameters.max_remediations > 0 if is_listed else None
    flag_warnings = tuple(_unused_parameter_warnings(parameters, arguments, remediates=remediates))
    return Target(
        parameters,
        arguments,
        namespace,
        argo_instance_id=site.argo.instance_id,
        run_deadline=site.argo.deadline,
        unlisted_cluster_warning=unlisted_warning,
        flag_warnings=flag_warnings,
    )


def _check_replacement(arguments: Mapping[str, str]) -> None:
    """Raise `CommandError` if `--replace` names no machine, or if another argument asks for more than that one."""
    name = arguments.get("replaceMachine")
    if name is None:
        return
    if not _is_machine_name(name):  # an empty one must not start a whole rollout
        cause = f"--replace needs the name of one Machine, not {short_repr(name)}"
        raise CommandError(
            Exit.USAGE, cause, command_remedy(f"kubectl -n {arguments['clusterNamespace']} get {MACHINES}")
        )
    contradictions = {
        "--repair": arguments.get("repair") == "true",
        "--pool": arguments.get("pools"),
        "repairMachines with another name": arguments.get("repairMachines", name) != name,
    }
    for flag, is_given in contradictions.items():
        if is_given:
            raise CommandError(Exit.USAGE, f"--replace takes only {name}, so it excludes {flag}. Next: pass only one")


def _is_machine_name(text: str) -> bool:
    try:
        return bool(read_parameters({"clusterName": "any", "replaceMachine": text}).replace_machine)
    except BadInput:
        return False


def with_control_plane_name(target: Target, name: str) -> Target:
    """Return the target with `control-plane` in place of that pool's own name, which a run does not accept."""
    if name not in target.parameters.pools:
        return target
    arguments = rename_control_plane(target.arguments, name)
    selection = parse_run_parameters(arguments)
    return replace(
        target, arguments=arguments, parameters=target.parameters.with_scope(selection.scope, selection.pools)
    )


def rename_control_plane(arguments: dict[str, str], name: str) -> dict[str, str]:
    """Return the arguments with `control-plane` in place of `name` among their `pools`."""
    names = arguments.get("pools", "").replace(",", " ").split()
    if name not in names:
        return arguments
    return arguments | {"pools": ",".join(Scope.CONTROL_PLANE if each == name else each for each in names)}


def _find_control_plane_name(site: Site | None, arguments: Mapping[str, str]) -> str:
    """Return the name that the config file gives the cluster's control plane and no other pool, or ""."""
    for cluster in site.clusters if site else ():
        is_target = (cluster.namespace, cluster.name) == (arguments["clusterNamespace"], arguments["clusterName"])
        if is_target and cluster.control_plane:
            name = cluster.control_plane.name
            return "" if any(pool.name == name for pool in cluster.workers) else name
    return ""


def _unlisted_cluster_warning(site: Site | None, name: str) -> str:
    if site is None or _find_cluster_namespaces(site, name):
        return ""
    names = [cluster.name for cluster in site.clusters]
    return f"{name} is not in the config file{did_you_mean(name, names)}"


def _complete_cluster_arguments(site: Site | None, arguments: dict[str, str], hints: ErrorHints) -> dict[str, str]:
    """Add the cluster's name and namespace where they are missing. Raise `CommandError` if several would fit."""
    name = arguments.get("clusterName", "")
    if not name and site and site.clusters:
        names = [cluster.name for cluster in site.clusters]
        name = names[0]
        if len(names) > 1:
            hint = hints.ambiguous_cluster_hint.format(name)
            raise CommandError(Exit.USAGE, f"the config file has several clusters: {', '.join(names)}. Next: {hint}")

    namespaces = _find_cluster_namespaces(site, name) or ["default"]
    if "clusterNamespace" not in arguments and len(namespaces) > 1:
        hint = hints.ambiguous_cluster_hint.format(f"{namespaces[0]}/{name}")
        raise CommandError(Exit.USAGE, f"{name} exists in namespaces {', '.join(namespaces)}. Next: {hint}")
    return {"clusterName": name, "clusterNamespace": namespaces[0]} | arguments


def _find_cluster_namespaces(site: Site | None, name: str) -> list[str]:
    if site is None:
        return []
    return [cluster.namespace for cluster in site.clusters if cluster.name == name]


def split_cluster_argument(arguments: dict[str, str]) -> dict[str, str]:
    """Split a clusterName of the form NAMESPACE/NAME into clusterName and clusterNamespace."""
    namespace, slash, name = arguments.get("clusterName", "").partition("/")
    is_qualified = bool(slash and name)
    if not is_qualified:
        return arguments
    given_namespace = arguments.get("clusterNamespace", namespace)
    if given_namespace != namespace:
        cause = f"the cluster is {namespace}/{name}, but its namespace is {given_namespace}"
        raise CommandError(Exit.USAGE, f"{cause}. Next: pass only one")
    return arguments | {"clusterName": name, "clusterNamespace": namespace}


def parse_run_parameters(arguments: dict[str, str], hints: ErrorHints = _CLI_HINTS) -> Parameters:
    """Parse and validate the run parameters. Raise one `CommandError` that names all the invalid ones."""
    try:
        return read_parameters(arguments)
    except BadInput as error:
        raise CommandError(error.exit, f"{error}. Next: {hints.invalid_parameters_hint}") from error


def unused_flag_warnings(reason: str, **flags: object) -> list[str]:
    """Return a warning for each flag that has a value. `reason` completes "--flag has no effect"."""
    return [f"--{name.replace('_', '-')} has no effect {reason}" for name, value in flags.items() if value]


def passed_flags(arguments: Mapping[str, str]) -> dict[str, bool]:
    """Return whether each run parameter was passed, by its name in snake case."""
    return {spec.field_name: spec.name in arguments for spec in USER_PARAMETER_SPECS}


def _unused_parameter_warnings(
    parameters: Parameters, arguments: Mapping[str, str], *, remediates: bool | None
) -> Iterator[str]:
    """Yield a warning for each of the `arguments` that the run's other parameters leave without effect.

    `remediates` says whether remediation is on. It is None if no config file describes the cluster. The cluster's
    mode is then unknown too, so the warnings that depend on either are left out.
    """
    is_passed = passed_flags(arguments)

    def warn_if_passed(reason: str, *fields: str) -> list[str]:
        return unused_flag_warnings(reason, **{field: is_passed[field] for field in fields})

    if not parameters.covers(Scope.WORKERS):
        yield from warn_if_passed("on how long a run of only the control plane may take", "workers_timeout")
    if not parameters.covers(Scope.CONTROL_PLANE):
        yield from warn_if_passed("on how long a run of only the workers may take", "control_plane_timeout")
        yield from warn_if_passed("on a run of only the workers", "allow_two_control_planes")

    if parameters.acknowledges:
        passed_no_acknowledge = arguments.get("acknowledge") == "false"
        yield from unused_flag_warnings(
            "beside --repair or --data-exists-elsewhere", no_acknowledge=passed_no_acknowledge
        )

    if remediates is None:
        return
    if not parameters.enforce:
        yield from warn_if_passed("in watch mode", "repair_after", "repair")
    if not remediates:
        yield from warn_if_passed("while remediation is off", "remediate", "reboot_mode")
        if not parameters.reboot_freed:
            yield from warn_if_passed("without remediation or hosts.rebootFreed", "allow_talos_admin")
