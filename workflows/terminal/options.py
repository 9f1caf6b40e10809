"""Options that commands share: run parameters as flags, the config file, and the management cluster.

Typer derives flags from a function's signature. `parameter_flags` generates that signature, so that the commands need
not repeat the shared flags. The imports inside functions keep the start of the CLI fast.
"""

import inspect
import shlex
import shutil
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass
from datetime import timedelta
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from guards.exits import Exit
from guards.kube.errors import NotConfigured, Unauthenticated, Unreachable
from guards.parameters import DEFAULT_REMEDIATIONS, USER_PARAMETER_SPECS
from guards.shared.durations import parse_duration
from guards.shared.files import may_exist
from guards.shared.messages.remedies import command_remedy, safe_remedy
from guards.shared.parameter_specs import ParameterSpec
from workflows.terminal.arguments import HIDDEN_ALIASES, LOCATION_FLAGS, TUNING_FLAGS
from workflows.terminal.console import print_message
from workflows.terminal.problem import CommandError
from workflows.terminal.target import Target, build_target, split_cluster_argument

if TYPE_CHECKING:
    from guards.kube.api.client import Client
    from workflows.site import Site

DEFAULT_SITE_FILE = Path("rollout.yaml")

KubeconfigOption = Annotated[
    str | None,
    typer.Option(
        metavar="FILE",
        help="Kubeconfig of the management cluster. [default: $KUBECONFIG, else ~/.kube/config]",
        rich_help_panel=LOCATION_FLAGS,
    ),
]
ContextOption = Annotated[
    str | None, typer.Option(metavar="NAME", help="Kubeconfig context to use.", rich_help_panel=LOCATION_FLAGS)
]
SiteOption = Annotated[
    Path | None,
    typer.Option(
        "--site",
        metavar="FILE",
        help=f"Config file. [default: {DEFAULT_SITE_FILE}, if it exists]",
        rich_help_panel=LOCATION_FLAGS,
    ),
]
NamespaceOption = Annotated[
    str | None,
    typer.Option(
        "-n",
        "--namespace",
        metavar="NAME",
        help="Namespace of the Workflows. [default: argo.namespace]",
        rich_help_panel=LOCATION_FLAGS,
    ),
]
YesOption = Annotated[bool, typer.Option("--yes", "-y", help="Skip the confirmation prompt.")]
WorkloadKubeconfigOption = Annotated[
    str | None,
    typer.Option(metavar="FILE", help="Your kubeconfig of the workload cluster. [default: Cluster API's Secret]"),
]
WorkloadContextOption = Annotated[
    str | None, typer.Option(metavar="NAME", help="Your kubeconfig context of the workload cluster.")
]
ServerOption = Annotated[
    str | None,
    typer.Option(
        metavar="URL",
        help="Its API server, as pods reach it. [default: the last --server, else its controlPlaneEndpoint]",
    ),
]
StepImageOption = Annotated[
    str | None,
    typer.Option(metavar="NAME:TAG", help="The step image that you built and pushed (docs/install.md)."),
]
PullSecretsOption = Annotated[
    list[str] | None,
    typer.Option(metavar="NAME", help="Pull Secret of a private registry, in the runs' namespace. Repeatable."),
]
HelmOption = Annotated[bool, typer.Option("--helm", help="Render local charts with `helm template`.")]

_FLAG_BY_PARAMETER = {"clusterName": "--cluster", "pools": "--pool", "replaceMachine": "--replace"}
_HEADING_BY_PARAMETER = dict.fromkeys((*_FLAG_BY_PARAMETER, "scope", "repair", "acknowledge")) | {
    "clusterNamespace": LOCATION_FLAGS
}
"""The run parameters that are no tuning. None lists one among the everyday flags."""
HIDDEN_PARAMETERS = ("tcpGeneration",)
"""The run parameters that only the trigger sets. Their flags work, but the help and docs/cli.md omit them."""
WORD_PARAMETER = "repairMachines"
"""The run parameter that consents to a wipe. It has no flag of its own: only `--data-exists-elsewhere` sets it."""
_DEFAULT_DESCRIPTIONS = {
    "clusterName": "the only cluster in the config file",
    "clusterNamespace": "from the config file, else default",
    "maxRemediations": f"{DEFAULT_REMEDIATIONS} if remediation is enabled, else 0",
}


