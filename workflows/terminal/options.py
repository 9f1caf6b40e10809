"""Options that commands share: run parameters as flags, the config file, and the management cluster."""

import inspect
import shlex
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass
from datetime import timedelta
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from guards.exits import Exit
from guards.kube.errors import NotConfigured, Unauthenticated, Unreachable
from guards.parameters import ASKED, DEFAULT_REMEDIATIONS, ParameterSpec
from guards.shared.durations import parse_duration
from workflows.terminal.console import Problem, say
from workflows.terminal.target import ARGO_NAMESPACE as ARGO_NAMESPACE
from workflows.terminal.target import Target as Target
from workflows.terminal.target import checked as checked
from workflows.terminal.target import resolve, split_cluster

if TYPE_CHECKING:
    from guards.kube.api.client import Client
    from workflows.site import Site

SITE = Path("rollout.yaml")

Kubeconfig = Annotated[
    str | None,
    typer.Option(
        metavar="FILE", help="Kubeconfig of the management cluster. [default: $KUBECONFIG, else ~/.kube/config]"
    ),
]
Context = Annotated[str | None, typer.Option(metavar="NAME", help="Kubeconfig context to use.")]
SiteFile = Annotated[
    Path | None, typer.Option("--site", metavar="FILE", help=f"Config file. [default: {SITE}, if it exists]")
]
Namespace = Annotated[
    str | None,
    typer.Option("-n", "--namespace", metavar="NAME", help="Namespace of the Workflows. [default: argo.namespace]"),
]
Yes = Annotated[bool, typer.Option("--yes", "-y", help="Skip the confirmation prompt.")]
WorkloadKubeconfig = Annotated[
    str | None,
    typer.Option(metavar="FILE", help="Your kubeconfig of the workload cluster. [default: Cluster API's Secret]"),
]
WorkloadContext = Annotated[
    str | None, typer.Option(metavar="NAME", help="Your kubeconfig context of the workload cluster.")
]
Server = Annotated[
    str | None,
    typer.Option(
        metavar="URL",
        help="Its API server, as pods reach it. [default: the last --server, else its controlPlaneEndpoint]",
    ),
]
StepImage = Annotated[
    str | None,
    typer.Option(metavar="NAME:TAG", help="The step image that you pushed. [default: that of a released wheel]"),
]
PullSecrets = Annotated[
    list[str] | None,
    typer.Option(metavar="NAME", help="Pull Secret of a private registry, in the runs' namespace. Repeatable."),
]

_ALIASES = {"clusterName": ("--cluster", "--cluster-name"), "repairMachines": ("--machine", "--repair-machines")}
_REPEATABLE = ("repairMachines",)
_OWN_DEFAULT = {
    "clusterName": "the only cluster in the config file",
    "clusterNamespace": "from the config file, else default",
    "maxRemediations": f"{DEFAULT_REMEDIATIONS} if remediation is enabled, else 0",
}


@dataclass(frozen=True, slots=True)
class Which:
    """The command-line options that select a cluster.

    `given` holds all the flags that set run parameters, such as `--cluster`. Every other field is one flag.
    """

    given: dict[str, str]
    """The run parameters that were set on the command line, as text by name."""
    kubeconfig: Kubeconfig = None
    context: Context = None
    namespace: Namespace = None
    site: SiteFile = None

    def target(self) -> "Target":
        return target(self.site, self.namespace, self.given)

    def targets(self) -> list["Target"]:
        """Return a Target for every cluster of the config file, in file order, for --all."""
        if self.given.keys() & {"clusterName", "clusterNamespace"}:
            raise Problem(Exit.USAGE, "--all and a cluster were both given. Next: pass only one")
        site = load_site(self.site or SITE)
        places = ({"clusterName": each.name, "clusterNamespace": each.namespace} for each in site.clusters)
        return [resolve(site, self.namespace, place | self.given) for place in places]

    def connected(self) -> "AbstractContextManager[Client]":
        return management_cluster(self.kubeconfig, self.context)


def parameter_flags(*, without: tuple[str, ...] = ()) -> Callable[[Callable[..., None]], Callable[..., None]]:
    """Return a decorator that gives a CLI command the shared flags, such as `--kubeconfig`, and one flag per run
    parameter.

    The command receives their values in its first argument, a `Which` object.
    """
    knobs = tuple(knob for knob in ASKED if knob.name not in without)
    _, *shared = inspect.signature(Which).parameters.values()

    def decorate(command: Callable[..., None]) -> Callable[..., None]:
        def run(**values: Any) -> None:
            given = {knob.name: _text(value) for knob in knobs if (value := values.pop(knob.field)) is not None}
            which = Which(split_cluster(given), **{p.name: values.pop(p.name) for p in shared})
            command(which, **values)

        _, *own = inspect.signature(command, eval_str=True).parameters.values()
        flags = [_flag(knob) for knob in knobs]
        parameters = [p.replace(kind=inspect.Parameter.KEYWORD_ONLY) for p in (*shared, *own)] + flags
        run.__signature__ = inspect.Signature(parameters)  # type: ignore[attr-defined]
        run.__annotations__ = {p.name: p.annotation for p in parameters}
        run.__doc__, run.__name__ = command.__doc__, command.__name__
        return run

    return decorate