@dataclass(frozen=True, slots=True)
class ClusterOptions:
    """The command-line options that select a cluster.

    `arguments` holds all the flags that set run parameters, such as `--cluster`. Every other field is one flag.
    """

    arguments: dict[str, str]  # those that were set on the command line, as text by name
    kubeconfig: KubeconfigOption = None
    context: ContextOption = None
    namespace: NamespaceOption = None
    site: SiteOption = None

    def resolve_target(self) -> Target:
        return load_target(self.site, self.namespace, self.arguments)

    def resolve_all_targets(self) -> list[Target]:
        """Return a Target for every cluster of the config file, in file order, for --all."""
        if self.arguments.keys() & {"clusterName", "clusterNamespace"}:
            raise CommandError(Exit.USAGE, "--all and a cluster were both given. Next: pass only one")
        site = load_site(self.site or DEFAULT_SITE_FILE)
        targets = []
        for cluster in site.clusters:
            selection = {"clusterName": cluster.name, "clusterNamespace": cluster.namespace}
            targets.append(build_target(site, self.namespace, selection | self.arguments))
        return targets

    def connect(self) -> AbstractContextManager[Client]:
        return connect_management_cluster(self.kubeconfig, self.context)


def parameter_flags(*, without: tuple[str, ...] = ()) -> Callable[[Callable[..., None]], Callable[..., None]]:
    """Return a decorator that gives a command the shared flags, and one flag for each run parameter.

    The command receives their values in its first argument, a `ClusterOptions` object. The run parameters in
    `without` get no flag.
    """
    specs = tuple(spec for spec in USER_PARAMETER_SPECS if spec.name not in (*without, WORD_PARAMETER))
    shared_flags = _parameters_after_first(inspect.signature(ClusterOptions))

    def decorate(command: Callable[..., None]) -> Callable[..., None]:
        own_flags = _parameters_after_first(inspect.signature(command, eval_str=True))

        def run(**values: Any) -> None:
            arguments = _pop_run_parameters(values, specs)
            shared_values = {flag.name: values.pop(flag.name) for flag in shared_flags}
            command(ClusterOptions(arguments, **shared_values), **values)

        _declare_flags(run, [*shared_flags, *own_flags, *map(_build_flag, specs)])
        run.__doc__ = command.__doc__
        run.__name__ = command.__name__
        return run

    return decorate


def _parameters_after_first(signature: inspect.Signature) -> list[inspect.Parameter]:
    """Return the parameters as keyword-only ones, without the first, which is not a flag."""
    _, *flags = signature.parameters.values()
    return [flag.replace(kind=inspect.Parameter.KEYWORD_ONLY) for flag in flags]


def _pop_run_parameters(values: dict[str, Any], specs: tuple[ParameterSpec, ...]) -> dict[str, str]:
    """Remove the run parameters from the flags' values, and return those that are set, as text by name."""
    arguments = {}
    for spec in specs:
        value = values.pop(spec.field_name)
        if value is not None:
            arguments[spec.name] = _as_parameter_text(value)
    return split_cluster_argument(arguments)


def _declare_flags(function: Callable[..., None], flags: list[inspect.Parameter]) -> None:
    """Set the function's signature, from which Typer derives a command's flags."""
    function.__signature__ = inspect.Signature(flags)  # type: ignore[attr-defined]
    function.__annotations__ = {flag.name: flag.annotation for flag in flags}


def _build_flag(spec: ParameterSpec) -> inspect.Parameter:
    """Return the function parameter from which Typer derives the flag of a run parameter."""
    help_text = spec.help
    value_type: Any = str | None
    if spec.name == "pools":
        help_text += " The flag can be repeated."
        value_type = list[str] | None
    elif spec.name == "replaceMachine":  # so that a second name is rejected, and does not take the first one's place
        value_type = list[str] | None
    default = _DEFAULT_DESCRIPTIONS.get(spec.name, spec.default or "empty")
    help_text += f" [default: {default}]"

    is_hidden = spec.name in HIDDEN_PARAMETERS
    heading = _HEADING_BY_PARAMETER.get(spec.name, TUNING_FLAGS)
    is_boolean = spec.default in ("true", "false")
    if is_boolean:
        value_type = bool | None
        negated_flag = "--no-" + spec.flag.removeprefix("--")
        option = typer.Option(f"{spec.flag}/{negated_flag}", help=help_text, hidden=is_hidden, rich_help_panel=heading)
    else:
        list_choices = (lambda: list(spec.choices)) if spec.choices else None
        flag = _FLAG_BY_PARAMETER.get(spec.name)
        flag_names = (flag, HIDDEN_ALIASES[flag]) if flag else (spec.flag,)
        option = typer.Option(
            *flag_names,
            metavar=_metavar(spec),
            help=help_text,
            autocompletion=list_choices,
            hidden=is_hidden,
            rich_help_panel=heading,
        )
    return inspect.Parameter(
        spec.field_name, inspect.Parameter.KEYWORD_ONLY, default=None, annotation=Annotated[value_type, option]
    )


def _metavar(spec: ParameterSpec) -> str:
    """Return the flag's metavar: its choices, or the value type inferred from its default."""
    if spec.name == "clusterName":
        return "[NAMESPACE/]NAME"
    if spec.choices:
        return "|".join(spec.choices)
    if spec.default and spec.default.isdecimal():
        return "COUNT"
    if spec.default and spec.default[0].isdecimal():  # such as 90m
        return "DURATION"
    return spec.field_name.rsplit("_", 1)[-1].upper()  # NAMESPACE for cluster_namespace


def _as_parameter_text(value: str | bool | list[str]) -> str:
    if isinstance(value, list):
        return ",".join(value)
    return value if isinstance(value, str) else str(value).lower()


def load_target(site_file: Path | None, namespace: str | None, arguments: dict[str, str]) -> Target:
    """Return the cluster and run parameters that the config file and the flags select. Raises `CommandError`."""
    site = _load_optional_site(site_file)
    if site is None and not arguments.get("clusterName"):
        create = safe_remedy("add --cluster NAME or --site FILE, or create the file", "capi-rollout init")
        raise CommandError(Exit.USAGE, f"no cluster given and no {DEFAULT_SITE_FILE} found", create)
    return build_target(site, namespace, arguments)


def load_site(path: Path, *, for_export: bool = False) -> Site:
    """Load the config file, or raise `CommandError`. `for_export` also rejects a check that can never pass."""
    from workflows.site import SiteError, load

    try:
        return load(path, for_export=for_export)
    except SiteError as error:
        if isinstance(error.__cause__, FileNotFoundError):
            init_command = "capi-rollout init"
            if path != DEFAULT_SITE_FILE:
                init_command += f" --site {shlex.quote(str(path))}"
            create = safe_remedy("pass another file with --site FILE, or create this one", init_command)
            raise CommandError(Exit.USAGE, str(error), create) from error
        if isinstance(error.__cause__, OSError):
            raise CommandError(Exit.USAGE, f"{error}. Next: pass another file with --site FILE") from error
        raise CommandError(Exit.USAGE, str(error)) from error


def _load_optional_site(path: Path | None) -> Site | None:
    """Load the config file. Return None if no path was given and the default file does not exist."""
    if path is not None:
        return load_site(path)
    if may_exist(DEFAULT_SITE_FILE):
        return load_site(DEFAULT_SITE_FILE)
    return None


@contextmanager
def connect_management_cluster(kubeconfig: str | None, context: str | None, offline: str = "") -> Iterator[Client]:
    """Yield a client for the management cluster. Print its context and server before the first request.

    `offline` is a command to suggest if there is no usable kubeconfig.
    """
    from guards.kube.api.client import Client
    from guards.kube.api.connect import connect

    try:
        connection = connect(kubeconfig, context)
    except NotConfigured as error:
        without_cluster = [safe_remedy("work without a cluster", offline)] if offline else []
        raise CommandError(Exit.USAGE, error.cause, *error.remedies, *without_cluster) from error

    print_message(f"context {connection.context}  {connection.server_url}", bold=True)
    client = Client(connection)
    try:
        yield client
    except Unreachable as error:
        next_command = f"kubectl --context {connection.context} version"
        raise CommandError(error.exit, str(error), command_remedy(next_command)) from error
    except Unauthenticated as error:
        raise CommandError(
            error.exit, str(error), command_remedy(f"kubectl --context {connection.context} auth whoami")
        ) from error
    finally:
        client.close()


def parse_timeout(text: str) -> timedelta:
    try:
        return parse_duration(text)
    except ValueError as error:
        raise CommandError(Exit.USAGE, f"--timeout: {error}") from error


def find_helm(is_enabled: bool) -> str | None:
    """Return the path of helm, or None if charts are not to be rendered. Raises `CommandError`."""
    if not is_enabled:
        return None
    path = shutil.which("helm")
    if path is None:
        advice = "install it, or run the command without --helm"
        raise CommandError(Exit.USAGE, f"--helm: helm is not on PATH. Next: {advice}")
    return path