def _flag(knob: ParameterSpec) -> inspect.Parameter:
    again = " The flag can be repeated." if knob.name in _REPEATABLE else ""
    text = f"{knob.help}{again} [default: {_OWN_DEFAULT.get(knob.name, knob.default or 'empty')}]"
    kind: Any = list[str] | None if knob.name in _REPEATABLE else str | None
    if knob.default in ("true", "false"):
        kind = bool | None
        option = typer.Option(f"{knob.flag}/--no-{knob.flag[2:]}", help=text)
    else:
        complete = (lambda: list(knob.choices)) if knob.choices else None
        names = _ALIASES.get(knob.name, (knob.flag,))
        option = typer.Option(*names, metavar=_shape(knob), help=text, autocompletion=complete)
    return inspect.Parameter(
        knob.field, inspect.Parameter.KEYWORD_ONLY, default=None, annotation=Annotated[kind, option]
    )


def _shape(knob: ParameterSpec) -> str:
    """Return the flag's metavar: its choices, or the value type inferred from its default."""
    if knob.name == "clusterName":
        return "[NAMESPACE/]NAME"
    if knob.choices:
        return "|".join(knob.choices)
    if knob.default and knob.default.isdecimal():
        return "COUNT"
    return "DURATION" if knob.default and knob.default[0].isdecimal() else knob.field.rsplit("_", 1)[-1].upper()


def _text(value: str | bool | list[str]) -> str:
    if isinstance(value, list):
        return ",".join(value)
    return value if isinstance(value, str) else str(value).lower()


def target(site_file: Path | None, namespace: str | None, given: dict[str, str]) -> Target:
    """Return the cluster and run parameters that a command acts on, from the config file and the command-line flags
    (`given`).

    Raises Problem if they are invalid.
    """
    site = _site(site_file)
    if site is None and not given.get("clusterName"):
        raise Problem(
            Exit.USAGE,
            f"no cluster given and no {SITE} found. Next: capi-rollout init, or add --cluster NAME or --site FILE",
        )
    return resolve(site, namespace, given)


def load_site(path: Path, *, for_export: bool = False) -> "Site":
    from workflows.site import SiteError, load

    try:
        return load(path, for_export=for_export)
    except SiteError as error:
        if isinstance(error.__cause__, FileNotFoundError):
            init = "capi-rollout init" + ("" if path == SITE else f" --site {shlex.quote(str(path))}")
            raise Problem(Exit.USAGE, f"{error}. Next: {init}, or pass another file with --site FILE") from error
        unread = isinstance(error.__cause__, OSError | UnicodeDecodeError)
        raise Problem(
            Exit.USAGE, f"{error}. Next: pass another file with --site FILE" if unread else str(error)
        ) from error


def _site(path: Path | None) -> "Site | None":
    """Load the config file. Return None if no path was given and the default file does not exist."""
    return None if path is None and not SITE.exists() else load_site(path or SITE)


@contextmanager
def management_cluster(kubeconfig: str | None, context: str | None, offline: str = "") -> "Iterator[Client]":
    """Yield a client for the management cluster. Print its context and server before the first request.

    `offline` is a command to suggest if there is no usable kubeconfig.
    """
    from guards.kube.api.client import Client
    from guards.kube.api.connect import connect

    try:
        connection = connect(kubeconfig, context)
    except NotConfigured as error:
        raise Problem(Exit.USAGE, f"{error}. Without a cluster: {offline}" if offline else str(error)) from error
    say(f"context {connection.context}  {connection.server}", bold=True)
    client = Client(connection)
    try:
        yield client
    except Unreachable as error:
        next_command = f"kubectl --context {connection.context} version"
        raise Problem(error.exit, f"{error}. Next: {next_command}") from error
    except Unauthenticated as error:
        raise Problem(error.exit, f"{error}. Next: kubectl --context {connection.context} auth whoami") from error
    finally:
        client.close()


def timeout_of(text: str) -> timedelta:
    try:
        return parse_duration(text)
    except ValueError as error:
        raise Problem(Exit.USAGE, f"--timeout: {error}") from error
